//! Collects what skep's request, the access log and the route currently show about one site.

use std::time::Duration;

use skep_cluster::{
    ServiceId, Store, Timestamp,
    evidence::{EVIDENCE_VALIDITY, Fact, FailingRequests, Observation, RecentErrors, Slowdown},
    logs::ABANDONED,
    sites::{RequestError, Response, SiteCheck},
    wiring::{Logging, Route, Site},
};

use super::{FIGURES_PERIOD, thresholds::MIN_SLOW_TIME};

/// The time after the first failure by which a proxy's log has enough failures to detect.
const DETECTION_TIME: Duration = Duration::from_secs(15);

/// The input from which [`super::state::advance`] decides the state of a site.
pub(super) struct Signals<'s> {
    pub request: Option<(RequestOutcome, &'s SiteCheck)>,
    /// `None` if no log shows the requests of the site's users.
    pub log: Option<LogSignal>,
    /// True until the first reading of the log that may have those requests.
    pub is_log_unread: bool,
    /// The service whose spec, tasks or sockets explain why skep's request has not succeeded, or
    /// whose last task has stopped since that request.
    pub faulty_service: Option<&'s ServiceId>,
}

/// What skep's latest request shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestOutcome {
    Succeeded,
    Failed,
    /// The request has probably not reached the application.
    /// That starts no outage, but prolongs one.
    NotServed,
    /// The response, such as a 401, may be the usual one.
    Inconclusive,
}

/// What the latest reading of an access log shows.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogSignal {
    pub read_at: Timestamp,
    pub requests: usize,
    pub served_at: Option<Timestamp>,
    pub failures: Option<FailingRequests>,
    /// True if `failures` have lasted long enough to start an outage.
    pub are_failures_confirmed: bool,
    /// True if the period of the figures includes the end of an episode of failures.
    pub has_recent_episode: bool,
    pub is_slow: bool,
}

impl<'s> Signals<'s> {
    pub fn read(store: &'s Store, site: &'s Site, now: Timestamp) -> Self {
        let check = store.site_check(site).filter(|check| check.at.age(now) < EVIDENCE_VALIDITY);
        let route = store.wiring().route_of(site);
        let was_served =
            |check: &&SiteCheck| matches!(check.result, Ok(Response { status: ..300, .. }));
        let request = check.map(|check| (outcome_of(store, site, check), check));
        let is_unsuccessful = request.is_some_and(|(outcome, check)| {
            outcome != RequestOutcome::Succeeded && !was_served(&check)
        });
        let failure_cause = is_unsuccessful.then(|| faulty_service(store, site)).flatten();
        let has_no_task = site.is_log_only && store.tally(&site.service).running == 0;
        let failure_cause = failure_cause.or(has_no_task.then_some(&site.service));
        Self {
            request,
            log: route.and_then(|route| LogSignal::read(store, site, route, now)),
            is_log_unread: route
                .and_then(|route| store.traffic_source(route))
                .is_some_and(|source| store.access_log(&source.id).is_none()),
            faulty_service: failure_cause.or_else(|| store.stopped_since_check(site)),
        }
    }

    /// Returns skep's latest request if it had this outcome.
    pub fn request_that(&self, outcome: RequestOutcome) -> Option<&'s SiteCheck> {
        self.request.filter(|(actual, _)| *actual == outcome).map(|(_, check)| check)
    }
}

fn outcome_of(store: &Store, site: &Site, check: &SiteCheck) -> RequestOutcome {
    use RequestOutcome::{Failed, Inconclusive, NotServed, Succeeded};
    // Some sites always answer skep with a 404, or refuse its connections.
    let is_unusual = || check.worked_at.is_some() || store.is_settling(site, check.at);
    match &check.result {
        _ if store.site_failure(site).is_some() => Failed,
        _ if check.is_transient => NotServed,
        Ok(response) if response.may_be_unrouted() && is_unusual() => NotServed,
        Err(RequestError::Refused | RequestError::Protocol(_)) if is_unusual() => NotServed,
        Err(RequestError::NotSent(_)) => NotServed,
        // Browsers reject an expired certificate, but a CDN in front of the site may accept it.
        _ if check.has_expired_certificate() || site.may_be_default_page => Inconclusive,
        // If the body is late, a page that hangs and an idle event stream look the same.
        Ok(Response { status: 200..300, is_body_late: false, .. }) => Succeeded,
        // Only the application can have sent this redirect.
        Ok(Response { status: 300..400, .. }) if !site.has_middlewares => Succeeded,
        _ => Inconclusive,
    }
}

/// Returns the service whose spec, tasks or sockets show that `site` can't work.
pub(super) fn faulty_service<'s>(store: &'s Store, site: &'s Site) -> Option<&'s ServiceId> {
    if site.is_down {
        return Some(&store.wiring().route_of(site)?.faults.first()?.service);
    }
    if store.tally(&site.service).running == 0 {
        return Some(&site.service);
    }
    let entry = site.entry.as_ref()?;
    let sockets = store.sockets(store.service(&entry.front)?);
    let is_port_closed =
        sockets.is_some_and(|(check, _)| check.fault_on(entry.port.target).is_some());
    (is_port_closed || store.tally(&entry.front).running == 0).then_some(&entry.front)
}

