//! Judges a release by its requests: skep's own to each site, and those in the access logs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    time::Duration,
};

use skep_base::text::pluralize;
use skep_cluster::{
    Service, ServiceId, Since, Store, Timestamp,
    logs::{Quote, is_about_dropped_connection},
    sites::{RequestError, SiteCheck},
    wiring::{RouteSource, Site},
};

use super::{
    SiteVerdict,
    port_watch::PortWatch,
    site_comparison::{SiteComparison, TIMED_REQUESTS},
};
use crate::{
    evidence::{BACKGROUND_TIME_LIMIT, EvidenceRequest, SiteQuery},
    facts::{
        errors::{Baseline, ErrorQuery, LoggedError, ServiceErrors, Trigger},
        periods::RECENT_PERIOD,
        sites::{RequestCounts, Traffic, site_state},
        suspects::suspects_of,
        upstream::{neighbors, services_at},
    },
    problem::SiteRequests,
};

const MAX_SITES: usize = 20;
const MAX_LOGS: usize = 40;
const REQUEST_INTERVAL: Duration = Duration::from_secs(3);

/// The requests that depend on the services of one release.
#[derive(Clone, Debug)]
pub struct RequestWatch {
    changed: BTreeSet<ServiceId>,
    sends_requests: bool,
    sites: Vec<SiteComparison>,
    ports: PortWatch,
    /// The sites that get no requests, each with the reason.
    skipped: BTreeMap<String, &'static str>,
    logs: BTreeMap<ServiceId, AccessLog>,
    converged_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default)]
struct AccessLog {
    before: Option<Traffic>,
    /// The requests since the rollout, and when they were read.
    after: Option<(Traffic, Timestamp)>,
    is_reading: bool,
    /// True if the service is known to call one of the changed services.
    is_caller: bool,
    /// The errors before the release, if every log could be read.
    usual_errors: Option<Baseline>,
    new_errors: Vec<LoggedError>,
    /// The service that passes its requests to this one.
    front: Option<ServiceId>,
}

/// A way in which the requests of `service` have become worse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestFault {
    pub service: ServiceId,
    pub kind: RequestFaultKind,
    /// True if the requests are not known to depend on the release.
    is_guess: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestFaultKind {
    Site(String, SiteVerdict),
    /// The service with this name calls a changed one, and has started to log an error.
    CallerError(Arc<str>, Box<LoggedError>),
    MoreFailures {
        name: Arc<str>,
        before: RequestCounts,
        after: RequestCounts,
        /// The method and the path of the most failures.
        path: Option<Quote>,
    },
}

impl RequestFault {
    /// Returns false if the fault may have another cause than the release, such as a cold cache.
    pub fn justifies_rollback(&self) -> bool {
        use SiteVerdict::{FailsWithoutBaseline, Slower};
        !self.is_guess
            && !matches!(
                self.kind,
                RequestFaultKind::Site(_, Slower { .. } | FailsWithoutBaseline(_))
            )
    }
}

impl fmt::Display for RequestFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            RequestFaultKind::Site(address, verdict) => write!(f, "{address} {verdict}"),
            RequestFaultKind::CallerError(name, error) => write!(
                f,
                "its caller {name} logs a new error, {} times: {}",
                error.count,
                error.stated().line
            ),
            RequestFaultKind::MoreFailures { name, before, after, path } => {
                write!(f, "{name} failed {after} requests, against {before} before")?;
                path.iter().try_for_each(|path| write!(f, ", most often {path}"))
            }
        }
    }
}

impl RequestWatch {
    pub fn new(site_requests: SiteRequests) -> Self {
        let sends_requests = site_requests != SiteRequests::Never;
        Self {
            changed: Default::default(),
            sends_requests,
            sites: Default::default(),
            ports: Default::default(),
            skipped: Default::default(),
            logs: Default::default(),
            converged_at: Default::default(),
        }
    }

