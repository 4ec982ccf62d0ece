//! Judges the requests in the access logs of a service: whether they are failing, and since when.

use std::collections::HashSet;

use crate::{
    cluster::{FailingRequests, Timestamp},
    logs::{LoggedRequest, Recurrence, RequestLog},
};

const MIN_FAILURES: usize = 5;
const MIN_FAILED_SHARE: f64 = 0.1;
/// A series of requests without a failure separates two episodes if chance would hardly produce it.
const MAX_COINCIDENCE: f64 = 0.01;
/// The longest time between an error and the line of the request that has caused it, in nanoseconds.
const MAX_LOGGING_DELAY: u64 = 1_000_000_000;

/// The requests of a service's users, in their order.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    requests: Vec<LoggedRequest>,
    /// The paths that have succeeded at least once. Scanners ask for the others.
    usual_paths: HashSet<u64>,
    is_truncated: bool,
}

fn has_succeeded(request: &LoggedRequest) -> bool {
    request.status < 400
}

fn has_failed(request: &LoggedRequest) -> bool {
    request.status >= 500
}

impl Traffic {
    pub(super) fn new(log: RequestLog) -> Self {
        let mut requests = Vec::from(log.requests);
        // Behind a proxy in the same container, every request is local.
        if requests.iter().any(|request| !request.is_local) {
            requests.retain(|request| !request.is_local);
        }
        let usual_paths = requests.iter().filter(|r| has_succeeded(r)).map(|r| r.path).collect();
        Self { requests, usual_paths, is_truncated: log.is_truncated }
    }

    /// Returns the failures that are still going on at `now`, if there are enough of them.
    pub fn failures(&self, now: Timestamp) -> Option<FailingRequests> {
        let usual = self.requests.iter().filter(|request| self.usual_paths.contains(&request.path));
        last_episode(&Vec::from_iter(usual.copied()), now).or_else(|| {
            // If nothing succeeds, the log can't show which paths are usual. Most of a scanner's
            // requests get a 404, so an outage is only assumed if most requests fail.
            let all = last_episode(&self.requests, now).filter(FailingRequests::is_majority)?;
            (!self.has_success_since(all.first.nanos())).then_some(all)
        })
    }

    /// Returns true if requests have been failing since the start of what was read. An earlier part
    /// of the log may show their onset, or that their paths are usual ones.
    pub fn may_have_failed_earlier(&self, now: Timestamp) -> bool {
        !self.is_truncated
            && last_episode(&self.requests, now).is_some_and(|all| all.last_success.is_none())
    }

    /// Returns true if each of the latest occurrences of an error came with a rejected request for a
    /// path that has never succeeded, while the usual paths worked.
    pub(super) fn is_caused_by_scanners(&self, error: &Recurrence) -> bool {
        let is_provoked = |at: &i64| {
            let next = self.requests.partition_point(|request| request.at < *at);
            let neighbors = self.requests.iter().skip(next.saturating_sub(1)).take(2);
            let nearest = neighbors.min_by_key(|request| request.at.abs_diff(*at));
            nearest.is_some_and(|request| {
                request.at.abs_diff(*at) <= MAX_LOGGING_DELAY
                    && !self.usual_paths.contains(&request.path)
            })
        };
        error.times().first().is_some_and(|first| self.has_success_since(*first))
            && error.times().iter().all(is_provoked)
    }

    fn has_success_since(&self, at: i64) -> bool {
        self.requests.iter().rev().take_while(|request| request.at >= at).any(has_succeeded)
    }
}

/// Finds the last episode of failures in `requests`, unless it has ended or is too small.
fn last_episode(requests: &[LoggedRequest], now: Timestamp) -> Option<FailingRequests> {
    let positions = requests.iter().enumerate().filter(|(_, request)| has_failed(request));
    let positions = Vec::from_iter(positions.map(|(position, _)| position));
    let mut failures = &positions[..];
    // Each cut raises the share of failures, which can make a shorter series improbable too.
    while let Some(cut) = failures.windows(2).rposition(|pair| {
        odds_of_series(pair[1] - pair[0] - 1, failures) * (failures.len() as f64) < MAX_COINCIDENCE
    }) {
        failures = &failures[cut + 1..];
    }
    let (&first, &last) = (failures.first()?, failures.last()?);
    let total = requests.len() - first;
    let recurrence = Recurrence::from_iter(failures.iter().map(|position| requests[*position].at));
    let has_ended = odds_of_series(requests.len() - last - 1, failures) < MAX_COINCIDENCE
        || recurrence.has_ceased(now.nanos());
    let is_large =
        failures.len() >= MIN_FAILURES && failures.len() as f64 >= total as f64 * MIN_FAILED_SHARE;
    // The log shows the onset only if the requests before it were clearly doing better.
    let shows_onset = odds_of_series(first, failures) < MAX_COINCIDENCE;
    let last_success = requests[..first].iter().rfind(|r| has_succeeded(r)).filter(|_| shows_onset);
    (is_large && !has_ended).then(|| FailingRequests {
        failed: failures.len(),
        total,
        status: requests[last].status,
        first: Timestamp::from_nanos(requests[first].at),
        last_success: last_success.map(|request| Timestamp::from_nanos(request.at)),
    })
}

/// Returns the odds that `length` requests in a row don't fail, if requests fail as often as those
/// at the positions `failures`.
fn odds_of_series(length: usize, failures: &[usize]) -> f64 {
    let span = failures.last().zip(failures.first()).map_or(0, |(last, first)| last - first + 1);
    // The added requests keep a few failures in a row from making a success seem impossible.
    let share = failures.len() as f64 / (span + 2) as f64;
    (1.0 - share).powf(length as f64)
}
