//! Tracks a canary rollout: how the new tasks compare with the old ones, and when the Swarm will
//! replace the next task.

use std::time::Duration;

use serde_json::Value;

use super::Follow;
use crate::{
    action::plan::{Change, Step, has_careful_policy, is_careful, replaces_own, update_policy},
    cluster::{Service, Store, Task, TaskId, Timestamp, UpdateState},
};

/// A rollout step counts as due this long before its expected time.
const ABOUT_TO: Duration = Duration::from_secs(2);

/// The state of a canary rollout in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Careful {
    /// The newest task of the new spec, if there is one.
    pub newest: Option<TaskId>,
    pub next: Next,
    /// Number of tasks that failed since the rollout started, as `(new spec, old spec)`.
    pub failed: (usize, usize),
    /// Number of running tasks of the old spec.
    pub old: usize,
}

/// The next step of a canary rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// A task is being replaced.
    Replacing,
    /// The next task will be replaced at this time.
    At(Timestamp),
    /// The leader has changed or is missing. A new leader won't wait out the full delay.
    Soon,
    /// All tasks are updated, and the last one is monitored until this time.
    Last(Timestamp),
}

/// The data needed to undo or promote a canary rollout. It is retained while the rollout is shown.
#[derive(Clone, Debug)]
pub(super) struct WayOut {
    /// The spec that the rollout wrote.
    written: Value,
    /// The spec before the rollout.
    before: Value,
    /// The service's original update policy, or null if it had none.
    policy: Value,
}

impl WayOut {
    /// Returns the undo data for `step`, if it starts a canary rollout of a single service.
    pub fn of(step: &Step) -> Option<Self> {
        let Change::Careful(change, _) = &step.change else { return None };
        // If the change also edits the update policy, the edited policy is the one to restore.
        let own = match &**change {
            Change::Spec(to_come) | Change::Restore(to_come) => to_come,
            // A deploy is undone as a whole, not service by service.
            Change::Deploy(_) => return None,
            _ => &step.before,
        };
        let (written, before) = (step.after.clone(), step.before.clone());
        Some(Self { written, before, policy: update_policy(own).clone() })
    }
}

impl Careful {
    /// Returns true if the next step is imminent or overdue.
    pub fn is_due(&self, now: Timestamp) -> bool {
        match self.next {
            Next::At(at) | Next::Last(at) => at <= now.later(ABOUT_TO),
            Next::Replacing | Next::Soon => false,
        }
    }

    /// Returns the state of the service's canary rollout, if one is in progress.
    pub fn of(service: &Service, store: &Store) -> Option<Self> {
        let update = service.update.as_ref()?;
        if update.state != UpdateState::Updating || !is_careful(&service.update_config) {
            return None;
        }
        let is_new = |task: &&Task| store.is_up_to_date(task, service);
        let runs = |task: &&Task| task.is_wanted() && store.is_running(task);
        let all = || store.tasks_of(&service.id);
        let failed = |task: &&Task| task.state.is_failure() && task.since >= update.started;
        let old = all().filter(|t| !is_new(t) && runs(t)).count();
        let newest = all().filter(|t| is_new(t) && t.is_wanted()).max_by_key(|t| t.created);
        // The delay starts when the leader records that the task is running.
        let began = newest.filter(runs).and_then(|t| t.updated.or(t.since));
        let delay = service.update_config.delay;
        let next = match began {
            None => Next::Replacing,
            // After the last task, the engine waits out the delay and then monitors for the same
            // time again (measured).
            Some(at) if old == 0 => Next::Last(at.later(delay).later(delay)),
            Some(_) if store.leaderless().is_some() => Next::Soon,
            Some(at) if store.memory().leaders().back().is_some_and(|led| *led > at) => Next::Soon,
            Some(at) => Next::At(at.later(delay)),
        };
        let failed = (
            all().filter(is_new).filter(failed).count(),
            all().filter(|t| !is_new(t)).filter(failed).count(),
        );
        Some(Self { newest: newest.map(|t| t.id.clone()), next, failed, old })
    }
}

impl Follow {
    /// Starts tracking a canary rollout that this process did not start. Such a rollout is
    /// recognized by its update policy and the previous spec.
    pub fn found(service: &Service) -> Option<Self> {
        let update = service.update.as_ref()?;
        if update.state != UpdateState::Updating || !is_careful(&service.update_config) {
            return None;
        }
        let read = |spec: &str| serde_json::from_str::<Value>(spec).ok();
        let (before, after) = (read(service.previous.as_ref()?)?, read(&service.spec)?);
        // If the previous spec had the same kind of policy, this is a normal update for the service.
        if has_careful_policy(&before) {
            return None;
        }
        let mut own = after.clone();
        own.as_object_mut()?.insert("UpdateConfig".into(), update_policy(&before).clone());
        let name = service.name.to_string();
        let step = Step {
            target: service.id.clone().into(),
            typed: name.clone(),
            name,
            version: service.version,
            change: Change::Careful(
                Box::new(Change::Spec(own.into())),
                service.update_config.delay,
            ),
            before,
            after,
            diff: Vec::new(),
            touches: String::new(),
            command: String::new(),
            leaving: Vec::new(),
        };
        let mut follow = Self::new(&step, update.started?);
        follow.is_found = true;
        follow.sent(service.version);
        Some(follow)
    }

    /// Returns true if this tracks a rollout started elsewhere, whose spec has since been replaced.
    pub fn is_moot(&self) -> bool {
        self.is_found && self.is_outdated
    }

    /// Inherits the canary undo data of an earlier action on the same object.
    pub fn succeed(&mut self, earlier: &Self) {
        if let (Change::GoOn(_), Change::Careful(rollout, _)) = (&self.change, &earlier.change) {
            self.title = format!("promote canary: {} {}", rollout.verb(), self.name);
        }
        let Some(open) = &earlier.way_out else { return };
        match &self.change {
            Change::Restore(_) | Change::Undo(..) | Change::Rollback => {}
            // A restored spec brings its own update policy.
            Change::Careful(change, _)
                if matches!(**change, Change::Restore(_) | Change::Undo(..)) => {}
            Change::Careful(..) | Change::Image(_) | Change::Force | Change::Spec(_) => {
                if !has_careful_policy(&self.step.before) {
                    return;
                }
                let (written, before) = (self.step.after.clone(), self.step.before.clone());
                self.way_out = Some(WayOut { written, before, policy: open.policy.clone() });
            }
            _ => self.way_out = Some(open.clone()),
        }
    }

    /// Returns the change that undoes a canary rollout while preserving unrelated later changes.
    pub fn way_back(&self) -> Option<Change> {
        let WayOut { written, before, .. } = self.way_out.as_ref()?;
        Some(Change::Undo(Box::new(written.clone()), Box::new(before.clone())))
    }

    /// Returns the change that restores the service's original update policy, if the canary policy
    /// is still set. The rest of the rollout then uses the original policy.
    pub fn old_policy(&self, store: &Store) -> Option<Change> {
        let own = &self.way_out.as_ref()?.policy;
        let service = store.service(self.target.service()?)?;
        let change = if self.is_over() { Change::Policy } else { Change::GoOn };
        replaces_own(&service.update_config, own).then(|| change(Box::new(own.clone())))
    }

    /// Returns the task with the most relevant logs: a failed task, or else the newest canary task.
    pub fn telling_task(&self) -> Option<&TaskId> {
        let newest = self.careful.as_ref().and_then(|careful| careful.newest.as_ref());
        self.failing.as_ref().map(|(task, _)| task).or(newest)
    }
}
