//! Runs the lookups of a plan against the engines of the nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt, stream};
use skep_cluster::{
    NodeId, RegistryError,
    hosts::{NodeContents, NodeFacts, NodeQuery, Pull, is_image_id},
    usage::Metric,
};
use skep_engine::Engine;
use skep_state::SeenImages;
use tokio::time::{Instant, timeout_at};

use super::{
    NodeEngines, anonymous_volumes::read_anonymous_volumes, sockets::read_sockets,
    storage::MAX_CONCURRENT_NODES, survey::survey_nodes,
};

/// The time allowed for reading the nodes, and again for the registry lookups.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);
/// The time allowed for reading a node if a loss of data depends on it. This covers a slow login.
pub(super) const DATA_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `query`. Each image is looked up in its registry at most once, and only if a node lacks it,
/// because a lookup counts against Docker Hub's pull limit.
pub async fn read_node_facts(
    engines: NodeEngines,
    query: NodeQuery,
    seen: SeenImages,
) -> NodeFacts {
    let unreachable = find_unreachable(&engines.on_request(), query.required.clone()).await;
    // A plan can do without the other facts, but must not guess where data is.
    let survey = query.survey.clone().unwrap_or_default();
    engines.on_request().log_in(&survey.nodes).await;
    let surveys = survey_nodes(&engines.on_request(), survey).await;
    let sockets = read_sockets(engines.clone(), query.sockets.clone(), false).await;

    let (nodes, (image_volumes, anonymous_volumes)) = tokio::join!(
        read_nodes(&engines, &query),
        Box::pin(read_anonymous_volumes(&engines, &query.stopping, seen))
    );
    let mut facts = NodeFacts {
        nodes,
        image_volumes,
        anonymous_volumes,
        unreachable,
        surveys,
        sockets,
        ..NodeFacts::default()
    };

    let deadline = Instant::now() + TIMEOUT;
    let mut lookups = Vec::new();
    for (image, need) in query.images {
        let lacks_image = |node: &&NodeId| facts.has_image(node, &image) == Some(false);
        if let Some(node) = need.nodes.iter().find(lacks_image).cloned() {
            let is_local = facts.is_built_locally(&image, &need);
            lookups.push(look_up(engines.clone(), node, image, is_local, deadline));
        }
    }
    facts.pulls = stream::iter(lookups).buffer_unordered(MAX_CONCURRENT_NODES).collect().await;
    facts
}

/// Reads the nodes of `query`, and first those that a loss depends on.
async fn read_nodes(engines: &NodeEngines, query: &NodeQuery) -> BTreeMap<NodeId, NodeContents> {
    let is_decisive = |node: &NodeId| query.data.get(node).is_some_and(|data| data.is_decisive);
    let all = BTreeSet::from_iter(query.data.keys().chain(&query.nodes));
    let (decisive, others): (Vec<&NodeId>, Vec<_>) = all.into_iter().partition(|n| is_decisive(n));

    let started_at = Instant::now();
    let mut reads = Vec::new();
    for (nodes, timeout) in [(decisive, DATA_TIMEOUT), (others, TIMEOUT)] {
        for node in nodes.into_iter().take(NodeQuery::MAX_NODES) {
            reads.push(read_node(engines, node, query, started_at + timeout));
        }
    }
    let nodes: Vec<_> = stream::iter(reads).buffer_unordered(MAX_CONCURRENT_NODES).collect().await;
    nodes.into_iter().flatten().collect()
}

