//! Runs an approved cleanup on several nodes at once.

use std::sync::Arc;

use skep_action::{
    cleanup::CleanupExecutor,
    plan::cleanup::{NeededImages, RemovalOutcome, RemovalReport, StoredObject},
};
use skep_cluster::{Node, NodeId, Service, hosts::StoredVolume};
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
        let specs = catch_panic("manager", Specs::read(&manager)).await;
        let specs = specs.unwrap_or_else(|error| Err(error.to_string()));
        let batches = batches(&executor);
        let run = Arc::new(CleanupRun { executor, engines, specs, reports });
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

/// What the services need when a cleanup starts. A deploy may have happened since the plan.
struct Specs {
    images: NeededImages,
    services: Vec<Arc<Service>>,
    nodes: Vec<Node>,
}

impl Specs {
    async fn read(manager: &Engine) -> Result<Self, String> {
        let mut reader = ServiceReader::default();
        let listed = tokio::try_join!(manager.services(&mut reader, false), manager.nodes());
        let ((services, _), (nodes, _)) = listed.map_err(|error| error.brief())?;
        if services.gaps.count > 0 || services.items.iter().any(|service| service.is_unreadable) {
            return Err("some services are unreadable".into());
        }

        let images = NeededImages::of_services(services.items.iter().map(|service| &**service));
        Ok(Self { images, services: services.items, nodes: nodes.items })
    }

    /// Returns the services whose current or previous spec has the volume `name` on `node`.
    fn users_of(&self, name: &str, node: &NodeId) -> Vec<&Service> {
        let Some(node) = self.nodes.iter().find(|other| other.id == *node) else {
            return Vec::new();
        };
        let has_volume = |service: &&Service| {
            service.mounts.iter().any(|mount| mount.names_volume(name, service, [node]))
                || service.had_volume(name, node)
        };
        self.services.iter().map(|service| &**service).filter(has_volume).collect()
    }
}

struct CleanupRun {
    executor: CleanupExecutor,
    engines: NodeEngines,
    specs: Result<Specs, String>,
    reports: mpsc::UnboundedSender<RemovalReport>,
}

impl CleanupRun {
    /// Applies one node's removals in order.
    async fn clean_node(&self, node: NodeId, indexes: Vec<usize>) {
        let connected = catch_panic(node.short(), self.verified_engine(&node)).await;
        let mut connection = connected.unwrap_or_else(|error| Err(error.to_string()));
        let volumes = match &connection {
            Ok(engine) => self.read_volumes(engine, &indexes).await,
            Err(reason) => Err(reason.clone()),
        };
        for index in indexes {
            if self.reports.is_closed() {
                return;
            }
            let failed =
                |outcome: RemovalOutcome| RemovalReport { index, outcome, audit_error: None };
            let report = match (connection.clone(), self.objection(index, &volumes)) {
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
        let mut engine = self.engines.engine(node).await.map_err(|error| error.message())?;
        let info = engine.node_info(wall_clock).await.map_err(|error| error.brief())?;
        if info.node.as_ref() != Some(node) {
            return Err(format!("{} now leads to another node", engine.endpoint()));
        }
        Ok(engine)
    }

    /// Lists the node's volumes again if any of the removals at `indexes` is about one.
    async fn read_volumes(
        &self,
        engine: &Engine,
        indexes: &[usize],
    ) -> Result<Vec<StoredVolume>, String> {
        let removals = indexes.iter().filter_map(|index| self.executor.removals().get(*index));
        let volumes =
            Vec::from_iter(removals.filter(|r| matches!(r.object, StoredObject::Volume(_))));
        if volumes.is_empty() {
            return Ok(Vec::new());
        }
        let with_sizes = volumes.iter().any(|removal| removal.size().is_some());
        engine.stored_volumes(with_sizes).await.map_err(|error| error.brief())
    }

    /// Returns the outcome of a removal that must not be sent, because its object is no longer what
    /// the plan has shown. `volumes` are the node's current volumes.
    fn objection(
        &self,
        index: usize,
        volumes: &Result<Vec<StoredVolume>, String>,
    ) -> Option<RemovalOutcome> {
        let removal = self.executor.removals().get(index)?;
        let unchecked = |subject, reason| {
            Some(RemovalOutcome::Rejected(format!("can't check the {subject}: {reason}")))
        };
        let conflict = match (&removal.object, &self.specs, volumes) {
            (StoredObject::Container(_) | StoredObject::BuildCache { .. }, ..) => None,
            (_, Err(reason), _) => return unchecked("services", reason),
            (StoredObject::Image(image), Ok(specs), _) => {
                specs.images.reason(image).map(|_| "a service has started to use this image".into())
            }
            (StoredObject::Volume(_), _, Err(reason)) => return unchecked("volume", reason),
            (StoredObject::Volume(planned), Ok(specs), Ok(volumes)) => {
                let mut users = specs.users_of(&planned.name, &removal.node);
                users.retain(|user| !self.executor.known_users().contains(&user.id));
                volume_conflict(planned, volumes, &users)
            }
        };
        conflict.map(RemovalOutcome::Conflict)
    }
}

/// Describes how the `planned` volume has changed since the plan, if it has.
fn volume_conflict(
    planned: &StoredVolume,
    volumes: &[StoredVolume],
    new_users: &[&Service],
) -> Option<String> {
    if let Some(user) = new_users.first() {
        return Some(format!("{} has started to use this volume", user.name));
    }

    let current = volumes.iter().find(|volume| volume.name == planned.name)?;
    if current.created != planned.created {
        Some("the volume has been changed or recreated since the plan".into())
    } else if planned.size.is_some() && current.size > planned.size {
        Some("the volume has grown since the plan".into())
    } else {
        None
    }
}
