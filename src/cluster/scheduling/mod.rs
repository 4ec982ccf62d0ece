//! Models the Swarm scheduler. Predicts where tasks can be placed, what happens to them when a node
//! is drained, and which slots are left without a running task.

mod constraint;
mod drain;
mod idle_slots;
mod no_node;
mod placement;
mod replacement;
mod restart;
mod room;
mod scale_down;
mod spare;
mod start_first;

pub use constraint::Constraint;
pub use drain::{Leaving, breaks_constraints, leaving, running_elsewhere};
pub use idle_slots::{Idle, IdleSlots, rests};
pub use no_node::waits_for_node;
pub use placement::{asked, eligible, may_run, supports, unmet};
pub use replacement::{BRIEF, ended_too_soon, older_than_previous, spec_ends, spec_fails};
pub use restart::{NoRestart, no_restart};
pub use room::{Limit, OldTasks, Room, room};
pub use scale_down::stopped_by_scaling;
pub use spare::{Loss, all_without_spare, not_spared, without_spare};
pub use start_first::{NoRoom, Stall, no_room_beside, stalled, waits_beside_old};
