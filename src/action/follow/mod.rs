//! Tracks writes until the cluster reaches the requested state.
//!
//! [`ActionTracker`] follows one write to one object. [`PlanTracker`] follows a list of writes and
//! the services that they change. Neither performs I/O. They read only the store, so tracking needs
//! no extra requests.

mod action;
mod canary;
mod diagnosis;
mod downtime;
mod goal;
mod maintenance;
mod node;
mod phase;
mod plan;
mod rollout;
mod sequence;
mod slots;
mod stall;
mod unknown_outcome;
mod verify;

pub use action::ActionTracker;
pub use canary::{CanaryStatus, NextStep};
pub use downtime::{Downtime, Precision};
pub use goal::Removal;
pub use maintenance::{MaintenanceStatus, MaintenanceTracker};
pub use node::Unready;
pub use phase::Phase;
pub use plan::{PlanStatus, PlanTracker, Stop, StopCause, step_title};
pub use rollout::Rollout;
pub use slots::{Bar, MAX_BARS, TaskCounts};
pub use stall::Stall;
pub use unknown_outcome::{Readings, ResolvedOutcome};
pub use verify::is_intact;
pub(crate) use verify::{contains_change, describe_difference, is_applied, is_only_write};
