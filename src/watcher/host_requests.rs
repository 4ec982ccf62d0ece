//! Reads the nodes that give reason to, so that an idle watcher causes no additional load.

use std::time::Duration;

use super::{Watcher, investigation::BACKGROUND_TIME_LIMIT};
use crate::{
    cluster::{HostQuery, HostReading, Liveness, Login, NodeId, Timestamp},
    triage::evidence::{EvidenceRequest, entrance_evidence, host_queries},
};

/// How often the tasks and problems are scanned for such a reason.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
const READ_INTERVAL: Duration = Duration::from_secs(30);
/// The interval for a node that is read without a reason, or whose host did not respond.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The interval after a failed login. Hosts ban clients that fail often.
const LOGIN_INTERVAL: Duration = Duration::from_secs(15 * 60);

#[derive(Debug, Default)]
pub(super) struct HostRequests {
    scanned_at: Option<Timestamp>,
    reads_connected_nodes: bool,
}

impl Watcher {
    /// Also reads every connected node regularly, which finds the containers that are paused.
    pub fn read_connected_nodes(&mut self) {
        self.host_requests.reads_connected_nodes = true;
    }

    /// Reads the nodes that the routes depend on, unless that has happened recently.
    pub fn request_entrances(&mut self) {
        let mut requests = entrance_evidence(&self.store, self.manager_now());
        requests.retain(
            |request| matches!(request, EvidenceRequest::Host(query) if self.is_due(query)),
        );
        self.send_requests(requests, BACKGROUND_TIME_LIMIT);
    }

    pub(super) fn track_hosts(&mut self, now: Timestamp) {
        let is_recent = |at: Timestamp| at <= now && at.age(now) < SCAN_INTERVAL;
        if self.host_requests.scanned_at.is_some_and(is_recent) || !self.store.is_loaded() {
            return;
        }
        self.host_requests.scanned_at = Some(now);
        // Nothing in the Swarm changes when a standalone proxy stops.
        let reads_connected = self.host_requests.reads_connected_nodes
            || self
                .store
                .wiring()
                .routes()
                .iter()
                .any(|route| self.store.lacks_proxy_service(route));
        let mut queries = host_queries(&self.store, self.problems(), Login::IfConfigured, now);
        queries.retain(|query| {
            let has_reason = query.login > Login::IfConfigured;
            (has_reason || reads_connected && self.is_connected(&query.node.id))
                && self.is_due(query)
        });
        self.send_requests(
            queries.into_iter().map(EvidenceRequest::from).collect(),
            BACKGROUND_TIME_LIMIT,
        );
    }

    fn is_connected(&self, node: &NodeId) -> bool {
        node.as_str() == &*self.store.info().manager_id
            || self.node_status(node).is_some_and(|status| status.access.is_connected())
    }

    fn is_due(&self, query: &HostQuery) -> bool {
        let Some(host) = self.store.host(&query.node.id) else { return true };
        let interval = match host.reading {
            // The node has gone down or come back.
            _ if Some(host.read_at) < query.node.updated => SCAN_INTERVAL,
            HostReading::Unreadable(_) | HostReading::Lost(Liveness::HostResponds)
                if !self.is_connected(&query.node.id) =>
            {
                LOGIN_INTERVAL
            }
            HostReading::Contents(_) if query.login > Login::IfConfigured => READ_INTERVAL,
            _ => IDLE_INTERVAL,
        };
        host.read_at.age(self.manager_now()) >= interval
    }
}
