//! Models the Swarm scheduler. Predicts where tasks can be placed, and what happens to them when
//! a node is drained or a service is updated or scaled down.

mod balance;
mod capacity;
mod constraint;
mod drain;
mod local_data;
mod paused_nodes;
mod placement;
mod redundancy;
mod replacement;
mod restart;
mod scale_down;
mod start_first;
mod unfinished_update;
mod unschedulable;

pub use balance::{Balancer, Hindrance, Rebalancing};
pub use capacity::{CapacityLimit, OldTasks, PlacementCapacity, placement_capacity};
pub use constraint::Constraint;
pub use drain::{EvictionImpact, running_elsewhere, simulate_eviction, violates_constraints};
pub(super) use local_data::volume_users;
pub use local_data::{
    DISCARD_LABEL, DISPOSABLE_LABEL, OVERLAP_LABEL, Overlap, STORAGE_LABEL, pin_constraint,
};
pub use paused_nodes::{awaits_activation, is_skipped_by_updates, nodes_awaiting_activation};
pub use placement::{
    conflicts_with_port, constraint_key_and_value, holds_host_ports, host_bindings, host_ports,
    is_at_replica_limit, is_available, is_eligible, may_run, may_run_image, meets_constraints,
    replica_limit, supports_platform, unmet_constraint,
};
pub use redundancy::{NodeLossImpact, services_at_risk, services_at_risk_on, worst_node_loss};
pub use replacement::{Replacement, likely_nodes};
pub use restart::{NoRestart, no_restart, no_restart_after_exit};
pub use scale_down::{
    Slots, has_surplus_slots, is_safe_to_scale_down, occupied_slots, stopped_by_scaling,
};
pub use start_first::{
    Stall, StartFirstConflict, blocked_replacement, stalled_update, start_first_conflict,
};
pub use unfinished_update::task_predating_previous_spec;
pub use unschedulable::unschedulable_task;
