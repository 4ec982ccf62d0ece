//! Judges the requests in the access logs of a service: whether they are failing, and since when.

use std::{
    collections::{HashMap, HashSet},
    fmt,
    ops::RangeInclusive,
};

use skep_cluster::{
    ServiceId, Timestamp,
    evidence::{FailingRequests, RecentErrors},
    logs::{
        LoggedRequest, NameId, Names, Quote, Recurrence, RequestLog, mask_credentials,
        streamed_paths,
    },
};

use super::{
    request_changes::Replica,
    thresholds::{MIN_FAILED_SHARE, MIN_FAILURES, MIN_REJECTED_SHARE},
};

/// A run of successes ends an episode of failures if its probability is below this value.
pub(crate) const MAX_COINCIDENCE: f64 = 0.01;
/// The longest pause between two bursts of failures in one episode, in nanoseconds.
const MAX_PAUSE_NANOS: i64 = 10_000_000_000;
/// How long a rate limiter may let a new client's requests pass, in nanoseconds.
const MAX_BURST_NANOS: i64 = 10_000_000_000;
/// The number of missing paths that show a client to be guessing.
const MIN_GUESSED_PATHS: usize = 2;
/// The status with which nginx and HAProxy limit a client's rate.
pub(crate) const RATE_LIMITED: u16 = 503;

/// The start and the end of each request that skep has sent to one service, in nanoseconds.
pub(crate) type OwnSeries = Vec<[i64; 2]>;

/// The requests of a service's users, in their order.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    pub(crate) requests: Vec<LoggedRequest>,
    /// The paths that have succeeded, and the sections with slugs.
    /// Scanners and bots ask for the others.
    pub(crate) usual_paths: HashSet<NameId>,
    /// The usual paths that have never succeeded, because a release has added them broken.
    pub(super) new_pages: HashSet<NameId>,
    /// skep's own requests, according to the access log and to skep's records.
    pub(crate) own_requests: Vec<OwnSeries>,
    is_truncated: bool,
    pub(crate) names: Names,
    /// The task behind each value of [`LoggedRequest::log`].
    pub(crate) replicas: Vec<Replica>,
    /// See [`RequestLog::failed_upstreams`].
    pub(crate) failed_upstreams: HashMap<NameId, (NameId, usize)>,
}

/// The number of requests, and of those that got a 5xx status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestCounts {
    pub failed: usize,
    pub total: usize,
}

impl fmt::Display for RequestCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.failed, self.total)
    }
}

/// Returns the value that occurs most often. The greatest value wins a tie.
pub(crate) fn most_frequent<T: Ord>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut counts = std::collections::BTreeMap::new();
    values.for_each(|value| *counts.entry(value).or_insert(0) += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(value, _)| value)
}

pub(crate) fn has_succeeded(request: &LoggedRequest) -> bool {
    request.status < 400
}

pub(crate) fn has_failed(request: &LoggedRequest) -> bool {
    request.status >= 500
}

/// 401 and 429 are left out, because a single client causes them with an old token or in a loop.
fn was_rejected(request: &LoggedRequest) -> bool {
    (400..500).contains(&request.status) && !matches!(request.status, 401 | 429)
}

impl Traffic {
    pub(crate) fn new(log: RequestLog) -> Self {
        Self {
            own_requests: vec![log.own.into_iter().map(|at| [at; 2]).collect()],
            is_truncated: log.is_truncated,
            names: log.names,
            failed_upstreams: log.failed_upstreams,
            ..Self::of_requests(log.requests.into())
        }
    }

    pub(crate) fn of_requests(requests: Vec<LoggedRequest>) -> Self {
        Self {
            usual_paths: usual_paths(&requests)
                .into_iter()
                .chain(sections_with_slugs(&requests))
                .collect(),
            requests,
            ..Self::default()
        }
    }

