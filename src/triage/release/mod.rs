//! Decides whether a release works. The front ends only feed these types and render their results.
//!
//! [`ReleaseWatch`] compares the logs of the old and the new tasks, and [`RequestWatch`] compares
//! the requests. Three judges build on them:
//!
//! | Type | Front end | Period |
//! |---|---|---|
//! | [`Verification`] | `--verify` | The user's, after the rollout has converged |
//! | [`FollowedRollout`], [`FollowedRequests`] | The Actions panel | The rollout and three more minutes |
//! | [`VersionComparison`] | The preview | The same, and for as long as a rollout is paused |

mod check;
mod followed;
mod port_watch;
mod read;
mod request_watch;
mod site_comparison;
mod verification;
mod versions;
mod watch;

pub use check::{ReleaseCheck, ReleaseFault, has_outside_cause};
pub use followed::{FollowedRequests, FollowedRollout, RequestVerdict};
pub use read::ReleaseRead;
pub use request_watch::{RequestFault, RequestFaultKind, RequestWatch};
pub use site_comparison::SiteVerdict;
pub use verification::{Comparisons, Doubt, READ_TIMEOUT, Verdict, Verification};
pub use versions::{Version, VersionComparison, has_recent_rollout, has_versions_to_compare};
pub use watch::ReleaseWatch;
