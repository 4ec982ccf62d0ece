//! Predicts whether the restart policy replaces a task that the Swarm evicts from its node.
//!
//! A drain, or a label or role change that violates a constraint, goes through the restart policy
//! and uses up a restart attempt (swarmkit `orchestrator/restart`). A rolling update does neither.

use crate::{RestartCondition, Service, Store, Task, history::TaskHistory};

/// The reason why a restart policy leaves a slot empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoRestart {
    /// The restart condition is `none`.
    Disabled,
    /// The slot has used all of its `max_attempts`.
    AttemptsExhausted(u64),
}

impl std::fmt::Display for NoRestart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Disabled => f.write_str("the restart condition is none"),
            Self::AttemptsExhausted(max) => write!(f, "max_attempts ({max}) is used up"),
        }
    }
}

/// Returns the reason why `task` would get no replacement if it were evicted now.
///
/// The engine does not expose its restart counter, so this counts the slot's task history. It
/// undercounts if `max_attempts` exceeds the Swarm's task history limit.
pub fn no_restart(task: &Task, service: &Service, store: &Store) -> Option<NoRestart> {
    if service.mode.is_job() || service.mode.is_global() {
        return None;
    }
    no_restart_after_exit(task, service, store)
}

/// Returns the reason why `task` would get no replacement if its container failed now.
pub fn no_restart_after_exit(task: &Task, service: &Service, store: &Store) -> Option<NoRestart> {
    let policy = &task.spec.restart;
    if policy.condition == RestartCondition::None {
        return Some(NoRestart::Disabled);
    }
    if policy.max_attempts > 0 && count_restarts(task, service, store) >= policy.max_attempts {
        return Some(NoRestart::AttemptsExhausted(policy.max_attempts));
    }
    None
}

/// Counts the restarts in the task's slot that the engine holds against `max_attempts`.
fn count_restarts(task: &Task, service: &Service, store: &Store) -> u64 {
    let is_up_to_task = |t: &&Task| t.slot_key() == task.slot_key() && t.created <= task.created;
    let history = TaskHistory::new(store.tasks_of(&service.id).filter(is_up_to_task));

    // Any spec change resets the counter, starting with the first task that is created afterwards.
    let reset_at = service.spec_changed_at().filter(|changed| Some(*changed) <= task.created);

    // The window ends at the task's last state change, not at the time of the eviction.
    let window = task.spec.restart.window;
    let is_in_window = |restart: &Task| {
        window.is_zero()
            || restart.created.zip(task.since).is_none_or(|(at, end)| at.age(end) < window)
    };

    // A task is a restart if the task before it in the slot had the same spec.
    let is_counted = |pair: &&[&Task]| {
        pair[0].spec == pair[1].spec && pair[1].created >= reset_at && is_in_window(pair[1])
    };
    history.tasks().windows(2).rev().take_while(is_counted).count() as u64
}
