//! The task plan that the user reviews, and the formatting that all operations share.

use super::{operation::TaskOperation, warning::TaskWarning};
use crate::{
    action::plan::{ConfirmMode, shell::TaskContainer},
    grant::ClusterNo,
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

/// Returns the details that identify a task's container.
pub(super) fn container_details(container: &TaskContainer) -> Vec<(&'static str, String)> {
    vec![
        ("task", container.name.clone()),
        ("node", container.host.clone()),
        ("container", container.short_id().to_owned()),
    ]
}
