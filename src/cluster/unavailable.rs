//! Tracks which parts of the cluster state are unavailable, so that missing data is not mistaken
//! for an empty list or a count of zero.

use std::sync::Arc;

use skep_base::sort::SharedSort;

use super::Timestamp;

/// A part of the cluster state with its own API path, which a proxy may block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StatePart {
    /// The IDs of the Swarm and of the connected manager.
    Info,
    Nodes,
    Services,
    /// If tasks are unavailable, services fall back to the engine's task counts.
    Tasks,
    /// Network names and subnets.
    Networks,
    /// Secret names.
    Secrets,
    /// Config names.
    Configs,
    /// The event stream. If it is unavailable, changes are detected only by polling.
    Events,
}

impl StatePart {
    /// Returns the part's name, which is also its API path.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Nodes => "nodes",
            Self::Services => "services",
            Self::Tasks => "tasks",
            Self::Networks => "networks",
            Self::Secrets => "secrets",
            Self::Configs => "configs",
            Self::Events => "events",
        }
    }
}

/// The reason why a part is unavailable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// The request was rejected, or the response was too large.
    Rejected,
    /// Requests used to succeed but have been failing since this time.
    Unresponsive(Timestamp),
    /// Only some of the items are readable.
    Incomplete,
}

/// The parts that can't be read through the current endpoint, with reasons, sorted by part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnavailableParts(Vec<(StatePart, Cause, Arc<str>)>);

impl UnavailableParts {
    /// Records that requests for `part` are rejected.
    pub(super) fn add_rejected(&mut self, part: StatePart, why: Arc<str>) {
        self.insert(part, Cause::Rejected, why);
    }

    /// Records that requests for `part` have been failing since the given time.
    pub(super) fn add_unresponsive(&mut self, part: StatePart, why: Arc<str>, since: Timestamp) {
        self.insert(part, Cause::Unresponsive(since), why);
    }

    /// Records that only some items of `part` are readable.
    pub(super) fn add_incomplete(&mut self, part: StatePart, why: Arc<str>) {
        self.insert(part, Cause::Incomplete, why);
    }

    fn insert(&mut self, part: StatePart, cause: Cause, why: Arc<str>) {
        self.remove(part);
        self.0.push((part, cause, why));
        self.0.shared_sort();
    }

    /// Returns the part that has been unresponsive the longest, and the time it stopped responding.
    pub fn unresponsive(&self) -> Option<(StatePart, Timestamp)> {
        let silent = self.0.iter().filter_map(|(part, cause, _)| match cause {
            Cause::Unresponsive(since) => Some((*part, *since)),
            _ => None,
        });
        silent.min_by_key(|(_, since)| *since)
    }

    /// Returns true if some, but not all, items of `part` are readable.
    pub fn is_incomplete(&self, part: StatePart) -> bool {
        self.0.iter().any(|(other, cause, _)| *other == part && *cause == Cause::Incomplete)
    }

    /// Returns true if any part has unreadable items or has stopped responding. Rejected requests
    /// do not count.
    pub fn has_read_errors(&self) -> bool {
        self.0.iter().any(|(_, cause, _)| *cause != Cause::Rejected)
    }

    /// Marks `part` as available. Returns true if it was unavailable.
    pub(super) fn remove(&mut self, part: StatePart) -> bool {
        let before = self.0.len();
        self.0.retain(|(other, ..)| *other != part);
        self.0.len() < before
    }

    /// Returns the reason why `part` is unavailable, or `None` if it is available.
    pub fn reason(&self, part: StatePart) -> Option<&str> {
        self.iter().find(|(other, _)| *other == part).map(|(_, why)| why)
    }

    /// Names the unavailable parts that are needed to assess cluster health, such as
    /// `nodes, services and tasks`. Returns `None` if there are none.
    pub fn essential_names(&self) -> Option<String> {
        let parts = [StatePart::Nodes, StatePart::Services, StatePart::Tasks];
        let names: Vec<&str> = parts
            .into_iter()
            .filter(|p| self.reason(*p).is_some())
            .map(StatePart::as_str)
            .collect();
        let (last, others) = names.split_last()?;
        Some(match others {
            [] => (*last).to_owned(),
            _ => format!("{} and {last}", others.join(", ")),
        })
    }

    /// Returns [`Self::summary`] if a part that is needed to assess cluster health is unavailable.
    pub fn essential_summary(&self) -> Option<String> {
        self.summary().filter(|_| self.essential_names().is_some())
    }

    /// Describes all unavailable parts in one line, such as
    /// `nodes unknown: GET /nodes is denied (403 Forbidden)`.
    pub fn summary(&self) -> Option<String> {
        let describe = |(part, cause, why): &(StatePart, Cause, Arc<str>)| {
            // Stale tasks are discarded. Other stale data stays in the store.
            let is_stale = matches!(cause, Cause::Unresponsive(_)) && *part != StatePart::Tasks;
            format!("{} {}: {why}", part.as_str(), if is_stale { "outdated" } else { "unknown" })
        };
        let descriptions: Vec<String> = self.0.iter().map(describe).collect();
        (!descriptions.is_empty()).then(|| descriptions.join("; "))
    }

    /// Returns each unavailable part with its reason.
    pub fn iter(&self) -> impl Iterator<Item = (StatePart, &str)> {
        self.0.iter().map(|(part, _, why)| (*part, &**why))
    }
}
