//! The images and volumes that have been read from nodes, and when to read them again.

use std::{collections::HashMap, sync::Arc, time::Duration};

use skep_action::plan::cleanup::{
    KeepReason, KeepRules, MissingSpecs, PruneOptions, RetainedImages, SwarmImage,
};
use skep_base::text::pluralize;
use skep_cluster::{
    DataKind, NodeId, Store, Timestamp,
    hosts::{DiskUsage, NodeDiskUsage, NodeListings, StoredContainer, StoredImage, StoredVolume},
};

/// The interval between reads of a node while its images or volumes are on screen.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The delay before a failed node is tried again. It is long because sshd counts failed logins.
const RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// The latest objects of one kind on each node.
#[derive(Debug)]
pub(crate) struct Listings<T> {
    pub by_node: NodeListings<T>,
    /// The local time at which each node was last queried.
    requested_at: HashMap<NodeId, Timestamp>,
}

impl<T> Default for Listings<T> {
    fn default() -> Self {
        Self { by_node: NodeListings::new(), requested_at: HashMap::new() }
    }
}

impl<T> Listings<T> {
    /// Returns a node's objects, if the node has been read.
    pub fn on(&self, node: &NodeId) -> Option<&[T]> {
        Some(self.by_node.get(node)?.as_ref().ok()?.as_slice())
    }

    /// Returns those of `nodes` that need to be read, and records that they were queried.
    pub fn take_due(&mut self, mut nodes: Vec<NodeId>, now: Timestamp) -> Vec<NodeId> {
        nodes.retain(|node| {
            let has_failed = self.by_node.get(node).is_some_and(|listing| listing.is_err());
            let interval = if has_failed { RETRY_INTERVAL } else { REFRESH_INTERVAL };
            self.requested_at.get(node).is_none_or(|at| at.age(now) >= interval)
        });
        self.requested_at.extend(nodes.iter().map(|node| (node.clone(), now)));
        nodes
    }

    /// Has `node` read again at once if its last read has failed.
    pub fn retry(&mut self, node: &NodeId) {
        if self.by_node.get(node).is_some_and(Result::is_err) {
            self.requested_at.remove(node);
        }
    }

    /// Describes the nodes whose objects are missing, or returns `None` if all nodes
    /// have been read.
    pub fn gap(&self, store: &Store) -> Option<String> {
        let unread = store.nodes().filter(|node| self.on(&node.id).is_none()).count();
        if unread == 0 {
            return None;
        }
        let error = self.by_node.iter().find_map(|(node, listing)| {
            Some(format!(" {}: {}", store.node(node)?.hostname, listing.as_ref().err()?))
        });
        let total = pluralize(store.nodes().len(), "node", "nodes");
        Some(format!("{unread} of {total} not read.{}", error.unwrap_or_default()))
    }
}

/// The images of all nodes that have been read, and what a prune would do with them.
#[derive(Debug, Default)]
pub(crate) struct ImageOverview {
    pub images: Vec<SwarmImage>,
    /// The bytes that a prune would free on each node.
    pub reclaimable: HashMap<NodeId, u64>,
    pub missing_specs: Option<MissingSpecs>,
    /// The reason why a prune keeps each image of the nodes whose disks are measured.
    reasons: HashMap<NodeId, HashMap<Arc<str>, Option<KeepReason>>>,
}

impl ImageOverview {
    /// Returns `Some(None)` if a prune removes the image with `id` from `node`, or else the reason
    /// why it doesn't. Returns `None` if that has yet to be decided.
    pub fn verdict(&self, node: &NodeId, id: &str) -> Option<Option<KeepReason>> {
        self.reasons.get(node)?.get(id).copied()
    }
}

/// A full measurement of a node that the user has requested.
#[derive(Debug)]
pub(crate) enum DiskMeasurement {
    InProgress,
    /// The result, and its time on the manager's clock.
    Finished(Result<Box<DiskUsage>, String>, Timestamp),
}

/// What is known about the disk usage of a cluster's nodes.
#[derive(Debug, Default)]
pub(crate) struct Storage {
    pub images: Listings<StoredImage>,
    pub volumes: Listings<StoredVolume>,
    /// The containers, as read for the latest plan or measurement.
    pub containers: NodeListings<StoredContainer>,
    /// The build cache and the logs, as read for the latest prune.
    pub prune_usage: NodeDiskUsage,
    pub disk_measurements: HashMap<NodeId, DiskMeasurement>,
    retained: RetainedImages,
    /// When the volumes were last measured, on the manager's clock.
    pub measured_at: Option<Timestamp>,
    pub overview: ImageOverview,
    /// The store revision that `overview` was built from, or `None` if it must be rebuilt.
    overview_revision: Option<u64>,
    /// Incremented whenever the displayed data changes.
    pub revision: u64,
}

impl Storage {
    pub fn set_retained(&mut self, retained: RetainedImages) {
        self.retained = retained;
        self.overview_revision = None;
    }

    pub fn set_images(&mut self, node: NodeId, images: Result<Vec<StoredImage>, String>) {
        self.images.by_node.insert(node, images);
        self.overview_revision = None;
    }

    /// Stores a node's volumes. Sizes are measured only on demand, so earlier ones are retained.
    pub fn set_volumes(&mut self, node: NodeId, mut volumes: Result<Vec<StoredVolume>, String>) {
        let earlier = self.volumes.on(&node).unwrap_or_default();
        let sizes: HashMap<&str, u64> =
            earlier.iter().filter_map(|volume| Some((&*volume.name, volume.size?))).collect();
        for volume in volumes.iter_mut().flatten() {
            volume.size = volume.size.or(sizes.get(&*volume.name).copied());
        }
        self.volumes.by_node.insert(node, volumes);
        self.revision += 1;
    }

    /// Makes every node due for another read.
    pub fn expire(&mut self) {
        self.images.requested_at.clear();
        self.volumes.requested_at.clear();
    }

    pub fn prune_rules(&self, store: &Store, options: PruneOptions, now: Timestamp) -> KeepRules {
        KeepRules::new(store, &self.images.by_node, &self.retained, options, now)
    }

    /// Rebuilds the overview if the images, services or nodes have changed.
    pub fn refresh_overview(&mut self, store: &Store, now: Timestamp) {
        let revision =
            store.revision_of_all(&[DataKind::Swarm, DataKind::Services, DataKind::Nodes]);
        if self.images.by_node.is_empty() || self.overview_revision == Some(revision) {
            return;
        }
        self.images.by_node.retain(|node, _| store.node(node).is_some());
        let rules = self.prune_rules(store, PruneOptions::default(), now);
        let reclaimable = self.images.by_node.iter().filter_map(|(node, listing)| {
            Some((node.clone(), rules.reclaimable(listing.as_ref().ok()?)?))
        });
        let reasons = self.disk_measurements.keys().map(|node| {
            let images = self.images.on(node).unwrap_or_default().iter();
            (node.clone(), images.map(|image| (image.id.clone(), rules.reason(image))).collect())
        });
        let overview = ImageOverview {
            reasons: reasons.collect(),
            images: rules.summarize(&self.images.by_node),
            reclaimable: reclaimable.collect(),
            missing_specs: rules.missing_specs().cloned(),
        };
        self.overview = overview;
        self.overview_revision = Some(revision);
        self.revision += 1;
    }
}
