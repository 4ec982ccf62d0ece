//! Presents a transfer as a task plan, so that it shares their confirmation and their progress.

use skep_cluster::{Store, Timestamp, grant::ClusterNo};

use super::{TaskOperation, TaskPlan, TaskRefusal};
use crate::plan::{
    job::transfer::{self, TransferRequest},
    review::ConfirmMode,
};

pub(super) fn plan(
    cluster: ClusterNo,
    request: &TransferRequest,
    store: &Store,
    now: Timestamp,
) -> Result<TaskPlan, TaskRefusal> {
    let (plan, mut draft) = transfer::plan(request, store, now)?;
    if plan.transfer.is_err() {
        draft.summary = "Nothing can be applied.".to_owned();
        draft.warnings.clear();
    }
    Ok(TaskPlan {
        cluster,
        confirm_name: draft.confirm_name,
        title: draft.title,
        summary: draft.summary,
        details: draft.details,
        warnings: draft.warnings,
        command: draft.command,
        confirm: ConfirmMode::Yes,
        operation: TaskOperation::Transfer(Box::new(plan)),
    })
}
