//! Decides whether a 404 shows that Traefik has lost a route. Go servers send the same bytes as
//! Traefik, so the response alone proves nothing.

use std::time::Duration;

use super::{Response, SiteCheck};
use crate::{
    Service, ServiceId, Store, Timestamp,
    evidence::RunningError,
    wiring::{FaultStage, Route, Site, traefik_name},
};

/// How long an earlier success or a change of the proxy can explain a 404.
const MAX_EVIDENCE_AGE: Duration = Duration::from_secs(3_600);

/// The response that an earlier run of skep got from a site.
#[derive(Clone, Debug)]
pub struct EarlierResponse {
    pub service: ServiceId,
    /// See [`Site::request_key`].
    pub request_key: u64,
    pub status: u16,
    pub at: Timestamp,
}

/// The evidence that a 404 comes from Traefik.
#[derive(Clone, Copy, Debug)]
pub enum LostRoute<'s> {
    /// Traefik has logged an error about the router, or the router's file has a fault.
    Rejected,
    /// All routes of this proxy return 404 since its update.
    ProxyChanged(&'s Service),
    WorkedBefore,
}

impl Response {
    /// Returns true if this looks like Traefik's response to a request that matches no router.
    pub fn may_be_unrouted(&self) -> bool {
        self.status == 404 && self.content_length == Some("404 page not found\n".len() as u64)
    }
}

impl Site {
    /// Identifies the request across runs. It is a hash, because the path may contain a token.
    pub fn request_key(&self) -> u64 {
        let digest = ring::digest::digest(
            &ring::digest::SHA256,
            format!("{} {}", self.address, self.path).as_bytes(),
        );
        digest.as_ref().iter().take(6).fold(0, |key, byte| key << 8 | u64::from(*byte))
    }
}

impl Store {
    /// Returns the latest result for `site` if it shows a failure.
    pub fn site_failure(&self, site: &Site) -> Option<&SiteCheck> {
        self.site_check(site)
            .filter(|check| check.shows_failure(site) || self.lost_route(site).is_some())
    }

    /// Returns when a request to `site` last succeeded, in this run or in an earlier one.
    pub fn site_worked_at(&self, site: &Site) -> Option<Timestamp> {
        let earlier = self.earlier_responses(site).filter(|response| response.status < 400);
        earlier.map(|response| response.at).chain(self.site_check(site)?.worked_at).max()
    }

    fn earlier_responses<'s>(
        &'s self,
        site: &'s Site,
    ) -> impl Iterator<Item = &'s EarlierResponse> {
        let key = site.request_key();
        self.earlier_responses
            .iter()
            .filter(move |r| r.request_key == key && r.service == site.service)
    }

    pub fn lost_route(&self, site: &Site) -> Option<LostRoute<'_>> {
        let check = self.site_check(site).filter(|check| may_be_unrouted(check))?;
        let route = self
            .wiring()
            .route_of(site)
            .filter(|route| route.router().is_some_and(|r| r.source.is_traefik()))?;
        // Other rules report the faults of labels, and a service without tasks.
        if self.route_faults(route).iter().any(|fault| fault.is_certain())
            || self.tally(&site.service).running == 0
        {
            return None;
        }
        let has_faulty_file =
            route.is_discovered() && route.faults.iter().any(|f| f.stage() == FaultStage::Router);
        if has_faulty_file
            || self
                .proxy_error(route)
                .is_some_and(|error| Some(error.last) > self.site_worked_at(site))
        {
            return Some(LostRoute::Rejected);
        }
        if check.is_settling {
            return None;
        }
        let changed =
            self.proxy_of(route).filter(|proxy| self.has_lost_all_routes(proxy, check.at));
        let has_worked = check.worked_at.is_some()
            || self.site_worked_at(site).is_some_and(|at| at.age(check.at) < MAX_EVIDENCE_AGE);
        changed.map(LostRoute::ProxyChanged).or(has_worked.then_some(LostRoute::WorkedBefore))
    }

    /// Returns what the proxy has logged about the router of `route` since the
    /// router's last change.
    pub fn proxy_error(&self, route: &Route) -> Option<&RunningError> {
        let (router, service) = route.router().zip(self.service(&route.service))?;
        let changed_at = self.spec_changed_at(service).filter(|_| !route.is_discovered());
        let name = traefik_name(&service.name);
        self.running_errors(&self.proxy_of(route)?.id).find(|logged| {
            Some(logged.last) >= changed_at
                && logged
                    .proxy_object
                    .as_ref()
                    .is_some_and(|object| object.includes(&router.name, &name))
        })
    }

    fn has_lost_all_routes(&self, proxy: &Service, now: Timestamp) -> bool {
        let changed_at = self.spec_changed_at(proxy).filter(|at| at.age(now) < MAX_EVIDENCE_AGE);
        let Some(changed_at) = changed_at.filter(|_| has_new_settings(proxy)) else { return false };
        let mut sites = self
            .wiring()
            .sites()
            .iter()
            .filter(|site| site.entry.as_ref().is_some_and(|e| e.front == proxy.id));
        sites.all(|site| {
            let before =
                self.earlier_responses(site).filter(|r| r.at < changed_at).max_by_key(|r| r.at);
            let served_at = self.recent_errors(&site.service).and_then(|recent| recent.served_at);
            let has_worked_since = served_at.max(self.site_worked_at(site))
                > self.representative_task(proxy).and_then(|task| task.since);
            let is_newer = self
                .service(&site.service)
                .is_some_and(|service| service.created > Some(changed_at));
            self.site_check(site).is_some_and(may_be_unrouted)
                && before.is_none_or(|r| r.status != 404)
                && !has_worked_since
                && !is_newer
        })
    }
}

fn may_be_unrouted(check: &SiteCheck) -> bool {
    check.result.as_ref().is_ok_and(Response::may_be_unrouted)
}

/// Returns true if the last update changed Traefik's version, flags, files or networks.
fn has_new_settings(proxy: &Service) -> bool {
    let settings = |spec: &str| {
        let spec: serde_json::Value = serde_json::from_str(spec).unwrap_or_default();
        let task = &spec["TaskTemplate"];
        let container = &spec["TaskTemplate"]["ContainerSpec"];
        (
            crate::wiring::ContainerWiring::read(container).proxy,
            [&container["Image"], &container["Configs"], &task["Networks"]].map(Clone::clone),
        )
    };
    proxy.previous.as_deref().is_some_and(|previous| settings(previous) != settings(&proxy.spec))
}
