//! Decides the state of each site, and computes the figures of its requests.
//!
//! `access_log` reads the logs, and `traffic` finds the failures in them. `signals` combines those
//! with skep's own request and the route, and `state` advances the state that every
//! front end shows.

mod access_log;
mod figures;
mod forwarded;
pub(crate) mod new_pages;
pub(crate) mod request_changes;
mod rows;
pub(crate) mod signals;
pub(crate) mod state;
pub(crate) mod thresholds;
mod tracking;
pub(crate) mod traffic;

use std::borrow::Cow;

pub use access_log::AccessLogQuery;
pub use figures::{CHART_CELLS, FIGURES_PERIOD, Figures, PartKind, SiteTraffic, TrafficPart};
pub use rows::SiteRow;
use skep_cluster::{
    ServiceId, Store, Timestamp,
    sites::{SiteState, SiteStatus, SiteTally},
    wiring::Site,
};
pub(crate) use tracking::advance_sites;
pub use traffic::{RequestCounts, Traffic};

/// Returns the status of `site`. A command has no history, so its status follows from the current
/// evidence alone.
pub fn site_status<'s>(store: &'s Store, site: &Site, now: Timestamp) -> Cow<'s, SiteStatus> {
    match store.tracked_site(&site.address) {
        Some(status) => Cow::Borrowed(status),
        None => Cow::Owned(state::advance(
            &SiteStatus::default(),
            &signals::Signals::read(store, site, now),
            now,
        )),
    }
}

pub fn site_state(store: &Store, site: &Site, now: Timestamp) -> SiteState {
    site_status(store, site, now).state
}

pub fn site_tally(store: &Store, now: Timestamp) -> SiteTally {
    SiteTally::of(store.wiring().sites().iter().map(|site| site_state(store, site, now)))
}

/// Returns the services that may have the problem about an outage of `site`, the likeliest first.
pub fn responsible_services<'s>(
    store: &'s Store,
    site: &'s Site,
) -> impl Iterator<Item = &'s ServiceId> {
    let front = site.entry.as_ref().map(|entry| &entry.front);
    let alike = store.wiring().routes().iter().filter(|route| route.address() == site.address);
    let members = alike.map(|route| &route.service);
    [&site.service]
        .into_iter()
        .chain(signals::faulty_service(store, site))
        .chain(members)
        .chain(front)
}
