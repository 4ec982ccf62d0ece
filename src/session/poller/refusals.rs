//! Tracks the lists that the current endpoint rejects or fails to return.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use skep_cluster::{Delta, Node, Service, StatePart};
use skep_engine::{DecodeErrors, DecodedList, EngineError};

use crate::poller::usage::RequestKind;

/// How often a forbidden list is retried, in case a proxy's rules have changed.
const FORBIDDEN_RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// How often a list that was too large is retried.
const TOO_LARGE_RETRY_INTERVAL: Duration = Duration::from_secs(900);
/// The minimum interval between retries of a rejected list, no matter how many events arrive.
const MIN_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The rejected and failing lists, and when to retry them.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// Each rejected part, with the time of its last rejection and the time of its next retry.
    parts: Vec<(StatePart, Instant, Instant)>,
    /// Each list whose last request failed, with the time of the first failure. `None` stands for
    /// the service list.
    failing: Vec<(Option<StatePart>, Instant)>,
}

impl Refusals {
    /// Returns the part that `kind` fetches, or `None` for services, which skep can't do without.
    pub fn part(kind: RequestKind) -> Option<StatePart> {
        match kind {
            RequestKind::Nodes => Some(StatePart::Nodes),
            RequestKind::InView | RequestKind::Hot | RequestKind::Exited | RequestKind::Sweep => {
                Some(StatePart::Tasks)
            }
            RequestKind::Networks | RequestKind::Secrets | RequestKind::Configs => {
                kind.object_part()
            }
            RequestKind::Peers => Some(StatePart::Networks),
            RequestKind::Pulse | RequestKind::Changed => None,
        }
    }

    /// Returns the time of the next retry if this kind of request has been rejected.
    pub fn retry_at(&self, kind: RequestKind) -> Option<Instant> {
        let target = Self::part(kind)?;
        self.parts.iter().find(|(part, ..)| *part == target).map(|(.., again)| *again)
    }

    /// Records that a list is forbidden or too large. Returns true if it was not already rejected.
    pub fn add(&mut self, part: StatePart, is_forbidden: bool, now: Instant) -> bool {
        let before = self.parts.len();
        self.parts.retain(|(known, ..)| *known != part);
        let is_new = self.parts.len() == before;
        let wait = if is_forbidden { FORBIDDEN_RETRY_INTERVAL } else { TOO_LARGE_RETRY_INTERVAL };
        self.parts.push((part, now, now + wait));
        is_new
    }

    /// Moves the next retry forward, in response to an event or a user request.
    pub fn expedite(&mut self, kind: RequestKind) {
        for (part, rejected_at, again) in &mut self.parts {
            if Self::part(kind) == Some(*part) {
                *again = (*again).min(*rejected_at + MIN_RETRY_INTERVAL);
            }
        }
    }
}

impl Refusals {
    /// Records a failed request. Returns when the list started failing, or `None` if this is the
    /// first failure.
    pub fn record_failure(&mut self, kind: RequestKind, now: Instant) -> Option<Instant> {
        let list = Self::part(kind);
        let since = self.failing.iter().find(|(failing, _)| *failing == list).map(|(_, at)| *at);
        if since.is_none() {
            self.failing.push((list, now));
        }
        since
    }

    /// Records a successful request. Returns true if the list was failing or rejected before.
    pub fn record_success(&mut self, kind: RequestKind) -> bool {
        let before = self.failing.len() + self.parts.len();
        self.failing.retain(|(failing, _)| *failing != Self::part(kind));
        self.parts.retain(|(part, ..)| Self::part(kind) != Some(*part));
        self.failing.len() + self.parts.len() < before
    }
}

/// Awaits a request. If the list is forbidden or too large, that is the inner error.
pub(crate) async fn catch_rejection<T>(
    request: impl Future<Output = Result<T, EngineError>>,
) -> Result<Result<T, EngineError>, EngineError> {
    match request.await {
        Err(error) if error.affects_one_list() => Ok(Err(error)),
        request => request.map(Ok),
    }
}

/// Returns a delta that marks `part` as unavailable.
pub(crate) fn unavailable(part: StatePart, reason: &str) -> Delta {
    Delta::Unavailable(part, reason.into())
}

/// Returns a delta that reports whether all entries of a list could be decoded. `decoded` is the
/// number of decoded entries.
pub(crate) fn list_status_delta(part: StatePart, decoded: usize, gaps: &DecodeErrors) -> Delta {
    match describe_gaps(decoded as u64, gaps) {
        Some(reason) => Delta::Incomplete(part, reason.into()),
        // A valid node list contains at least the responding manager.
        None if decoded == 0 && part == StatePart::Nodes => {
            Delta::Incomplete(part, "GET /nodes returned no nodes, not even this manager".into())
        }
        None => Delta::Available(part),
    }
}

