//! The request figures of each service that has a site, for the Services list.

use std::{collections::HashMap, time::Duration};

use crate::{
    cluster::{DataKind, ServiceId, Store, Timestamp},
    triage::sites::{FIGURES_PERIOD, SiteTraffic},
};

/// Older figures are not shown, because a list has no room for their age.
const MAX_AGE: Duration = Duration::from_secs(150);

#[derive(Default)]
pub(in crate::ui) struct ServiceTraffic {
    by_service: HashMap<ServiceId, SiteTraffic>,
    revision: Option<u64>,
}

impl ServiceTraffic {
    pub fn get(&self, service: &ServiceId, now: Timestamp) -> Option<&SiteTraffic> {
        self.by_service.get(service).filter(|traffic| traffic.read_at.age(now) <= MAX_AGE)
    }

    pub fn is_empty(&self) -> bool {
        self.by_service.is_empty()
    }

    /// Counts the requests of the services whose access log has been read again.
    pub fn refresh(&mut self, store: &Store) {
        let revision = store.revision_of_all(&[DataKind::Swarm]);
        if self.revision.replace(revision) == Some(revision) {
            return;
        }
        self.by_service.retain(|_, traffic| traffic.is_latest(store));
        for site in store.wiring().sites() {
            let log =
                || store.access_log(&store.traffic_source(store.wiring().route_of(site)?)?.id);
            if !self.by_service.contains_key(&site.service)
                && log().is_some_and(|log| !log.requests.is_empty())
                && let Some(traffic) =
                    SiteTraffic::of_service(store, &site.service, [FIGURES_PERIOD; 2], 1)
            {
                self.by_service.insert(site.service.clone(), traffic);
            }
        }
    }
}
