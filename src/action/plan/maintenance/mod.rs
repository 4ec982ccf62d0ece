//! Graceful drains and rebalances, which move tasks without reducing the number
//! of running replicas.
//!
//! These take several writes, and each depends on how the Swarm reacted to the one before. The user
//! therefore approves a [`Goal`], and [`Goal::next`] derives each write from the cluster's state.
//! `MaintenanceTracker` turns each write into an ordinary plan with one step.

mod goal;
mod handover;
mod lines;
mod obstacle;
mod outline;
mod rebalance;
mod service_state;

pub use self::{
    goal::{Direction, Failure, Goal, Next, PlannedHandover},
    obstacle::Obstacle,
    outline::{
        ApprovedMaintenance, MaintenanceError, MaintenancePlan, MaintenanceRequest, ServiceOutline,
        StartFirst, Treatment,
    },
    service_state::ServiceState,
};
pub use crate::plan::change::unfinished::Maintenance;
