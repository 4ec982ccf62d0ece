//! Finds the statuses, durations and rates that differ from before, or between replicas.

use std::{
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use skep_base::sort::SharedSort;
use skep_cluster::{
    TaskId, Timestamp,
    evidence::{Confinement, Fact, Observation},
    logs::{LoggedRequest, NameId, Recurrence, mask_credentials},
};

use super::{
    Traffic,
    thresholds::{MIN_FAILED_SHARE, MIN_FAILURES},
    traffic::{MAX_COINCIDENCE, has_failed, most_frequent, odds_of_series},
};

/// How many times more frequent a status, or longer a duration, must be than before.
const MIN_FACTOR: u32 = 5;
const MIN_SLOW_TIME: Duration = Duration::from_millis(500);
/// The number of normal requests in a row that separate two episodes.
const MAX_GAP: usize = 30;
const MAX_EPISODES: usize = 5;
/// The period in which replicas are compared, in nanoseconds.
const REPLICA_PERIOD: i64 = 300_000_000_000;

/// The task that has written a log.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    pub task: TaskId,
    pub node: String,
    pub is_current: bool,
}

/// A period in which some requests stand out.
struct Episode<'r> {
    all: &'r [LoggedRequest],
    affected: Vec<&'r LoggedRequest>,
    has_ended: bool,
}

impl Episode<'_> {
    fn observe(&self, fact: Fact) -> Observation {
        let [first, last] = [self.affected.first(), self.affected.last()]
            .map(|r| r.map(|r| Timestamp::from_nanos(r.at)));
        Observation { fact, began_at: first, ended_at: last.filter(|_| self.has_ended), line: None }
    }
}

impl Traffic {
    /// Returns the differences in these requests, which are a part or all of those in `log`.
    pub(crate) fn changes(&self, log: &Self, now: Timestamp) -> Vec<Observation> {
        let usual =
            Vec::from_iter(self.requests.iter().filter(|request| self.is_usual(request)).copied());
        let mut found = Vec::from_iter(log.odd_replica(&usual, now));
        found.extend(log.surge(&self.requests, now));
        let unusual_classes =
            usual.iter().map(status_class).filter(|class| *class >= 300 && *class != 304);
        for class in BTreeSet::from_iter(unusual_classes) {
            for episode in episodes(&usual, |request| status_class(request) == class, now) {
                let status = most_frequent(episode.affected.iter().map(|request| request.status))
                    .unwrap_or(class);
                let count = episode.affected.len();
                let total = episode.all.len();
                let confined_to = log.confinement(&episode);
                found.push(episode.observe(Fact::Status { status, count, total, confined_to }));
            }
        }
        // The log may start during an earlier slowdown, so the faster of its first two quarters is
        // the baseline.
        let quarters = usual.chunks((usual.len() / 4).max(1)).take(2);
        let Some(before) = quarters.filter_map(|quarter| median_duration(quarter.iter())).min()
        else {
            return found;
        };
        let threshold = before.saturating_mul(MIN_FACTOR).max(MIN_SLOW_TIME);
        // A path that has always been slow, such as an export or a long poll, has
        // not become slower.
        let kind_of = |r: &LoggedRequest| {
            r.section.filter(|id| self.usual_paths.contains(id)).unwrap_or(r.path)
        };
        let fast = usual.iter().filter(|r| r.status < 400 && r.duration <= Some(threshold));
        let fast: HashSet<NameId> = fast.map(kind_of).collect();
        for episode in
            episodes(&usual, |r| r.duration > Some(threshold) && fast.contains(&kind_of(r)), now)
        {
            let after = median_duration(episode.affected.iter().copied()).unwrap_or_default();
            let count = episode.affected.len();
            let total = episode.all.len();
            let confined_to = log.confinement(&episode);
            found.push(episode.observe(Fact::Slower { before, after, count, total, confined_to }));
        }
        found
    }