    /// Watches the sites and the access logs that depend on the `changed` services.
    pub fn add(
        &mut self,
        changed: impl IntoIterator<Item = ServiceId>,
        store: &Store,
        now: Timestamp,
    ) {
        self.changed.extend(changed);
        for id in self.changed.iter().take(MAX_LOGS) {
            self.logs.entry(id.clone()).or_default();
        }
        let sites = store.wiring().sites();
        let clients = self.changed.iter().flat_map(|id| store.wiring().clients_of(id));
        let fronts =
            clients.map(|dependency| &dependency.client).chain(sites.iter().map(|s| &s.service));
        let mut fronts = BTreeSet::from_iter(fronts.cloned());
        fronts.retain(|id| store.service(id).is_some_and(|front| self.add_logs(front, store, now)));
        for site in sites {
            let has_changed_proxy =
                site.entry.as_ref().is_some_and(|e| self.changed.contains(&e.front));
            // A proxy's log may not name the backend of a host, which can then be any
            // of its neighbors.
            let route = store
                .wiring()
                .route_of(site)
                .filter(|route| route.router().is_some_and(|r| r.source == RouteSource::Log));
            let proxy = route
                .and_then(|route| store.proxy_of(route))
                .filter(|proxy| proxy.id == site.service);
            let may_lead_to_change = proxy
                .is_some_and(|proxy| neighbors(store, proxy).any(|s| self.changed.contains(&s.id)));
            let is_known = has_changed_proxy || fronts.contains(&site.service);
            if (is_known || may_lead_to_change) && !site.is_log_only {
                self.add_site(site, !is_known, store, now);
            }
        }

        let changed = self.changed.iter().filter_map(|id| store.service(id));
        for service in changed.filter(|_| self.sends_requests) {
            let is_site = |port: u16| {
                let mut entries = sites.iter().filter_map(|site| site.entry.as_ref());
                entries.any(|e| e.front == service.id && e.port.published == u32::from(port))
            };
            self.ports.add(service, store, is_site);
        }
    }

    /// Watches the logs on the way from `front` to a changed service.
    /// Returns false if there is none.
    fn add_logs(&mut self, front: &Service, store: &Store, now: Timestamp) -> bool {
        let suspects = suspects_of(store, front, None, now);
        let changed =
            Vec::from_iter(suspects.iter().filter(|s| self.changed.contains(&s.service.id)));
        for end in &changed {
            for hop in std::iter::successors(Some(*end), |hop| suspects.get(hop.client?)) {
                if self.logs.len() < MAX_LOGS {
                    let log = self.logs.entry(hop.service.id.clone()).or_default();
                    log.is_caller |= hop.servers.iter().any(|(at, is_guess)| {
                        !is_guess && self.changed.contains(&suspects[*at].service.id)
                    });
                    let client = hop.client.filter(|_| !hop.is_guess);
                    log.front =
                        client.map(|at| suspects[at].service.id.clone()).or(log.front.take());
                }
            }
        }
        // Assume that `front` uses the other services of its stack. It may get their names from a
        // secret or its image, which skep can't read.
        let mut services = self.changed.iter().filter_map(|id| store.service(id));
        !changed.is_empty() || services.any(|s| s.stack.is_some() && s.stack == front.stack)
    }

    fn add_site(&mut self, site: &Site, is_guess: bool, store: &Store, now: Timestamp) {
        if self.sites.iter().any(|known| known.address == site.address) {
            return;
        }
        let has_moved = |known: &&mut SiteComparison| {
            known.service == site.service
                && !store.wiring().route_of(site).is_some_and(|route| route.is_discovered())
                && store.wiring().site(&known.address).is_none()
        };
        let reason = if !self.sends_requests {
            "site requests are turned off"
        } else if site.may_use_plugin {
            "a Traefik plugin could ban repeated requests"
        } else if let Some(moved) = self.sites.iter_mut().find(has_moved) {
            return moved.address.clone_from(&site.address);
        } else if self.sites.len() == MAX_SITES {
            "too many sites depend on this release"
        } else {
            let mut comparison = SiteComparison::new(site, is_guess);
            let has_worked = self.converged_at.is_none() && site_state(store, site, now).is_up();
            comparison.before.extend(
                store
                    .site_check(site)
                    .filter(|check| has_worked && check.worked_at == Some(check.at))
                    .cloned(),
            );
            return self.sites.push(comparison);
        };
        self.skipped.insert(site.address.clone(), reason);
    }

