//! Tracks which parts of the cluster state are unavailable, so that missing data is not mistaken
//! for an empty list or a count of zero.

use std::sync::Arc;

use super::Timestamp;

/// A part of the cluster state with its own API path, which a proxy may block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Part {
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

impl Part {
    /// Returns the part's name, which is also its API path.
    pub fn word(self) -> &'static str {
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
    Refused,
    /// Requests used to succeed but have been failing since this time.
    Silent(Timestamp),
    /// Only some of the items are readable.
    Gaps,
}

/// The parts that can't be read through the current endpoint, with reasons, sorted by part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unread(Vec<(Part, Cause, Arc<str>)>);

impl Unread {
    /// Records that requests for `part` are rejected.
    pub(super) fn add(&mut self, part: Part, why: Arc<str>) {
        self.put(part, Cause::Refused, why);
    }

    /// Records that requests for `part` have been failing since the given time.
    pub(super) fn add_silent(&mut self, part: Part, why: Arc<str>, since: Timestamp) {
        self.put(part, Cause::Silent(since), why);
    }

    /// Records that only some items of `part` are readable.
    pub(super) fn add_gaps(&mut self, part: Part, why: Arc<str>) {
        self.put(part, Cause::Gaps, why);
    }

    fn put(&mut self, part: Part, cause: Cause, why: Arc<str>) {
        self.remove(part);
        self.0.push((part, cause, why));
        self.0.sort();
    }

    /// Returns the part that has been unresponsive the longest, and the time it stopped responding.
    pub fn silent(&self) -> Option<(Part, Timestamp)> {
        let silent = self.0.iter().filter_map(|(part, cause, _)| match cause {
            Cause::Silent(since) => Some((*part, *since)),
            _ => None,
        });
        silent.min_by_key(|(_, since)| *since)
    }

    /// Returns true if some, but not all, items of `part` are readable.
    pub fn is_partly_read(&self, part: Part) -> bool {
        self.0.iter().any(|(known, cause, _)| *known == part && *cause == Cause::Gaps)
    }

    /// Returns true if any part has unreadable items or has stopped responding. Rejected requests
    /// do not count.
    pub fn has_gaps(&self) -> bool {
        self.0.iter().any(|(_, cause, _)| *cause != Cause::Refused)
    }

    /// Marks `part` as available. Returns true if it was unavailable.
    pub(super) fn remove(&mut self, part: Part) -> bool {
        let before = self.0.len();
        self.0.retain(|(known, ..)| *known != part);
        self.0.len() < before
    }

    /// Returns the reason why `part` is unavailable, or `None` if it is available.
    pub fn why(&self, part: Part) -> Option<&str> {
        self.iter().find(|(known, _)| *known == part).map(|(_, why)| why)
    }

    /// Names the unavailable parts that are needed to assess cluster health, such as
    /// `nodes, services and tasks`. Returns `None` if there are none.
    pub fn unjudged(&self) -> Option<String> {
        let parts = [Part::Nodes, Part::Services, Part::Tasks];
        let words: Vec<&str> =
            parts.into_iter().filter(|p| self.why(*p).is_some()).map(Part::word).collect();
        let (last, others) = words.split_last()?;
        Some(match others {
            [] => (*last).to_owned(),
            _ => format!("{} and {last}", others.join(", ")),
        })
    }

    /// Returns [`Self::sentence`] if a part that is needed to assess cluster health is unavailable.
    pub fn missing(&self) -> Option<String> {
        self.sentence().filter(|_| self.unjudged().is_some())
    }

    /// Describes all unavailable parts in one line, such as
    /// `nodes unknown: GET /nodes is denied (403 Forbidden)`.
    pub fn sentence(&self) -> Option<String> {
        let one = |(part, cause, why): &(Part, Cause, Arc<str>)| {
            // Stale tasks are discarded. Other stale data stays in the store.
            let is_kept = matches!(cause, Cause::Silent(_)) && *part != Part::Tasks;
            format!("{} {}: {why}", part.word(), if is_kept { "outdated" } else { "unknown" })
        };
        let said: Vec<String> = self.0.iter().map(one).collect();
        (!said.is_empty()).then(|| said.join("; "))
    }

    /// Returns each unavailable part with its reason.
    pub fn iter(&self) -> impl Iterator<Item = (Part, &str)> {
        self.0.iter().map(|(part, _, why)| (*part, &**why))
    }
}
