//! Models the Swarm scheduler. Predicts where tasks can be placed, what happens to them when a node
//! is drained, and which slots are left without a running task.

mod capacity;
mod constraint;
mod drain;
mod idle_slots;
mod local_data;
mod placement;
mod redundancy;
mod replacement;
mod restart;
mod scale_down;
mod start_first;
mod unschedulable;

pub use capacity::{CapacityLimit, OldTasks, PlacementCapacity, placement_capacity};
pub use constraint::Constraint;
pub use drain::{EvictionImpact, running_elsewhere, simulate_eviction, violates_constraints};
pub use idle_slots::{IdleSlots, IdleState, classify_idle_slots};
pub use local_data::earlier_volume_users;
pub use placement::{
    constraint_key_and_value, is_eligible, may_run, supports_platform, unmet_constraint,
};
pub use redundancy::{NodeLossImpact, services_at_risk, services_at_risk_on, worst_node_loss};
pub use replacement::{
    EARLY_EXIT_THRESHOLD, current_spec_exit, current_spec_failure, exited_prematurely,
    task_predating_previous_spec,
};
pub use restart::{NoRestart, no_restart};
pub use scale_down::stopped_by_scaling;
pub use start_first::{
    Stall, StartFirstConflict, blocked_replacement, stalled_update, start_first_conflict,
};
pub use unschedulable::unschedulable_task;
