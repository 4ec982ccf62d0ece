//! Limits how long a service can go without a stable task. This check ignores why tasks have ended,
//! so it holds even if every single failure has a harmless explanation.

use std::time::Duration;

use skep_cluster::{
    Task, TaskHealthCheck, TaskState,
    history::{exited_prematurely, running_since},
};

use super::{ServiceContext, expected_delays::has_disk_full_error};

/// The number of short-lived tasks in a row that fills a slot's history by default. Swarm prunes
/// the older ones, so such a series never looks old.
const FULL_HISTORY: usize = 4;

impl ServiceContext<'_> {
    /// Returns true if the service should be running, and has had no stable task for longer than
    /// any start can take.
    pub fn has_exceeded_startup_allowance(&self) -> bool {
        let is_exempt = self.service.mode.is_job()
            || self.service.is_cron_job()
            || self.missing.idle.done + self.missing.idle.waiting > 0;
        let mut current = self.running.iter().chain(&self.waiting).peekable();
        !is_exempt && current.peek().is_some() && current.all(|task| self.is_slot_overdue(task))
    }

    fn is_slot_overdue(&self, current: &Task) -> bool {
        if self.has_worked(current) {
            return false;
        }
        // Follow the retries back to the first one. After a gap, a task that worked may be missing.
        let max_gap = self.cx.thresholds.grace.saturating_add(current.spec.restart.delay);
        let mut first_created = current.created;
        let mut attempts = 0;
        let slot = self.history.tasks.slot(current.slot_key());
        for task in slot.tasks().rev().filter(|task| task.created < current.created) {
            let is_retried = task.since.map(|end| end.saturating_add(max_gap)) >= first_created;
            if self.has_worked(task) || !is_retried {
                break;
            }
            first_created = task.created;
            // A full disk has its own rule, which observes when there is space again.
            attempts += usize::from(!has_disk_full_error(task));
        }
        let since = first_created.filter(|_| attempts < FULL_HISTORY).max(self.service.updated);
        self.cx.has_elapsed(since, self.startup_allowance(current))
    }

    /// Returns true if `task` has run for the grace period or has completed its work.
    fn has_worked(&self, task: &Task) -> bool {
        let grace = self.cx.thresholds.grace;
        match task.state {
            TaskState::Running => self.cx.has_elapsed(running_since(task, grace), grace),
            TaskState::Complete => !exited_prematurely(task, self.service),
            _ => {
                let lifetime = task.created.zip(task.since).map(|(from, to)| from.age(to));
                task.state.is_terminal()
                    && task.container.is_some()
                    && lifetime >= Some(grace.saturating_add(task.spec.restart.delay))
            }
        }
    }

    /// Returns the longest time from the creation of `task` until it should be running.
    fn startup_allowance(&self, task: &Task) -> Duration {
        let limits = self.cx.thresholds;
        let spec = &task.spec;
        let starting = match spec.health {
            TaskHealthCheck::Defined(check) => check.max_startup_time().max(limits.starting),
            TaskHealthCheck::Inherited | TaskHealthCheck::Disabled => limits.starting,
        };
        let steps = [spec.stop_grace, spec.restart.delay, limits.preparing, starting];
        steps.into_iter().fold(limits.grace, Duration::saturating_add)
    }
}
