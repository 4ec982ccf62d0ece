//! Tracks the lists that the current endpoint rejects or fails to return.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use crate::session::watch::usage::RequestKind;
use crate::{
    cluster::{Delta, Node, Part, Service},
    engine::{EngineError, Gaps, Listed},
};

/// How often a forbidden list is retried, in case a proxy's rules have changed.
const AGAIN: Duration = Duration::from_secs(60);
/// How often a list that was too large is retried.
const LARGE: Duration = Duration::from_secs(900);
/// The minimum interval between retries of a rejected list, no matter how many events arrive.
const AT_MOST: Duration = Duration::from_secs(2);

/// The rejected and failing lists, and when to retry them.
#[derive(Debug, Default)]
pub(in crate::session) struct Refusals {
    /// Each rejected part, with the time of its last rejection and the time of its next retry.
    parts: Vec<(Part, Instant, Instant)>,
    /// Each list whose last request failed, with the time of the first failure. `None` stands for
    /// the service list.
    failing: Vec<(Option<Part>, Instant)>,
}

impl Refusals {
    /// Returns the part that `kind` fetches, or `None` for services, which skep can't do without.
    pub fn part(kind: RequestKind) -> Option<Part> {
        match kind {
            RequestKind::Nodes => Some(Part::Nodes),
            RequestKind::InView | RequestKind::Hot | RequestKind::Sweep => Some(Part::Tasks),
            RequestKind::Networks | RequestKind::Secrets | RequestKind::Configs => kind.objects(),
            RequestKind::Pulse | RequestKind::Changed => None,
        }
    }

    /// Returns the time of the next retry if this kind of request has been rejected.
    pub fn again(&self, kind: RequestKind) -> Option<Instant> {
        let of = Self::part(kind)?;
        self.parts.iter().find(|(part, ..)| *part == of).map(|(.., again)| *again)
    }

    /// Records that a list is forbidden or too large. Returns true if it was not already rejected.
    pub fn add(&mut self, part: Part, is_forbidden: bool, now: Instant) -> bool {
        let before = self.parts.len();
        self.parts.retain(|(known, ..)| *known != part);
        let news = self.parts.len() == before;
        let wait = if is_forbidden { AGAIN } else { LARGE };
        self.parts.push((part, now, now + wait));
        news
    }

    /// Moves the next retry forward, in response to an event or a user request.
    pub fn hurry(&mut self, kind: RequestKind) {
        for (part, refused, again) in &mut self.parts {
            if Self::part(kind) == Some(*part) {
                *again = (*again).min(*refused + AT_MOST);
            }
        }
    }
}

impl Refusals {
    /// Records a failed request. Returns when the list started failing, or `None` if this is the
    /// first failure.
    pub fn fails(&mut self, kind: RequestKind, now: Instant) -> Option<Instant> {
        let list = Self::part(kind);
        let since = self.failing.iter().find(|(failing, _)| *failing == list).map(|(_, at)| *at);
        if since.is_none() {
            self.failing.push((list, now));
        }
        since
    }

    /// Records a successful request. Returns true if the list was failing or rejected before.
    pub fn answers(&mut self, kind: RequestKind) -> bool {
        let before = self.failing.len() + self.parts.len();
        self.failing.retain(|(failing, _)| *failing != Self::part(kind));
        self.parts.retain(|(part, ..)| Self::part(kind) != Some(*part));
        self.failing.len() + self.parts.len() < before
    }
}

/// Awaits a request. If the list is forbidden or too large, returns the reason as the inner error.
pub(in crate::session) async fn or_refused<T>(
    what: impl Future<Output = Result<T, EngineError>>,
) -> Result<Result<T, String>, EngineError> {
    match what.await {
        Err(error) if error.costs_a_part() => Ok(Err(error.brief())),
        what => what.map(Ok),
    }
}

/// Returns a delta that marks `part` as unavailable.
pub(in crate::session) fn unread(part: Part, why: &str) -> Delta {
    Delta::Unread(part, why.into())
}

/// Returns a delta that reports whether all entries of a list could be decoded. `read` is the
/// number of decoded entries.
pub(in crate::session) fn told_gaps(part: Part, read: usize, gaps: &Gaps) -> Delta {
    match gap_words(read as u64, gaps) {
        Some(why) => Delta::Gaps(part, why.into()),
        // A valid node list contains at least the responding manager.
        None if read == 0 && part == Part::Nodes => {
            Delta::Gaps(part, "GET /nodes returned no nodes, not even this manager".into())
        }
        None => Delta::Read(part),
    }
}

