//! Divides the requests in a proxy's log among its hosts and routers.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Timestamp,
    evidence::FailingRequests,
    logs::{LoggedRequest, NameId},
    sites::{ForwardedRequests, RequestGroup},
};

use super::{
    Traffic,
    traffic::{RATE_LIMITED, has_failed, has_succeeded, most_frequent},
};

const MAX_GROUPS: usize = 500;
/// The number of requests from which traffic counts as sustained.
const MIN_SUSTAINED_REQUESTS: usize = 10;
/// The time that those requests must span.
const MIN_SUSTAINED_NANOS: i64 = 20_000_000_000;
/// The number of log lines that must name a host with an upstream. A single line proves nothing,
/// because a catch-all route forwards requests for any host.
const MIN_FORWARDED: usize = 3;

pub(super) fn group_of(request: &LoggedRequest) -> RequestGroup {
    let upstream = request.upstream.filter(|_| request.host.or(request.router).is_none());
    [request.host, request.router, upstream]
}

impl Traffic {
    pub(super) fn groups(&self) -> BTreeMap<RequestGroup, Vec<LoggedRequest>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for request in &self.requests {
            groups.entry(group_of(request)).or_default().push(*request);
        }
        groups
    }

    /// Returns the failures in the whole log, except those for hosts that the proxy doesn't serve.
    pub(super) fn failures_of_served_hosts(&self, now: Timestamp) -> Option<FailingRequests> {
        let failures = self.failures(now)?;
        let groups = self.groups();
        let is_rejected = |requests: &[LoggedRequest]| {
            !is_served(requests) && requests.iter().any(|r| r.status == RATE_LIMITED)
        };
        let rejected: HashSet<NameId> = groups
            .iter()
            .filter(|(_, requests)| is_rejected(requests))
            .filter_map(|([host, ..], _)| *host)
            .collect();
        // If no host is served, the rejections may be an outage of all sites.
        if rejected.is_empty() || !groups.values().any(|requests| is_served(requests)) {
            return Some(failures);
        }
        let others =
            self.requests.iter().filter(|r| r.host.is_none_or(|host| !rejected.contains(&host)));
        self.part(others.copied().collect()).failures(now)
    }

    /// Returns the requests for each host and router, busiest first.
    pub(super) fn forwarded(&self, now: Timestamp) -> Vec<ForwardedRequests> {
        let mut groups = self.groups();
        // Without an access log, only the errors name a host.
        for host in self.failed_upstreams.keys() {
            groups.entry([Some(*host), None, None]).or_default();
        }
        groups.remove(&[None; 3]);
        let mut groups = Vec::from_iter(groups);
        groups.shared_sort_by_key(|(key, requests)| (Reverse(requests.len()), *key));
        groups.truncate(MAX_GROUPS);
        groups.into_iter().map(|(key, requests)| self.describe_group(key, requests, now)).collect()
    }

    fn describe_group(
        &self,
        key @ [host, router, _]: RequestGroup,
        requests: Vec<LoggedRequest>,
        now: Timestamp,
    ) -> ForwardedRequests {
        let group = self.part(requests);
        let failing = group.failures(now);
        let relevant = match failing {
            Some(failing) => Vec::from_iter(
                group.since(failing.first.nanos()).iter().filter(|r| !has_succeeded(r)),
            ),
            // The addresses of replaced tasks may belong to other services by now.
            None => Vec::from_iter(group.requests.iter().rev().take(MIN_SUSTAINED_REQUESTS)),
        };
        let in_errors = host.and_then(|host| self.failed_upstreams.get(&host));
        let lines = group.requests.len().max(in_errors.map_or(0, |(_, count)| *count));
        let upstream = most_frequent(relevant.iter().filter_map(|request| request.upstream))
            .or(in_errors.map(|(upstream, _)| *upstream));
        // A proxy rejects an unknown host with a 4xx or a 503.
        let accepted = Vec::from_iter(
            group
                .requests
                .iter()
                .filter(|r| has_succeeded(r) || has_failed(r) && r.status != RATE_LIMITED),
        );
        let name = |id: Option<NameId>| Some(self.names.get(id?)?.to_owned());
        ForwardedRequests {
            group: key,
            count: group.requests.len(),
            served_at: group
                .requests
                .iter()
                .rfind(|r| r.status < 300)
                .map(|r| Timestamp::from_nanos(r.at)),
            host: name(host),
            router: name(router),
            observations: group.changes(self, now),
            upstream: name(upstream.filter(|_| lines >= MIN_FORWARDED)),
            is_sustained: is_served(&group.requests)
                && accepted.len() >= MIN_SUSTAINED_REQUESTS
                && accepted[accepted.len() - 1].at - accepted[0].at >= MIN_SUSTAINED_NANOS,
            failing,
        }
    }
}

/// Returns true if a host's `requests` show that the proxy serves it. Any host can get a redirect,
/// a 500 or a 503, or a default page on one port between the rejections on another.
fn is_served(requests: &[LoggedRequest]) -> bool {
    let was_forwarded =
        |r: &LoggedRequest| r.router.or(r.upstream).is_some() || matches!(r.status, 502 | 504);
    let pages =
        |run: &[LoggedRequest]| run.iter().filter(|r| matches!(r.status, ..300 | 304)).count();
    requests.iter().any(was_forwarded)
        || requests.split(has_failed).any(|run| pages(run) >= MIN_FORWARDED)
}
