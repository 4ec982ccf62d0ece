//! Interprets the requests to sites: what the access logs show, and the figures that follow.

mod access_log;
mod figures;
mod forwarded;
pub(super) mod request_changes;
mod rows;
pub(super) mod traffic;

pub use access_log::AccessLogQuery;
pub use figures::{CHART_CELLS, FIGURES_PERIOD, Figures, PartKind, SiteTraffic, TrafficPart};
pub use rows::SiteRow;
pub use traffic::{RequestCounts, Traffic};
