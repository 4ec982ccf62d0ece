//! The reasons why tasks are replaced or moved.

use skep_cluster::scheduling::EvictionImpact;

use super::SpecUpdate;

/// The reason why a service's tasks are replaced or moved.
#[derive(Clone, Copy)]
pub(super) enum Cause<'a> {
    /// The service gets a new spec.
    Update(SpecUpdate<'a>),
    /// The Swarm stops the service's tasks on one node.
    Eviction(&'a EvictionImpact),
}
