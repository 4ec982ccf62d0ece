//! Fetches container exit details in the background.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    access::{nodes::NodeEngines, panics::catch_panic},
    cluster::{NodeId, TaskId},
    session::{outbox::EventSender, protocol::Event},
};

/// Fetches the exit details of each task's container, logging in to its node if necessary. Skips
/// containers that no longer exist and nodes that need a prompt.
pub(in crate::session) fn fetch_container_exits(
    engines: &NodeEngines,
    out: &EventSender,
    tasks: Vec<(TaskId, NodeId, Arc<str>)>,
) {
    let mut by_node: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
    for (task, node, container) in tasks {
        by_node.entry(node).or_default().push((task, container));
    }
    for (node, tasks) in by_node {
        let (engines, out) = (engines.clone(), out.clone());
        tokio::spawn(async move {
            let Ok(engine) = engines.engine(&node).await else { return };
            for (task, container) in tasks {
                let exit = engine.container_exit_details(&container);
                if let Ok(Ok(exit)) = catch_panic(node.short(), exit).await {
                    let Ok(()) = out.send(Event::ContainerExited(task, exit)).await else { return };
                }
            }
        });
    }
}