/// Describes the entries that could not be decoded, if any. For example:
/// `1 of 3 can't be read (web: invalid type…)`.
pub(in crate::session) fn gap_words(read: u64, gaps: &Gaps) -> Option<String> {
    let example = gaps.example.as_deref().unwrap_or("no reason given");
    let all = read + gaps.count;
    let more = gaps.count.saturating_sub(gaps.names.len() as u64);
    let names = match (gaps.names.as_slice(), more) {
        ([], _) => String::new(),
        (names, 0) => format!("{}: ", names.join(", ")),
        (names, more) => format!("{} and {more} more: ", names.join(", ")),
    };
    (gaps.count > 0).then(|| format!("{} of {all} can't be read ({names}{example})", gaps.count))
}

/// Returns the deltas for a node list. If no entry could be decoded, the nodes stay unchanged.
pub(in crate::session) fn told_nodes(nodes: Listed<Node>) -> Vec<Delta> {
    let told = told_gaps(Part::Nodes, nodes.len(), &nodes.gaps);
    told_list(told, nodes, Delta::Nodes)
}

/// Returns the deltas for a service list. If it has only errors, the services stay unchanged.
pub(in crate::session) fn told_services(services: Listed<Arc<Service>>) -> Vec<Delta> {
    let read = services.iter().filter(|service| !service.is_unread).count();
    let told = told_gaps(Part::Services, read, &services.gaps);
    told_list(told, services, Delta::Services)
}

/// Returns the status delta followed by the list's items, unless no entry could be decoded.
pub(in crate::session) fn told_list<T>(
    told: Delta,
    list: Listed<T>,
    delta: fn(Vec<T>) -> Delta,
) -> Vec<Delta> {
    let is_readable = !list.is_empty() || list.gaps.count == 0;
    std::iter::once(told).chain(is_readable.then(|| delta(list.items))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_list_is_retried_periodically() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        assert_eq!(refusals.again(RequestKind::Secrets), None);
        assert!(refusals.add(Part::Secrets, true, now), "the first rejection is new");
        assert_eq!(refusals.again(RequestKind::Secrets), Some(now + AGAIN));
        assert_eq!(refusals.again(RequestKind::Networks), None);
        refusals.hurry(RequestKind::Secrets);
        assert_eq!(refusals.again(RequestKind::Secrets), Some(now + AT_MOST));
        assert!(!refusals.add(Part::Secrets, true, now + AT_MOST), "it was already reported");
        assert_eq!(refusals.again(RequestKind::Secrets), Some(now + AT_MOST + AGAIN));
        assert!(refusals.answers(RequestKind::Secrets));
        assert_eq!(refusals.again(RequestKind::Secrets), None);
        assert!(refusals.add(Part::Secrets, true, now));
        assert!(refusals.add(Part::Tasks, false, now));
        assert_eq!(refusals.again(RequestKind::Hot), Some(now + LARGE));
    }

    #[test]
    fn repeated_failures_return_time_of_first_failure() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        let later = now + AT_MOST;
        assert!(!refusals.answers(RequestKind::Hot));
        assert_eq!(refusals.fails(RequestKind::Hot, now), None);
        assert_eq!(refusals.fails(RequestKind::Pulse, later), None, "services are a separate list");
        assert_eq!(refusals.fails(RequestKind::Sweep, later), Some(now), "both kinds list tasks");
        assert!(refusals.answers(RequestKind::Hot) && !refusals.answers(RequestKind::Sweep));
        assert_eq!(refusals.fails(RequestKind::Sweep, later), None);
        assert_eq!(refusals.fails(RequestKind::Changed, later), Some(later));
    }

    #[test]
    fn empty_node_list_is_reported_as_incomplete() {
        let gaps = |count| Gaps { count, ..Gaps::default() };
        let nodes = |gaps| told_nodes(Listed { items: Vec::new(), gaps });
        let none = nodes(gaps(0));
        assert!(matches!(none.as_slice(), [Delta::Gaps(Part::Nodes, _), Delta::Nodes(_)]));
        let unread = nodes(gaps(3));
        assert!(
            matches!(unread.as_slice(), [Delta::Gaps(Part::Nodes, _)]),
            "the existing nodes must stay unchanged"
        );
    }
}
