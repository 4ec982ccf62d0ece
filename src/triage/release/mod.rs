//! Decides whether a release works.

mod check;
mod request_watch;
mod site_comparison;
mod watch;

pub use check::{ReleaseCheck, ReleaseFault, has_outside_cause};
pub use request_watch::{RequestFault, RequestFaultKind, RequestWatch};
pub use site_comparison::SiteVerdict;
pub use watch::ReleaseWatch;
