//! Reports which nodes already have the new images of a deploy and which must pull them first.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_base::text::name_list;
use skep_cluster::{NodeId, Store, hosts::Pull};

use super::StackChange;
use crate::{plan::review::StackAction, spec::StackObject};

/// Returns one line per new image that says which reachable nodes have it, such as
/// `api:2 is already on node1 and must be pulled on node2`.
pub(super) fn describe_availability(changes: &[StackChange], store: &Store) -> Vec<String> {
    let written = changes.iter().filter(|change| {
        change.kind == StackObject::Service
            && !matches!(change.action, StackAction::Unchanged | StackAction::Remove)
    });
    let new = written.filter(|change| image_of(&change.before) != image_of(&change.after));
    let new: BTreeSet<&str> = new.filter_map(|change| image_of(&change.after)).collect();
    new.into_iter().filter_map(|image| describe_image(image, store)).collect()
}

fn describe_image(image: &str, store: &Store) -> Option<String> {
    let tag = image.split('@').next().unwrap_or(image);
    let facts = store.node_facts();
    // An image that can't be pulled has a warning instead.
    if matches!(facts.pulls.get(image), Some(Pull::Impossible(_))) {
        return None;
    }
    let (present, missing): (Vec<&NodeId>, Vec<&NodeId>) =
        facts.nodes.keys().partition(|node| facts.has_image(node, image) == Some(true));
    let names = |nodes: &[&NodeId]| {
        let mut names: Vec<&str> = nodes.iter().map(|node| store.hostname(node)).collect();
        names.sort_unstable();
        name_list(names)
    };
    match (present.len(), missing.len()) {
        (0, 0) => None,
        (_, 0) => Some(format!("{tag} is already on {}", names(&present))),
        (0, _) => Some(format!("{tag} must be pulled on {}", names(&missing))),
        _ => Some(format!(
            "{tag} is already on {} and must be pulled on {}",
            names(&present),
            names(&missing)
        )),
    }
}

fn image_of(spec: &Value) -> Option<&str> {
    spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str()
}