    /// Finds the first time at which the rate of `requests` multiplied for more than a moment.
    fn surge(&self, requests: &[LoggedRequest], now: Timestamp) -> Option<Observation> {
        const SPAN: i64 = 5_000_000_000;
        const SPANS_PER_MINUTE: u64 = 12;
        const MIN_SPANS: usize = 4;
        const MIN_PER_MINUTE: u64 = 120;
        let spans = Vec::from_iter(requests.chunk_by(|a, b| a.at / SPAN == b.at / SPAN));
        let rate = |span: &[LoggedRequest]| {
            SPANS_PER_MINUTE * span.iter().map(|r| u64::from(r.weight)).sum::<u64>()
        };
        let is_busy = |span: &[LoggedRequest], usual: u64| {
            rate(span) >= MIN_PER_MINUTE.max(u64::from(MIN_FACTOR) * usual)
        };
        let mut earlier = 0;
        let (start, before) =
            spans.windows(MIN_SPANS).enumerate().find_map(|(index, window)| {
                // Spans without a request are not counted, because they may lie
                // between two samples.
                let usual = earlier / index.max(1) as u64;
                earlier += rate(window[0]);
                let is_unbroken =
                    window[MIN_SPANS - 1][0].at - window[0][0].at < MIN_SPANS as i64 * SPAN;
                let is_surge = is_unbroken && window.iter().all(|span| is_busy(span, usual));
                (index >= MIN_SPANS && is_surge).then_some((index, usual))
            })?;
        let busy =
            Vec::from_iter(spans[start..].iter().copied().filter(|span| is_busy(span, before)));
        let after = busy.iter().map(|span| rate(span)).sum::<u64>() / busy.len() as u64;
        let affected = Vec::from_iter(busy.into_iter().flatten());
        let dominant = |name_of: fn(&LoggedRequest) -> Option<NameId>| {
            let name = most_frequent(affected.iter().filter_map(|request| name_of(request)))?;
            let count = affected.iter().filter(|request| name_of(request) == Some(name)).count();
            self.names.get(name).filter(|_| 2 * count > affected.len()).map(mask_credentials)
        };
        let path = dominant(|r| Some(r.path));
        let user_agent = dominant(|r| r.user_agent);
        let has_ended = now.nanos() - affected.last()?.at > 3 * SPAN;
        Some(Episode { all: requests, affected, has_ended }.observe(Fact::MoreRequests {
            before,
            after,
            path,
            user_agent,
        }))
    }

    fn replica(&self, request: &LoggedRequest) -> Option<&Replica> {
        self.replicas.get(request.log as usize)
    }

    fn describe_replica(&self, key: Result<NameId, u32>) -> Option<Confinement> {
        Some(match key {
            Ok(upstream) => Confinement::Upstream(self.names.get(upstream)?.to_owned()),
            Err(log) => Confinement::Task(self.replicas.get(log as usize)?.task.clone()),
        })
    }

    fn confinement(&self, episode: &Episode<'_>) -> Option<Confinement> {
        let version = || {
            Some(Confinement::Version {
                is_current: shared_value(episode, |r| Some(self.replica(r)?.is_current))??,
            })
        };
        let replica = || self.describe_replica(shared_value(episode, replica_key)?);
        let node = || {
            Some(Confinement::Node(
                shared_value(episode, |r| Some(&self.replica(r)?.node))??.clone(),
            ))
        };
        let path = || {
            Some(Confinement::Path(mask_credentials(
                self.names.get(shared_value(episode, |r| r.path)?)?,
            )))
        };
        version().or_else(replica).or_else(node).or_else(path)
    }

    /// Finds a replica that keeps failing the paths that the other replicas serve.
    fn odd_replica(&self, usual: &[LoggedRequest], now: Timestamp) -> Option<Observation> {
        let recent =
            &usual[usual.partition_point(|request| request.at < now.nanos() - REPLICA_PERIOD)..];
        let failures = recent.iter().filter(|request| request.status >= 400);
        let (key, class) =
            most_frequent(failures.map(|request| (replica_key(request), status_class(request))))?;
        let odd = Vec::from_iter(
            recent.iter().filter(|r| (replica_key(r), status_class(r)) == (key, class)),
        );
        let paths: HashSet<NameId> = odd.iter().map(|request| request.path).collect();
        // A task that ran before or after this one can't be compared with it.
        let period = odd.first()?.at..=odd.last()?.at;
        // Neither can one of another version. The first task of a bad release would stand out.
        let version = |request| self.replica(request).map(|replica| replica.is_current);
        let own_version = version(odd.first()?);
        let comparable = recent.iter().filter(|request| {
            period.contains(&request.at)
                && paths.contains(&request.path)
                && version(request) == own_version
        });
        let (own, others): (Vec<&LoggedRequest>, Vec<_>) =
            comparable.partition(|r| replica_key(r) == key);
        let failed_elsewhere =
            others.iter().filter(|request| status_class(request) == class).count();
        let stands_out = odd.len().min(others.len()) >= MIN_FAILURES
            && odd.len() * 2 >= own.len()
            && failed_elsewhere * 20 <= others.len();
        let has_ceased =
            Recurrence::from_iter(odd.iter().map(|request| request.at)).has_ceased(now.nanos());
        let fact = Fact::OddReplica {
            replica: self.describe_replica(key)?,
            status: most_frequent(odd.iter().map(|request| request.status))?,
            usual: most_frequent(others.iter().map(|request| request.status))?,
            count: odd.len(),
            total: own.len(),
        };
        (stands_out && !has_ceased).then(|| Observation::state(fact))
    }
}

