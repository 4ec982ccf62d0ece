//! What every kind of plan has for its review: an outline, a confirmation, and a check of whether
//! that confirmation still holds.

pub(super) mod approval;
pub(super) mod churn;
pub(super) mod outline;

pub use self::{
    approval::{ApprovalError, Approved, ConfirmMode, Confirmation},
    outline::{
        Level, ObjectChange, OutlineLine, PlanOutline, ServiceRow, StackAction, Suggestion,
        TableLine, Verdict, table_lines,
    },
};