/// Describes the entries that could not be decoded, if any. For example:
/// `1 of 3 can't be read (web: invalid type…)`.
pub(crate) fn describe_gaps(decoded: u64, gaps: &DecodeErrors) -> Option<String> {
    let example = gaps.first_error.as_deref().unwrap_or("no reason given");
    let total = decoded + gaps.count;
    let more = gaps.count.saturating_sub(gaps.names.len() as u64);
    let names = match (gaps.names.as_slice(), more) {
        ([], _) => String::new(),
        (names, 0) => format!("{}: ", names.join(", ")),
        (names, more) => format!("{} and {more} more: ", names.join(", ")),
    };
    (gaps.count > 0).then(|| format!("{} of {total} can't be read ({names}{example})", gaps.count))
}

/// Returns the deltas for a node list. If no entry could be decoded, the nodes stay unchanged.
pub(crate) fn node_deltas(nodes: DecodedList<Node>) -> Vec<Delta> {
    let status = list_status_delta(StatePart::Nodes, nodes.len(), &nodes.gaps);
    list_deltas(status, nodes, Delta::Nodes)
}

/// Returns the deltas for a service list. If it has only errors, the services stay unchanged.
pub(crate) fn service_deltas(services: DecodedList<Arc<Service>>) -> Vec<Delta> {
    let decoded = services.iter().filter(|service| !service.is_unreadable).count();
    let status = list_status_delta(StatePart::Services, decoded, &services.gaps);
    list_deltas(status, services, Delta::Services)
}

/// Returns the status delta followed by the list's items, unless no entry could be decoded.
pub(crate) fn list_deltas<T>(
    status: Delta,
    list: DecodedList<T>,
    delta: fn(Vec<T>) -> Delta,
) -> Vec<Delta> {
    let is_readable = !list.is_empty() || list.gaps.count == 0;
    std::iter::once(status).chain(is_readable.then(|| delta(list.items))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_list_is_retried_periodically() {
        let mut refusals = Refusals::default();
        let now = Instant::now();
        assert_eq!(refusals.retry_at(RequestKind::Secrets), None);
        assert!(refusals.add(StatePart::Secrets, true, now), "the first rejection is new");
        assert_eq!(refusals.retry_at(RequestKind::Secrets), Some(now + FORBIDDEN_RETRY_INTERVAL));
        assert_eq!(refusals.retry_at(RequestKind::Networks), None);
        refusals.expedite(RequestKind::Secrets);
        assert_eq!(refusals.retry_at(RequestKind::Secrets), Some(now + MIN_RETRY_INTERVAL));
        assert!(
            !refusals.add(StatePart::Secrets, true, now + MIN_RETRY_INTERVAL),
            "it was already reported"
        );
        assert_eq!(
            refusals.retry_at(RequestKind::Secrets),
            Some(now + MIN_RETRY_INTERVAL + FORBIDDEN_RETRY_INTERVAL)
        );
        assert!(refusals.record_success(RequestKind::Secrets));
        assert_eq!(refusals.retry_at(RequestKind::Secrets), None);
        assert!(refusals.add(StatePart::Secrets, true, now));
        assert!(refusals.add(StatePart::Tasks, false, now));
        assert_eq!(refusals.retry_at(RequestKind::Hot), Some(now + TOO_LARGE_RETRY_INTERVAL));
    }

    #[test]
    fn repeated_failures_return_time_of_first_failure() {
        let mut refusals = Refusals::default();
        let now = Instant::now();
        let later = now + MIN_RETRY_INTERVAL;
        assert!(!refusals.record_success(RequestKind::Hot));
        assert_eq!(refusals.record_failure(RequestKind::Hot, now), None);
        assert_eq!(
            refusals.record_failure(RequestKind::Pulse, later),
            None,
            "services are a separate list"
        );
        assert_eq!(
            refusals.record_failure(RequestKind::Sweep, later),
            Some(now),
            "both kinds list tasks"
        );
        assert!(
            refusals.record_success(RequestKind::Hot)
                && !refusals.record_success(RequestKind::Sweep)
        );
        assert_eq!(refusals.record_failure(RequestKind::Sweep, later), None);
        assert_eq!(refusals.record_failure(RequestKind::Changed, later), Some(later));
    }

    #[test]
    fn empty_node_list_is_reported_as_incomplete() {
        let gaps = |count| DecodeErrors { count, ..DecodeErrors::default() };
        let nodes = |gaps| node_deltas(DecodedList { items: Vec::new(), gaps });
        let none = nodes(gaps(0));
        assert!(matches!(
            none.as_slice(),
            [Delta::Incomplete(StatePart::Nodes, _), Delta::Nodes(_)]
        ));
        let unreadable = nodes(gaps(3));
        assert!(
            matches!(unreadable.as_slice(), [Delta::Incomplete(StatePart::Nodes, _)]),
            "the existing nodes must stay unchanged"
        );
    }
}
