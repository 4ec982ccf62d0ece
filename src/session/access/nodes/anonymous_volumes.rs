//! Finds the anonymous volumes of the tasks that a plan stops, and looks for files in them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{
    StreamExt,
    future::{join_all, select_ok},
    stream,
};
use skep_cluster::{
    NodeId,
    hosts::{MountedVolume, NodeQuery, StoppingTask, reference_key},
    image_parts,
};
use skep_state::{ImageVolumes, SeenImages};
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout, timeout_at},
};

use super::{
    NodeEngines,
    facts::{DATA_TIMEOUT, TIMEOUT},
    storage::MAX_CONCURRENT_NODES,
};

/// How long one node has to report an image's volumes, before further nodes are tried too.
const FIRST_NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of nodes that are asked about one image.
const MAX_SOURCES: usize = 4;

/// A stopping task, with the ID of its container.
type Stopping<'q> = (&'q Arc<str>, &'q StoppingTask);
/// The `VOLUME`s of each image.
type DeclaredVolumes = BTreeMap<Arc<str>, Vec<Arc<str>>>;
/// The anonymous volumes of each container.
type ContainerVolumes = BTreeMap<Arc<str>, Vec<MountedVolume>>;

struct Reader<'a> {
    engines: &'a NodeEngines,
    /// What earlier plans have found, newest first.
    seen: Vec<ImageVolumes>,
    started_at: Instant,
}

/// Returns the `VOLUME`s of the images of `stopping`, and the anonymous volumes of its containers.
pub(super) async fn read_anonymous_volumes(
    engines: &NodeEngines,
    stopping: &BTreeMap<Arc<str>, StoppingTask>,
    records: SeenImages,
) -> (DeclaredVolumes, ContainerVolumes) {
    if stopping.is_empty() {
        return Default::default();
    }
    let load = records.clone();
    let seen = timeout(TIMEOUT, spawn_blocking(move || load.load().unwrap_or_default())).await;
    let seen = seen.ok().and_then(Result::ok).unwrap_or_default();
    let reader = Reader { engines, seen, started_at: Instant::now() };

    let mut by_image: BTreeMap<&Arc<str>, Vec<Stopping<'_>>> = BTreeMap::new();
    for (container, task) in stopping {
        by_image.entry(&task.image).or_default().push((container, task));
    }
    let found = join_all(by_image.iter().map(|(image, tasks)| reader.volumes_of(image, tasks)));
    let found = found.await;

    let mut declared = DeclaredVolumes::new();
    let mut new_records = Vec::new();
    for (image, paths) in by_image.into_keys().zip(found) {
        if let Some(paths) = paths {
            let record = ImageVolumes { image: Arc::clone(image), paths: paths.clone() };
            if !reader.seen.contains(&record) {
                new_records.push(record);
            }
            declared.insert(Arc::clone(image), paths);
        } else if let Some(paths) = reader.volumes_of_other_version(image).await {
            declared.insert(Arc::clone(image), paths);
        }
    }
    if !new_records.is_empty() {
        // The records only add evidence, so a plan doesn't depend on storing them.
        let _ = timeout(TIMEOUT, spawn_blocking(move || records.add(new_records))).await;
    }

    let volumes = reader.check_containers(stopping, &declared).await;
    (declared, volumes)
}

