//! Runs image checks against the engines of the nodes.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt, stream};
use tokio::time::{Instant, timeout_at};

use super::{
    NodeEngines,
    storage::{MAX_CONCURRENT_NODES, read_images},
};
use crate::{
    action::plan::cleanup::reference_key,
    cluster::{ImageCheck, NodeId, NodeListings, StoredImage},
};

/// The time allowed for listing the images, and again for the registry lookups.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Fills in the results of `checks`. Each image is looked up in its registry at most once, because
/// a lookup counts against Docker Hub's pull limit.
pub async fn check_images(engines: NodeEngines, mut checks: Vec<ImageCheck>) -> Vec<ImageCheck> {
    let nodes: BTreeSet<NodeId> = checks.iter().flat_map(|check| check.nodes.clone()).collect();
    let mut reads = read_images(&engines, nodes.into_iter().collect());
    let mut listings = NodeListings::new();
    let deadline = Instant::now() + TIMEOUT;
    while let Ok(Some(read)) = timeout_at(deadline, reads.join_next()).await {
        listings.extend(read.ok());
    }
    for check in &mut checks {
        let key = reference_key(&check.image);
        for node in &check.nodes {
            match listings.get(node) {
                Some(Ok(images)) if images.iter().any(|image| has_name(image, &key)) => {}
                Some(Ok(_)) => check.missing.push(node.clone()),
                _ => check.unknown.push(node.clone()),
            }
        }
    }
    let deadline = Instant::now() + TIMEOUT;
    let lookups = checks.into_iter().map(move |check| look_up(engines.clone(), check, deadline));
    stream::iter(lookups).buffered(MAX_CONCURRENT_NODES).collect().await
}

fn has_name(image: &StoredImage, key: &str) -> bool {
    let mut names = std::iter::once(&image.id).chain(&image.tags).chain(&image.digests);
    names.any(|name| reference_key(name) == key)
}

/// Has the first node that lacks the image look it up in its registry.
async fn look_up(engines: NodeEngines, mut check: ImageCheck, deadline: Instant) -> ImageCheck {
    let Some(node) = check.missing.first() else { return check };
    let lookup = async {
        let engine = engines.engine(node).await.map_err(|error| error.reason)?;
        engine.find_in_registry(&check.image).await.map_err(|error| error.brief())
    };
    let result = timeout_at(deadline, lookup).await;
    check.pull_error = result.unwrap_or_else(|_| Err("timed out".to_owned())).err();
    check
}