impl LogSignal {
    fn read(store: &Store, site: &Site, route: &Route, now: Timestamp) -> Option<Self> {
        let is_valid = |log: &Self| log.read_at.age(now) < EVIDENCE_VALIDITY;
        let own = Self::of_service(store, site).filter(is_valid);
        let mut log = match (Self::of_proxy(store, route).filter(is_valid), own) {
            (Some(proxy), Some(own)) => proxy.with_newer_failures(own),
            (proxy, own) => proxy.or(own)?,
        };
        log.failures = log.failures.filter(|failures| affect_everyone(store, site, failures));
        log.is_slow =
            own_slowdown(store, &site.service).or_else(|| route_slowdown(store, route)).is_some();
        Some(log)
    }

    fn of_proxy(store: &Store, route: &Route) -> Option<Self> {
        let proxy = store.proxy_of(route)?;
        let log = store.logged_requests(&proxy.id)?;
        let groups = || store.requests_of_route(route, Some(log));
        let failures = store.route_failures(route);
        let served_at = groups().filter_map(|group| group.served_at).max();
        // After the log has been turned off, the proxy's old tasks still have their lines.
        let is_turned_off = store.logging_of(&proxy.id) == Some(Logging::Off)
            && served_at.is_some()
            && served_at < store.representative_task(proxy).and_then(|task| task.since);
        let logs_this_site = !is_turned_off
            && store.traffic_source(route).is_some_and(|source| source.id == proxy.id)
            && groups().any(|group| group.count > 0);
        (logs_this_site || failures.is_some()).then(|| Self {
            requests: groups().map(|group| group.count).sum(),
            served_at,
            ..Self::new(store, log, failures, groups().flat_map(|group| &group.observations))
        })
    }

    fn of_service(store: &Store, site: &Site) -> Option<Self> {
        let log = store.logged_requests(&site.service)?;
        let failures = store.own_failures(&site.service);
        let served_at = log.served_at.filter(|_| !site.may_be_default_page);
        (served_at.is_some() || failures.is_some())
            .then(|| Self { served_at, ..Self::new(store, log, failures, log.observations.iter()) })
    }

    fn new<'o>(
        store: &Store,
        log: &RecentErrors,
        failures: Option<FailingRequests>,
        mut observations: impl Iterator<Item = &'o Observation>,
    ) -> Self {
        Self {
            read_at: log.read_at,
            requests: failures.map_or(0, |failures| failures.total),
            served_at: None,
            failures,
            are_failures_confirmed: failures
                .is_some_and(|failures| store.are_confirmed(&log.service, &failures)),
            has_recent_episode: observations.any(|observation| {
                matches!(observation.fact, Fact::Status { status: ABANDONED.., .. })
                    && observation.ended_at.is_some_and(|at| at.age(log.read_at) < FIGURES_PERIOD)
            }),
            is_slow: false,
        }
    }

    /// Adds the failures in the service's `own` log, if the proxy's log was read too early
    /// to show them.
    fn with_newer_failures(self, own: Self) -> Self {
        let are_newer =
            own.failures.is_some_and(|failures| failures.first.age(self.read_at) < DETECTION_TIME);
        if are_newer && own.are_failures_confirmed {
            Self { requests: self.requests, ..own }
        } else {
            self
        }
    }
}

/// If skep's own request succeeds, 4xx responses are meant for particular clients.
pub(crate) fn affect_everyone(store: &Store, site: &Site, failures: &FailingRequests) -> bool {
    failures.status >= ABANDONED
        || store.site_check(site).is_none_or(|check| check.worked_at <= Some(failures.first))
}

/// A slowdown, when it began, and when its log was read.
type LoggedSlowdown = (Slowdown, Timestamp, Timestamp);

/// Returns the slowdown of a service's requests, in its own log or in that of a proxy.
pub(crate) fn slow_requests(store: &Store, service: &ServiceId) -> Option<LoggedSlowdown> {
    own_slowdown(store, service).or_else(|| {
        store.wiring().routes_to(service).find_map(|route| route_slowdown(store, route))
    })
}

fn own_slowdown(store: &Store, service: &ServiceId) -> Option<LoggedSlowdown> {
    let log = store.logged_requests(service)?;
    let is_proxy = store.wiring().routes_involving(service).any(|route| route.service != *service);
    lasting_slowdown(log, &log.observations).filter(|_| !is_proxy)
}

fn route_slowdown(store: &Store, route: &Route) -> Option<LoggedSlowdown> {
    let log = store.logged_requests(&store.proxy_of(route)?.id)?;
    store
        .requests_of_route(route, Some(log))
        .find_map(|group| lasting_slowdown(log, &group.observations))
}

fn lasting_slowdown(log: &RecentErrors, observations: &[Observation]) -> Option<LoggedSlowdown> {
    let (slowdown, since) = observations.iter().find_map(Observation::slowdown)?;
    (since.age(log.read_at) >= MIN_SLOW_TIME).then_some((slowdown, since, log.read_at))
}
