//! Plans one change to services, nodes or other objects, each of which is written independently.

pub(super) mod canary;
pub(super) mod fix;
pub(super) mod history;
pub(super) mod operation;
pub(super) mod outdated;
pub(super) mod outline;
pub(super) mod planner;
pub(super) mod resolve;
pub(super) mod resolved_image;
pub(super) mod step;
pub(super) mod unfinished;

pub use self::{
    canary::CanaryError,
    history::{RollbackTarget, ServiceHistory},
    operation::{
        Change, LabelError, MaintenanceWrite, NewNetwork, NodeChange, NodeChangeState, ScaleError,
        ScaleTo, diff_labels, format_labels, parse_labels,
    },
    planner::Plan,
    resolved_image::ResolvedImage,
    step::Step,
};
