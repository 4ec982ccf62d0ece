//! The series of nodes and quorum.

use std::collections::BTreeMap;

use skep_cluster::{DataKind, Node, NodeId, Store, Timestamp};

use super::exposition::{Exposition, Family, labels};

#[derive(Debug, Default)]
pub(super) struct NodeMetrics {
    /// The revision of the node list that the other fields were computed from.
    revision: Option<u64>,
    /// The labels of each node.
    nodes: Vec<(NodeId, String)>,
    /// The number of nodes for each set of state labels.
    by_state: BTreeMap<String, usize>,
}

fn node_labels(node: &Node) -> String {
    labels(&[("node", &*node.hostname), ("node_id", node.id.as_str())])
}

impl NodeMetrics {
    pub fn refresh(&mut self, store: &Store) {
        let revision = Some(store.revision_of(DataKind::Nodes));
        if std::mem::replace(&mut self.revision, revision) == revision {
            return;
        }
        self.nodes = store.nodes().map(|node| (node.id.clone(), node_labels(node))).collect();
        self.by_state.clear();
        for node in store.nodes() {
            let state = labels(&[
                ("role", node.role.as_str()),
                ("availability", node.availability.as_str()),
                ("status", node.state.as_str()),
            ]);
            *self.by_state.entry(state).or_default() += 1;
        }
    }

    pub fn write(&self, out: &mut Exposition, cluster: &str, store: &Store) {
        for (state, count) in &self.by_state {
            out.add(Family::NodesByState, &[cluster, state], count);
        }
        let quorum = store.quorum();
        if quorum.total() > 0 {
            let spare = quorum.reachable() as f64 - quorum.needed() as f64;
            out.add(Family::QuorumSpare, &[cluster], spare);
        }
        for (id, labels) in &self.nodes {
            let Some(node) = store.node(id) else { continue };
            if node.manager.is_some() {
                let is_reachable = u8::from(quorum.has_active_vote(id));
                out.add(Family::ManagerReachable, &[cluster, labels], is_reachable);
            }
            let tally = store.node_tally(id);
            for (family, reserved, capacity) in [
                (Family::ReservedCpu, tally.nano_cpus, node.nano_cpus),
                (Family::ReservedMemory, tally.memory, node.memory),
            ] {
                if store.tasks_known() && capacity > 0 {
                    out.add(family, &[cluster, labels], reserved as f64 / capacity as f64);
                }
            }
        }
    }

    /// Adds the host metrics of the nodes that are up and have a current reading.
    pub fn write_hosts(&self, out: &mut Exposition, cluster: &str, store: &Store, now: Timestamp) {
        for (id, labels) in &self.nodes {
            let is_up = store.node(id).is_some_and(Node::is_up);
            let host = store.usage().host(id).filter(|host| is_up && host.is_current(now));
            let machine = host.map(|host| &*host.machine);
            let is_known =
                machine.is_some_and(|m| m.available_memory.is_some() && m.disk.is_some());
            out.add(Family::NodeMeasured, &[cluster, labels], u8::from(is_known));
            let Some(machine) = machine else { continue };
            for (family, bytes) in [
                (Family::NodeMemory, machine.memory),
                (Family::NodeMemoryAvailable, machine.available_memory),
                (Family::NodeDisk, machine.disk.map(|disk| disk.total)),
                (Family::NodeDiskFree, machine.disk.map(|disk| disk.free)),
                (Family::NodeContainerdDisk, machine.containerd_disk.map(|disk| disk.total)),
                (Family::NodeContainerdDiskFree, machine.containerd_disk.map(|disk| disk.free)),
            ] {
                if let Some(bytes) = bytes {
                    out.add(family, &[cluster, labels], bytes);
                }
            }
            if let Some(share) = host.and_then(|host| host.cpu_share) {
                out.add(Family::NodeCpu, &[cluster, labels], share);
            }
            if let Some([load, ..]) = machine.load {
                out.add(Family::NodeLoad, &[cluster, labels], load);
            }
        }
    }
}
