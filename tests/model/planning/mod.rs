//! The warnings and predictions of plans.

pub mod cleanup;
pub mod completed_work;
pub mod impact;
pub mod narrow_loads;
pub mod nodes;
pub mod placement_changes;
pub mod plans;
pub mod predictions;
pub mod registries;
pub mod removals;
pub mod reruns;
pub mod shells;
