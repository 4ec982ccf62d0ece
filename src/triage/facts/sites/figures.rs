//! Computes the rate, the failed share and the latency of a site from an access log.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashSet},
    time::Duration,
};

use skep_base::{sort::SharedSort, text::format_age};
use skep_cluster::{
    EntryCategory, Period, Service, ServiceId, Since, Store, Subject, TaskId, Timestamp,
    evidence::Confinement,
    logs::{LoggedRequest, NameId, RequestLog, mask_credentials, streamed_paths},
    sites::{AccessLog, RequestGroup},
    wiring::Route,
};

use crate::facts::{observations::task_of, suspects::suspects_of};

pub const CHART_CELLS: usize = 15;
/// The period that the figures cover by default.
pub const FIGURES_PERIOD: Duration = Duration::from_secs(60);
const MAX_PARTS: usize = 50;
/// Figures that are older than this show their age.
const MAX_FRESH_AGE: Duration = Duration::from_secs(20);
/// A part of a log can stand for a longer period if it spans this many seconds.
const MIN_SAMPLE_SECONDS: f64 = 5.0;
/// A shorter part can stand for a longer period if it has this many requests.
const MIN_SAMPLE_REQUESTS: u32 = 50;
/// A log that was read for less than this time of a period was skipped.
const MIN_READ_SECONDS: f64 = 0.5;
const UNKNOWN: &str = "–";

