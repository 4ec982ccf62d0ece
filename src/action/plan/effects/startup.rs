//! The reasons why the tasks of a new spec would not work: a fault in the spec, or a bind source or
//! an image that doesn't suit a node. Only what the change introduces is reported.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::Value;
use skep_cluster::{
    Node, Platform, Service, Store,
    scheduling::{may_run, supports_platform},
    spec::{SpecFault, items},
};

use super::{Prediction, Turnover};
use crate::{
    plan::{
        object::document::replicas,
        risk::{Risk, Starts},
    },
    spec::image::image_of,
};

/// Predicts whether the tasks of `updated`, whose spec is `after`, can work. `current` is the
/// service and its spec before the change, unless the service is new.
pub(super) fn predict_startup(
    current: Option<(&Service, &Value)>,
    updated: &Service,
    after: &Value,
    store: &Store,
) -> Prediction {
    let before = current.map_or(&Value::Null, |(_, spec)| spec);
    let candidates = match replicas(after) {
        Some(0) => Vec::new(),
        _ => Turnover::new(updated, Vec::new(), Some(Starts::Additions)).candidates(store),
    };
    let current = current.map(|(service, _)| service);
    let startup = Startup { current, updated, before, after, candidates, store };

    let mut prediction = Prediction::default();
    startup.check_bind_sources(&mut prediction);
    startup.check_image(&mut prediction);
    startup.check_spec(&mut prediction);
    prediction
}

/// A change of spec, and the nodes on which its tasks may start.
struct Startup<'a> {
    /// The service before the change, unless it is new.
    current: Option<&'a Service>,
    updated: &'a Service,
    /// The spec before the change, which is null for a new service.
    before: &'a Value,
    after: &'a Value,
    candidates: Vec<&'a Node>,
    store: &'a Store,
}

impl Startup<'_> {
    /// Returns true if tasks could already start on `node` before the change.
    fn was_candidate(&self, node: &Node) -> bool {
        self.current.is_some_and(|service| may_run(service, node))
            && replicas(self.before) != Some(0)
    }

    fn is_new_image(&self) -> bool {
        image_of(self.before) != Some(&self.updated.image)
    }

    /// Warns about each bind source that is missing on a node that newly needs it.
    fn check_bind_sources(&self, prediction: &mut Prediction) {
        let facts = &self.store.node_facts().nodes;
        let old_sources = bind_sources(self.before);
        for source in bind_sources(self.after) {
            let mut missing = Vec::new();
            for &node in &self.candidates {
                if old_sources.contains(source) && self.was_candidate(node) {
                    continue;
                }
                prediction.query.add_path(&node.id, source);
                if facts.get(&node.id).and_then(|facts| facts.paths.get(source)) == Some(&false) {
                    missing.push(node);
                }
            }

            if !missing.is_empty() {
                prediction.risks.push(Risk::BindSourceMissing {
                    service: self.updated.name.to_string(),
                    path: source.to_owned(),
                    nodes: labels(&missing, self.store),
                });
            }
        }
    }

    /// Requests an inspection of the image, and warns if a node can't execute it.
    fn check_image(&self, prediction: &mut Prediction) {
        let facts = &self.store.node_facts().nodes;
        let image = &self.updated.image;
        let changes_access = ["Secrets", "User"].into_iter().any(|field| {
            self.before["TaskTemplate"]["ContainerSpec"][field]
                != self.after["TaskTemplate"]["ContainerSpec"][field]
        });

        let mut foreign = Vec::new();
        let mut platform = None;
        for &node in &self.candidates {
            let is_affected = self.is_new_image() || !self.was_candidate(node);
            if is_affected || changes_access {
                prediction.query.add_inspection(&node.id, image);
            }
            let found = facts.get(&node.id).and_then(|facts| facts.image_platforms.get(image));
            if is_affected
                && found.is_some_and(|found| !can_execute(found, image, node, self.store))
            {
                foreign.push(node);
                platform = found;
            }
        }

        if let Some(platform) = platform {
            prediction.risks.push(Risk::ImageForOtherPlatform {
                service: self.updated.name.to_string(),
                image: self.updated.image_tag().to_owned(),
                architecture: platform.arch.to_string(),
                nodes: labels(&foreign, self.store),
            });
        }
    }

    /// Warns about each fault that the new spec has and the old spec did not.
    fn check_spec(&self, prediction: &mut Prediction) {
        let facts = &self.store.node_facts().nodes;
        let image = &self.updated.image;
        let user =
            self.candidates.iter().find_map(|node| facts.get(&node.id)?.image_users.get(image));
        let user = user.map(|user| &**user);
        let old_user = if self.is_new_image() { None } else { user };

        let existing = SpecFault::find(self.before, old_user);
        for fault in SpecFault::find(self.after, user) {
            if !existing.contains(&fault) {
                let service = self.updated.name.to_string();
                prediction.risks.push(Risk::FaultInSpec { service, fault });
            }
        }
    }
}

/// Returns the host paths that must exist. A template differs from task to task.
fn bind_sources(spec: &Value) -> BTreeSet<&str> {
    let mounts = items(&spec["TaskTemplate"]["ContainerSpec"]["Mounts"]).iter();
    mounts
        .filter(|mount| mount["Type"] == "bind" && mount["BindOptions"]["CreateMountpoint"] != true)
        .filter_map(|mount| mount["Source"].as_str())
        .filter(|source| !source.contains("{{"))
        .collect()
}

/// Returns true if `node` has the image's platform, or if its tasks show that it emulates it.
fn can_execute(platform: &Platform, image: &Arc<str>, node: &Node, store: &Store) -> bool {
    // Nodes and images spell the 32-bit architectures differently, and 64-bit nodes may run them.
    let is_compatible = match &*platform.arch {
        "386" => node.arch.contains("86"),
        "arm" => node.arch.starts_with("arm") || &*node.arch == "aarch64",
        _ => node.arch.is_empty(),
    };
    let is_emulated =
        || store.tasks_on(&node.id).any(|task| store.is_running(task) && task.spec.image == *image);
    let architecture = Platform { os: "".into(), arch: Arc::clone(&platform.arch) };
    supports_platform(&[architecture], node) || is_compatible || is_emulated()
}

fn labels(nodes: &[&Node], store: &Store) -> Vec<String> {
    let mut labels: Vec<String> = nodes.iter().map(|node| store.node_label(&node.id)).collect();
    labels.sort_unstable();
    labels
}
