//! Reads the images and volumes of several nodes at once.

use std::sync::Arc;

use skep_action::plan::cleanup::RetainedImages;
use skep_cluster::{
    NodeId, ServiceId,
    hosts::{DiskScope, DiskUsage, ImageInUse, StoredContainer, StoredImage, StoredVolume},
};
use skep_engine::{Engine, EngineError};
use skep_state::SpecHistory;
use tokio::{sync::Semaphore, task::JoinSet};

use super::NodeEngines;
use crate::access::{clock::wall_clock, panics::catch_panic};

/// The maximum number of nodes that one read or cleanup works on at a time.
pub const MAX_CONCURRENT_NODES: usize = 16;

/// Reads in progress, each of which yields one node's objects or an error. Dropping the set cancels
/// the reads.
pub type NodeReads<T> = JoinSet<(NodeId, Result<Vec<T>, String>)>;

/// Starts listing the images on `nodes`.
pub fn read_images(engines: &NodeEngines, nodes: Vec<NodeId>) -> NodeReads<StoredImage> {
    read_each(engines, nodes, |engine: Engine| async move { engine.stored_images().await })
}

/// Starts listing the images on `nodes`, with the containers that use each.
pub fn read_images_in_use(engines: &NodeEngines, nodes: Vec<NodeId>) -> NodeReads<ImageInUse> {
    read_each(engines, nodes, |engine: Engine| async move { engine.images_in_use().await })
}

/// Starts listing the volumes on `nodes`, and measuring them if `with_sizes` is set.
pub fn read_volumes(
    engines: &NodeEngines,
    nodes: Vec<NodeId>,
    with_sizes: bool,
) -> NodeReads<StoredVolume> {
    let read = move |engine: Engine| async move { engine.stored_volumes(with_sizes).await };
    read_each(engines, nodes, read)
}

/// Starts listing the containers on `nodes`.
pub fn read_containers(engines: &NodeEngines, nodes: Vec<NodeId>) -> NodeReads<StoredContainer> {
    read_each(engines, nodes, |engine: Engine| async move { engine.stored_containers().await })
}

/// Starts measuring the disk usage of `nodes`.
pub fn read_disk_usage(
    engines: &NodeEngines,
    nodes: Vec<NodeId>,
    scope: DiskScope,
) -> JoinSet<(NodeId, Result<DiskUsage, String>)> {
    read_each(engines, nodes, move |mut engine: Engine| async move {
        let info = engine.probed_node_info(wall_clock).await?;
        engine.disk_usage(&info, scope).await
    })
}

fn read_each<T, F>(
    engines: &NodeEngines,
    nodes: Vec<NodeId>,
    read: impl FnOnce(Engine) -> F + Copy + Send + 'static,
) -> JoinSet<(NodeId, Result<T, String>)>
where
    T: Send + 'static,
    F: Future<Output = Result<T, EngineError>> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_NODES));
    let mut reads = JoinSet::new();
    for node in nodes {
        let engines = engines.clone();
        let permits = Arc::clone(&permits);
        reads.spawn(async move {
            let _permit = permits.acquire_owned().await;
            let listing = match engines.engine(&node).await {
                Ok(engine) => {
                    let result = catch_panic(node.short(), read(engine)).await;
                    result.and_then(|result| result).map_err(|error| error.brief())
                }
                Err(error) => Err(format!("{}; {}", error.reason, error.hint)),
            };
            (node, listing)
        });
    }
    reads
}

/// Loads the images that the spec histories of `services` refer to.
pub async fn load_retained_images(
    history: SpecHistory,
    swarm: String,
    services: Vec<ServiceId>,
    debug_image: Option<String>,
) -> RetainedImages {
    let load = tokio::task::spawn_blocking(move || {
        let mut retained = RetainedImages::default();
        for service in &services {
            match history.load(&swarm, service) {
                Ok(versions) => retained.add_history(service, &versions),
                Err(error) => {
                    retained.history_error.get_or_insert(error.to_string());
                }
            }
        }
        retained
    });
    let retained = load.await.unwrap_or_else(|error| RetainedImages {
        history_error: Some(error.to_string()),
        ..RetainedImages::default()
    });
    RetainedImages { debug_image, ..retained }
}
