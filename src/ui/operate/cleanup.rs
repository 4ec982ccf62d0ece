//! Reads the images, volumes and containers on nodes, plans their removal and tracks its progress.

use std::sync::Arc;

use skep_action::plan::cleanup::{ApprovedCleanup, CleanupPlan, CleanupProgress};
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{ContainerId, NodeId, Subject, hosts::DiskScope};
use skep_session::{Command, StorageEvent, StorageRequest, Token};

use crate::{
    operate::{Operator, pending::PendingOperation},
    popup::{
        Popup,
        prune_marks::PruneMarks,
        review::{CleanupReview, PruneRequest, PruneReview},
    },
    state::{operations::CleanupOperation, storage::DiskMeasurement},
};

impl Operator<'_> {
    /// Plans a prune of the selected nodes, or of all nodes if no node is selected.
    pub(crate) fn prune(&mut self, selection: &[Subject]) {
        if !self.can_start_cleanup() {
            return;
        }
        let mut nodes: Vec<NodeId> = Vec::new();
        for subject in selection {
            if let Subject::Node(id) = subject {
                nodes.push(id.clone());
            }
        }
        if nodes.is_empty() {
            nodes.extend(self.cluster.model.live().nodes().map(|node| node.id.clone()));
        }
        self.read_for_prune(PruneRequest { nodes, ..PruneRequest::default() });
    }

    /// Reads the nodes of `request`, and then plans their prune.
    pub(crate) fn read_for_prune(&mut self, request: PruneRequest) {
        let nodes = request.nodes.clone();
        let scope = request.options.disk_scope();
        let description = format!("the images on {}", pluralize(nodes.len(), "node", "nodes"));
        let token = self.wait("Reading", description, PendingOperation::Prune(request));
        self.cluster.model.storage.prune_usage.clear();
        self.cluster.request_images(token, nodes, Some(scope));
    }

    /// Measures the volumes and containers of the nodes that have responded, and then lists them.
    pub(crate) fn read_for_marking(&mut self, request: PruneRequest) {
        let mut nodes = request.nodes.clone();
        nodes.retain(|node| self.cluster.model.storage.images.on(node).is_some());
        let description = format!("the volumes on {}", pluralize(nodes.len(), "node", "nodes"));
        let token = self.wait("Measuring", description, PendingOperation::MarkForPrune(request));
        self.request_data(token, nodes, true);
    }

    fn request_data(&mut self, token: Token, nodes: Vec<NodeId>, with_sizes: bool) {
        self.cluster
            .send_command(Command::Storage(token, StorageRequest::Data { nodes, with_sizes }));
    }

    /// Reads a container again, and then plans its removal.
    pub(crate) fn remove_container(&mut self, node: &NodeId, id: &ContainerId) {
        if self.can_start_cleanup() {
            let next = PendingOperation::RemoveContainer(node.clone(), id.clone());
            let token = self.wait("Measuring", "the container".to_owned(), next);
            self.request_data(token, vec![node.clone()], false);
        }
    }

    /// Plans the removal of the selected volume from one of the nodes that have it.
    pub(crate) fn remove_volume(&mut self, selection: &[Subject]) {
        let [Subject::Volume(name)] = selection else {
            return self.cluster.show_toast("Select a single volume. Esc clears the marks.");
        };
        let volumes = &self.cluster.model.storage.volumes;
        let mut nodes = self.cluster.listed_nodes();
        nodes.retain(|node| volumes.on(node).unwrap_or_default().iter().any(|v| v.name == *name));
        if nodes.is_empty() {
            return self.cluster.show_toast(format!("No reachable node has the volume {name}."));
        }
        self.remove_copy(name.clone(), nodes);
    }

    /// Reads `nodes` again, and then plans the removal of a volume from one of them.
    pub(super) fn remove_copy(&mut self, name: Arc<str>, nodes: Vec<NodeId>) {
        if !self.can_start_cleanup() {
            return;
        }
        let next = PendingOperation::RemoveVolume(name.clone(), nodes.clone());
        let token = self.wait("Reading", format!("the volume {name}"), next);
        self.request_data(token, nodes, false);
    }

    /// Returns true if a cleanup may be planned. Otherwise, shows the one that is in progress or
    /// explains the reason.
    fn can_start_cleanup(&mut self) -> bool {
        if self.cluster.settings.cleanup.is_none() {
            self.cluster.show_toast("Read-only: changes are disabled.");
            return false;
        }
        let is_running = self.cluster.operations.is_cleaning_up();
        if is_running {
            self.popups.push(Popup::Cleanup(Box::default()));
        }
        !is_running
    }

    /// Handles one response to a request for images, volumes or a cleanup.
    pub(crate) fn handle_storage_event(&mut self, token: Token, event: StorageEvent) {
        match event {
            StorageEvent::Retained(retained) => self.cluster.model.storage.set_retained(retained),
            StorageEvent::Images(node, images) => {
                self.cluster.model.storage.set_images(node, images)
            }
            StorageEvent::Volumes(node, volumes) => {
                self.cluster.model.storage.set_volumes(node, volumes);
            }
            StorageEvent::Containers(node, containers) => {
                self.cluster.model.storage.containers.insert(node, containers);
            }
            StorageEvent::DiskUsage(node, DiskScope::Full, usage) => {
                let measurement =
                    DiskMeasurement::Finished(usage.map(Box::new), self.cluster.manager_now());
                self.cluster.model.storage.disk_measurements.insert(node, measurement);
            }
            StorageEvent::DiskUsage(node, _, usage) => {
                self.cluster.model.storage.prune_usage.insert(node, usage);
            }
            StorageEvent::Facts(facts) => self.handle_node_facts(token, facts),
            StorageEvent::Removal(report) => {
                let cleanup = self.cluster.operations.cleanup.as_mut();
                if let Some(cleanup) = cleanup.filter(|cleanup| cleanup.token == token) {
                    cleanup.progress.record(report);
                }
            }
            StorageEvent::Finished => match self.finish_waiting(token) {
                Some(PendingOperation::Prune(request)) => self.open_prune_plan(request),
                Some(PendingOperation::MarkForPrune(request)) => {
                    let marks = PruneMarks::new(request, self.cluster);
                    self.popups.push(Popup::PruneMarks(Box::new(marks)));
                }
                Some(PendingOperation::RemoveContainer(node, id)) => {
                    match self.plan_container_removal(&node, &id) {
                        Ok(plan) => self.review(CleanupReview::new(plan), None),
                        Err(reason) => self.cluster.show_sticky_toast(reason),
                    }
                }
                Some(PendingOperation::RemoveVolume(name, nodes)) => {
                    self.open_volume_plans(&name, &nodes);
                }
                _ => self.report_cleanup(token),
            },
        }
    }

    fn open_prune_plan(&mut self, request: PruneRequest) {
        match PruneReview::new(self.cluster, request) {
            Ok(review) => self.review(review, None),
            Err(missing) => self.cluster.show_sticky_toast(format!("Can't prune: {missing}")),
        }
    }

    fn plan_container_removal(
        &self,
        node: &NodeId,
        id: &ContainerId,
    ) -> Result<CleanupPlan, String> {
        let listing = self.cluster.model.storage.containers.get(node);
        let containers = listing.ok_or("The node was not read.")?.as_ref()?;
        let container = containers.iter().find(|container| *container.id == *id.as_str());
        let container = container.ok_or("The container no longer exists.")?;
        CleanupPlan::remove_container(self.cluster.no, node, container, self.cluster.model.live())
            .map_err(|refusal| format!("{refusal}."))
    }

    /// Shows one plan for each node that the volume can be removed from, stale copies first.
    fn open_volume_plans(&mut self, name: &Arc<str>, nodes: &[NodeId]) {
        let store = self.cluster.model.live();
        let storage = &self.cluster.model.storage;
        let mut plans = Vec::new();
        let mut has_stale_copy = false;
        let mut refusal = format!("No reachable node has the volume {name}.");
        let mut nodes = nodes.to_vec();
        nodes.shared_sort_by_key(|node| store.stale_copy(name, node).is_none());
        for node in &nodes {
            let volumes = storage.volumes.on(node).unwrap_or_default();
            let Some(volume) = volumes.iter().find(|volume| volume.name == *name) else { continue };
            let containers =
                storage.containers.get(node).and_then(|listing| listing.as_deref().ok());
            match CleanupPlan::remove_volume(
                self.cluster.no,
                node,
                volume,
                containers.unwrap_or_default(),
                store,
            ) {
                Ok(plan) => {
                    has_stale_copy |= store.stale_copy(name, node).is_some();
                    plans.push(plan);
                }
                Err(in_use) => refusal = in_use.to_string(),
            }
        }
        if plans.is_empty() {
            self.cluster.show_sticky_toast(refusal);
        } else {
            // Without a stale copy, nothing shows which one the user means.
            let needs_choice = plans.len() > 1 && !has_stale_copy;
            let plan = plans.remove(0);
            self.review(CleanupReview { plan, alternatives: plans, needs_choice }, None);
        }
    }

    /// Sends an approved cleanup and shows its progress.
    pub(crate) fn start_cleanup(&mut self, approved: ApprovedCleanup) {
        let token = self.cluster.new_token();
        let progress = CleanupProgress::new(approved.plan());
        let title = approved.plan().title.clone();
        self.cluster.operations.cleanup = Some(CleanupOperation { token, title, progress });
        let request = StorageRequest::Apply(Box::new(approved));
        self.cluster.send_command(Command::Storage(token, request));
        self.popups.push(Popup::Cleanup(Box::default()));
    }

    /// Reports the result of the cleanup that was sent with `token`, if there is one.
    fn report_cleanup(&mut self, token: Token) {
        let cleanup = self.cluster.operations.cleanup.as_ref();
        let Some(cleanup) = cleanup.filter(|cleanup| cleanup.token == token) else { return };
        let progress = cleanup.progress.clone();
        let storage = &mut self.cluster.model.storage;
        storage.expire();
        storage
            .disk_measurements
            .retain(|_, measurement| matches!(measurement, DiskMeasurement::InProgress));
        if let Some(error) = &progress.audit_error {
            self.cluster.show_warning(format!("The audit file is missing some removals: {error}"));
        }
        if matches!(self.popups.last(), Some(Popup::Cleanup(_))) {
            return;
        }
        match progress.failures().first() {
            Some(failure) => {
                self.cluster.show_sticky_toast(format!("{} {failure}", progress.summary()));
            }
            None => self.cluster.show_toast(progress.summary()),
        }
    }
}
