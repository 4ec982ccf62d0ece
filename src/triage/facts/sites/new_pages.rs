//! Distinguishes a page that a release has added in a broken state from the requests of a scanner.
//! Neither has ever succeeded.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, Store, Timestamp,
    logs::{LoggedRequest, NameId},
};

use super::{
    Traffic,
    traffic::{RATE_LIMITED, has_failed},
};
use crate::facts::periods::NEW_ERROR_PERIOD;

/// The failures of a new page start within this time of its release.
const MAX_ONSET_DELAY: Duration = Duration::from_secs(5 * 60);
const MIN_FAILURES: usize = 10;
/// The time that those failures must span.
const MIN_DURATION: Duration = Duration::from_secs(15);
/// The number of new pages that can stand out. A scanner spreads its requests over more paths.
const MAX_NEW_PAGES: usize = 2;

/// Returns the times at which `service`, or a service that it forwards requests to, got a new spec.
pub(crate) fn release_times(service: &Service, store: &Store, now: Timestamp) -> Vec<Timestamp> {
    let routes = store.wiring().routes_involving(&service.id);
    let ids: HashSet<_> = routes.map(|route| &route.service).chain([&service.id]).collect();

    let mut times = Vec::new();
    for service in ids.into_iter().filter_map(|id| store.service(id)) {
        if service.updated.is_none_or(|at| at.age(now) > NEW_ERROR_PERIOD) {
            continue;
        }

        let mut first_by_spec = HashMap::new();
        for task in store.tasks_of(&service.id) {
            let Some(created) = task.created else { continue };
            let first = first_by_spec.entry(task.spec.template).or_insert(created);
            *first = created.min(*first);
        }

        // The oldest spec has replaced nothing that is known.
        let oldest = first_by_spec.values().min().copied();
        times.extend(first_by_spec.into_values().filter(|at| Some(*at) != oldest));
    }
    times
}

impl Traffic {
    /// Counts a path as a usual one if it has kept failing since one of `releases`, and if clients
    /// ask for it much more often than for the other paths that have never succeeded.
    pub(crate) fn add_new_pages(&mut self, releases: &[Timestamp]) {
        let Some(&first_release) = releases.iter().min() else { return };

        let mut by_path: HashMap<NameId, Vec<&LoggedRequest>> = HashMap::new();
        for request in self.requests.iter().filter(|request| !self.is_usual(request)) {
            by_path.entry(request.path).or_default().push(request);
        }

        let recent_count = |requests: &[&LoggedRequest]| {
            requests.iter().filter(|request| request.at >= first_release.nanos()).count()
        };
        let mut counts = Vec::from_iter(by_path.values().map(|requests| recent_count(requests)));
        counts.shared_sort_by(|a, b| b.cmp(a));
        let background = counts.get(MAX_NEW_PAGES).copied().unwrap_or(0);

        let mut new_pages = HashSet::new();
        for (path, requests) in &by_path {
            if recent_count(requests) > 2 * background && fails_since_release(requests, releases) {
                new_pages.insert(*path);
            }
        }
        self.usual_paths.extend(&new_pages);
        self.new_pages = new_pages;
    }
}

/// Returns true if the `requests` for one path started to fail with a release, and still do.
fn fails_since_release(requests: &[&LoggedRequest], releases: &[Timestamp]) -> bool {
    let is_server_error =
        |request: &&LoggedRequest| has_failed(request) && request.status != RATE_LIMITED;
    let failures = Vec::from_iter(requests.iter().copied().filter(is_server_error));
    if failures.len() < MIN_FAILURES || !requests.last().is_some_and(is_server_error) {
        return false;
    }

    let first = Timestamp::from_nanos(failures[0].at);
    let last = Timestamp::from_nanos(failures[failures.len() - 1].at);
    let follows_release =
        releases.iter().any(|at| *at <= first && at.age(first) <= MAX_ONSET_DELAY);
    follows_release && first.age(last) >= MIN_DURATION
}
