//! Tracks a canary rollout: how the new tasks compare with the old ones, and when the Swarm will
//! replace the next task.

use std::time::Duration;

use serde_json::Value;
use skep_cluster::{Service, Store, Task, TaskId, Timestamp, UpdateState};

use crate::plan::{Change, RolloutRole, Step, has_canary_policy, update_policy};

/// A rollout step counts as due this long before its expected time.
const DUE_MARGIN: Duration = Duration::from_secs(2);

/// The state of a canary rollout in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CanaryStatus {
    /// The newest task of the new spec, if there is one.
    pub newest: Option<TaskId>,
    pub next: NextStep,
    /// Number of tasks that failed since the rollout started, as `(new spec, old spec)`.
    pub failed: (usize, usize),
    /// Number of running tasks of the old spec.
    pub old: usize,
}

/// The next step of a canary rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// A task is being replaced.
    Replacing,
    /// The next task will be replaced at this time.
    At(Timestamp),
    /// The leader has changed or is missing. A new leader won't wait out the full delay.
    Soon,
    /// All tasks are updated, and the last one is monitored until this time.
    MonitoringUntil(Timestamp),
}

/// The data needed to undo or promote a canary rollout. It is retained while the rollout is shown.
#[derive(Clone, Debug)]
pub(super) struct CanaryUndo {
    /// The spec that the rollout wrote.
    written: Value,
    /// The spec before the rollout.
    before: Value,
    /// The service's original update policy, or null if it had none.
    pub policy: Value,
}

impl CanaryUndo {
    /// Returns the undo data for `step`, if it starts a canary rollout of a single service.
    pub fn from_step(step: &Step) -> Option<Self> {
        // A deploy is undone as a whole, not service by service.
        if !step.change.is_canary() || step.change.is_deploy() {
            return None;
        }
        // If the change also edits the update policy, the edited policy is the one to restore.
        let policy_source = step.change.replacement_spec().unwrap_or(&step.before);
        let written = step.after.clone();
        let before = step.before.clone();
        Some(Self { written, before, policy: update_policy(policy_source).clone() })
    }

    /// Returns the undo data that still applies after a later `step` on the same service.
    pub fn after(&self, step: &Step) -> Option<Self> {
        match step.change.profile().rollout {
            RolloutRole::EarlierSpec => None,
            RolloutRole::NewSpec => has_canary_policy(&step.before).then(|| Self {
                written: step.after.clone(),
                before: step.before.clone(),
                policy: self.policy.clone(),
            }),
            RolloutRole::None | RolloutRole::PolicyOnly => Some(self.clone()),
        }
    }

    /// Returns the change that undoes the rollout while preserving unrelated later changes.
    pub fn change(&self) -> Change {
        Change::Undo(Box::new(self.written.clone()), Box::new(self.before.clone()))
    }
}

impl CanaryStatus {
    /// Returns true if the next step is imminent or overdue.
    pub fn is_due(&self, now: Timestamp) -> bool {
        match self.next {
            NextStep::At(at) | NextStep::MonitoringUntil(at) => {
                at <= now.saturating_add(DUE_MARGIN)
            }
            NextStep::Replacing | NextStep::Soon => false,
        }
    }

    /// Returns the state of the service's canary rollout, if one is in progress.
    pub fn from_service(service: &Service, store: &Store) -> Option<Self> {
        let update = service.update.as_ref()?;
        if update.state != UpdateState::Updating || !service.update_config.is_canary() {
            return None;
        }
        let is_new = |task: &&Task| store.is_up_to_date(task, service);
        let is_running = |task: &&Task| task.is_wanted() && store.is_running(task);
        let tasks = || store.tasks_of(&service.id);
        let failed = |task: &&Task| task.state.is_failure() && task.since >= update.started;
        let old = tasks().filter(|t| !is_new(t) && is_running(t)).count();
        let newest = tasks().filter(|t| is_new(t) && t.is_wanted()).max_by_key(|t| t.created);
        // The delay starts when the leader records that the task is running.
        let running_since = newest.filter(is_running).and_then(|t| t.updated.or(t.since));
        let delay = service.update_config.delay;
        let next = match running_since {
            None => NextStep::Replacing,
            // After the last task, the engine waits out the delay and then monitors for the same
            // time again (measured).
            Some(at) if old == 0 => {
                NextStep::MonitoringUntil(at.saturating_add(delay).saturating_add(delay))
            }
            Some(_) if store.leaderless().is_some() => NextStep::Soon,
            Some(at)
                if store
                    .observations()
                    .leader_changes()
                    .back()
                    .is_some_and(|elected_at| *elected_at > at) =>
            {
                NextStep::Soon
            }
            Some(at) => NextStep::At(at.saturating_add(delay)),
        };
        let failed = (
            tasks().filter(is_new).filter(failed).count(),
            tasks().filter(|t| !is_new(t)).filter(failed).count(),
        );
        Some(Self { newest: newest.map(|t| t.id.clone()), next, failed, old })
    }
}

/// Reconstructs the step that started the service's canary rollout, if one is in progress. Such a
/// rollout is recognized by its update policy and the previous spec.
pub(super) fn step_of_running_canary(service: &Service) -> Option<Step> {
    let update = service.update.as_ref()?;
    if update.state != UpdateState::Updating || !service.update_config.is_canary() {
        return None;
    }
    let parse = |spec: &str| serde_json::from_str::<Value>(spec).ok();
    let before = parse(service.previous.as_ref()?)?;
    let after = parse(&service.spec)?;
    // If the previous spec had the same kind of policy, this is a normal update for the service.
    if has_canary_policy(&before) {
        return None;
    }
    let mut target_spec = after.clone();
    target_spec.as_object_mut()?.insert("UpdateConfig".into(), update_policy(&before).clone());
    let name = service.name.to_string();
    Some(Step {
        target: service.id.clone().into(),
        confirm_name: name.clone(),
        name,
        version: service.version,
        change: Change::Canary(
            Box::new(Change::Spec(target_spec.into())),
            service.update_config.delay,
        ),
        before,
        after,
        diff: Vec::new(),
        task_summary: String::new(),
        command: String::new(),
        evictions: Vec::new(),
        is_migration: false,
        stops_first: false,
        needed_by: Vec::new(),
        private_values: Default::default(),
    })
}
