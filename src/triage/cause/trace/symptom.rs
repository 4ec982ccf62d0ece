//! Chooses the problems from which a trace starts, and finds out when each of them began.

use std::{sync::Arc, time::Duration};

use skep_cluster::{
    Service, Store, Timestamp,
    evidence::RunningError,
    logs::{ErrorKind, StatedError},
    sites::{RequestError, SiteCheck},
    wiring::Site,
};

use crate::{
    facts::{
        onset_window::OnsetWindow,
        periods::{QUIET_PERIOD, RECENT_PERIOD},
        suspects::Suspect,
        upstream::services_at,
    },
    problem::{CauseEdge, Problem, Remedy, RuleId, ServerFault, Severity},
    rules::health::HealthFailure,
};

/// A site that takes this long to respond is slow.
pub(crate) const SLOW_RESPONSE: Duration = Duration::from_secs(2);

/// A problem whose cause may lie in another service.
pub(crate) struct Symptom<'a> {
    pub service: &'a Service,
    pub onset: Option<OnsetWindow>,
    /// True if requests hang or time out instead of failing at once.
    pub is_stall: bool,
    /// The reason with which the service's tasks exit.
    pub crash_reason: Option<&'a Arc<StatedError>>,
    /// True if the tasks began to fail with their release.
    pub follows_release: bool,
    /// The error that keeps occurring, if that is the symptom.
    pub error: Option<&'a RunningError>,
    /// When skep's own request failed.
    pub probed_at: Option<Timestamp>,
}

impl<'a> Symptom<'a> {
    /// Returns the symptom of `problem`, or `None` if its rule has already found the cause.
    pub fn of(store: &'a Store, problem: &'a Problem) -> Option<Self> {
        let service = store.service(problem.subject.service()?).filter(|s| s.wants_tasks())?;
        let error = problem.logged_error.as_deref();
        let is_hung = has_hung_health_check(store, problem);
        let has_stopped_server = matches!(
            problem.caused_by,
            Some(CauseEdge::Server(_, ServerFault::Stopped | ServerFault::ScaledToZero))
        );
        let crash_reason = problem.logged_error.as_ref().filter(|error| {
            problem.cause == Some(RuleId::ExitCode)
                && problem.caused_by.is_none()
                && problem.fixes.is_empty()
                && error.kind.is_some_and(ErrorKind::involves_server)
        });
        let is_open_question = match problem.rule {
            _ if problem.severity == Severity::Advice || problem.trace.is_some() => false,
            RuleId::SiteFailing | RuleId::RequestsFailing => problem.wording.reason.is_none(),
            RuleId::ErrorsNew | RuleId::LimitReached | RuleId::SiteSlow => true,
            RuleId::UpdateRolledBack => false,
            _ => has_stopped_server || is_hung || crash_reason.is_some(),
        };
        if !is_open_question {
            return None;
        }

        let logged = store.failing_requests(&service.id);
        let failure = failing_site(store, service);
        let own_error = store.running_errors(&service.id).find(|own| Some(&*own.error) == error);
        // The manager prunes the first tasks of a crash loop, and their logs with them.
        let onset = onset_of_requests(store, service)
            .or_else(|| {
                onset_of_error(store, service, own_error.filter(|_| crash_reason.is_none())?)
            })
            .or(problem.since.exact().map(OnsetWindow::at));
        let is_stall = is_hung
            || matches!(problem.rule, RuleId::LimitReached | RuleId::SiteSlow)
            || error.is_some_and(|error| error.kind == Some(ErrorKind::Timeout))
            || logged.is_some_and(|requests| is_timeout_status(requests.status))
            || checks_of(store, service).any(|(_, check)| is_slow(check));
        let probed_at = failure.map(|(_, check)| check.at);
        let follows_release =
            problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback);
        Some(Self {
            service,
            onset,
            is_stall,
            follows_release,
            error: own_error,
            crash_reason,
            probed_at,
        })
    }
}

/// Proxies log 499 when the client has given up, and 504 when they have given up themselves.
fn is_timeout_status(status: u16) -> bool {
    matches!(status, 499 | 504)
}

