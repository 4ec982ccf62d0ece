//! Finds out which Swarm an engine belongs to, whether or not it is a working manager.

use std::collections::BTreeSet;

use skep_cluster::Timestamp;

use crate::{
    client::Engine,
    error::{EngineError, Result},
};

/// What one engine knows about the identity of its Swarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The Swarm's ID. Workers and managers without quorum don't report it.
    swarm: Option<String>,
    /// The node IDs of the managers.
    managers: BTreeSet<String>,
}

impl Membership {
    pub fn swarm_id(&self) -> Option<&str> {
        self.swarm.as_deref()
    }

    pub fn is_same_swarm(&self, other: &Self) -> bool {
        match (&self.swarm, &other.swarm) {
            (Some(own), Some(other)) => own == other,
            _ => !self.managers.is_disjoint(&other.managers),
        }
    }
}

impl Engine {
    /// Returns the engine's Swarm, or `None` if the engine is in no Swarm.
    ///
    /// # Errors
    /// Fails if the engine can't be reached, or if it doesn't identify its Swarm.
    pub async fn membership(&mut self) -> Result<Option<Membership>> {
        self.log_in().await?;
        self.negotiate(&|| Timestamp::from(jiff::Timestamp::now())).await?;
        let info = self.info().await?;

        let swarm = Some(info.swarm.cluster.id.clone()).filter(|id| !id.is_empty());
        let peers = info.swarm.remote_managers.iter().map(|peer| peer.node_id.clone());
        let managers = BTreeSet::from_iter(peers.filter(|id| !id.is_empty()));
        if swarm.is_some() || !managers.is_empty() {
            return Ok(Some(Membership { swarm, managers }));
        }

        match self.check_manager(&info) {
            Err(EngineError::NotSwarm { .. }) => Ok(None),
            Err(error) => Err(error),
            Ok(()) => Err(self.invalid_response("/info", "it has no Swarm ID")),
        }
    }
}