    /// Returns the traffic of `requests`, which are a part of this log.
    pub(super) fn part(&self, requests: Vec<LoggedRequest>) -> Self {
        let mut part = Self::of_requests(requests);
        part.usual_paths.extend(&self.new_pages);
        part
    }

    /// Returns what the requests alone show about `service`.
    pub(crate) fn to_evidence(
        &self,
        service: ServiceId,
        period: &RangeInclusive<Timestamp>,
    ) -> RecentErrors {
        let now = *period.end();
        RecentErrors {
            service,
            since: *period.start(),
            read_at: now,
            observations: self.changes(self, now),
            failing_requests: self.failures_of_served_hosts(now),
            forwarded: self.forwarded(now),
            served_at: self.served_at(),
            home_served_at: self.home_served_at(),
            sampled_since: None,
            moment: None,
            comparable_since: None,
            release_line: None,
            may_have_failed_earlier: false,
            errors: Vec::new(),
            warnings: Vec::new(),
            unread: Vec::new(),
        }
    }

    fn served_at(&self) -> Option<Timestamp> {
        Some(Timestamp::from_nanos(
            self.requests.iter().rfind(|request| has_succeeded(request))?.at,
        ))
    }

    pub(crate) fn is_usual(&self, request: &LoggedRequest) -> bool {
        // Scanners and bots ask for unknown slugs too, but they are turned away.
        let is_turned_away = matches!(request.status, 400..500 | RATE_LIMITED);
        self.usual_paths.contains(&request.path)
            || !is_turned_away && request.section.is_some_and(|id| self.usual_paths.contains(&id))
    }

    pub(crate) fn since(&self, at: i64) -> &[LoggedRequest] {
        &self.requests[self.requests.partition_point(|request| request.at < at)..]
    }

    /// Returns the failures that are still going on at `now`, if there are enough of them.
    pub fn failures(&self, now: Timestamp) -> Option<FailingRequests> {
        let usual = self.requests.iter().filter(|request| self.is_usual(request));
        let usual = Vec::from_iter(usual.copied());
        abandoned(&usual, now)
            .or_else(|| last_episode(&usual, has_failed, now))
            .or_else(|| broken_path(&usual, now))
            .or_else(|| self.outage_without_success(now))
            .or_else(|| rejections(&usual, now))
    }

    /// Finds an outage on paths that are not known to be usual, because nothing succeeds.
    fn outage_without_success(&self, now: Timestamp) -> Option<FailingRequests> {
        let all =
            last_episode(&self.requests, has_failed, now).filter(FailingRequests::is_majority)?;
        if self.has_success_since(all.first.nanos()) || self.may_be_scan(&all) {
            return None;
        }
        Some(all)
    }

    /// Returns true if `failures` may be those of a scanner on a site that has no other visitors.
    fn may_be_scan(&self, failures: &FailingRequests) -> bool {
        let requests = self.since(failures.first.nanos() - MAX_PAUSE_NANOS);
        let mut failed = requests.iter().filter(|request| has_failed(request));
        // A proxy sends these statuses if its server doesn't answer, whatever the path.
        let is_server_absent = matches!(failures.status, 502 | 504);
        if is_server_absent || failed.any(|request| request.is_home || self.is_usual(request)) {
            return false;
        }

        let not_found = requests.iter().filter(|request| request.status == 404);
        let guessed_paths: HashSet<NameId> = not_found.map(|request| request.path).collect();
        !self.usual_paths.is_empty() || guessed_paths.len() >= MIN_GUESSED_PATHS
    }

    /// Returns the requests for the paths that have succeeded in `other`.
    fn usual_requests<'t>(&'t self, other: &'t Self) -> impl Iterator<Item = &'t LoggedRequest> {
        self.requests.iter().filter(move |request| other.is_usual(request))
    }

    /// Counts the requests for the paths that have succeeded in `other`.
    pub(crate) fn counts(&self, other: &Self) -> RequestCounts {
        let failed = self.usual_requests(other).filter(|request| has_failed(request)).count();
        RequestCounts { failed, total: self.usual_requests(other).count() }
    }

