//! The reasons why the tasks of a new spec would not work: a fault in the spec, or a value, a bind
//! source or an image that doesn't suit a node. Only what the change introduces is reported.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::Value;
use skep_base::text::name_list;
use skep_cluster::{
    Node, Platform, Service, Store,
    hosts::PathKind,
    scheduling::{may_run, may_run_image, supports_platform},
    spec::{SpecFault, items, template_fingerprint},
};

use super::{Prediction, Turnover, specified::new_service};
use crate::{
    plan::{
        object::document::replicas,
        risk::{Consequence, Starts, Warning, WarningId},
    },
    spec::{RejectedValue, Rejection, image::image_of, validate::rejected_values},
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
    startup.check_values(&mut prediction);
    prediction
}

/// Returns a rejection for each value that keeps every eligible node from starting a task, if the
/// change from `before` to `after` starts tasks. `before` is null or empty for a new service.
pub(in crate::plan) fn check_startup(
    before: &Value,
    after: &Value,
    store: &Store,
) -> Vec<Rejection> {
    if !starts_tasks(before, after) {
        return Vec::new();
    }

    let eligible = eligible_nodes(after, store);
    let rejected = unproven_values(before, after, &eligible, store).into_iter();
    rejected
        .filter(|(_, nodes)| nodes.len() == eligible.len())
        .map(|(value, _)| Rejection::NoNodeAccepts(value))
        .collect()
}

fn starts_tasks(before: &Value, after: &Value) -> bool {
    let has_new_tasks =
        ["TaskTemplate", "EndpointSpec"].iter().any(|part| before[part] != after[part]);
    match (replicas(before), replicas(after)) {
        (_, Some(0)) => false,
        (Some(old), Some(new)) => has_new_tasks || new > old,
        (old, new) => has_new_tasks || old != new,
    }
}

fn eligible_nodes<'s>(spec: &Value, store: &'s Store) -> Vec<&'s Node> {
    let service = new_service(spec, "");
    store.nodes().filter(|node| may_run_image(&service, node)).collect()
}

/// Returns the values of `after` that some of `nodes` reject. A value is left out if one of those
/// nodes runs a task that has it, because that engine evidently has other rules.
fn unproven_values<'n>(
    before: &Value,
    after: &Value,
    nodes: &[&'n Node],
    store: &Store,
) -> Vec<(RejectedValue, Vec<&'n Node>)> {
    let mut rejected = rejected_values(after, nodes, store);
    if rejected.is_empty() {
        return rejected;
    }

    let template = template_fingerprint(before);
    let runs_current_spec = |node: &&Node| {
        let mut tasks = store.tasks_on(&node.id);
        tasks.any(|task| store.is_running(task) && Some(task.spec.template) == template)
    };
    for (accepted, nodes) in rejected_values(before, nodes, store) {
        if nodes.iter().any(runs_current_spec) {
            rejected.retain(|(value, _)| *value != accepted);
        }
    }
    rejected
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
    /// Returns a warning that the new tasks fail. `predicate` follows the service's name.
    fn failure(&self, id: WarningId, predicate: &str) -> Warning {
        let service = &self.updated.name;
        Warning::caution(id, format!("{service} {predicate}"))
            .for_service(service)
            .causing(Consequence::FailingTasks)
    }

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
                let found = facts.get(&node.id).and_then(|facts| facts.paths.get(source));
                if found.is_some_and(|found| found.kind == PathKind::Missing) {
                    missing.push(node);
                }
            }

            if !missing.is_empty() {
                let text = format!(
                    "can't start on {}, where {source} does not exist. Swarm doesn't create bind \
                     sources.",
                    labels(&missing, self.store)
                );
                prediction.warnings.push(self.failure(WarningId::BindSourceMissing, &text));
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
            let text = format!(
                "can't run on {} without emulation, because {} is built for {}.",
                labels(&foreign, self.store),
                self.updated.image_tag(),
                platform.arch
            );
            prediction.warnings.push(self.failure(WarningId::ImageForOtherPlatform, &text));
        }
    }

    /// Warns about each value that a node rejects, unless [`check_startup`] blocks the plan for it.
    fn check_values(&self, prediction: &mut Prediction) {
        let starts_tasks = starts_tasks(self.before, self.after);
        let eligible = eligible_nodes(self.after, self.store);
        let existing = rejected_values(self.before, &eligible, self.store);
        for (value, nodes) in unproven_values(self.before, self.after, &eligible, self.store) {
            let is_reported = if starts_tasks {
                nodes.len() < eligible.len()
            } else {
                existing.iter().all(|(old, _)| *old != value)
            };
            if is_reported {
                let text =
                    format!("can't start on {}, because {value}.", labels(&nodes, self.store));
                prediction.warnings.push(self.failure(WarningId::ValueRejected, &text));
            }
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
                let text = format!("may fail: {fault}. To fix it, {}.", fault.fix());
                prediction.warnings.push(self.failure(WarningId::FaultInSpec, &text));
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

fn labels(nodes: &[&Node], store: &Store) -> String {
    let mut labels: Vec<String> = nodes.iter().map(|node| store.node_label(&node.id)).collect();
    labels.sort_unstable();
    name_list(labels)
}