    /// Ends the baseline, because the tasks have converged. Follows the routes that have moved.
    pub fn start(
        &mut self,
        changed: impl IntoIterator<Item = ServiceId>,
        store: &Store,
        now: Timestamp,
    ) {
        self.converged_at = Some(now);
        self.ports.start(store);
        self.add(changed, store, now);
        // Stop watching the sites that the release removed, but keep those whose route it broke.
        let is_removed = |site: &mut SiteComparison| {
            store.wiring().site(&site.address).is_none()
                && !store.wiring().routes_to(&site.service).any(|route| route.is_down())
        };
        let removed = self.sites.extract_if(.., is_removed);
        self.skipped.extend(removed.map(|site| (site.address, "it is no longer a site")));
        self.sites.iter_mut().for_each(|site| site.requested_at = None);
    }

    /// Returns the services whose sites or logs are watched.
    pub(super) fn observed_services(&self) -> impl Iterator<Item = &ServiceId> {
        self.sites.iter().map(|site| &site.service).chain(self.logs.keys())
    }

    pub fn converged_at(&self) -> Option<Timestamp> {
        self.converged_at
    }

    /// Takes the responses to [`Self::next_requests`] from `store`.
    pub fn collect_responses(&mut self, store: &Store) {
        self.ports.collect_responses(store);
        for site in &mut self.sites {
            let check = store.wiring().site(&site.address).and_then(|site| store.site_check(site));
            if let Some(check) = check.filter(|c| site.requested_at.is_some_and(|at| c.at > at)) {
                record(site, check.clone(), self.converged_at.is_some());
            }
        }
    }

    /// Returns the requests that are due. The caller applies their responses to the store.
    pub fn next_requests(&mut self, store: &Store, now: Timestamp) -> Vec<EvidenceRequest> {
        self.collect_responses(store);
        let has_converged = self.converged_at.is_some();
        let mut requests = self.ports.next_requests(store, now);
        for site in &mut self.sites {
            let is_due = match site.after.last() {
                _ if !has_converged => !site.has_baseline(),
                Some(last) => last.at.age(now) >= REQUEST_INTERVAL && !site.has_rejected(),
                None => true,
            };
            if !is_due || site.requested_at.is_some_and(|at| at.age(now) < BACKGROUND_TIME_LIMIT) {
                continue;
            }
            let error = match store.wiring().site(&site.address).map(|s| SiteQuery::new(s, store)) {
                Some(Some(query)) => {
                    site.requested_at = Some(now);
                    requests.push(EvidenceRequest::Site(query.into()));
                    continue;
                }
                Some(None) => RequestError::NotSent("no node is known to serve its port".into()),
                None => RequestError::Protocol("its route is broken".into()),
            };
            record(site, SiteCheck::new(Err(error), now), has_converged);
        }
        requests
    }

    /// Returns the queries for the baseline, and later for the logs that were last
    /// read before `due`.
    pub fn next_queries(
        &mut self,
        store: &Store,
        due: Timestamp,
        now: Timestamp,
    ) -> Vec<ErrorQuery> {
        self.logs.retain(|id, _| store.service(id).is_some());
        let since = self.converged_at.unwrap_or(Since::Ago(RECENT_PERIOD).resolve(now));
        let is_due = |log: &AccessLog| match self.converged_at {
            None => log.before.is_none(),
            Some(_) => due <= now && !log.was_read_by(due),
        };
        let logs = self.logs.iter_mut().filter(|(_, log)| !log.is_reading && is_due(log));
        let queries = logs.filter_map(|(id, log)| {
            log.is_reading = true;
            let query = ErrorQuery::recent(store.service(id)?, store, since, now);
            Some(ErrorQuery { baseline_logs: Vec::new(), ..query })
        });
        queries.collect()
    }

    /// Stores the result of one of [`Self::next_queries`].
    pub fn record_log(&mut self, result: ServiceErrors) {
        let Some(log) = self.logs.get_mut(&result.service) else { return };
        log.is_reading = false;
        if Some(*result.period.start()) == self.converged_at {
            let is_new = |error: &LoggedError| {
                log.usual_errors.as_ref().is_some_and(|usual| !usual.contains(&error.pattern))
            };
            log.new_errors = result.errors.into_iter().filter(is_new).collect();
            log.after = Some((result.traffic, *result.period.end()));
        } else {
            let is_complete = result.unread.is_empty() && result.ungrouped == 0;
            log.usual_errors = is_complete.then(|| {
                Baseline::of_patterns(
                    result.errors.iter().map(|error| error.pattern.to_string()).collect(),
                )
            });
            log.before = Some(result.traffic);
        }
    }

