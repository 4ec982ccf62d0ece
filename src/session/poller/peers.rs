//! Polls the manager's peer lists, which reveal nodes that are cut off from the overlay networks.

use std::time::Instant;

use skep_cluster::{Delta, overlay::peer_networks};
use skep_engine::ResponseCost;

use super::{Finished, Payload, Poller, usage::RequestKind};

impl Poller {
    /// Selects the networks to poll if `deltas` includes the network list.
    pub(super) fn update_peer_networks(&mut self, deltas: &[Delta]) {
        for delta in deltas {
            if let Delta::Networks(networks) = delta {
                self.peer_networks = peer_networks(networks.iter());
            }
        }
    }

    /// Requests the peer lists if they are due. A list that can't be read is left out, because skep
    /// works without it.
    pub(super) fn request_peers(&mut self, now: Instant) {
        let kind = RequestKind::Peers;
        if !self.pacer(kind).is_due(now) {
            return;
        }
        if self.peer_networks.is_empty() {
            return self.pacer(kind).skip(now);
        }
        self.pacer(kind).in_flight_since(now);
        let engine = self.engine.clone();
        let networks = self.peer_networks.clone();
        self.in_flight.spawn(async move {
            let mut deltas = Vec::new();
            let mut total = ResponseCost::default();
            for network in networks {
                match engine.network_view(&network, false).await {
                    Ok((view, cost)) => {
                        total.time += cost.time;
                        total.bytes += cost.bytes;
                        deltas.push(Delta::Peers(network, view.peers));
                    }
                    Err(error) => tracing::debug!(%error, "failed to read a network's peers"),
                }
            }
            Finished { kind, cost: total, result: Ok(Payload::Peers(deltas)) }
        });
    }
}
