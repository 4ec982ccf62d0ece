//! Reports which nodes already have the new images of a deploy and which must pull them first.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{NodeImages, Recording, StackAction, StackChange, StackObject};
use crate::cluster::Store;

/// The maximum number of nodes that are listed by name.
const MOST: usize = 4;

/// Returns one line per new image that says which reachable nodes have it, such as
/// `api:2 is already on node1 and must be pulled on node2`.
pub(super) fn on_nodes(
    changes: &[StackChange],
    recording: &Recording,
    store: &Store,
) -> Vec<String> {
    let written = changes.iter().filter(|change| {
        change.kind == StackObject::Service
            && !matches!(change.action, StackAction::Unchanged | StackAction::Remove)
    });
    let new = written.filter(|change| image_of(&change.before) != image_of(&change.after));
    let new: BTreeSet<&str> = new.filter_map(|change| image_of(&change.after)).collect();
    new.into_iter().filter_map(|image| on_nodes_of(image, recording, store)).collect()
}

fn on_nodes_of(image: &str, recording: &Recording, store: &Store) -> Option<String> {
    let tag = image.split('@').next().unwrap_or(image);
    let name = |at: &usize| {
        let node = &recording.images[*at].node;
        store.node(node).map_or_else(|| node.short().to_owned(), |node| node.hostname.to_string())
    };
    let (with, without): (Vec<usize>, Vec<usize>) =
        (0..recording.images.len()).partition(|at| recording.images[*at].has(image));
    let names = |nodes: &[usize]| {
        let mut names: Vec<String> = nodes.iter().map(name).collect();
        names.sort();
        if names.len() > MOST {
            let more = names.len() - MOST;
            names.truncate(MOST);
            names.push(format!("{more} more"));
        }
        names.join(", ")
    };
    match (with.len(), without.len()) {
        (0, 0) => None,
        (_, 0) => Some(format!("{tag} is already on {}", names(&with))),
        (0, _) => Some(format!("{tag} must be pulled on {}", names(&without))),
        _ => Some(format!(
            "{tag} is already on {} and must be pulled on {}",
            names(&with),
            names(&without)
        )),
    }
}

impl NodeImages {
    /// Returns true if the node has `image`. An image with a digest is matched by that digest.
    pub(super) fn has(&self, image: &str) -> bool {
        match image.split_once('@') {
            Some((_, digest)) => self.marks.contains(digest),
            None => self.marks.contains(image) || self.marks.contains(&format!("{image}:latest")),
        }
    }
}

fn image_of(spec: &Value) -> Option<&str> {
    spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str()
}
