//! `skep task restart`.

use skep_action::plan::task::TaskRequest;

use crate::cli::{ConfirmArgs, TaskCommand};

/// Returns the request and the flags for [`super::shared::job::run`].
pub fn request(command: &TaskCommand) -> (TaskRequest, ConfirmArgs) {
    let TaskCommand::Restart { task, confirm } = command;
    (TaskRequest::Restart { task: task.clone() }, *confirm)
}
