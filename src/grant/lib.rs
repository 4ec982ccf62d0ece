//! Capability tokens that permit writes, shells or disk cleanup on one open cluster.
//!
//! Grants are created only at startup, from flags and the config file. A read-only cluster has no
//! grant, so it can neither approve a plan nor open a transport for writing.
//!
//! The other crates get the types from `skep_cluster::grant`, which leaves out [`mint`]. They don't
//! depend on this crate, so the compiler keeps them from creating a grant.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

use std::marker::PhantomData;

/// The index of an open cluster, in the order that the clusters were requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterNo(pub usize);

/// Permission to write to one cluster. Required to approve plans and to send write requests.
pub type WriteGrant = Grant<MayWrite>;

/// Permission to run commands in one cluster's containers and to start debug containers there.
pub type ShellGrant = Grant<MayRunShells>;

/// Permission to remove images, volumes and stopped containers from one cluster's nodes.
pub type CleanupGrant = Grant<MayCleanUp>;

/// A permission for one cluster.
#[derive(Clone, Debug)]
pub struct Grant<K> {
    cluster: ClusterNo,
    typed_confirmation: bool,
    kind: PhantomData<K>,
}

/// The marker type for [`WriteGrant`].
#[derive(Clone, Debug)]
pub enum MayWrite {}

/// The marker type for [`ShellGrant`].
#[derive(Clone, Debug)]
pub enum MayRunShells {}

/// The marker type for [`CleanupGrant`].
#[derive(Clone, Debug)]
pub enum MayCleanUp {}

/// Creates a grant for `cluster`. This is not a method, because a method would be reachable
/// wherever the type is.
pub fn mint<K>(cluster: ClusterNo) -> Grant<K> {
    Grant { cluster, typed_confirmation: false, kind: PhantomData }
}

impl<K> Grant<K> {
    /// Requires typed confirmation for every plan and shell, as production clusters do.
    #[must_use]
    pub fn typed_confirmation(self) -> Self {
        Self { typed_confirmation: true, ..self }
    }

    /// Returns true if every plan and shell requires typed confirmation.
    pub fn requires_typed_confirmation(&self) -> bool {
        self.typed_confirmation
    }

    /// Returns the cluster that this grant applies to.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }
}
