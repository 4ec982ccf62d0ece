//! Reads the images, volumes and disk usage of nodes. Each node's result is reported as it arrives.

use futures_util::{
    FutureExt, Stream, StreamExt,
    future::ready,
    stream::{self, BoxStream},
};
use skep_action::plan::cleanup::RetainedImages;
use skep_cluster::{
    NodeId, ServiceId,
    hosts::{DiskScope, DiskUsage, StoredContainer, StoredImage, StoredVolume},
};
use tokio::task::JoinSet;

use super::Session;
use crate::access::{
    NodeEngines, load_retained_images, read_containers, read_disk_usage, read_images, read_volumes,
};

/// The argument of [`Session::images`].
#[derive(Clone, Debug)]
pub struct ImageListing {
    pub nodes: Vec<NodeId>,
    /// The services whose spec histories are searched for images.
    pub services: Vec<ServiceId>,
    /// What to measure on the nodes that respond.
    pub disk: Option<DiskScope>,
}

/// One result of a read of the nodes' storage.
#[derive(Debug)]
pub enum StorageEvent {
    /// The images that skep's own files refer to. This precedes the images of the nodes.
    Retained(RetainedImages),
    /// The images on a node, or the reason that they cannot be listed.
    Images(NodeId, Result<Vec<StoredImage>, String>),
    /// The volumes on a node, or the reason that they cannot be listed.
    Volumes(NodeId, Result<Vec<StoredVolume>, String>),
    /// The containers on a node, or the reason that they cannot be listed.
    Containers(NodeId, Result<Vec<StoredContainer>, String>),
    /// The disk usage of a node, or the reason that it cannot be measured.
    DiskUsage(NodeId, DiskScope, Result<DiskUsage, String>),
}

type StorageEvents = BoxStream<'static, StorageEvent>;

impl Session {
    pub fn images(self, ImageListing { nodes, services, disk }: ImageListing) -> StorageEvents {
        // Only a prune and the Disk tab measure the disk. The other calls fill a view.
        let engines = if disk.is_some() { self.nodes.on_request() } else { self.nodes };
        let versions = self.local.versions.clone();
        let debug_image = self.local.debug_image.clone();
        let retained = load_retained_images(versions, self.swarm, services, debug_image);

        let start = async move {
            // A prune can't skip its only node.
            if disk.is_some() && nodes.len() == 1 {
                engines.log_in(&nodes).await;
            }
            let listings = list_and_measure(engines, nodes, disk);
            stream::once(retained).map(StorageEvent::Retained).chain(listings)
        };
        start.flatten_stream().boxed()
    }

    /// Measures everything that Docker stores on `node`.
    pub fn disk_usage(self, node: NodeId) -> StorageEvents {
        measure(&self.nodes.on_request(), vec![node], DiskScope::Full)
    }

    /// Lists the volumes on `nodes`, and optionally measures them.
    pub fn volumes(self, (nodes, with_sizes): (Vec<NodeId>, bool)) -> StorageEvents {
        let volumes = results(read_volumes(&self.nodes, nodes, with_sizes));
        volumes.map(|(node, volumes)| StorageEvent::Volumes(node, volumes)).boxed()
    }

    /// Like [`Self::volumes`], but also lists the containers, for a plan that may remove either.
    pub fn volumes_and_containers(
        mut self,
        (nodes, with_sizes): (Vec<NodeId>, bool),
    ) -> StorageEvents {
        self.nodes = self.nodes.on_request();
        let containers = results(read_containers(&self.nodes, nodes.clone()));
        let containers = containers.map(|(node, listed)| StorageEvent::Containers(node, listed));
        self.volumes((nodes, with_sizes)).chain(containers).boxed()
    }
}

/// Lists the images on `nodes`, and then measures the nodes that have responded.
fn list_and_measure(
    engines: NodeEngines,
    nodes: Vec<NodeId>,
    disk: Option<DiskScope>,
) -> impl Stream<Item = StorageEvent> {
    let listings = results(read_images(&engines, nodes)).map(Some).chain(stream::iter([None]));
    let mut responsive = Vec::new();
    listings.flat_map(move |listing| {
        let Some((node, images)) = listing else {
            let usage = disk.map(|scope| measure(&engines, std::mem::take(&mut responsive), scope));
            return stream::iter(usage).flatten().boxed();
        };

        let mut events = Vec::new();
        match (&images, disk) {
            (Ok(_), _) => responsive.push(node.clone()),
            (Err(reason), Some(scope @ DiskScope::Full)) => {
                events.push(StorageEvent::DiskUsage(node.clone(), scope, Err(reason.clone())));
            }
            (Err(_), _) => {}
        }
        events.push(StorageEvent::Images(node, images));
        stream::iter(events).boxed()
    })
}

fn measure(engines: &NodeEngines, nodes: Vec<NodeId>, scope: DiskScope) -> StorageEvents {
    let usage = results(read_disk_usage(engines, nodes, scope));
    usage.map(move |(node, usage)| StorageEvent::DiskUsage(node, scope, usage)).boxed()
}

/// Returns the results of `reads` in the order in which they complete.
fn results<T: 'static>(mut reads: JoinSet<T>) -> impl Stream<Item = T> {
    stream::poll_fn(move |cx| reads.poll_join_next(cx)).filter_map(|read| ready(read.ok()))
}
