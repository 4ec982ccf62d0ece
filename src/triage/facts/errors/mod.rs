//! Interprets the errors in a service's logs: which are new, which occur on only one node, and
//! whether a release is bad.
//!
//! An [`ErrorQuery`] names the logs to read. The session reads them into an [`ErrorTally`], which
//! produces the [`ServiceErrors`]. Nothing here performs I/O.

mod activity;
pub(crate) mod baseline;
mod coverage;
mod line_changes;
pub(crate) mod query;
pub(crate) mod report;
mod rows;
mod tally;
pub(crate) mod trigger;

pub use activity::{WatchedLog, WatchedService};
pub use baseline::{Baseline, BaselineGap, Novelty};
pub use coverage::Coverage;
pub use query::{ErrorQuery, LogScan, TaskLog, health_paths};
pub use report::{LoggedError, ServiceErrors, UnreadLog};
pub use rows::{MAX_LISTED_PATHS, MIN_MESSAGE_COLUMNS, ranked};
pub use tally::ErrorTally;
pub use trigger::Trigger;
