//! Interprets the errors in a service's logs: which are new, which occur on only one node, and
//! whether a release is bad.
//!
//! An [`ErrorQuery`] names the logs to read. The session reads them into an [`ErrorTally`], which
//! produces the [`ServiceErrors`]. Nothing here performs I/O.

mod baseline;
mod coverage;
mod line_changes;
mod query;
mod report;
mod request_watch;
mod rows;
mod site_comparison;
mod tally;
mod trigger;
mod verification;
mod watch;

pub use baseline::{Baseline, BaselineGap, Novelty};
pub use coverage::Coverage;
pub use query::{ErrorQuery, LogScan, TaskLog, health_paths};
pub use report::{LoggedError, ServiceErrors, UnreadLog};
pub use request_watch::{RequestFault, RequestFaultKind, RequestWatch};
pub use rows::{MAX_LISTED_PATHS, MIN_MESSAGE_COLUMNS, ranked};
pub use site_comparison::SiteVerdict;
pub use tally::ErrorTally;
pub use trigger::Trigger;
pub use verification::{ReleaseCheck, ReleaseFault, has_outside_cause};
pub use watch::ReleaseWatch;
