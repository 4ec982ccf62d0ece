//! What every kind of plan has for its review: an outline, a confirmation, and a check of whether
//! that confirmation still holds.

pub(super) mod approval;
pub(super) mod churn;
pub(super) mod outline;

pub use self::{
    approval::{ApprovalError, Approved, ConfirmMode, Confirmation},
    outline::{
        ChangeKind, Headline, Level, MAX_LINES_PER_ROW, ObjectChange, OutlineLine, PlanOutline,
        Reverted, RowChange, RowName, ServiceRow, StackAction, StackScope, Table, TableLine, Tone,
        Verdict,
    },
};
