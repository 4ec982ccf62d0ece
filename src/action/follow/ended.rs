//! Interprets paused and rolled-back updates of services whose tasks run to completion.
//!
//! The engine treats any exit during the monitor period as an update failure, even with exit code
//! 0 (measured on 20.10 to 28.5).

use std::sync::Arc;

use super::{Follow, Phase};
use crate::cluster::{Service, Store, Task, TaskId, TaskState, UpdateStatus};

impl Follow {
    /// Returns the phase for a paused update. The update counts as done if all tasks completed and
    /// are not meant to keep running.
    pub(super) fn paused(
        &mut self,
        service: &Service,
        update: &UpdateStatus,
        store: &Store,
    ) -> Phase {
        let blamed = update.message.split("of task ").nth(1);
        let blamed = blamed.and_then(|id| store.task(&TaskId::from(id.trim())));
        let well = blamed.is_none_or(ended_as_meant) && self.ran;
        if well && self.done >= self.total {
            Phase::Done
        } else if well && blamed.is_some() {
            let rest = self.total - self.done;
            let (rest, are) = if rest == 1 { ("the other", "is") } else { ("the others", "are") };
            Phase::Failed(format!(
                "{} of {} exited with code 0; {rest} {are} not updated. The engine paused the update \
                 because it treats any exit within {:?} as a failure",
                self.done, self.total, service.update_config.monitor
            ))
        } else {
            Phase::Failed(self.with_names(&update.message, store))
        }
    }

    /// Returns a message that explains why the service was rolled back.
    pub(super) fn rolled_back(
        &mut self,
        service: &Service,
        update: &UpdateStatus,
        store: &Store,
    ) -> String {
        let of_new = |t: &&Task| {
            t.spec.template != service.template
                && t.created >= Some(self.begun)
                && t.state.is_terminal()
        };
        let mut tasks = store.tasks_of(&service.id).filter(of_new).peekable();
        if tasks.peek().is_some() && tasks.all(ended_as_meant) {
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
                _ => format!("rolled back: {}", self.with_names(&update.message, store)),
            }
        }
    }

    /// Replaces task IDs in an engine message with task names. The result is cached, because the
    /// manager soon prunes failed tasks.
    fn with_names(&mut self, message: &Arc<str>, store: &Store) -> String {
        let said = store.with_names(message);
        match &self.said {
            Some((of, named)) if of == message && *said == **message => named.clone(),
            _ => {
                self.said = Some((Arc::clone(message), said.clone()));
                said
            }
        }
    }
}

/// Returns true if the task completed its work, as opposed to being a server that exited.
fn ended_as_meant(task: &Task) -> bool {
    task.state == TaskState::Complete && !task.ended_though_it_serves()
}
