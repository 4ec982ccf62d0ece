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
    let mut prediction = Prediction::default();
    let before = current.map_or(&Value::Null, |(_, spec)| spec);
    let candidates = match replicas(after) {
        Some(0) => Vec::new(),
        _ => Turnover::new(updated, Vec::new(), Some(Starts::Additions)).candidates(store),
    };
    let was_candidate = |node: &Node| {
        current.is_some_and(|(service, spec)| may_run(service, node) && replicas(spec) != Some(0))
    };
    let facts = |node: &Node| store.node_facts().nodes.get(&node.id);
    let service = updated.name.to_string();
    let image = &updated.image;
    let is_new_image = image_of(before) != Some(image);

    let old_sources = bind_sources(before);
    for source in bind_sources(after) {
        let is_affected = |node: &&Node| !old_sources.contains(source) || !was_candidate(node);
        let mut nodes: Vec<&Node> = candidates.iter().copied().filter(is_affected).collect();
        for node in &nodes {
            prediction.query.add_path(&node.id, source);
        }
        nodes.retain(|node| facts(node).and_then(|facts| facts.paths.get(source)) == Some(&false));
        if !nodes.is_empty() {
            let service = service.clone();
            let path = source.to_owned();
            let nodes = labels(&nodes, store);
            prediction.risks.push(Risk::BindSourceMissing { service, path, nodes });
        }
    }

    let container = |spec: &'_ Value, field| spec["TaskTemplate"]["ContainerSpec"][field].clone();
    let changes_access =
        ["Secrets", "User"].into_iter().any(|f| container(before, f) != container(after, f));
    let mut foreign = Vec::new();
    let mut platform = None;
    for &node in &candidates {
        let is_affected = is_new_image || !was_candidate(node);
        if is_affected || changes_access {
            prediction.query.add_inspection(&node.id, image);
        }
        let found = facts(node).and_then(|facts| facts.image_platforms.get(image));
        if is_affected && found.is_some_and(|found| !can_execute(found, image, node, store)) {
            foreign.push(node);
            platform = found;
        }
    }
    prediction.risks.extend(platform.map(|platform| Risk::ImageForOtherPlatform {
        service: service.clone(),
        image: updated.image_tag().to_owned(),
        architecture: platform.arch.to_string(),
        nodes: labels(&foreign, store),
    }));

    let user = candidates.iter().find_map(|node| facts(node)?.image_users.get(image));
    let user = user.map(|user| &**user);
    let existing = SpecFault::find(before, user.filter(|_| !is_new_image));
    let introduced = SpecFault::find(after, user).into_iter().filter(|f| !existing.contains(f));
    let to_risk = |fault| Risk::FaultInSpec { service: service.clone(), fault };
    prediction.risks.extend(introduced.map(to_risk));
    prediction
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