impl Reader<'_> {
    /// Returns the `VOLUME`s of `image`, which `tasks` run.
    async fn volumes_of(&self, image: &str, tasks: &[Stopping<'_>]) -> Option<Vec<Arc<str>>> {
        let key = reference_key(image);
        let seen = self.seen.iter().find(|record| reference_key(&record.image) == key);
        let known = match seen {
            Some(record) => Some(record.paths.clone()),
            None => self.volumes_on_manager(image).await,
        };
        if known.is_some() && image.contains('@') {
            return known;
        }

        // A tag may name another build on each node, which is not worth a long wait.
        let deadline = self.started_at + if known.is_some() { TIMEOUT } else { DATA_TIMEOUT };
        let of_container = timeout_at(deadline, self.volumes_of_any_container(tasks)).await;
        of_container.ok().flatten().or(known)
    }

    async fn volumes_on_manager(&self, image: &str) -> Option<Vec<Arc<str>>> {
        let (manager, _) = self.engines.manager().await?;
        timeout(TIMEOUT, manager.image_volumes(image)).await.ok()?.ok()
    }

    /// Asks one node, and further ones only if that node fails or is slow.
    async fn volumes_of_any_container(&self, tasks: &[Stopping<'_>]) -> Option<Vec<Arc<str>>> {
        let manager = self.engines.manager().await.map(|(_, node)| node);
        let by_node = BTreeMap::from_iter(tasks.iter().map(|(container, task)| {
            ((Some(&task.node) != manager.as_ref(), &task.node), *container)
        }));
        let read = |((_, node), container): (&(bool, &NodeId), &&Arc<str>)| {
            let engines = self.engines.clone();
            let node = (*node).clone();
            let container = Arc::clone(container);
            Box::pin(async move {
                let engine = engines.engine(&node).await.map_err(drop)?;
                engine.container_volumes(&container).await.map(|v| v.declared).map_err(drop)
            })
        };

        let mut reads = Vec::from_iter(by_node.iter().take(MAX_SOURCES).map(read));
        match timeout(FIRST_NODE_TIMEOUT, reads.first_mut()?).await {
            Ok(Ok(paths)) => return Some(paths),
            Ok(Err(())) => drop(reads.remove(0)),
            Err(_) => {}
        }
        if reads.is_empty() {
            return None;
        }
        select_ok(reads).await.ok().map(|(paths, _)| paths)
    }

    /// Returns the `VOLUME`s of another version of `image`, which most versions have in common.
    async fn volumes_of_other_version(&self, image: &str) -> Option<Vec<Arc<str>>> {
        let repository = |name: &str| reference_key(image_parts(name).0);
        let is_related = |name: &str| repository(name) == repository(image);
        if let Some(record) = self.seen.iter().find(|record| is_related(&record.image)) {
            return Some(record.paths.clone());
        }

        let (manager, _) = self.engines.manager().await?;
        let images = timeout(TIMEOUT, manager.images()).await.ok()?.ok()?;
        let related =
            images.iter().find(|other| other.names.iter().any(|name| is_related(name)))?;
        self.volumes_on_manager(&related.id).await
    }

    /// Looks into the anonymous volumes of the tasks that have some.
    async fn check_containers(
        &self,
        stopping: &BTreeMap<Arc<str>, StoppingTask>,
        declared: &DeclaredVolumes,
    ) -> ContainerVolumes {
        let mut by_node: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        for (container, task) in stopping {
            let paths = task.anonymous_volumes(declared.get(&task.image).map_or(&[], |p| p));
            if !paths.is_empty() {
                by_node.entry(task.node.clone()).or_default().push((Arc::clone(container), paths));
            }
        }

        let deadline = self.started_at + DATA_TIMEOUT;
        let check = |(node, containers)| {
            let engines = self.engines.clone();
            async move { timeout_at(deadline, check_node(engines, node, containers)).await.ok()? }
        };
        let checks = Vec::from_iter(by_node.into_iter().take(NodeQuery::MAX_NODES).map(check));
        let results: Vec<_> =
            stream::iter(checks).buffer_unordered(MAX_CONCURRENT_NODES).collect().await;
        results.into_iter().flatten().flatten().collect()
    }
}

/// Looks into the volumes that the `containers` on `node` have at the given paths.
async fn check_node(
    engines: NodeEngines,
    node: NodeId,
    containers: Vec<(Arc<str>, BTreeSet<String>)>,
) -> Option<ContainerVolumes> {
    let engine = engines.engine(&node).await.ok()?;
    let inspections = join_all(containers.iter().map(|(id, _)| engine.container_volumes(id))).await;

    let mut ids = Vec::new();
    let mut inspected = Vec::new();
    for ((id, paths), volumes) in containers.into_iter().zip(inspections) {
        if let Ok(volumes) = volumes {
            ids.push(id);
            inspected.push((volumes, paths));
        }
    }
    Some(ids.into_iter().zip(engine.check_mounted_volumes(&inspected).await).collect())
}