    /// Returns the path with the most failures, among the paths that have succeeded in `other`.
    pub(crate) fn most_failing_path(&self, other: &Self) -> Option<Quote> {
        let failures = self.usual_requests(other).filter(|request| has_failed(request));
        self.names.get(most_frequent(failures.map(|request| request.path))?).map(mask_credentials)
    }

    /// Counts the failures that [`Self::counts`] leaves out.
    pub(crate) fn unusual_failures(&self, other: &Self) -> usize {
        self.requests
            .iter()
            .filter(|request| has_failed(request) && !other.is_usual(request))
            .count()
    }

    /// Returns the counts of `earlier` and of this log, if clearly more requests fail
    /// from `start` on.
    pub(crate) fn rise_over(
        &self,
        earlier: &Self,
        start: Timestamp,
    ) -> Option<(RequestCounts, RequestCounts)> {
        const MIN_LATE_FAILURES: usize = 3;
        const MIN_RISE: f64 = 0.02;
        let late = Vec::from_iter(self.usual_requests(earlier).filter(|r| r.at >= start.nanos()));
        let failures = Vec::from_iter((0..late.len()).filter(|at| has_failed(late[*at])));
        // The gap of a stop-first update ends with a series of successes.
        let has_ended =
            odds_of_series(late.len() - failures.last()? - 1, &failures) < MAX_COINCIDENCE;

        // A release is often an attempt to end an outage, which is then the state to compare with.
        let outage = earlier.failures(Timestamp::from_nanos(earlier.requests.last()?.at));
        let before = outage.map_or(earlier.counts_since_recovery(), |o| RequestCounts {
            failed: o.failed,
            total: o.total,
        });
        // Laplace smoothing keeps the expected rate above 0 for a baseline without failures.
        let expected = (before.failed + 1) as f64 / (before.total + 2) as f64 * late.len() as f64;
        let margin = (3.0 * expected.sqrt()).max(expected).max(MIN_RISE * late.len() as f64);
        let has_risen =
            failures.len() >= MIN_LATE_FAILURES && failures.len() as f64 > expected + margin;
        (has_risen && !has_ended).then(|| (before, self.counts(earlier)))
    }

    /// Counts the usual requests, without an outage that has clearly ended.
    fn counts_since_recovery(&self) -> RequestCounts {
        let usual = Vec::from_iter(self.usual_requests(self));
        let failures = Vec::from_iter((0..usual.len()).filter(|at| has_failed(usual[*at])));
        let served = &usual[failures.last().map_or(0, |last| last + 1)..];
        let has_recovered = odds_of_series(served.len(), &failures) < MAX_COINCIDENCE.powi(2)
            && matches!(served, [first, .., last] if last.at - first.at > 3 * MAX_PAUSE_NANOS);
        if has_recovered {
            RequestCounts { failed: 0, total: served.len() }
        } else {
            self.counts(self)
        }
    }

    pub fn home_served_at(&self) -> Option<Timestamp> {
        let last = self.requests.iter().rfind(|request| request.is_home && has_succeeded(request));
        last.map(|request| Timestamp::from_nanos(request.at))
    }

    /// Returns true if requests have been failing since the start of what was read. An earlier part
    /// of the log may show their onset, or that their paths are usual ones.
    pub fn may_have_failed_earlier(&self, now: Timestamp) -> bool {
        let rejects_everything = self.usual_paths.is_empty()
            && self.requests.iter().filter(|r| r.is_home && was_rejected(r)).count()
                >= MIN_FAILURES;
        let episode = last_episode(&self.requests, has_failed, now);
        !self.is_truncated
            && (rejects_everything || episode.is_some_and(|all| all.last_success.is_none()))
    }

