//! Turns problems into notifications and delivers them.
//!
//! Deciding what to send is pure. An [`Observation`] lists a cluster's current conditions, an
//! [`AlertTracker`] decides which of them open, update or resolve an alert, and an [`Outbox`]
//! batches the resulting notices and schedules retries. Only [`Target`] and [`hook`] perform I/O.

mod alert;
mod command_target;
mod description;
mod down_objects;
pub mod hook;
mod observation;
mod open_alert;
mod outbox;
mod payload;
mod policy;
mod target;
mod tracker;

pub use alert::{Alert, Notice};
pub use command_target::CommandTarget;
pub use observation::{Condition, Observation, is_muted, stack_of};
pub use outbox::{DeliveryError, DeliveryOutcome, MAX_QUEUED_NOTICES, Outbox};
pub use payload::Message;
pub use policy::Policy;
pub use target::{Target, TargetError};
pub use tracker::AlertTracker;
