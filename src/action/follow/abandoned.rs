//! Detects services that can't converge because the restart policy prevents a task from being
//! replaced.

use super::ActionTracker;
use crate::cluster::{IdleState, RestartCondition, Service, Store, Task, TaskState, may_run};

impl ActionTracker {
    /// Returns the failure message if a task of the current spec has stopped and will never be restarted.
    pub(super) fn abandoned_task(&mut self, service: &Service, store: &Store) -> Option<String> {
        // During an update, the engine applies the failure action first. Jobs ignore restart limits.
        if self.done >= self.total || service.is_updating() || service.mode.is_job() {
            return None;
        }
        let task = find_abandoned(service, store)?;
        let name = store.task_name(task);
        if self.failing.is_none() && !task.err.is_empty() {
            self.failing = Some((task.id.clone(), format!("{name} {}: {}", task.state, task.err)));
        }
        let policy = &task.spec.restart;
        let cause = match policy.condition {
            RestartCondition::None => "restart condition is none".to_owned(),
            RestartCondition::OnFailure if task.state == TaskState::Complete => {
                "it exited with code 0 and the restart condition is on-failure".to_owned()
            }
            _ => format!("max_attempts of {} reached", policy.max_attempts),
        };
        Some(format!("{name} will not be restarted ({cause})"))
    }
}

fn find_abandoned<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let tasks = || store.tasks_of(&service.id);
    let slots =
        service.idle_slots(tasks()).into_iter().filter(|(_, idle)| *idle == IdleState::GivenUp);
    // A global service needs no task on a node that is no longer eligible.
    let needed = slots.map(|(slot, _)| slot).filter(|(_, node)| {
        node.is_none_or(|id| store.node(id).is_some_and(|node| may_run(service, node)))
    });
    let last_tasks = needed
        .filter_map(|slot| tasks().filter(|t| t.slot_key() == slot).max_by_key(|t| t.created));
    // The engine is about to replace a task of an older spec, whatever the restart policy says.
    last_tasks
        .filter(|task| task.spec.template == service.template)
        .min_by_key(|task| task.slot_key())
}