pub(crate) fn is_slow(check: &SiteCheck) -> bool {
    match &check.result {
        Ok(response) => response.duration >= SLOW_RESPONSE || is_timeout_status(response.status),
        Err(error) => *error == RequestError::TimedOut,
    }
}

/// A health check also times out when all workers wait for another service.
fn has_hung_health_check(store: &Store, problem: &Problem) -> bool {
    let tasks = problem.evidence.iter().filter_map(|evidence| evidence.task.as_ref());
    let mut exits = tasks.filter_map(|task| store.container_exit(task));
    problem.cause == Some(RuleId::Unhealthy)
        && exits
            .any(|exit| HealthFailure::from_output(&exit.health_output) == HealthFailure::TimedOut)
}

fn checks_of<'s>(
    store: &'s Store,
    service: &Service,
) -> impl Iterator<Item = (&'s Site, &'s SiteCheck)> {
    let sites = store.wiring().sites().iter().filter(|site| site.service == service.id);
    sites.filter_map(|site| Some((site, store.site_check(site)?)))
}

fn failing_site<'s>(store: &'s Store, service: &Service) -> Option<(&'s Site, &'s SiteCheck)> {
    checks_of(store, service).find(|(site, _)| store.site_failure(site).is_some())
}

/// Dates failing requests by the access log, or else by skep's own requests.
fn onset_of_requests(store: &Store, service: &Service) -> Option<OnsetWindow> {
    let recent = store.recent_errors(&service.id);
    if let Some(requests) = store.failing_requests(&service.id) {
        return Some(OnsetWindow { earliest: requests.last_success?, latest: requests.first });
    }
    // Requests that hang, or that never arrive, leave no line in the access log.
    let (site, check) = failing_site(store, service).filter(|(_, c)| c.failed_path.is_none())?;
    let logged = recent.and_then(|recent| recent.home_served_at).filter(|_| site.path == "/");
    let latest = check.failing_since.unwrap_or(check.at);
    // A success of long ago would make every change since then coincide with the onset.
    let worked_at = store.site_worked_at(site).filter(|at| at.age(latest) <= RECENT_PERIOD);
    let successes = logged.into_iter().chain(worked_at);
    Some(OnsetWindow { earliest: successes.filter(|at| *at <= latest).max()?, latest })
}

/// Returns the onset of `error`, unless it may predate the part of the log that was read.
pub(super) fn onset_of_error(
    store: &Store,
    service: &Service,
    error: &RunningError,
) -> Option<OnsetWindow> {
    let onset = OnsetWindow::of_error(error);
    let read_from = store.recent_errors(&service.id)?.read_from();
    (read_from.age(onset.earliest) >= QUIET_PERIOD).then_some(onset)
}

/// Dates a symptom by the access log of a server, or else by an error of the failing service
/// or its proxy.
pub(super) fn onset_in_logs(store: &Store, suspects: &[Suspect<'_>]) -> Option<OnsetWindow> {
    let by_requests = suspects.iter().filter(|suspect| !suspect.is_guess).find_map(|suspect| {
        let requests = store.failing_requests(&suspect.service.id)?;
        Some(OnsetWindow { earliest: requests.last_success?, latest: requests.first })
    });
    let service = suspects.first()?.service;
    let by_own_error = || {
        let errors = store.running_errors(&service.id).filter(|error| error.keeps_occurring);
        onset_of_error(store, service, errors.max_by_key(|error| error.recurring_since())?)
    };
    let by_proxy_error = || {
        let proxy =
            store.wiring().routes_to(&service.id).find_map(|route| store.proxy_of(route))?;
        let is_service = |peer: &str| {
            services_at(store, proxy, peer).iter().any(|server| server.id == service.id)
        };
        let mut errors = store
            .running_errors(&proxy.id)
            .filter(|error| error.keeps_occurring && !error.is_request);
        onset_of_error(
            store,
            proxy,
            errors.find(|error| error.peer.as_deref().is_some_and(is_service))?,
        )
    };
    by_requests.or_else(by_own_error).or_else(by_proxy_error)
}
