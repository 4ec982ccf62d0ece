//! Runs an approved cleanup on several nodes at once.

use std::sync::Arc;

use skep_action::{
    cleanup::CleanupExecutor,
    plan::cleanup::{NeededImages, RemovalOutcome, RemovalReport, StoredObject},
};
use skep_cluster::NodeId;
use skep_engine::{Engine, ServiceReader};
use tokio::sync::{Semaphore, mpsc};

use crate::access::{
    clock::wall_clock,
    nodes::{NodeEngines, storage::MAX_CONCURRENT_NODES},
    panics::catch_panic,
};

/// Starts a cleanup. The receiver yields one report for each removal and then closes. Dropping the
/// receiver stops the cleanup after the removals that are in flight.
pub fn start_cleanup(
    executor: CleanupExecutor,
    manager: Engine,
    engines: NodeEngines,
) -> mpsc::UnboundedReceiver<RemovalReport> {
    let (reports, receiver) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let needed = catch_panic("manager", read_needed_images(&manager)).await;
        let needed = needed.unwrap_or_else(|error| Err(error.to_string()));
        let batches = batches(&executor);
        let run = Arc::new(CleanupRun { executor, engines, needed, reports });
        let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_NODES));
        for (node, indexes) in batches {
            let run = Arc::clone(&run);
            let permits = Arc::clone(&permits);
            tokio::spawn(async move {
                let _permit = permits.acquire_owned().await;
                run.clean_node(node, indexes).await;
            });
        }
    });
    receiver
}

/// Returns the indexes of each node's removals.
fn batches(executor: &CleanupExecutor) -> Vec<(NodeId, Vec<usize>)> {
    let mut batches: Vec<(NodeId, Vec<usize>)> = Vec::new();
    for (index, removal) in executor.removals().iter().enumerate() {
        match batches.last_mut() {
            Some((node, indexes)) if *node == removal.node => indexes.push(index),
            _ => batches.push((removal.node.clone(), vec![index])),
        }
    }
    batches
}

/// Reads the services again, because a deploy may have happened while the plan was on screen.
async fn read_needed_images(manager: &Engine) -> Result<NeededImages, String> {
    let mut reader = ServiceReader::default();
    let listed = manager.services(&mut reader, false).await;
    let (services, _) = listed.map_err(|error| error.brief())?;
    if services.gaps.count > 0 || services.items.iter().any(|service| service.is_unreadable) {
        return Err("some services are unreadable".into());
    }
    Ok(NeededImages::of_services(services.items.iter().map(|service| &**service)))
}

struct CleanupRun {
    executor: CleanupExecutor,
    engines: NodeEngines,
    /// The images that the services needed when the cleanup started.
    needed: Result<NeededImages, String>,
    reports: mpsc::UnboundedSender<RemovalReport>,
}

impl CleanupRun {
    /// Applies one node's removals in order.
    async fn clean_node(&self, node: NodeId, indexes: Vec<usize>) {
        let connected = catch_panic(node.short(), self.verified_engine(&node)).await;
        let mut connection = connected.unwrap_or_else(|error| Err(error.to_string()));
        for index in indexes {
            if self.reports.is_closed() {
                return;
            }
            let failed =
                |outcome: RemovalOutcome| RemovalReport { index, outcome, audit_error: None };
            let report = match (connection.clone(), self.objection(index)) {
                (Err(reason), _) => failed(RemovalOutcome::Rejected(format!("not sent: {reason}"))),
                (Ok(_), Some(outcome)) => failed(outcome),
                (Ok(engine), None) => {
                    let sent =
                        catch_panic(node.short(), self.executor.remove(&engine, index)).await;
                    sent.unwrap_or_else(|error| failed(RemovalOutcome::Unknown(error.to_string())))
                }
            };
            // Without this check, each remaining removal from a lost node would wait for a timeout.
            if matches!(report.outcome, RemovalOutcome::Unknown(_))
                && let Ok(engine) = connection.clone()
                && let Err(error) = engine.sign_of_life().await
            {
                connection = Err(error.brief());
            }
            let _ = self.reports.send(report);
        }
    }

    /// Returns the node's engine, after checking that its address still leads to that node.
    async fn verified_engine(&self, node: &NodeId) -> Result<Engine, String> {
        let mut engine = self.engines.engine(node).await.map_err(|error| error.reason)?;
        let info = engine.node_info(wall_clock).await.map_err(|error| error.brief())?;
        if info.node.as_ref() != Some(node) {
            return Err(format!("{} now leads to another node", engine.endpoint()));
        }
        Ok(engine)
    }

    /// Returns the outcome of a removal that must not be sent, because a spec may need its image.
    fn objection(&self, index: usize) -> Option<RemovalOutcome> {
        let StoredObject::Image(image) = &self.executor.removals().get(index)?.object else {
            return None;
        };
        match &self.needed {
            Ok(needed) => needed.reason(image).map(|_| {
                RemovalOutcome::Conflict("a service has started to use this image".into())
            }),
            Err(reason) => {
                Some(RemovalOutcome::Rejected(format!("can't check the services: {reason}")))
            }
        }
    }
}