/// Runs the lookups that `query` has for `node`, as far as they finish before `deadline`.
async fn read_node(
    engines: &NodeEngines,
    node: &NodeId,
    query: &NodeQuery,
    deadline: Instant,
) -> Option<(NodeId, NodeContents)> {
    let data = query.data.get(node).cloned().unwrap_or_default();
    let mut paths = query.paths.get(node).cloned().unwrap_or_default();
    paths.extend(data.paths);
    let containers = query.memory.get(node).cloned().unwrap_or_default();

    let engine = timeout_at(deadline, engines.engine(node)).await.ok()?.ok()?;
    let (contents, paths, memory) = tokio::join!(
        timeout_at(deadline, engine.contents()),
        timeout_at(deadline, engine.check_paths(&paths)),
        read_memory(&engine, containers, deadline)
    );
    let mut contents = contents.ok()?.ok()?;
    contents.paths = paths.unwrap_or_default();
    contents.memory = memory;

    let images = query.inspections.get(node).cloned().unwrap_or_default();
    let _ = timeout_at(deadline, inspect_images(&engine, images, &mut contents)).await;

    let mut volumes = Vec::new();
    for (name, subpath) in &data.volumes {
        volumes.extend(contents.volumes.get(name).map(|volume| (volume, &**subpath)));
    }
    let in_volumes = timeout_at(deadline, engine.check_volumes(&volumes)).await;
    contents.paths.extend(in_volumes.unwrap_or_default());
    Some((node.clone(), contents))
}

/// Logs in to `nodes`, and returns the reason for each failure.
async fn find_unreachable(engines: &NodeEngines, nodes: Vec<NodeId>) -> BTreeMap<NodeId, String> {
    engines.log_in(&nodes).await;
    let check = |node: NodeId| async move {
        let error = engines.engine(&node).await.err()?;
        Some((node, format!("{}; {}", error.reason, error.hint)))
    };
    stream::iter(nodes)
        .map(check)
        .buffer_unordered(MAX_CONCURRENT_NODES)
        .filter_map(std::future::ready)
        .collect()
        .await
}

/// Returns the memory usage of each of `containers` that can be read before `deadline`.
async fn read_memory(
    engine: &Engine,
    containers: BTreeSet<Arc<str>>,
    deadline: Instant,
) -> BTreeMap<Arc<str>, u64> {
    let read = |id: Arc<str>| async move {
        let counters = timeout_at(deadline, engine.container_counters(&id)).await.ok()?.ok()??;
        Some((id, counters.sample_since(None).get(Metric::Memory)? as u64))
    };
    let reads = stream::iter(containers).map(read).buffer_unordered(engine.stats_concurrency());
    reads.filter_map(std::future::ready).collect().await
}

/// Adds the platform and the user of each of `images` that the node has to `contents`.
async fn inspect_images(engine: &Engine, images: BTreeSet<Arc<str>>, contents: &mut NodeContents) {
    for image in images {
        let Some(stored) = contents.image(&image) else { continue };
        if let Ok((platform, user)) = engine.image_platform_and_user(&stored.id).await {
            contents.image_platforms.insert(Arc::clone(&image), platform);
            contents.image_users.insert(image, user);
        }
    }
}

/// Has `node` look up `image` in its registry, without credentials.
async fn look_up(
    engines: NodeEngines,
    node: NodeId,
    image: Arc<str>,
    is_built_locally: bool,
    deadline: Instant,
) -> (Arc<str>, Pull) {
    let lookup = async {
        if is_image_id(&image) {
            return Pull::Impossible("an image ID can't be pulled".into());
        }
        match engines.engine(&node).await {
            Ok(engine) => classify(engine.manifest(&image, None).await.err(), is_built_locally),
            Err(error) => Pull::Unknown(error.reason),
        }
    };
    let pull = timeout_at(deadline, lookup).await;
    (image, pull.unwrap_or_else(|_| Pull::Unknown("the lookup timed out".into())))
}

fn classify(error: Option<RegistryError>, is_built_locally: bool) -> Pull {
    match error {
        None => Pull::Possible,
        // Docker Hub denies access to a repository that doesn't exist, as if it were private.
        Some(_) if is_built_locally => Pull::Impossible("it is a local build".into()),
        Some(error @ (RegistryError::NotFound | RegistryError::Unreachable(_))) => {
            Pull::Impossible(error.to_string())
        }
        Some(error) => Pull::Unknown(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_error_is_inconclusive_unless_the_image_is_a_local_build() {
        let denied = || Some(RegistryError::LoginRequired);
        assert!(matches!(classify(denied(), false), Pull::Unknown(_)));
        assert!(matches!(classify(denied(), true), Pull::Impossible(_)));
        assert!(matches!(classify(Some(RegistryError::NotFound), false), Pull::Impossible(_)));
        assert_eq!(classify(None, true), Pull::Possible);
    }
}
