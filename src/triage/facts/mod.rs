//! Reads what the model and the logs show, without deciding whether it is a problem.

pub(super) mod blast_radius;
pub(crate) mod blocked_work;
pub(super) mod context;
pub mod error_class;
pub mod errors;
pub(super) mod initial_password;
pub(super) mod observations;
pub(super) mod onset_window;
pub mod periods;
pub(super) mod placement_diagnosis;
pub(super) mod preceding_change;
pub(super) mod rollback;
pub mod sites;
pub(super) mod suspects;
pub(super) mod upstream;
pub(super) mod wiring_fixes;
