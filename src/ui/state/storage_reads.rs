//! Requests the images, volumes and disk usage of nodes.

use skep_base::text::pluralize;
use skep_cluster::{
    Delta, NodeId,
    hosts::{DiskScope, NodeFacts},
};
use skep_session::{ImageListing, Reply, Session, StorageEvent};

use crate::state::{cluster::Cluster, storage::DiskMeasurement};

/// The maximum number of nodes that the Images and Volumes screens read. Each connection uses
/// memory on both ends.
const MAX_LISTED_NODES: usize = 200;

impl Cluster {
    /// Returns the nodes that the Images screen reads, sorted by name.
    pub(crate) fn listed_nodes(&self) -> Vec<NodeId> {
        self.model.order.nodes.iter().take(MAX_LISTED_NODES).cloned().collect()
    }

    /// Returns those of `nodes` that skep may contact without being asked to. Unless node access is
    /// configured, these are the connected manager and the nodes that already have a connection.
    pub(crate) fn accessible_nodes(&self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        let manager = &*self.model.live().info().manager_id;
        nodes.retain(|node| {
            self.settings.has_node_access
                || node.as_str() == manager
                || self.model.node_status(node).is_some_and(|status| status.access.is_connected())
        });
        nodes
    }

    /// Reads the images of those `nodes` that have not been read recently.
    pub(crate) fn refresh_images(&mut self, nodes: Vec<NodeId>) {
        let now = self.now();
        let nodes = self.model.storage.images.take_due(nodes, now);
        if !nodes.is_empty() {
            let images = self.list_images(nodes, None);
            self.on_each(images, Self::record_storage);
        }
    }

    pub(crate) fn list_images(
        &mut self,
        nodes: Vec<NodeId>,
        disk: Option<DiskScope>,
    ) -> Reply<StorageEvent> {
        let services = self.model.live().services().map(|service| service.id.clone()).collect();
        self.stream(Session::images, ImageListing { nodes, services, disk })
    }

    /// Reads the volumes of the nodes that have not been read recently.
    pub(crate) fn refresh_volumes(&mut self) {
        let nodes = self.readable_nodes(self.listed_nodes());
        let now = self.now();
        let nodes = self.model.storage.volumes.take_due(nodes, now);
        if !nodes.is_empty() {
            let volumes = self.stream(Session::volumes, (nodes, false));
            self.on_each(volumes, Self::record_storage);
        }
    }

    /// Measures everything that Docker stores on a node.
    pub(crate) fn measure_disk(&mut self, node: NodeId) {
        let measurements = &mut self.model.storage.disk_measurements;
        let previous = measurements.insert(node.clone(), DiskMeasurement::InProgress);
        if !matches!(previous, Some(DiskMeasurement::InProgress)) {
            let usage = self.stream(Session::disk_usage, node);
            self.on_each(usage, Self::record_storage);
        }
    }

    /// Measures the volumes on all nodes that need no prompt.
    pub(crate) fn measure_volumes(&mut self) {
        let nodes = self.readable_nodes(self.listed_nodes());
        self.show_toast(format!(
            "Measuring the volumes on {}. This can take a while.",
            pluralize(nodes.len(), "node", "nodes")
        ));
        self.model.storage.measured_at = Some(self.manager_now());
        let volumes = self.stream(Session::volumes, (nodes, true));
        self.on_each(volumes, Self::record_storage);
    }

    /// Stores the results of `reply` that have arrived.
    pub(crate) fn receive_storage(&mut self, reply: &mut Reply<StorageEvent>) {
        while let Some(event) = reply.take() {
            self.record_storage(event);
        }
    }

    fn record_storage(&mut self, event: StorageEvent) {
        let now = self.manager_now();
        let storage = &mut self.model.storage;
        match event {
            StorageEvent::Retained(retained) => storage.set_retained(retained),
            StorageEvent::Images(node, images) => storage.set_images(node, images),
            StorageEvent::Volumes(node, volumes) => storage.set_volumes(node, volumes),
            StorageEvent::Containers(node, containers) => {
                storage.containers.insert(node, containers);
            }
            StorageEvent::DiskUsage(node, DiskScope::Full, usage) => {
                let measurement = DiskMeasurement::Finished(usage.map(Box::new), now);
                storage.disk_measurements.insert(node, measurement);
            }
            StorageEvent::DiskUsage(node, _, usage) => {
                storage.prune_usage.insert(node, usage);
            }
        }
    }

    pub(crate) fn record_node_facts(&mut self, facts: NodeFacts) {
        let now = self.manager_now();
        self.model.live_mut().apply(Delta::NodeFacts(facts.into()), now);
    }
}
