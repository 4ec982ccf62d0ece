//! Fetches container exit details in the background, from nodes that are already connected.

use std::sync::Arc;

use super::NodeEngines;
use crate::{
    cluster::{NodeId, TaskId},
    session::{jobs::catch_panic, outbox::EventSender, protocol::Event},
};

/// Fetches the exit details of each task's container in sequence. Skips containers that no longer
/// exist and nodes that are not connected.
pub(in crate::session) fn fetch_container_exits(
    engines: &NodeEngines,
    out: &EventSender,
    tasks: Vec<(TaskId, NodeId, Arc<str>)>,
) {
    let (engines, out) = (engines.clone(), out.clone());
    tokio::spawn(async move {
        for (task, node, container) in tasks {
            let Some(engine) = engines.connected_engine(&node).await else { continue };
            let exit = catch_panic(node.short(), engine.container_exit_details(&container)).await;
            if let Ok(Ok(exit)) = exit {
                let Ok(()) = out.send(Event::ContainerExited(task, exit)).await else { return };
            }
        }
    });
}