    pub fn has_baseline(&self) -> bool {
        self.sites.iter().all(SiteComparison::has_baseline)
            && self.ports.has_baseline()
            && self.logs.values().all(|log| log.before.is_some())
    }

    /// Returns true if each site has a verdict that rests on a response from `end` or later.
    pub fn are_sites_decided(&self, end: Timestamp) -> bool {
        self.verdicts(end).all(|(site, verdict)| {
            let is_final =
                site.has_rejected() || site.after.last().is_some_and(|last| last.at >= end);
            is_final && verdict != SiteVerdict::Pending
        })
    }

    pub fn is_complete(&self, end: Timestamp) -> bool {
        self.are_sites_decided(end)
            && self.ports.is_complete(end)
            && self.logs.values().all(|log| log.was_read_by(end))
    }

    fn verdicts(
        &self,
        decisive_from: Timestamp,
    ) -> impl Iterator<Item = (&SiteComparison, SiteVerdict)> {
        self.sites
            .iter()
            .filter_map(move |site| Some((site, site.verdict(self.converged_at?, decisive_from))))
    }

    /// Returns the regressions that still occurred at `decisive_from` or later.
    pub fn faults(&self, store: &Store, decisive_from: Timestamp) -> Vec<RequestFault> {
        use SiteVerdict::{Broken, Empty, FailsWithoutBaseline, Slower};
        let sites = self.verdicts(decisive_from).filter_map(|(site, verdict)| {
            let is_fault =
                matches!(verdict, Broken(_) | Empty | Slower { .. } | FailsWithoutBaseline(_));
            let kind = RequestFaultKind::Site(site.address.clone(), verdict);
            is_fault.then(|| RequestFault {
                service: site.service.clone(),
                kind,
                is_guess: site.is_guess,
            })
        });
        let logs =
            self.logs.iter().filter(|(id, _)| !self.was_failing(id)).filter_map(|(id, log)| {
                let (earlier, (later, _)) = log.before.as_ref().zip(log.after.as_ref())?;
                let (before, after) = later.rise_over(earlier, decisive_from)?;
                let kind = RequestFaultKind::MoreFailures {
                    name: store.service(id)?.name.clone(),
                    before,
                    after,
                    path: later.most_failing_path(earlier),
                };
                Some(RequestFault { service: id.clone(), kind, is_guess: false })
            });
        let callers = self.logs.iter().filter(|(id, log)| {
            log.is_caller && !self.changed.contains(*id) && !self.was_failing(id)
        });
        let callers = callers.filter_map(|(id, log)| {
            let caller = store.service(id)?;
            let error = log
                .new_errors
                .iter()
                .find(|error| self.may_come_from_release(error, caller, store, decisive_from))?;
            Some(RequestFault {
                service: id.clone(),
                kind: RequestFaultKind::CallerError(caller.name.clone(), error.clone().into()),
                is_guess: false,
            })
        });
        sites.chain(logs).chain(callers).collect()
    }

    /// Returns the published ports that served before the release, and that still refused
    /// connections at `end` or later.
    pub fn closed_ports(&self, store: &Store, end: Timestamp) -> Vec<RequestFault> {
        let faults = self.ports.closed(store, end).into_iter().map(|port| {
            let verdict = SiteVerdict::Broken(format!("refuses connections on {}", port.nodes));
            let kind = RequestFaultKind::Site(port.address, verdict);
            RequestFault { service: port.service, kind, is_guess: false }
        });
        faults.collect()
    }

    /// Returns a clause that counts the published ports that still accept connections.
    pub fn describe_open_ports(&self) -> Option<String> {
        let count = self.ports.open_count();
        (count > 0)
            .then(|| pluralize(count, "port accepts connections", "ports accept connections"))
    }

