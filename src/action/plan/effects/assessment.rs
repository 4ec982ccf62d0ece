//! The checks that every plan shares if it stops, replaces, moves or starts tasks: whether the
//! service keeps its data, and whether the new tasks can get their image.

use std::{collections::BTreeSet, sync::Arc};

use skep_base::text::name_list;
use skep_cluster::{
    Node, NodeId, Service, Store, Task,
    hosts::{ImageNeed, NodeQuery, Pull},
};

use super::{
    Prediction, Turnover, data, overlap::predict_overlap_of_eviction, running_tasks,
    volumes::pin_constraint,
};
use crate::plan::risk::{
    Consequence, Details, Fix, MissingImage, Severity, Starts, Suggestion, Warning, WarningId,
    unpin_advice,
};

impl Turnover<'_> {
    /// Returns the warnings, and the lookups that they depend on.
    pub fn assess(&self, store: &Store) -> Prediction {
        let mut prediction = data::assess(self, store);
        prediction.warnings.extend(self.unknown_label());
        prediction.warnings.extend(self.image(store, &mut prediction.query));
        prediction.query.replacements.extend(self.replacement());
        prediction
    }

    /// Returns a warning if tasks stop and the service's overlap label has no meaning.
    fn unknown_label(&self) -> Option<Warning> {
        if self.stopping.is_empty() {
            return None;
        }
        let value = self.service.unknown_overlap_value()?;
        let service = &self.service.name;
        let text =
            format!("The label skep.overlap={value} of {service} is ignored. Use never or allow.");
        Some(Warning::caution(WarningId::UnknownLabelValue, text).for_service(service))
    }

    /// Returns a warning if a new task may start on a node that can't get the image.
    fn image(&self, store: &Store, query: &mut NodeQuery) -> Option<Warning> {
        let starts = self.starts?;
        if self.service.image.is_empty() {
            return None;
        }

        let candidates = self.candidates(store);
        // The risks of the mounts depend on what these nodes have.
        if !self.service.mounts.is_empty() {
            query.nodes.extend(candidates.iter().map(|node| node.id.clone()));
        }
        if self.is_image_resolved {
            return None;
        }

        self.add_image_lookup(&candidates, store, query);
        self.unavailable_image(starts, &candidates, store)
    }

    /// Returns the running tasks that have the service's image.
    fn image_users<'s>(&self, store: &'s Store) -> Vec<&'s Task> {
        let service = self.service;
        let runs_image = |task: &&Task| store.is_running(task) && task.spec.image == service.image;
        store.tasks_of(&service.id).filter(runs_image).collect()
    }

    /// Returns the nodes that have the image, because they run it by its digest. A tag proves
    /// nothing, because it can be removed or moved while a container runs.
    fn nodes_with_digest<'s>(&self, store: &'s Store) -> BTreeSet<&'s NodeId> {
        if !self.service.image.contains('@') {
            return BTreeSet::new();
        }
        self.image_users(store).into_iter().filter_map(|task| task.node.as_ref()).collect()
    }

    /// Adds the lookups that show whether `candidates` have the image or can pull it.
    fn add_image_lookup(&self, candidates: &[&Node], store: &Store, query: &mut NodeQuery) {
        let known = self.nodes_with_digest(store);
        let ids = candidates.iter().map(|node| &node.id);
        let nodes: BTreeSet<NodeId> = ids.filter(|id| !known.contains(id)).cloned().collect();
        query.nodes.extend(nodes.iter().cloned());

        // A node that runs a tag shows whether its image was built locally.
        let users = self.image_users(store);
        if known.is_empty() {
            query.nodes.extend(users.first().and_then(|task| task.node.clone()));
        }

        let containers = users.iter().filter_map(|task| task.container.clone()).collect();
        let running_on = users.iter().filter_map(|task| task.node.clone()).collect();
        query
            .images
            .insert(Arc::clone(&self.service.image), ImageNeed { nodes, running_on, containers });
    }

    /// Returns a warning if the image can't be pulled and some of the `candidates` lack it.
    fn unavailable_image(
        &self,
        starts: Starts,
        candidates: &[&Node],
        store: &Store,
    ) -> Option<Warning> {
        let service = self.service;
        let facts = store.node_facts();
        let Some(Pull::Impossible(reason)) = facts.pulls.get(&service.image) else { return None };

        let known = self.nodes_with_digest(store);
        let mut present = Vec::new();
        let mut missing = Vec::new();
        for node in candidates {
            let has_image = facts.has_image(&node.id, &service.image);
            if has_image == Some(true) || known.contains(&node.id) {
                present.push(*node);
            } else if has_image == Some(false) {
                missing.push(*node);
            }
        }

        // The plan that starts the service again reports a partial lack.
        if missing.is_empty() || starts == Starts::Later && !present.is_empty() {
            return None;
        }

        let mut nodes: Vec<String> =
            missing.iter().map(|node| store.node_label(&node.id)).collect();
        nodes.sort_unstable();

        let is_hopeless = starts == Starts::Additions
            && missing.len() == candidates.len()
            && running_tasks(service, store).is_empty();
        let starts = if is_hopeless { Starts::Nowhere } else { starts };

        let can_pin = self.vacated.is_none() && !service.mode.is_global();
        let pin = match present.as_slice() {
            [only] if can_pin => Some(pin_constraint(only, store)),
            _ => None,
        };
        let missing = MissingImage {
            image: service.image_tag().to_owned(),
            nodes,
            reason: reason.clone(),
            starts,
            has_digest: service.image.contains('@'),
        };
        Some(missing_image_warning(&service.name, missing).with_fix(Fix::Pin, pin))
    }
}