#[derive(Clone, Debug)]
pub struct SiteTraffic {
    /// The service or the standalone proxy whose log was read.
    pub source: ServiceId,
    /// The route that has determined `source`, if the service has a site.
    route: Option<Route>,
    pub read_at: Timestamp,
    pub figures: Figures,
    /// Equal spans of the chart's period. A span that was not read has no figures.
    pub chart: Vec<Option<Figures>>,
    /// The spans in which the service or one of its servers was changed.
    pub releases: Vec<usize>,
    /// The figures of each task template, for the requests whose task is known.
    pub by_template: BTreeMap<u64, Figures>,
    /// The tasks and then the paths, each with the worst first.
    pub parts: Vec<TrafficPart>,
    /// The texts that mark the site's lines in a proxy's log.
    pub log_terms: Vec<String>,
    /// Sentences about what the figures don't cover.
    pub gaps: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct TrafficPart {
    pub name: String,
    pub node: String,
    pub kind: PartKind,
    pub figures: Figures,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartKind {
    /// `upstream` is the address in a proxy's log. A virtual IP belongs to no task.
    Replica {
        task: Option<TaskId>,
        upstream: Option<String>,
    },
    Path,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Figures {
    pub per_second: f64,
    /// The share of the requests that failed, from 0 to 1. It is unknown without requests.
    pub failed_share: Option<f64>,
    pub p95: Option<Duration>,
    /// True if lines were skipped, so that the figures are estimates.
    pub is_sample: bool,
}

impl Figures {
    /// Counts the requests in `log`, if it has any. `seconds_read` is the time that each task's
    /// lines cover.
    pub fn of_logs(
        log: &RequestLog,
        period: Period,
        seconds_read: BTreeMap<u32, f64>,
    ) -> Option<Self> {
        let requests = Vec::from_iter(&log.requests);
        let counter = Counter {
            period,
            seconds_read,
            logs_per_read_log: 1.0,
            streams: &streamed_paths(requests.clone()),
        };
        (!requests.is_empty()).then(|| counter.figures(&requests))
    }

    /// Formats the rate, the failed share and the 95th percentile. `~` marks a sample.
    pub fn cells(figures: Option<&Self>) -> [String; 3] {
        let Some(figures) = figures else { return [UNKNOWN; 3].map(str::to_owned) };
        let rate = match figures.per_second {
            rate if rate == 0.0 || rate >= 9.95 => format!("{rate:.0}"),
            rate if rate < 0.05 => "<0.1".to_owned(),
            rate => format!("{rate:.1}"),
        };
        let failed = figures.failed_share.map(|share| {
            if share > 0.0 && share <= 0.005 {
                "<1%".to_owned()
            } else {
                format!("{:.0}%", share * 100.0)
            }
        });
        let mark = if figures.is_sample { "~" } else { "" };
        [Some(rate), failed, figures.p95.map(format_latency)]
            .map(|cell| cell.map_or(UNKNOWN.to_owned(), |cell| format!("{mark}{cell}")))
    }

    /// Returns true if at least a tenth of the requests failed.
    pub fn is_failing(&self) -> bool {
        self.failed_share >= Some(0.1)
    }
}

pub(super) fn format_latency(time: Duration) -> String {
    match time.as_millis() {
        0 => "<1ms".to_owned(),
        millis @ 1..1_000 => format!("{millis}ms"),
        1_000..10_000 => format!("{time:.1?}"),
        _ => format_age(time),
    }
}

impl SiteTraffic {
    /// Returns the requests of a service's sites, or else those in its own log, with a chart of
    /// `cells` spans.
    pub fn of_service(
        store: &Store,
        service: &ServiceId,
        periods: [Duration; 2],
        cells: usize,
    ) -> Option<Self> {
        let wiring = store.wiring();
        let sites = wiring.sites().iter().filter(|site| site.service == *service);
        // Only one log counts, because a request can be in the proxy's log and in
        // the service's own.
        let main = sites
            .filter_map(|site| wiring.route_of(site))
            .max_by_key(|route| route.router().is_some());
        let Some(main) = main else {
            let service = store.service(service)?;
            return Self::count(
                store,
                service,
                store.access_log(&service.id)?,
                &[],
                periods,
                cells,
            );
        };
        let source = |route: &Route| store.traffic_source(route).map(|source| &source.id);
        let others = wiring
            .routes()
            .iter()
            .filter(|route| route.service == *service && source(route) == source(main));
        Self::new(store, &Vec::from_iter(std::iter::once(main).chain(others)), periods, cells)
    }

    /// Returns the requests of all routes that have the address and the service of `route`.
    pub fn of_route(
        store: &Store,
        route: &Route,
        periods: [Duration; 2],
        cells: usize,
    ) -> Option<Self> {
        let alike = store
            .wiring()
            .routes_to(&route.service)
            .filter(|other| other.address() == route.address());
        Self::new(store, &Vec::from_iter(std::iter::once(route).chain(alike)), periods, cells)
    }

    /// Returns true unless the access log has been read again, or another log has taken its place.
    pub fn is_latest(&self, store: &Store) -> bool {
        let is_source =
            |route| store.traffic_source(route).is_some_and(|source| source.id == self.source);
        self.route.as_ref().is_none_or(is_source)
            && store.access_log(&self.source).is_some_and(|log| log.summary.read_at == self.read_at)
    }

    /// Returns the age of the figures, unless they are fresh.
    pub fn stale_age(&self, now: Timestamp) -> Option<Duration> {
        Some(self.read_at.age(now)).filter(|age| *age > MAX_FRESH_AGE)
    }

    pub(super) fn new(
        store: &Store,
        routes: &[&Route],
        periods: [Duration; 2],
        cells: usize,
    ) -> Option<Self> {
        store.wiring().sites_of(routes[0]).next()?;
        let service = store.service(&routes[0].service)?;
        let log = store.access_log(&store.traffic_source(routes[0])?.id)?;
        Self::count(store, service, log, routes, periods, cells)
    }

    /// Counts the requests for `service` in `log`. If that is a proxy's, `routes` select them.
    fn count(
        store: &Store,
        service: &Service,
        log: &AccessLog,
        routes: &[&Route],
        [period, chart_period]: [Duration; 2],
        cells: usize,
    ) -> Option<Self> {
        if log.requests.is_empty() {
            return None;
        }
        let source = &log.summary.service;
        let end = log.summary.read_at;
        let is_proxy_log = routes
            .first()
            .and_then(|route| store.proxy_of(route))
            .is_some_and(|proxy| proxy.id == *source);
        if is_proxy_log && routes.iter().all(|route| store.log_gap(route).is_some()) {
            return None;
        }
        let is_by_proxy = is_proxy_log && log.names_sites();
        let mut groups: Vec<RequestGroup> = if is_by_proxy {
            routes
                .iter()
                .flat_map(|route| store.requests_of_route(route, Some(&log.summary)))
                .map(|requests| requests.group)
                .collect()
        } else {
            log.requests.keys().copied().collect()
        };
        groups.sort_unstable();
        groups.dedup();
        let requests_in = |period: Period| {
            let lists = groups.iter().filter_map(|group| log.requests.get(group));
            Vec::from_iter(lists.flat_map(|list| within(list, period)))
        };
        let mut all = requests_in(Period { from: log.summary.since, to: end });
        all.shared_sort_by_key(|request| request.at);
        let streams = streamed_paths(all);
        let counter = |period| Counter::new(log, period, &streams);
        let time = |cell: usize| {
            Since::Ago(chart_period * (cells - cell) as u32 / cells as u32).resolve(end)
        };
        let spans =
            Vec::from_iter((0..cells).map(|cell| Period { from: time(cell), to: time(cell + 1) }));
        let mut changes = Vec::new();
        for suspect in
            suspects_of(store, service, None, end).iter().filter(|suspect| !suspect.is_guess)
        {
            let subject = Subject::Service(suspect.service.id.clone());
            let observed = store
                .observations()
                .changes(&subject)
                .filter(|change| change.category == EntryCategory::Change);
            changes.extend(
                observed.map(|change| change.at).chain(store.spec_changed_at(suspect.service)),
            );
        }

        let current = counter(Period {
            from: Since::Ago(period)
                .resolve(end)
                .max(service.created.unwrap_or(log.summary.since))
                .min(end),
            to: end,
        })?;
        let requests = requests_in(current.period);
        // An update may have turned off the service's own log.
        if requests.is_empty() && !is_proxy_log && store.has_stopped_logging(log) {
            return None;
        }
        let name = |id: NameId| log.names.get(id).unwrap_or("(other)").to_owned();
        let server_of =
            |r: &LoggedRequest| if is_by_proxy { (r.upstream, None) } else { (None, Some(r.log)) };
        let servers = BTreeSet::from_iter(requests.iter().map(|request| server_of(request)));
        let tasks =
            BTreeMap::from_iter(servers.into_iter().filter_map(|server @ (upstream, index)| {
                let own = index.and_then(|index| store.task(&log.tasks.get(&index)?.task));
                Some((
                    server,
                    own.or_else(|| {
                        task_of(store, service, &Confinement::Upstream(name(upstream?)))
                    })?,
                ))
            }));
        let templates =
            current.split(&requests, |request| Some(tasks.get(&server_of(request))?.spec.template));
        let replicas = current.split(&requests, server_of).map(|(server, figures)| {
            let upstream = server.0.map(name);
            let task = tasks.get(&server).copied();
            TrafficPart {
                name: task
                    .map(|task| {
                        store.task_name(task)
                            + if task.state.is_terminal() { " (stopped)" } else { "" }
                    })
                    .or(upstream.clone())
                    .unwrap_or("(no task)".into()),
                node: task
                    .and_then(|task| Some(store.node_label(task.node.as_ref()?)))
                    .unwrap_or_default(),
                kind: PartKind::Replica { task: task.map(|task| task.id.clone()), upstream },
                figures,
            }
        });
        let paths =
            current.split(&requests, |request| request.path).map(|(path, figures)| TrafficPart {
                name: mask_credentials(&name(path)).to_string(),
                node: String::new(),
                kind: PartKind::Path,
                figures,
            });
        let mut gaps = Vec::from_iter(log.summary.unread.first().map(|(_, reason)| {
            format!(
                "The figures lack the logs of {} of {} tasks: {reason}.",
                log.summary.unread.len(),
                log.tasks.len()
            )
        }));
        if !is_by_proxy
            && store.wiring().sites().iter().filter(|site| site.service == service.id).count() > 1
        {
            gaps.push(format!("The figures cover all sites of {}.", service.name));
        }
        Some(Self {
            source: source.clone(),
            route: routes.first().copied().cloned(),
            read_at: end,
            figures: current.total(&requests),
            chart: spans
                .iter()
                .map(|span| Some(counter(*span)?.total(&requests_in(*span))))
                .collect(),
            releases: changes
                .iter()
                .filter_map(|at| spans.iter().position(|span| span.contains(*at)))
                .collect(),
            by_template: templates
                .filter_map(|(template, figures)| Some((template?, figures)))
                .collect(),
            parts: replicas.chain(paths).collect(),
            log_terms: groups
                .iter()
                .filter(|_| is_by_proxy)
                .filter_map(|[host, router, upstream]| router.or(*host).or(*upstream))
                .map(name)
                .collect(),
            gaps,
        })
    }
}

fn within(requests: &[LoggedRequest], period: Period) -> &[LoggedRequest] {
    let [from, to] = [period.from, period.to]
        .map(|at| requests.partition_point(|request| request.at <= at.nanos()));
    &requests[from..to]
}

/// Counts the requests of one period, and extrapolates to the lines that were skipped.
struct Counter<'a> {
    period: Period,
    /// The number of seconds that were read in each log that has gaps.
    seconds_read: BTreeMap<u32, f64>,
    /// The number of logs for each one that was read. Tasks take turns if there are many.
    logs_per_read_log: f64,
    /// The paths on which an abandoned request is no failure.
    streams: &'a HashSet<NameId>,
}

impl<'a> Counter<'a> {
    /// Returns `None` if too little was read in `period`.
    fn new(log: &AccessLog, period: Period, streams: &'a HashSet<NameId>) -> Option<Self> {
        let seconds_read = BTreeMap::from_iter(log.tasks.iter().filter_map(|(index, position)| {
            let skipped: Duration = position
                .gaps
                .iter()
                .map(|gap| gap.from.max(period.from).age(gap.to.min(period.to)))
                .sum();
            (!skipped.is_zero())
                .then(|| (*index, period.duration().saturating_sub(skipped).as_secs_f64()))
        }));
        let requests = || log.requests.values().flat_map(|list| within(list, period));
        let is_too_short = |(index, seconds): (&u32, &f64)| {
            let count = || requests().filter(|r| r.log == *index).map(|r| r.weight).sum::<u32>();
            *seconds < MIN_SAMPLE_SECONDS && (1..MIN_SAMPLE_REQUESTS).contains(&count())
        };
        let is_known = seconds_read.is_empty()
            || requests().next().is_some() && !seconds_read.iter().any(is_too_short);
        if !is_known {
            return None;
        }

        let mut logs_per_read_log = 1.0;
        if !seconds_read.is_empty() {
            let with_requests = BTreeSet::from_iter(requests().map(|request| request.log));
            // A log that can't be read may belong to a task that serves nothing.
            let has_failed = |index: &u32| {
                log.summary.unread.iter().any(|(task, _)| *task == log.tasks[index].task)
            };
            let skipped = seconds_read.iter().filter(|(index, seconds)| {
                **seconds < MIN_READ_SECONDS && !with_requests.contains(index) && !has_failed(index)
            });
            logs_per_read_log += skipped.count() as f64 / with_requests.len() as f64;
        }
        Some(Self { period, seconds_read, logs_per_read_log, streams })
    }

    /// Like [`Self::figures`], and assumes that the tasks that were skipped are like the others.
    fn total(&self, requests: &[&LoggedRequest]) -> Figures {
        let figures = self.figures(requests);
        Figures { per_second: figures.per_second * self.logs_per_read_log, ..figures }
    }

    fn figures(&self, requests: &[&LoggedRequest]) -> Figures {
        let rate_of = |request: &&LoggedRequest| {
            let seconds = self
                .seconds_read
                .get(&request.log)
                .copied()
                .unwrap_or(self.period.duration().as_secs_f64());
            f64::from(request.weight) / seconds.max(0.1)
        };
        let has_failed = |request: &&&LoggedRequest| {
            request.status >= 500
                || request.was_abandoned() && !self.streams.contains(&request.path)
        };
        let per_second = requests.iter().map(rate_of).fold(0.0, |sum, rate| sum + rate);
        let failed =
            requests.iter().filter(has_failed).map(rate_of).fold(0.0, |sum, rate| sum + rate);
        // A WebSocket's duration is its lifetime.
        let mut durations = Vec::from_iter(
            requests
                .iter()
                .filter(|request| request.status >= 200)
                .filter_map(|request| request.duration),
        );
        let rank = (durations.len() * 95).div_ceil(100).checked_sub(1);
        Figures {
            per_second,
            failed_share: (!requests.is_empty()).then(|| failed / per_second),
            p95: rank.map(|rank| *durations.select_nth_unstable(rank).1),
            is_sample: !self.seconds_read.is_empty()
                || requests.iter().any(|request| request.weight > 1),
        }
    }

    /// Returns the figures for each key: first by their failures, then by the time that
    /// they cost users.
    fn split<K: Ord>(
        &self,
        requests: &[&LoggedRequest],
        key_of: impl Fn(&LoggedRequest) -> K,
    ) -> impl Iterator<Item = (K, Figures)> {
        let mut groups: BTreeMap<K, Vec<&LoggedRequest>> = BTreeMap::new();
        requests
            .iter()
            .for_each(|request| groups.entry(key_of(request)).or_default().push(request));
        let mut parts =
            Vec::from_iter(groups.into_iter().map(|(key, own)| (key, self.figures(&own))));
        parts.shared_sort_by_key(|(_, part)| {
            let weights =
                [part.failed_share.unwrap_or(0.0), part.p95.unwrap_or_default().as_secs_f64(), 1.0];
            // Comparing magnitudes keeps similar rows from swapping places at every reading.
            Reverse(weights.map(|weight| ((weight * part.per_second * 1e6) as u64).checked_ilog2()))
        });
        parts.into_iter().take(MAX_PARTS)
    }
}