    /// Returns true if the usual paths have been served since `at`, or shortly before if no client
    /// has requested them since.
    pub(crate) fn works_since(&self, at: i64) -> bool {
        let last = self.requests.iter().rfind(|request| self.is_usual(request));
        let is_last_recent =
            last.is_some_and(|last| has_succeeded(last) && at - last.at < 6 * MAX_BURST_NANOS);
        is_last_recent || self.has_success_since(at)
    }

    pub(crate) fn has_success_since(&self, at: i64) -> bool {
        self.since(at).iter().any(|request| has_succeeded(request) && self.is_usual(request))
    }
}

/// Returns the paths that have succeeded. A path that is new in the log and was rate-limited from
/// its start doesn't count, because a limiter lets some of a bot's requests pass.
fn usual_paths(requests: &[LoggedRequest]) -> HashSet<NameId> {
    let mut first_seen = HashMap::new();
    let mut served = HashSet::new();
    let mut limited = HashSet::new();
    for request in requests {
        let first = *first_seen.entry(request.path).or_insert(request.at);
        let is_new =
            first - requests[0].at > MAX_BURST_NANOS && request.at - first <= MAX_BURST_NANOS;
        if has_succeeded(request) {
            served.insert(request.path);
        } else if request.status == RATE_LIMITED && is_new {
            limited.insert(request.path);
        }
    }
    &served - &limited
}

/// Returns the sections in which several paths were served only once. Users keep asking for new
/// paths there, so a path doesn't have to be known to be a usual one.
fn sections_with_slugs(requests: &[LoggedRequest]) -> impl Iterator<Item = NameId> + use<> {
    const MIN_SLUGS: usize = 5;
    let mut by_path = HashMap::new();
    let mut slugs = HashMap::new();
    for request in requests.iter().filter(|request| request.status < 300) {
        *by_path.entry((request.section, request.path)).or_insert(0) += 1;
    }
    for ((section, _), count) in by_path {
        *slugs.entry(section).or_insert(0) += usize::from(count == 1);
    }
    slugs.into_iter().filter(|(_, count)| *count >= MIN_SLUGS).filter_map(|(section, _)| section)
}

/// Finds an episode of failures for the path that failed last. The path is judged alone, because
/// successful requests for other paths would look like a recovery.
fn broken_path(usual: &[LoggedRequest], now: Timestamp) -> Option<FailingRequests> {
    let path = usual.iter().rfind(|request| has_failed(request))?.path;
    // If other paths have failed too and work again, the outage has ended for all of them.
    let mut latest = usual.iter().rev().filter(|request| has_failed(request)).take(MIN_FAILURES);
    latest.all(|request| request.path == path).then_some(())?;
    let own = Vec::from_iter(usual.iter().filter(|request| request.path == path).copied());
    let episode = last_episode(&own, has_failed, now).filter(|own| own.failed == own.total)?;
    let total = usual.iter().filter(|request| request.at >= episode.first.nanos()).count();
    (episode.failed as f64 >= total as f64 * MIN_FAILED_SHARE)
        .then_some(FailingRequests { total, ..episode })
}

/// Finds an episode in which clients give up on paths that usually complete. It includes the 5xx
/// responses, because a site that hangs often alternates between the two.
fn abandoned(usual: &[LoggedRequest], now: Timestamp) -> Option<FailingRequests> {
    usual.iter().rfind(|request| request.was_abandoned())?;
    let streams = streamed_paths(usual);
    let completing =
        Vec::from_iter(usual.iter().filter(|request| !streams.contains(&request.path)).copied());
    let episode = last_episode(&completing, |r| r.was_abandoned() || has_failed(r), now)?;
    let count = completing.iter().rev().take(episode.total).filter(|r| r.was_abandoned()).count();
    (count >= MIN_FAILURES && episode.last_success.is_some()).then_some(episode)
}

