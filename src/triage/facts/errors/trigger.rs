//! Recognizes the errors that skep, a scanner or a bot causes.
//! They don't show that users are harmed.

use skep_cluster::logs::{ErrorGroup, LoggedRequest};

use crate::facts::sites::{Traffic, traffic::OwnSeries};

/// The longest time between an error and the start or end of skep's request, in nanoseconds.
const OWN_REQUEST_TOLERANCE: u64 = 400_000_000;
/// The longest time between an error and the access line of its request, in nanoseconds.
const MAX_LOGGING_DELAY: u64 = 1_000_000_000;
/// The number of an error's latest occurrences that may lack a matching request. Concurrent
/// requests can be matched wrongly, and two occurrences are too few to count as recurring.
const MAX_UNMATCHED: usize = 2;

/// The requests that cause an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trigger {
    /// The error may come from users' requests or from the service's own work.
    Unknown,
    /// Requests for paths that have never succeeded cause the error, while the usual paths work.
    UnusualPaths,
    /// skep's own requests cause the error, although the site doesn't fail.
    Skep,
}

impl Trigger {
    pub(super) fn of(error: &ErrorGroup, traffic: &Traffic) -> Self {
        if traffic.own_requests.iter().any(|series| follows_own_requests(error, series)) {
            Self::Skep
        } else if follows_unusual_paths(error, traffic) {
            Self::UnusualPaths
        } else {
            Self::Unknown
        }
    }
}

fn explains_occurrences(error: &ErrorGroup, matched: usize) -> bool {
    let unmatched = error.recurrence.times().len() - matched;
    unmatched <= MAX_UNMATCHED && matched > unmatched
}

fn follows_own_requests(error: &ErrorGroup, series: &OwnSeries) -> bool {
    let is_during = |at: &i64, request: &[i64; 2]| {
        request.iter().any(|end| end.abs_diff(*at) <= OWN_REQUEST_TOLERANCE)
    };
    let times = error.recurrence.times();
    let matched = times.iter().filter(|at| series.iter().any(|request| is_during(at, request)));
    // skep always sends the same request, so the requests between the occurrences must
    // cause it too.
    let is_reproducible = || {
        let between = series.iter().filter(|[start, _]| (times[0]..error.last).contains(start));
        let with_error =
            between.clone().filter(|request| times.iter().any(|at| is_during(at, request)));
        with_error.count() * 2 >= between.count()
    };
    explains_occurrences(error, matched.count()) && is_reproducible()
}

fn follows_unusual_paths(error: &ErrorGroup, traffic: &Traffic) -> bool {
    let times = error.recurrence.times();
    let requests = times.iter().filter_map(|at| request_at(&traffic.requests, *at));
    let unusual = Vec::from_iter(requests.filter(|request| !traffic.is_usual(request)));
    // During a flood, every error is close to some request. The flood causes the error only if
    // the error is about as frequent.
    let is_as_frequent = || {
        let is_alike =
            |r: &&LoggedRequest| unusual.iter().any(|u| (u.path, u.status) == (r.path, r.status));
        traffic.since(error.first).iter().filter(is_alike).count() as u64 <= 4 * error.count
    };
    explains_occurrences(error, unusual.len()) && traffic.works_since(times[0]) && is_as_frequent()
}

/// Returns the request that was logged closest to the time `at`, unless none was close.
fn request_at(requests: &[LoggedRequest], at: i64) -> Option<&LoggedRequest> {
    let next = requests.partition_point(|request| request.at < at);
    let neighbors = requests.iter().skip(next.saturating_sub(1)).take(2);
    neighbors.min_by_key(|r| r.at.abs_diff(at)).filter(|r| r.at.abs_diff(at) <= MAX_LOGGING_DELAY)
}
