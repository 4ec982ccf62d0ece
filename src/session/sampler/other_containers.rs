//! Samples what runs on a node apart from its tasks.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use skep_cluster::{
    ContainerState, NodeId,
    usage::{OtherUsage, Sample},
};
use skep_engine::{ContainerCounters, Engine};

use crate::access::{NodeEngines, clock::wall_clock};

/// The maximum number of containers that are sampled. The usage of the others is unknown.
const MAX_SAMPLED: usize = 50;
/// The time between the two readings that give a container's rates.
const PERIOD: Duration = Duration::from_secs(1);

/// Returns `None` if the containers can't be listed.
pub(crate) async fn sample(engines: &NodeEngines, node: &NodeId) -> Option<OtherUsage> {
    let engine = engines.engine(node).await.ok()?;
    let processes = async {
        let mut engine = engine.clone();
        let info = engine.probed_node_info(wall_clock).await.ok()?;
        Some(engine.busy_processes(&info).await)
    };
    let (containers, processes) = tokio::join!(sample_containers(&engine), processes);
    Some(OtherUsage { containers: containers?, processes: processes.unwrap_or_default() })
}

async fn sample_containers(engine: &Engine) -> Option<Vec<(Arc<str>, Sample)>> {
    let mut containers = engine.containers().await.ok()?.0.items;
    containers
        .retain(|container| container.task.is_none() && container.state == ContainerState::Running);
    let ids = Vec::from_iter(containers.iter().take(MAX_SAMPLED).map(|c| c.id.as_str().to_owned()));

    let earlier = read_counters(engine, &ids).await;
    if !ids.is_empty() {
        tokio::time::sleep(PERIOD).await;
    }
    let later = read_counters(engine, &ids).await;
    let samples = later.iter().zip(&earlier).map(|(later, earlier)| {
        later.map(|later| later.sample_since(earlier.as_ref())).unwrap_or_default()
    });
    let samples = samples.chain(std::iter::repeat(Sample::default()));
    Some(containers.into_iter().map(|container| container.name).zip(samples).collect())
}

async fn read_counters(engine: &Engine, ids: &[String]) -> Vec<Option<ContainerCounters>> {
    let read =
        |index: usize| async move { engine.container_counters(&ids[index]).await.ok().flatten() };
    stream::iter(0..ids.len()).map(read).buffered(engine.stats_concurrency()).collect().await
}