/// Finds an episode in which the `usual` requests, which used to succeed, get a 4xx status.
fn rejections(usual: &[LoggedRequest], now: Timestamp) -> Option<FailingRequests> {
    let episode = last_episode(usual, was_rejected, now)?;
    let rejected = || usual[usual.len() - episode.total..].iter().filter(|r| was_rejected(r));
    // A crawler can run through IDs that don't exist, and a client can poll for a deleted file.
    let is_site_wide = rejected().any(|request| request.is_home)
        || HashSet::<_>::from_iter(rejected().map(|request| request.path)).len() > 2;
    let is_nearly_all = episode.failed as f64 >= episode.total as f64 * MIN_REJECTED_SHARE;
    (is_site_wide && is_nearly_all && episode.last_success.is_some()).then_some(episode)
}

/// Finds the last episode of failures in `requests`, unless it has ended or is too small.
fn last_episode(
    requests: &[LoggedRequest],
    has_failed: fn(&LoggedRequest) -> bool,
    now: Timestamp,
) -> Option<FailingRequests> {
    let positions = requests.iter().enumerate().filter(|(_, request)| has_failed(request));
    let positions = Vec::from_iter(positions.map(|(position, _)| position));
    let mut failures = &positions[..];
    // Timeouts and overloads fail requests in bursts, so a short pause after a burst
    // is no recovery.
    let is_pause = |last: usize, next: usize| {
        let earlier = &requests[last.saturating_sub(2 * (next - last))..=last];
        requests[next].at - requests[last].at < MAX_PAUSE_NANOS
            && earlier.iter().filter(|r| has_failed(r)).count() >= 2 * MIN_FAILURES
    };
    // Drop the failures before an improbably long run of successes. Repeat, because the remaining
    // failures are denser, which can make a shorter run improbable too.
    while let Some(cut) = failures.windows(2).rposition(|pair| {
        odds_of_series(pair[1] - pair[0] - 1, failures) * (failures.len() as f64) < MAX_COINCIDENCE
            && !is_pause(pair[0], pair[1])
    }) {
        failures = &failures[cut + 1..];
    }
    let &first = failures.first()?;
    let &last = failures.last()?;
    let total = requests.len() - first;
    let recurrence = Recurrence::from_iter(failures.iter().map(|position| requests[*position].at));
    let is_intermittent = failures.len() * 10 < (last - first) * 9;
    let has_ended = odds_of_series(requests.len() - last - 1, failures) < MAX_COINCIDENCE
        && !(is_intermittent && is_pause(last, requests.len() - 1))
        || recurrence.has_ceased(now.nanos());
    let is_large =
        failures.len() >= MIN_FAILURES && failures.len() as f64 >= total as f64 * MIN_FAILED_SHARE;
    // The log shows the onset only if the requests before it were clearly doing better.
    let shows_onset = odds_of_series(first, failures) < MAX_COINCIDENCE;
    // Other paths may keep working, so their successes show nothing about the onset.
    let failing_paths: HashSet<NameId> =
        failures.iter().map(|position| requests[*position].path).collect();
    let mut successes = requests[..first].iter().rev().filter(|r| shows_onset && has_succeeded(r));
    let last_success =
        successes.clone().find(|r| failing_paths.contains(&r.path)).or(successes.next());
    (is_large && !has_ended).then(|| FailingRequests {
        failed: failures.len(),
        total,
        status: most_frequent(failures.iter().map(|position| requests[*position].status))
            .unwrap_or_default(),
        first: Timestamp::from_nanos(requests[first].at),
        last_success: last_success.map(|request| Timestamp::from_nanos(request.at)),
    })
}

/// Returns the odds that `length` requests in a row don't fail, if requests fail as often as those
/// at the positions `failures`.
pub(crate) fn odds_of_series(length: usize, failures: &[usize]) -> f64 {
    let span = failures.last().zip(failures.first()).map_or(0, |(last, first)| last - first + 1);
    // Adding 2 keeps the estimated failure rate below 100%, even if every request failed.
    let share = failures.len() as f64 / (span + 2) as f64;
    (1.0 - share).powf(length as f64)
}
