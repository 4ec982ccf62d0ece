//! Starts the trackers of actions, and advances them as the model changes.

use skep_action::{
    follow::{ActionTracker, Phase},
    plan::{NodeChange, Outcome, Step, maintenance::MaintenancePlan},
};
use skep_base::text::{pluralize, truncate_message};
use skep_cluster::{Availability, DataKind, Timestamp};
use skep_session::lifecycle::{Output, Report, StackOperation};

use crate::{
    actions::{ActionKind, KeyContext},
    state::cluster::Cluster,
};

impl Cluster {
    /// Starts tracking canary rollouts in progress that were not started in this session.
    pub(crate) fn discover_canary_rollouts(&mut self) {
        let store = self.model.live();
        let revision = store.revision_of(DataKind::Services);
        if std::mem::replace(&mut self.operations.searched_revision, revision) == revision {
            return;
        }

        let follows = &self.operations.runner.follows;
        let stacks = &self.operations.runner.stacks;
        let is_followed = |found: &ActionTracker| {
            let is_tracked_by_stack = |stack: &StackOperation| {
                !stack.follow.is_finished() && stack.follow.writes_to(&found.target)
            };
            follows.iter().any(|f| f.target == found.target && f.phase != Phase::Done)
                || stacks.iter().any(is_tracked_by_stack)
        };

        let found =
            store.services().filter_map(ActionTracker::adopt_canary).filter(|f| !is_followed(f));
        for follow in found.collect::<Vec<_>>() {
            follow.services().for_each(|service| self.adopt_release(service, follow.started_at));
            self.operations.runner.follow(follow);
        }
    }

    /// Updates the progress of operations, and resolves writes whose outcome was unknown.
    pub(crate) fn update_operations(&mut self) {
        let is_connected = self.connection().is_connected();
        if is_connected {
            self.discover_canary_rollouts();
        }

        let activated_before = self.finished_activations();
        self.dirty |= self.operations.runner.running_maintenance().is_some();
        let (now, is_live) = (self.manager_now(), self.is_live());
        let store = is_connected.then(|| self.model.live());
        let output = self.operations.runner.advance(store, is_live, now);
        self.handle_output(output);
        self.operations.find_unfinished(self.model.live());
        if self.finished_activations() > activated_before {
            self.offer_rebalance();
        }

        // A demoted manager can't list the nodes, so the lost connection is the only confirmation.
        if let Some(node) = self.lost_to_demotion().filter(|_| !is_connected) {
            let follows = self.operations.runner.follows.iter_mut();
            follows.filter(|f| f.target.node() == Some(&node)).for_each(|f| f.confirm_demotion());
        }

        self.operations.runner.follows.retain(|follow| !follow.is_obsolete());

        if self.operations.runner.needs_fast_polling(now) {
            // Poll as if the user were active, so that new tasks show up immediately.
            self.notify_activity(self.now());
        }
    }

    fn finished_activations(&self) -> usize {
        let activation = NodeChange::Availability(Availability::Active);
        let done =
            self.operations.runner.follows.iter().filter(|follow| follow.phase == Phase::Done);
        done.filter(|follow| follow.step().change.node() == Some(&activation)).count()
    }

    /// Suggests a rebalance if it would move any task.
    fn offer_rebalance(&mut self) {
        let plan = MaintenancePlan::rebalance(self.no, &[], self.model.live());
        if let Some(tasks @ 1..) = plan.ok().map(|plan| plan.moved_tasks())
            && let Some(key) = self.key_for(ActionKind::Rebalance, KeyContext::Table)
        {
            let tasks = pluralize(tasks, "task", "tasks");
            self.show_sticky_toast(format!(
                "Press {key} on Nodes to rebalance ({tasks} would move)."
            ));
        }
    }

    /// Sends the runner's commands, and shows its reports.
    pub(crate) fn handle_output(&mut self, output: Output) {
        self.send_commands(output.commands);
        for report in output.reports {
            match report {
                Report::Written { started_at, step, outcome, .. } => {
                    self.report_write(started_at, &step, &outcome);
                }
                Report::Resolved(resolved) => {
                    let suffix = format!(": {} ({})", resolved.result, resolved.detail);
                    self.add_to_timeline(self.manager_now(), &resolved.step, &suffix);
                }
                Report::AuditFailed(message) => self.show_toast(message),
                Report::Returned(operation) => self.operations.returned.push(*operation),
            }
        }
    }

    /// Adds an action to the timeline. This waits for the outcome, because a rejected action
    /// changes nothing.
    fn report_write(&mut self, started_at: Timestamp, step: &Step, outcome: &Outcome) {
        let suffix = match outcome {
            Outcome::Applied { .. } => String::new(),
            Outcome::Rejected(reason) | Outcome::Outdated(reason) => {
                format!(" (rejected: {})", truncate_message(reason))
            }
            Outcome::Conflict(_) => " (not sent: changed by another update)".into(),
            Outcome::Unknown(_) => " (outcome unknown)".into(),
        };
        self.add_to_timeline(started_at, step, &suffix);

        if let Outcome::Applied { warnings, .. } = outcome
            && !warnings.is_empty()
        {
            self.show_sticky_toast(warnings.join("; "));
        }
    }

    fn add_to_timeline(&mut self, at: Timestamp, step: &Step, suffix: &str) {
        let object = (step.target.subject(), &*step.name);
        let message = format!("{}{suffix}", step.title());
        self.model.live_mut().record_action(at, object, message, &self.settings.user);
    }
}
