//! Plans the download of images to their nodes, before a change stops the first task.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use skep_base::text::name_list;
use skep_cluster::{
    NodeId, RegistryError, Store,
    scheduling::{Replacement, likely_nodes},
};

use crate::plan::{change::Step, object::Credentials, review::Approved};

/// One image, and the nodes that need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Download {
    pub image: Arc<str>,
    /// The name of each node.
    pub nodes: BTreeMap<NodeId, String>,
    /// The login that the change sends to the nodes.
    pub credentials: Option<Credentials>,
}

impl Download {
    /// Returns the image without its digest.
    pub fn tag(&self) -> &str {
        without_digest(&self.image)
    }

    pub fn node_names(&self) -> String {
        let names = BTreeSet::from_iter(self.nodes.values().map(String::as_str));
        name_list(names)
    }
}

/// The downloads that precede a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DownloadPlan {
    pub downloads: Vec<Download>,
    /// All nodes of the Swarm, of which a download must exclude the others.
    pub all_nodes: Vec<NodeId>,
    /// The images that only a service's stored login could download.
    private: BTreeSet<Arc<str>>,
}

impl DownloadPlan {
    /// Plans the downloads for the `replacements` that `steps` cause.
    pub fn new(replacements: &[Replacement], steps: &[Step], store: &Store) -> Self {
        let mut plan = Self::default();
        let replacements =
            Vec::from_iter(replacements.iter().filter(|r| !r.service.image.is_empty()));
        for (replacement, mut nodes) in replacements.iter().zip(likely_nodes(&replacements, store))
        {
            let service = &replacement.service;
            let running = store.tasks_of(&service.id).filter(|task| store.is_running(task));
            for task in running.filter(|task| task.spec.image == service.image) {
                if let Some(node) = &task.node {
                    nodes.remove(node);
                }
            }
            nodes.retain(|node| store.node_facts().has_image(node, &service.image) != Some(true));
            if nodes.is_empty() {
                continue;
            }

            let step = steps.iter().find(|step| step.target.service() == Some(&service.id));
            if step.is_some_and(lacks_login) {
                plan.private.insert(service.image.clone());
            } else {
                plan.add(&service.image, nodes, step.and_then(Step::credentials), store);
            }
        }
        plan.all_nodes = store.nodes().map(|node| node.id.clone()).collect();
        plan
    }

    fn add(
        &mut self,
        image: &Arc<str>,
        nodes: BTreeSet<NodeId>,
        login: Option<&str>,
        store: &Store,
    ) {
        let nodes = nodes.into_iter().map(|node| (node.clone(), store.node_label(&node)));
        match self.downloads.iter_mut().find(|download| download.image == *image) {
            Some(download) => download.nodes.extend(nodes),
            None => self.downloads.push(Download {
                image: image.clone(),
                nodes: nodes.collect(),
                credentials: login.map(|login| Credentials(login.to_owned())),
            }),
        }
    }

    /// Returns the sentences that the outline of the change shows. `skip` turns the downloads off.
    pub fn notes(&self, skip: &str) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.downloads.is_empty() {
            let images = BTreeSet::from_iter(self.downloads.iter().map(Download::tag));
            let nodes = self.downloads.iter().flat_map(|download| download.nodes.values());
            let nodes = BTreeSet::from_iter(nodes.map(String::as_str));
            let images = match images.len() {
                1 => "the image".to_owned(),
                count => format!("{count} images"),
            };
            let nodes = name_list(nodes);
            notes.push(format!("First downloads {images} on {nodes} ({skip} skips that)."));
        }
        notes.extend(self.private.iter().map(|image| describe_private_image(image)));
        notes
    }
}

impl<P, G> Approved<P, G> {
    /// Extends the approval of a change to the downloads that prepare it.
    pub fn with_downloads(&self, plan: DownloadPlan) -> Approved<DownloadPlan> {
        Approved::new(plan)
    }
}

/// Explains why `image` is not downloaded ahead.
pub fn describe_private_image(image: &str) -> String {
    let image = without_digest(image);
    format!(
        "The download of {image} is part of the downtime, because its registry asks for a login."
    )
}

fn without_digest(image: &str) -> &str {
    image.split_once('@').map_or(image, |(tag, _)| tag)
}

/// Returns true if the registry is known to ask for a login that `step` doesn't send.
fn lacks_login(step: &Step) -> bool {
    let Some(resolved) = step.change.resolved_image() else { return false };
    match &resolved.manifest {
        Some(Err(RegistryError::LoginRequired | RegistryError::LoginRejected)) => true,
        _ => resolved.needs_login && !resolved.stores_login,
    }
}
