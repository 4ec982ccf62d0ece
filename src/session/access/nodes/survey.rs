//! Reads what a transfer needs to know about the nodes.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt, stream};
use skep_cluster::{
    NodeId,
    volumes::{NodeSurvey, SurveyQuery},
};
use tokio::time::timeout;

use super::{NodeEngines, storage::MAX_CONCURRENT_NODES};

/// How long a node may take to measure its volumes. Their sizes are unknown after that.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `query`. Returns each node's response, or the reason why the node could not be read.
pub async fn survey_nodes(
    engines: &NodeEngines,
    query: SurveyQuery,
) -> BTreeMap<NodeId, Result<NodeSurvey, String>> {
    let SurveyQuery { nodes, image } = query;
    let read = |node: NodeId| {
        let engines = engines.clone();
        let image = image.clone();
        async move {
            let survey = survey_node(&engines, &node, image).await;
            (node, survey)
        }
    };
    stream::iter(nodes).map(read).buffer_unordered(MAX_CONCURRENT_NODES).collect().await
}

async fn survey_node(
    engines: &NodeEngines,
    node: &NodeId,
    image: Option<String>,
) -> Result<NodeSurvey, String> {
    let engine = engines.engine(node).await;
    let engine = engine.map_err(|error| format!("{}; {}", error.reason, error.hint))?;
    let disks = async {
        let machine = engines.status(node).await.machine;
        machine.map(|machine| machine.disks()).unwrap_or_default()
    };
    if let Some(image) = image {
        let ([root, containerd], setup, image) =
            tokio::join!(disks, engine.setup(), engine.image_build(&image));
        return Ok(NodeSurvey {
            volumes: Vec::new(),
            is_for_image: true,
            engine: setup.map_err(|error| error.brief())?,
            image: image.map_err(|error| error.brief())?,
            free: containerd.or(root).map(|disk| disk.free),
            has_gnu_tar: false,
        });
    }

    let measured = Box::pin(timeout(MEASURE_TIMEOUT, engine.stored_volumes(true)));
    let ([root, _], setup, volumes, measured, has_gnu_tar) =
        tokio::join!(disks, engine.setup(), engine.volume_copies(), measured, engine.has_gnu_tar());
    let setup = setup.map_err(|error| error.brief())?;
    let mut volumes = volumes.map_err(|error| error.brief())?;
    let free = root.map(|disk| disk.free);
    if let Ok(Ok(measured)) = measured {
        let sizes: BTreeMap<&str, _> = measured.iter().map(|v| (&*v.name, v.size)).collect();
        for volume in &mut volumes {
            volume.size = sizes.get(&*volume.name).copied().flatten();
        }
    }
    Ok(NodeSurvey { volumes, is_for_image: false, image: None, free, engine: setup, has_gnu_tar })
}
