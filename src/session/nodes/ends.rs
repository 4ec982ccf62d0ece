//! Fetches container exit details in the background, from nodes that are already connected.

use std::sync::Arc;

use super::NodeEngines;
use crate::{
    cluster::{NodeId, TaskId},
    session::{jobs::caught, outbox::Out, protocol::Event},
};

/// Fetches the exit details of each task's container in sequence. Skips containers that no longer
/// exist and nodes that are not connected.
pub(in crate::session) fn read_ends(
    engines: &NodeEngines,
    out: &Out,
    tasks: Vec<(TaskId, NodeId, Arc<str>)>,
) {
    let (engines, out) = (engines.clone(), out.clone());
    tokio::spawn(async move {
        for (task, node, container) in tasks {
            let Some(engine) = engines.within_reach(&node).await else { continue };
            let end = caught(node.short(), engine.container_end(&container)).await;
            if let Ok(Ok(end)) = end {
                let Ok(()) = out.send(Event::Ended(task, end)).await else { return };
            }
        }
    });
}
