//! The task plan that the user reviews, and the formatting that all operations share.

use serde_json::Value;

use super::{operation::TaskOperation, warning::TaskWarning};
use crate::{
    action::plan::{ConfirmMode, mask::mask_arguments, shell::TaskContainer},
    grant::ClusterNo,
    text::shell_quote,
};

/// A preview of an operation on tasks, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct TaskPlan {
    pub(super) cluster: ClusterNo,
    /// The name that the user must type if the plan requires that.
    pub(super) confirm_name: String,
    /// A short description, such as `restart web.2`.
    pub title: String,
    pub summary: String,
    /// The facts to review, as pairs of label and value.
    pub details: Vec<(&'static str, String)>,
    /// The warnings, most severe first.
    pub warnings: Vec<TaskWarning>,
    /// The equivalent `docker` command, with secrets masked.
    pub command: String,
    pub confirm: ConfirmMode,
    pub operation: TaskOperation,
}

/// Quotes `command` for a shell, and masks the arguments that look like secrets.
pub(super) fn display_command(command: &[String]) -> String {
    let mut words: Vec<Value> = command.iter().map(|word| word.as_str().into()).collect();
    mask_arguments(&mut words);
    words.iter().filter_map(Value::as_str).map(shell_quote).collect::<Vec<_>>().join(" ")
}

/// Returns the details that identify a task's container.
pub(super) fn container_details(container: &TaskContainer) -> Vec<(&'static str, String)> {
    vec![
        ("task", container.name.clone()),
        ("node", container.host.clone()),
        ("container", container.short_id().to_owned()),
    ]
}
