//! Revision counters for each kind of data, so that a view can tell when it needs to be rebuilt.

use super::Store;
use crate::cluster::Part;

/// A kind of data in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// The connected manager, the leader, and the set of unavailable parts.
    Swarm,
    Nodes,
    /// Services. Their progress also depends on `Nodes` and `Tasks`.
    Services,
    /// Tasks, and the task counts per service, per node and overall.
    Tasks,
    Networks,
    Secrets,
    Configs,
    Journal,
}

impl Kind {
    pub const ALL: [Self; 8] = [
        Self::Swarm,
        Self::Nodes,
        Self::Services,
        Self::Tasks,
        Self::Networks,
        Self::Secrets,
        Self::Configs,
        Self::Journal,
    ];

    /// Returns the kind of data that `part` provides.
    pub(super) fn of(part: Part) -> Self {
        match part {
            Part::Info | Part::Events => Self::Swarm,
            Part::Nodes => Self::Nodes,
            Part::Services => Self::Services,
            Part::Tasks => Self::Tasks,
            Part::Networks => Self::Networks,
            Part::Secrets => Self::Secrets,
            Part::Configs => Self::Configs,
        }
    }
}

/// The store revision at which each kind of data last changed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Revisions([u64; Kind::ALL.len()]);

impl Store {
    /// Returns a counter that increases with every change. Equal revisions imply equal content.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the revision at which this kind of data last changed.
    pub fn revision_of(&self, kind: Kind) -> u64 {
        self.revisions.0[kind as usize]
    }

    /// Returns the latest revision at which any of `kinds` changed.
    pub fn revision_of_all(&self, kinds: &[Kind]) -> u64 {
        kinds.iter().map(|kind| self.revision_of(*kind)).max().unwrap_or_default()
    }

    /// Records a change to one kind of data.
    pub(super) fn moved(&mut self, kind: Kind) {
        self.revision += 1;
        self.revisions.0[kind as usize] = self.revision;
    }

    /// Records that `part` became available or unavailable, which also affects its data.
    pub(super) fn moved_part(&mut self, part: Part) {
        self.moved(Kind::Swarm);
        self.moved(Kind::of(part));
    }

    /// Records a change to every kind of data.
    pub(super) fn moved_all(&mut self) {
        self.revision += 1;
        self.revisions = Revisions([self.revision; Kind::ALL.len()]);
    }
}
