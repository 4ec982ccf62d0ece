//! Revision counters for each kind of data, so that a view can tell when it needs to be rebuilt.

use super::Store;
use crate::StatePart;

/// A kind of data in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DataKind {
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
    /// The usage samples of tasks.
    Usage,
}

impl DataKind {
    pub const ALL: [Self; 9] = [
        Self::Swarm,
        Self::Nodes,
        Self::Services,
        Self::Tasks,
        Self::Networks,
        Self::Secrets,
        Self::Configs,
        Self::Journal,
        Self::Usage,
    ];

    /// Returns the kind of data that `part` provides.
    pub(super) fn from_part(part: StatePart) -> Self {
        match part {
            StatePart::Info | StatePart::Events => Self::Swarm,
            StatePart::Nodes => Self::Nodes,
            StatePart::Services => Self::Services,
            StatePart::Tasks => Self::Tasks,
            StatePart::Networks => Self::Networks,
            StatePart::Secrets => Self::Secrets,
            StatePart::Configs => Self::Configs,
        }
    }
}

/// The store revision at which each kind of data last changed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Revisions([u64; DataKind::ALL.len()]);

impl Store {
    /// Returns a counter that increases with every change. Equal revisions imply equal content.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the revision at which this kind of data last changed.
    pub fn revision_of(&self, kind: DataKind) -> u64 {
        self.revisions.0[kind as usize]
    }

    /// Returns the latest revision at which any of `kinds` changed.
    pub fn revision_of_all(&self, kinds: &[DataKind]) -> u64 {
        kinds.iter().map(|kind| self.revision_of(*kind)).max().unwrap_or_default()
    }

    /// Records a change to one kind of data.
    pub(crate) fn bump_revision(&mut self, kind: DataKind) {
        self.revision += 1;
        self.revisions.0[kind as usize] = self.revision;
    }

    /// Records that `part` became available or unavailable, which also affects its data.
    pub(super) fn bump_part_revision(&mut self, part: StatePart) {
        self.bump_revision(DataKind::Swarm);
        self.bump_revision(DataKind::from_part(part));
    }

    /// Records a change to every kind of data.
    pub(super) fn bump_all_revisions(&mut self) {
        self.revision += 1;
        self.revisions = Revisions([self.revision; DataKind::ALL.len()]);
    }
}
