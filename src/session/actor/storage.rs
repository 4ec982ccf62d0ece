//! Handles the UI's requests for the images and volumes on nodes.

use skep_action::{
    audit::Audit,
    cleanup::CleanupExecutor,
    plan::cleanup::{ApprovedCleanup, RemovalOutcome, RemovalReport},
};
use skep_cluster::{NodeId, hosts::DiskScope};
use skep_engine::Engine;
use skep_state::SeenImages;
use tokio::task::AbortHandle;

use crate::{
    access::{
        NodeEngines,
        nodes::{
            facts::read_node_facts,
            storage::{
                load_retained_images, read_containers, read_disk_usage, read_images, read_volumes,
            },
        },
    },
    actor::Actor,
    job::cleanup::start_cleanup,
    protocol::{
        Event, StorageEvent, StorageRequest, Token,
        outbox::{EventSender, UiClosed},
    },
};

impl Actor {
    /// Starts working on `request` in the background. `manager` is `None` while disconnected.
    pub(super) fn handle_storage_request(
        &mut self,
        token: Token,
        request: StorageRequest,
        manager: Option<&Engine>,
    ) {
        let out = self.out.clone();
        self.storage_reads.retain(|_, read| !read.is_finished());
        match request {
            StorageRequest::Images { nodes, services, disk } => {
                // Only a prune and the Disk tab measure the disk. The other requests fill a view.
                let engines =
                    if disk.is_some() { self.nodes.on_request() } else { self.nodes.clone() };
                let (history, swarm) = self.spec_history();
                let load = load_retained_images(history, swarm, services, self.debug_image.clone());
                let read = tokio::spawn(async move {
                    // A prune can't skip its only node.
                    if disk.is_some() && nodes.len() == 1 {
                        engines.log_in(&nodes).await;
                    }
                    let mut reads = read_images(&engines, nodes);
                    send(&out, token, StorageEvent::Retained(load.await)).await?;
                    let mut responsive = Vec::new();
                    while let Some(read) = reads.join_next().await {
                        let Ok((node, images)) = read else { continue };
                        responsive.extend(images.is_ok().then(|| node.clone()));
                        if let (Err(reason), Some(scope @ DiskScope::Full)) = (&images, disk) {
                            let failed =
                                StorageEvent::DiskUsage(node.clone(), scope, Err(reason.clone()));
                            send(&out, token, failed).await?;
                        }
                        send(&out, token, StorageEvent::Images(node, images)).await?;
                    }
                    match disk {
                        Some(scope) => measure(engines, responsive, scope, out, token).await,
                        None => send(&out, token, StorageEvent::Finished).await,
                    }
                });
                self.storage_reads.insert(token, read.abort_handle());
            }
            StorageRequest::Cancel => {
                self.storage_reads.remove(&token).iter().for_each(AbortHandle::abort)
            }
            StorageRequest::DiskUsage(node) => {
                tokio::spawn(measure(
                    self.nodes.on_request(),
                    vec![node],
                    DiskScope::Full,
                    out,
                    token,
                ));
            }
            StorageRequest::Volumes { nodes, with_sizes } => {
                let mut reads = read_volumes(&self.nodes, nodes, with_sizes);
                tokio::spawn(async move {
                    while let Some(read) = reads.join_next().await {
                        let Ok((node, volumes)) = read else { continue };
                        send(&out, token, StorageEvent::Volumes(node, volumes)).await?;
                    }
                    send(&out, token, StorageEvent::Finished).await
                });
            }
            StorageRequest::Data { nodes, with_sizes } => {
                let engines = self.nodes.on_request();
                let mut volumes = read_volumes(&engines, nodes.clone(), with_sizes);
                let mut containers = read_containers(&engines, nodes);
                let read = tokio::spawn(async move {
                    while let Some(read) = volumes.join_next().await {
                        let Ok((node, volumes)) = read else { continue };
                        send(&out, token, StorageEvent::Volumes(node, volumes)).await?;
                    }
                    while let Some(read) = containers.join_next().await {
                        let Ok((node, containers)) = read else { continue };
                        send(&out, token, StorageEvent::Containers(node, containers)).await?;
                    }
                    send(&out, token, StorageEvent::Finished).await
                });
                self.storage_reads.insert(token, read.abort_handle());
            }
            StorageRequest::Facts(query) => {
                let (_, swarm) = self.spec_history();
                let seen = SeenImages::new(self.config.history.timeline.as_deref(), &swarm);
                let facts = read_node_facts(self.nodes.clone(), *query, seen);
                tokio::spawn(
                    async move { send(&out, token, StorageEvent::Facts(facts.await)).await },
                );
            }
            StorageRequest::Apply(approved) => match manager {
                // Another configured cluster may have turned out to be the same
                // Swarm and read-only.
                _ if self.config.grant.is_none() => {
                    reject(out, token, &approved, "this cluster is read-only");
                }
                None => reject(out, token, &approved, "no manager is connected"),
                Some(manager) => self.apply_cleanup(token, *approved, manager),
            },
        }
    }

    fn apply_cleanup(&self, token: Token, approved: ApprovedCleanup, manager: &Engine) {
        let audit = Audit::new(self.config.history.audit.clone(), self.config.user.clone());
        let swarm = self.swarm.clone().unwrap_or_else(|| manager.endpoint().to_string());
        let executor = CleanupExecutor::new(approved, audit, swarm);
        let mut reports = start_cleanup(executor, manager.clone(), self.nodes.on_request());
        let out = self.out.clone();
        tokio::spawn(async move {
            while let Some(report) = reports.recv().await {
                send(&out, token, StorageEvent::Removal(report)).await?;
            }
            send(&out, token, StorageEvent::Finished).await
        });
    }
}

/// Reports the disk usage of `nodes`, and finishes the request.
async fn measure(
    engines: NodeEngines,
    nodes: Vec<NodeId>,
    scope: DiskScope,
    out: EventSender,
    token: Token,
) -> Result<(), UiClosed> {
    let mut reads = read_disk_usage(&engines, nodes, scope);
    while let Some(read) = reads.join_next().await {
        let Ok((node, usage)) = read else { continue };
        send(&out, token, StorageEvent::DiskUsage(node, scope, usage)).await?;
    }
    send(&out, token, StorageEvent::Finished).await
}

/// Reports that none of the plan's removals was sent.
fn reject(out: EventSender, token: Token, approved: &ApprovedCleanup, reason: &'static str) {
    let count = approved.plan().removals.len();
    tokio::spawn(async move {
        for index in 0..count {
            let outcome = RemovalOutcome::Rejected(format!("not sent: {reason}"));
            let report = RemovalReport { index, outcome, audit_error: None };
            send(&out, token, StorageEvent::Removal(report)).await?;
        }
        send(&out, token, StorageEvent::Finished).await
    });
}

async fn send(out: &EventSender, token: Token, event: StorageEvent) -> Result<(), UiClosed> {
    out.send(Event::Storage(token, Box::new(event))).await
}
