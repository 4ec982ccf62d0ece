//! Reads the images, volumes and containers on nodes, plans their removal and tracks its progress.

use std::sync::Arc;

use skep_action::plan::UpdateFlags;
use skep_action::plan::cleanup::{
    ApprovedCleanup, Candidate, CleanupPlan, CleanupProgress, RemovalRefusal,
};
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{
    ContainerId, NodeId, ServiceId, Subject,
    hosts::{ROTATION_FLAGS, StoredVolume},
};
use skep_session::{Command, Reply, Session, StorageEvent, lifecycle::Intent};

use crate::{
    operate::Operator,
    popup::{
        Popup, Waiting,
        prune_marks::PruneMarks,
        review::{CleanupReview, PruneRequest, PruneReview},
    },
    state::{
        cluster::Cluster, disk_contents::with_measured_size, operations::CleanupOperation,
        storage::DiskMeasurement,
    },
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

    /// Plans the removal of the selected containers or volumes. A volume is removed from `node`, or
    /// else from all nodes that have it.
    pub(crate) fn prune_selected(&mut self, selection: &[Subject], node: Option<NodeId>) {
        if selection.is_empty() {
            return self.cluster.show_toast("Nothing is selected.");
        }
        if !self.can_start_cleanup() {
            return;
        }
        let (nodes, has_volumes) = match (&selection[0], node) {
            (Subject::Container(node, _), _) => (vec![node.clone()], false),
            (_, Some(node)) => (vec![node], true),
            (_, None) => (self.nodes_with_volumes(selection), true),
        };

        let selection = selection.to_vec();
        let data =
            self.cluster.stream(Session::volumes_and_containers, (nodes.clone(), has_volumes));
        self.wait_for_storage(Waiting::new("Measuring", "the selection"), data, move |operator| {
            let mut candidates = Vec::new();
            let mut refusals = Vec::new();
            for result in nodes.iter().flat_map(|node| operator.candidates_on(node, &selection)) {
                match result {
                    Ok(candidate) => candidates.push(candidate),
                    Err(refusal) => refusals.push(format!("{refusal}.")),
                }
            }
            if let Some(first) = refusals.first() {
                let others =
                    (refusals.len() > 1).then(|| format!(" {} more stay too.", refusals.len() - 1));
                operator.cluster.show_sticky_toast(first.clone() + &others.unwrap_or_default());
            } else if candidates.is_empty() {
                operator.cluster.show_sticky_toast("No reachable node has what is selected.");
            }
            if !candidates.is_empty() {
                let plan = CleanupPlan::remove_candidates(operator.cluster.no, &candidates);
                operator.review(CleanupReview::new(plan), None);
            }
        });
    }

    /// Returns the nodes that are known to have one of the volumes in `selection`.
    fn nodes_with_volumes(&self, selection: &[Subject]) -> Vec<NodeId> {
        let is_selected =
            |volume: &StoredVolume| selection.contains(&Subject::Volume(volume.name.clone()));
        let volumes = &self.cluster.model.storage.volumes;
        let mut nodes = self.cluster.listed_nodes();
        nodes.retain(|node| volumes.on(node).unwrap_or_default().iter().any(is_selected));
        nodes
    }

    /// Returns a candidate for each selected object on `node`, or the reason why it has to stay.
    fn candidates_on(
        &self,
        node: &NodeId,
        selection: &[Subject],
    ) -> Vec<Result<Candidate, RemovalRefusal>> {
        let model = &self.cluster.model;
        let Some(Ok(containers)) = model.storage.containers.get(node) else { return Vec::new() };
        let mut candidates = Vec::new();
        for container in containers {
            if selection.contains(&Subject::Container(node.clone(), (*container.id).into())) {
                let measured = with_measured_size(node, container, model);
                candidates.push(Candidate::of_container(node, &measured, model.live()));
            }
        }
        for volume in model.storage.volumes.on(node).unwrap_or_default() {
            if selection.contains(&Subject::Volume(volume.name.clone())) {
                candidates.push(Candidate::of_volume(node, volume, containers, model.live()));
            }
        }
        candidates
    }

    /// Plans the update that turns on the rotation of a service's log.
    pub(crate) fn plan_log_rotation(&mut self, service: ServiceId) {
        let flags = ROTATION_FLAGS.map(|(flag, value)| (flag, value.to_owned()));
        self.read_and_plan(vec![service.into()], Intent::Flags(UpdateFlags::from_pairs(&flags)));
    }

    /// Reads the nodes of `request`, and then plans their prune.
    pub(crate) fn read_for_prune(&mut self, request: PruneRequest) {
        let nodes = request.nodes.clone();
        let scope = request.options.disk_scope();
        let description = format!("the images on {}", pluralize(nodes.len(), "node", "nodes"));
        self.cluster.model.storage.prune_usage.clear();
        let images = self.cluster.list_images(nodes, Some(scope));
        self.wait_for_storage(Waiting::new("Reading", description), images, |operator| {
            operator.open_prune_plan(request);
        });
    }

    /// Measures the volumes and containers of the nodes that have responded, and then lists them.
    pub(crate) fn read_for_marking(&mut self, request: PruneRequest) {
        let mut nodes = request.nodes.clone();
        nodes.retain(|node| self.cluster.model.storage.images.on(node).is_some());
        let description = format!("the volumes on {}", pluralize(nodes.len(), "node", "nodes"));
        let data = self.cluster.stream(Session::volumes_and_containers, (nodes, true));
        self.wait_for_storage(Waiting::new("Measuring", description), data, |operator| {
            let marks = PruneMarks::new(request, operator.cluster);
            operator.popups.push(Popup::PruneMarks(Box::new(marks)));
        });
    }

    /// Stores the results of `reply`, and continues with `then` after the last one.
    fn wait_for_storage(
        &mut self,
        indicator: Waiting,
        mut reply: Reply<StorageEvent>,
        then: impl FnOnce(&mut Operator<'_>) + Send + 'static,
    ) {
        let poll = move |cluster: &mut Cluster| {
            cluster.receive_storage(&mut reply);
            reply.has_ended().then_some(())
        };
        self.wait_until(indicator, poll, |operator, ()| then(operator));
    }

    /// Reads a container again, and then plans its removal.
    pub(crate) fn remove_container(&mut self, node: &NodeId, id: &ContainerId) {
        if !self.can_start_cleanup() {
            return;
        }
        let node = node.clone();
        let id = id.clone();
        let data =
            self.cluster.stream(Session::volumes_and_containers, (vec![node.clone()], false));
        self.wait_for_storage(Waiting::new("Measuring", "the container"), data, move |operator| {
            match operator.plan_container_removal(&node, &id) {
                Ok(plan) => operator.review(CleanupReview::new(plan), None),
                Err(reason) => operator.cluster.show_sticky_toast(reason),
            }
        });
    }

    /// Plans the removal of the selected volume from one of the nodes that have it.
    pub(crate) fn remove_volume(&mut self, selection: &[Subject]) {
        let [Subject::Volume(name)] = selection else {
            return self.cluster.show_toast("Select a single volume. Esc clears the marks.");
        };
        let nodes = self.nodes_with_volumes(selection);
        if nodes.is_empty() {
            return self.cluster.show_toast(format!("No reachable node has the volume {name}."));
        }
        self.remove_copy(name.clone(), nodes);
    }

    /// Reads `nodes` again, and then plans the removal of a volume from one of them.
    pub(crate) fn remove_copy(&mut self, name: Arc<str>, nodes: Vec<NodeId>) {
        if !self.can_start_cleanup() {
            return;
        }
        let indicator = Waiting::new("Reading", format!("the volume {name}"));
        let data = self.cluster.stream(Session::volumes_and_containers, (nodes.clone(), false));
        self.wait_for_storage(indicator, data, move |operator| {
            operator.open_volume_plans(&name, &nodes);
        });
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
        let container = &with_measured_size(node, container, &self.cluster.model);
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
        let (responder, reports) = Reply::channel();
        let progress = CleanupProgress::new(approved.plan());
        let title = approved.plan().title.clone();
        self.cluster.operations.cleanup = Some(CleanupOperation { title, progress, reports });
        self.cluster.send_command(Command::CleanUp(Box::new(approved), responder));
        self.popups.push(Popup::Cleanup(Box::default()));
    }

    /// Records the progress of the cleanup, and reports its result after the last removal.
    pub(super) fn receive_removals(&mut self) {
        let cleanup = self.cluster.operations.cleanup.as_mut();
        let Some(cleanup) = cleanup.filter(|cleanup| !cleanup.reports.has_ended()) else { return };
        while let Some(report) = cleanup.reports.take() {
            cleanup.progress.record(report);
        }
        if cleanup.reports.has_ended() {
            let progress = cleanup.progress.clone();
            self.report_cleanup(&progress);
        }
    }

    fn report_cleanup(&mut self, progress: &CleanupProgress) {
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
