//! Decides whether a release works.

mod request_watch;
mod site_comparison;
mod verification;
mod watch;

pub use request_watch::{RequestFault, RequestFaultKind, RequestWatch};
pub use site_comparison::SiteVerdict;
pub use verification::{ReleaseCheck, ReleaseFault, has_outside_cause};
pub use watch::ReleaseWatch;
