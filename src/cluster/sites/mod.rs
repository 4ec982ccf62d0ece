//! The evidence about sites: their responses, their access logs and their state. The routes that
//! lead to them are in `wiring`.

mod checks;
mod log_coverage;
mod lost_route;
pub(super) mod proxies;
pub(super) mod status;
mod traffic;

pub use checks::{RequestError, RequestResult, Response, SiteCheck, is_failure};
pub use log_coverage::LogGap;
pub use lost_route::{EarlierResponse, LostRoute};
pub use proxies::{ForwardedRequests, ProxyFileQuery};
pub use status::{SITE_ENTRY, SiteEvent, SiteOutage, SiteState, SiteStatus, SiteTally};
pub use traffic::{AccessLog, LogPosition, OwnRequest, RequestGroup};