fn missing_image_warning(service: &str, missing: MissingImage) -> Warning {
    let MissingImage { image, nodes, reason, starts, has_digest } = &missing;
    let consequence = match starts {
        Starts::Later => format!("{service} can't be started again"),
        _ => format!("New tasks of {service} fail on {}", name_list(nodes)),
    };
    let text = format!(
        "{consequence}. The image {image} is missing and can't be pulled: {reason}. Use 'skep \
         image copy'{}.",
        unpin_advice(service, image, *has_digest)
    );
    let severity = if *starts == Starts::Additions { Severity::Caution } else { Severity::Danger };
    Warning::new(severity, WarningId::ImageUnavailable, text)
        .for_service(service)
        .causing(Consequence::FailingTasks)
        .suggesting(Suggestion::CopyImage(image.clone()))
        .with_details(Details::MissingImage(missing))
}

/// Returns the risks of replacing the tasks of `service` on `node` with tasks on other nodes.
pub fn assess_handover(
    service: &Service,
    node: &NodeId,
    store: &Store,
) -> (Vec<Warning>, NodeQuery) {
    let mut stopping = running_tasks(service, store);
    stopping.retain(|task| task.node.as_ref() == Some(node));
    let starts = (!service.mode.is_global()).then_some(Starts::Replacements);
    let turnover = Turnover { vacated: Some(node), ..Turnover::new(service, stopping, starts) };

    let mut prediction = turnover.assess(store);
    if starts.is_some() {
        prediction.absorb(predict_overlap_of_eviction(turnover.stopping, service, store));
    }
    (prediction.warnings, prediction.query)
}

/// Returns the risks of replacing all tasks on `node` with tasks on other nodes.
pub fn assess_node_loss(node: &NodeId, store: &Store) -> (Vec<Warning>, NodeQuery) {
    let tasks = store.tasks_on(node).filter(|task| task.is_wanted());
    let services: BTreeSet<_> = tasks.map(|task| &task.service).collect();
    let mut warnings = Vec::new();
    let mut query = NodeQuery::default();
    for service in services.into_iter().filter_map(|id| store.service(id)) {
        let (service_warnings, service_query) = assess_handover(service, node, store);
        warnings.extend(service_warnings);
        query.merge(service_query);
    }
    (warnings, query)
}
