//! Reports which nodes already have the new images of a deploy and which must pull them first.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{NodeImages, Recording, StackAction, StackChange, StackObject};
use crate::cluster::Store;

/// The maximum number of nodes that are listed by name.
const MAX_LISTED_NODES: usize = 4;

/// Returns one line per new image that says which reachable nodes have it, such as
/// `api:2 is already on node1 and must be pulled on node2`.
pub(super) fn describe_availability(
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
    new.into_iter().filter_map(|image| describe_image(image, recording, store)).collect()
}

fn describe_image(image: &str, recording: &Recording, store: &Store) -> Option<String> {
    let tag = image.split('@').next().unwrap_or(image);
    let name = |index: &usize| {
        let node = &recording.images[*index].node;
        store.node(node).map_or_else(|| node.short().to_owned(), |node| node.hostname.to_string())
    };
    let (present, missing): (Vec<usize>, Vec<usize>) =
        (0..recording.images.len()).partition(|index| recording.images[*index].contains(image));
    let names = |nodes: &[usize]| {
        let mut names: Vec<String> = nodes.iter().map(name).collect();
        names.sort();
        if names.len() > MAX_LISTED_NODES {
            let more = names.len() - MAX_LISTED_NODES;
            names.truncate(MAX_LISTED_NODES);
            names.push(format!("{more} more"));
        }
        names.join(", ")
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

impl NodeImages {
    /// Returns true if the node has `image`. An image with a digest is matched by that digest.
    pub(super) fn contains(&self, image: &str) -> bool {
        match image.split_once('@') {
            Some((_, digest)) => self.references.contains(digest),
            None => {
                self.references.contains(image)
                    || self.references.contains(&format!("{image}:latest"))
            }
        }
    }
}

fn image_of(spec: &Value) -> Option<&str> {
    spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str()
}
