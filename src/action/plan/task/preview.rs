//! The task plan that the user reviews, and the formatting that all operations share.

use super::{operation::TaskOperation, warning::TaskWarning};
use crate::{
    action::plan::{
        ConfirmMode, Preview, PreviewLine,
        shell::TaskContainer,
        transfer::{Transfer, TransferRefusal},
    },
    cluster::Store,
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

impl TaskPlan {
    /// Returns the reason why the state of the nodes prevents the operation.
    pub fn blocker(&self) -> Option<&TransferRefusal> {
        let TaskOperation::Transfer(plan) = &self.operation else { return None };
        plan.transfer.as_ref().err()
    }

    /// Returns false if the plan is blocked or has nothing to do.
    pub(super) fn is_applicable(&self) -> bool {
        let TaskOperation::Transfer(plan) = &self.operation else { return true };
        match &plan.transfer {
            Ok(Transfer::CopyImage(copy)) => !copy.targets.is_empty(),
            transfer => transfer.is_ok(),
        }
    }

    pub fn preview(&self, store: &Store) -> Preview {
        let field =
            |(label, value): &(&'static str, String)| PreviewLine::Field(label, value.clone());
        let warnings =
            self.warnings.iter().map(|warning| (warning.severity(), warning.to_string()));
        Preview {
            warnings: warnings.collect(),
            not_checked: self.query(store).describe_gaps(store),
            changes: self.details.iter().map(field).collect(),
            blockers: Vec::from_iter(self.blocker().map(ToString::to_string)),
            commands: Vec::from_iter(self.is_applicable().then(|| self.command.clone())),
            confirm: self.is_applicable().then(|| self.confirm.clone()),
            confirm_name: Some(self.confirm_name.clone()),
            verb: match self.operation {
                TaskOperation::Restart(_) => "restart",
                TaskOperation::Run(_) | TaskOperation::ExecAll(_) => "run",
                TaskOperation::Copy(_) => "copy",
                TaskOperation::Transfer(_) => "start",
            },
            ..Preview::new(&self.title, &self.summary)
        }
    }
}

/// Returns the details that identify a task's container.
pub(super) fn container_details(container: &TaskContainer) -> Vec<(&'static str, String)> {
    vec![
        ("task", container.name.clone()),
        ("node", container.host.clone()),
        ("container", container.short_id().to_owned()),
    ]
}