    /// Returns true if a new `error` of `caller` keeps occurring, and is not about another host. A
    /// lost connection doesn't count, because any restart of a server causes some.
    fn may_come_from_release(
        &self,
        error: &LoggedError,
        caller: &Service,
        store: &Store,
        decisive_from: Timestamp,
    ) -> bool {
        let stated = error.stated();
        let times = error.recurrence.times();
        let is_changed = |host: &String| {
            services_at(store, caller, host).iter().any(|server| self.changed.contains(&server.id))
        };
        !error.kind.is_request()
            && error.trigger == Trigger::Unknown
            && times.len() >= 3
            && times[times.len() - 2] >= decisive_from.nanos()
            && !stated.is_connection_failure()
            && !is_about_dropped_connection(&stated.line)
            && stated.host.as_ref().is_none_or(is_changed)
    }

    /// Returns true if a site of `service`, or one in front of it, failed before the release.
    fn was_failing(&self, service: &ServiceId) -> bool {
        let mut fronts =
            std::iter::successors(Some(service), |id| self.logs.get(*id)?.front.as_ref())
                .take(MAX_LOGS);
        fronts.any(|id| self.sites.iter().any(|site| site.service == *id && site.has_failed()))
    }

    /// Returns true if a site fails as it did before the release.
    pub fn is_still_failing(&self, now: Timestamp) -> bool {
        self.verdicts(now).any(|(_, verdict)| verdict == SiteVerdict::FailedBefore)
    }

    /// Returns clauses that say what was compared, such as `2 sites respond as before`.
    pub fn comparisons(&self, now: Timestamp) -> Vec<String> {
        let sites = |expected: SiteVerdict, singular, plural| {
            let count = self.verdicts(now).filter(|(_, verdict)| *verdict == expected).count();
            (count > 0).then(|| pluralize(count, singular, plural))
        };
        // A request that passes through two services counts once.
        let is_first = |log: &&AccessLog| {
            log.front
                .as_ref()
                .and_then(|id| self.logs.get(id))
                .is_none_or(|front| front.counts().total == 0)
        };
        let mut requests = RequestCounts::default();
        for counts in self.logs.values().filter(is_first).map(AccessLog::counts) {
            requests.failed += counts.failed;
            requests.total += counts.total;
        }
        let traffic = self
            .logs
            .values()
            .filter(is_first)
            .filter_map(|log| log.after.as_ref().zip(log.before.as_ref()));
        let unusual: usize =
            traffic.map(|((after, _), before)| after.unusual_failures(before)).sum();
        let clauses = [
            sites(SiteVerdict::FailedBefore, "site fails as before", "sites fail as before"),
            sites(SiteVerdict::AsBefore, "site responds as before", "sites respond as before"),
            sites(SiteVerdict::Works, "site works", "sites work"),
            (requests.total > 0).then(|| format!("{requests} requests failed")),
            (unusual > 0).then(|| {
                format!(
                    "{} failed on paths that were not seen to work before",
                    pluralize(unusual, "request", "requests")
                )
            }),
        ];
        clauses.into_iter().flatten().collect()
    }

    /// Describes the sites that could not be compared. The text is untrusted.
    pub fn gaps(&self, now: Timestamp) -> Vec<String> {
        use SiteVerdict::{FailedBefore, Pending, Untested};
        let open =
            self.verdicts(now).filter(|(_, v)| matches!(v, Pending | FailedBefore | Untested(_)));
        let skipped = self.skipped.iter().map(|(address, reason)| format!("{address}: {reason}"));
        open.map(|(site, verdict)| format!("{} {verdict}", site.address)).chain(skipped).collect()
    }
}

fn record(site: &mut SiteComparison, check: SiteCheck, has_converged: bool) {
    site.requested_at = None;
    let checks = if has_converged { &mut site.after } else { &mut site.before };
    checks.push(check);
    checks.drain(..checks.len().saturating_sub(TIMED_REQUESTS));
}

impl AccessLog {
    fn was_read_by(&self, due: Timestamp) -> bool {
        self.after.as_ref().is_some_and(|(_, read_at)| *read_at >= due)
    }

    fn counts(&self) -> RequestCounts {
        let after = self.after.as_ref().map(|(traffic, _)| traffic);
        after.map(|after| after.counts(self.before.as_ref().unwrap_or(after))).unwrap_or_default()
    }
}