/// Identifies the replica that has answered: a proxy's upstream, or else the task with the log.
fn replica_key(request: &LoggedRequest) -> Result<NameId, u32> {
    request.upstream.ok_or(request.log)
}

/// One outage often has several 5xx statuses, whereas each other status has its own meaning.
fn status_class(request: &LoggedRequest) -> u16 {
    if has_failed(request) { 500 } else { request.status }
}

fn median_duration<'r>(requests: impl Iterator<Item = &'r LoggedRequest>) -> Option<Duration> {
    let mut durations = Vec::from_iter(requests.filter_map(|request| request.duration));
    durations.sort_unstable();
    durations.get(durations.len() / 2).copied()
}

/// Returns the value that nearly all affected requests have, unless chance could explain that.
fn shared_value<T: Ord>(
    episode: &Episode<'_>,
    value_of: impl Fn(&LoggedRequest) -> T,
) -> Option<T> {
    let value = most_frequent(episode.affected.iter().map(|request| value_of(request)))?;
    let affected = episode.affected.iter().filter(|request| value_of(request) == value).count();
    let share = episode.all.iter().filter(|request| value_of(request) == value).count() as f64
        / episode.all.len() as f64;
    (affected * 20 >= episode.affected.len() * 19
        && share < 0.8
        && share.powf(affected as f64) < MAX_COINCIDENCE)
        .then_some(value)
}

/// Returns the largest periods in which `is_affected` holds far more often than before.
fn episodes(
    requests: &[LoggedRequest],
    is_affected: impl Fn(&LoggedRequest) -> bool,
    now: Timestamp,
) -> Vec<Episode<'_>> {
    let positions = Vec::from_iter((0..requests.len()).filter(|at| is_affected(&requests[*at])));
    // The requests in earlier episodes don't show what is normal.
    let mut found = Vec::new();
    let mut in_episodes = 0;
    let mut usually_affected = 0;
    for run in positions.chunk_by(|earlier, later| later - earlier <= MAX_GAP) {
        let first = run[0];
        let last = run[run.len() - 1];
        let all = &requests[first..=last];
        let normal = first - in_episodes;
        let share = run.len() as f64 / all.len() as f64;
        // A busy log has clusters of a few failures by chance, which last only for a moment.
        let lasts = requests[last].at - requests[first].at >= 2_000_000_000 || run.len() >= MAX_GAP;
        let stands_out = lasts
            && run.len() >= MIN_FAILURES
            && share >= MIN_FAILED_SHARE
            && share * normal as f64 >= f64::from(2 * MIN_FACTOR) * usually_affected as f64
            && odds_of_series(normal, run) < MAX_COINCIDENCE;
        if !stands_out {
            // If the log starts during an outage, that outage doesn't show what is normal either.
            if first <= MAX_GAP
                && run.len() >= MIN_FAILURES
                && odds_of_series(MAX_GAP, run) < MAX_COINCIDENCE.powi(2)
            {
                in_episodes += all.len();
            } else {
                usually_affected += run.len();
            }
            continue;
        }
        let affected = Vec::from_iter(run.iter().map(|position| &requests[*position]));
        let has_ended = odds_of_series(requests.len() - last - 1, run) < MAX_COINCIDENCE
            || Recurrence::from_iter(affected.iter().map(|request| request.at))
                .has_ceased(now.nanos());
        in_episodes += all.len();
        found.push(Episode { all, affected, has_ended });
    }
    found.shared_sort_by_key(|episode| {
        (episode.has_ended, std::cmp::Reverse(episode.affected.len()))
    });
    found.truncate(MAX_EPISODES);
    found
}
