//! Decides whether a proxy's access log has all the requests of a route.

use std::sync::Arc;

use hashbrown::HashSet;
use serde_json::Value;

use super::AccessLog;
use crate::{
    Service, ServiceId, Store, Timestamp,
    evidence::{Fact, RecentErrors},
    wiring::{ContainerWiring, Logging, Route, Router},
};

/// The reason that a proxy's log gives no figures for a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogGap {
    /// The log is turned off for the proxy, the entry point or the router.
    Off,
    Filtered,
    /// The log has no request of the route, but has requests that match no route.
    Unmatched,
}

impl Store {
    /// Returns what the static file or the spec of a Traefik shows about its access log.
    pub fn logging_of(&self, proxy: &ServiceId) -> Option<Logging> {
        let from_file = self.proxy_files(proxy).map(|files| &files.proxy);
        let in_spec = self.service_or_proxy(proxy)?.wiring.proxy.as_ref()?;
        // The files were read with an earlier spec, whose flags may be outdated.
        in_spec.logging().or_else(|| from_file?.logging())
    }

    /// Returns when the tasks of `proxy` began to log all requests, if its last update caused that.
    pub fn fully_logged_since(&self, proxy: &Service) -> Option<Timestamp> {
        self.logging_of(&proxy.id).filter(|logging| *logging == Logging::All)?;
        let previous: Value = serde_json::from_str(proxy.previous.as_ref()?).ok()?;
        let previous = ContainerWiring::read(&previous["TaskTemplate"]["ContainerSpec"]).proxy?;
        previous.logging().filter(|logging| *logging != Logging::All)?;
        let current = self.tasks_of(&proxy.id).filter(|task| task.spec.template == proxy.template);
        current.filter_map(|task| task.created).min()
    }

    /// Returns the reason that the log of the route's proxy gives no figures for `route`.
    pub fn log_gap(&self, route: &Route) -> Option<LogGap> {
        self.gap_in_settings(route).or_else(|| {
            let log = &self.access_log(&self.proxy_of(route)?.id)?.summary;
            if self.requests_of_route(route, Some(log)).next().is_some() {
                None
            } else if route.router()?.is_internal {
                // By default, Traefik 3 doesn't log the requests that it serves itself.
                Some(LogGap::Off)
            } else {
                self.has_unmatched_requests(log).then_some(LogGap::Unmatched)
            }
        })
    }

    pub(crate) fn gap_in_settings(&self, route: &Route) -> Option<LogGap> {
        let proxy = &self.proxy_of(route)?.id;
        let is_off = match self.logging_of(proxy) {
            Some(Logging::Filtered) => return Some(LogGap::Filtered),
            _ if route.router()?.is_logged == Some(false) => true,
            Some(Logging::All) => false,
            logging if self.standalone_proxy(proxy).is_some() => logging == Some(Logging::Off),
            // A file in the image can override the flags, so the log itself decides.
            Some(Logging::Off) | None => self.has_stopped_logging(self.access_log(proxy)?),
        };
        is_off.then_some(LogGap::Off)
    }

    /// Returns true if all the requests in `log` come from tasks that have ended.
    pub fn has_stopped_logging(&self, log: &AccessLog) -> bool {
        let writers = log.tasks.values().filter(|position| position.has_requests);
        writers
            .filter_map(|position| self.task(&position.task))
            .all(|task| task.state.is_terminal())
    }

    fn has_unmatched_requests(&self, log: &RecentErrors) -> bool {
        let routers = self.wiring().routes_involving(&log.service).filter_map(Route::router);
        let known: HashSet<&str> = routers.flat_map(Router::names).collect();
        let is_traefik =
            self.service_or_proxy(&log.service).is_some_and(|proxy| proxy.wiring.proxy.is_some());
        log.forwarded.iter().any(|requests| {
            match requests.router.as_ref().and_then(|name| name.split_once('@')) {
                Some((name, provider)) => provider != "internal" && !known.contains(name),
                // Traefik can be set to drop the router's name from its lines.
                None => is_traefik && requests.upstream.is_some(),
            }
        })
    }

    /// Removes the conclusions that need all requests, if `log` is filtered. Its errors remain.
    pub(crate) fn without_filtered_shares(&self, mut log: RecentErrors) -> RecentErrors {
        if self.logging_of(&log.service) == Some(Logging::Filtered) {
            log.failing_requests = None;
            log.may_have_failed_earlier = false;
            log.observations.retain(|observation| {
                !matches!(
                    observation.fact,
                    Fact::Status { .. }
                        | Fact::Slower { .. }
                        | Fact::OddReplica { .. }
                        | Fact::StoppedRequests { .. }
                )
            });
            for requests in &mut log.forwarded {
                requests.failing = None;
                requests.is_sustained = false;
                requests.observations.clear();
            }
        }
        log
    }

    /// Like [`Self::without_filtered_shares`], and also drops the requests themselves.
    pub(crate) fn without_filtered_requests(&self, mut log: Arc<AccessLog>) -> Arc<AccessLog> {
        if self.logging_of(&log.summary.service) == Some(Logging::Filtered) {
            let log = Arc::make_mut(&mut log);
            log.summary = self.without_filtered_shares(log.summary.clone());
            log.requests.clear();
        }
        log
    }
}
