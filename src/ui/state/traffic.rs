//! The request figures of the services for their list, and of the sites for the Overview and the wall.

use std::{collections::HashMap, hash::Hash, time::Duration};

use skep_cluster::{DataKind, ServiceId, Store, Timestamp, wiring::Site};
use skep_triage::facts::{
    periods::RECENT_PERIOD,
    sites::{FIGURES_PERIOD, SiteTraffic},
};

/// Older figures are not shown, because a list or a tile has no room for their age.
const MAX_AGE: Duration = Duration::from_secs(150);
/// The number of steps in the history of a site's traffic.
pub(crate) const SITE_HISTORY_STEPS: usize = 30;

/// The figures for each service ID or site address.
pub(crate) struct TrafficCache<K> {
    entries: HashMap<K, SiteTraffic>,
    revision: Option<u64>,
}

impl<K> Default for TrafficCache<K> {
    fn default() -> Self {
        Self { entries: HashMap::new(), revision: None }
    }
}

impl<K: Clone + Eq + Hash> TrafficCache<K> {
    pub fn get(&self, key: &K, now: Timestamp) -> Option<&SiteTraffic> {
        self.entries.get(key).filter(|traffic| traffic.read_at.age(now) <= MAX_AGE)
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Drops the figures whose access log has been read again. Returns false if no log has.
    fn drop_outdated(&mut self, store: &Store) -> bool {
        let revision = store.revision_of_all(&[DataKind::Swarm]);
        if self.revision.replace(revision) == Some(revision) {
            return false;
        }
        self.entries.retain(|_, traffic| traffic.is_latest(store));
        true
    }

    fn add_missing(&mut self, key: &K, count: impl FnOnce() -> Option<SiteTraffic>) {
        if !self.entries.contains_key(key)
            && let Some(traffic) = count()
        {
            self.entries.insert(key.clone(), traffic);
        }
    }
}

/// Returns the sites whose access log has requests.
fn sites_with_requests(store: &Store) -> impl Iterator<Item = &Site> {
    let log = |site| store.access_log(&store.traffic_source(store.wiring().route_of(site)?)?.id);
    let sites = store.wiring().sites().iter();
    sites.filter(move |site| log(site).is_some_and(|log| !log.requests.is_empty()))
}

impl TrafficCache<ServiceId> {
    pub fn refresh(&mut self, store: &Store) {
        if !self.drop_outdated(store) {
            return;
        }
        let of_sites = sites_with_requests(store).map(|site| &site.service);
        let others = store.access_logs().filter(|log| log.is_for_display);
        for service in of_sites.chain(others.map(|log| &log.summary.service)) {
            self.add_missing(service, || {
                SiteTraffic::of_service(store, service, [FIGURES_PERIOD; 2], 1)
            });
        }
    }
}

impl TrafficCache<String> {
    pub fn refresh(&mut self, store: &Store) {
        if !self.drop_outdated(store) {
            return;
        }
        for site in sites_with_requests(store) {
            self.add_missing(&site.address, || {
                let periods = [FIGURES_PERIOD, RECENT_PERIOD];
                SiteTraffic::of_route(
                    store,
                    store.wiring().route_of(site)?,
                    periods,
                    SITE_HISTORY_STEPS,
                )
            });
        }
    }
}
