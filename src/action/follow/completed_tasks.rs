//! Interprets paused and rolled-back updates of services whose tasks run to completion.
//!
//! The engine treats any exit during the monitor period as an update failure, even with exit code
//! 0 (measured on 20.10 to 28.5).

use std::sync::Arc;

use super::{ActionTracker, Phase};
use crate::cluster::{Service, Store, Task, TaskId, TaskState, UpdateStatus};

impl ActionTracker {
    /// Returns the phase for a paused update. The update counts as done if all tasks completed and
    /// are not meant to keep running.
    pub(super) fn paused_phase(
        &mut self,
        service: &Service,
        update: &UpdateStatus,
        store: &Store,
    ) -> Phase {
        let blamed = update.message.split("of task ").nth(1);
        let blamed = blamed.and_then(|id| store.task(&TaskId::from(id.trim())));
        let succeeded = blamed.is_none_or(completed_normally) && self.ran_to_completion;
        if succeeded && self.done >= self.total {
            Phase::Done
        } else if succeeded && blamed.is_some() {
            let remaining = self.total - self.done;
            let (remaining, verb) =
                if remaining == 1 { ("the other", "is") } else { ("the others", "are") };
            Phase::Failed(format!(
                "{} of {} exited with code 0; {remaining} {verb} not updated. The engine paused the update \
                 because it treats any exit within {:?} as a failure",
                self.done, self.total, service.update_config.monitor
            ))
        } else {
            Phase::Failed(self.with_task_names(&update.message, store))
        }
    }

    /// Returns a message that explains why the service was rolled back.
    pub(super) fn rollback_message(
        &mut self,
        service: &Service,
        update: &UpdateStatus,
        store: &Store,
    ) -> String {
        let is_stopped_new_task = |t: &&Task| {
            t.spec.template != service.template
                && t.created >= Some(self.started_at)
                && t.state.is_terminal()
        };
        let mut tasks = store.tasks_of(&service.id).filter(is_stopped_new_task).peekable();
        if tasks.peek().is_some() && tasks.all(completed_normally) {
            format!(
                "exited with code 0, but the engine treats any exit within {:?} as a failure. It rolled \
                 back and ran the previous spec again",
                service.update_config.monitor
            )
        } else {
            match &*update.message {
                "" | "rollback completed" if service.previous.is_some() => {
                    "rolled back by another update".into()
                }
                "" | "rollback completed" => "rolled back by the engine".into(),
                _ => format!("rolled back: {}", self.with_task_names(&update.message, store)),
            }
        }
    }

    /// Replaces task IDs in an engine message with task names. The result is cached, because the
    /// manager soon prunes failed tasks.
    fn with_task_names(&mut self, message: &Arc<str>, store: &Store) -> String {
        let resolved = store.replace_task_ids(message);
        match &self.named_message {
            Some((original, named)) if original == message && *resolved == **message => {
                named.clone()
            }
            _ => {
                self.named_message = Some((Arc::clone(message), resolved.clone()));
                resolved
            }
        }
    }
}

/// Returns true if the task completed its work, as opposed to being a server that exited.
fn completed_normally(task: &Task) -> bool {
    task.state == TaskState::Complete && !task.completed_unexpectedly()
}
