//! Finds the changes of an image that a deploy makes although the user may not expect them.

use serde_json::Value;
use skep_cluster::{Store, Task, tags::TagVersion};

use super::{StackChange, StackPlan, history::is_same_image};
use crate::{
    plan::risk::{Warning, WarningId},
    spec::image::{image_of, is_same_repository},
};

/// Returns the image of `spec` without its digest.
fn tagged_image(spec: &Value) -> Option<&str> {
    image_of(spec)?.split('@').next()
}

/// Returns true if two specs name the same image, whatever their digests are.
pub(super) fn is_same_tag(first: &Value, second: &Value) -> bool {
    tagged_image(first).zip(tagged_image(second)).is_some_and(|(a, b)| is_same_image(a, b))
}

/// Warns if `change` replaces the service's image with an older version of it.
pub(super) fn downgrade(change: &StackChange) -> Option<Warning> {
    let current = tagged_image(&change.before)?;
    let new = tagged_image(&change.after)?;
    if !is_same_repository(current, new) {
        return None;
    }

    let from = version_of(current)?;
    let to = version_of(new)?;
    if !to.is_older_than(&from) {
        return None;
    }
    let text = format!("Goes back from {} to the older {}.", from.tag, to.tag);
    Some(Warning::caution(WarningId::Downgrade, text).lasting())
}

fn version_of(image: &str) -> Option<TagVersion<'_>> {
    // A colon before the last slash introduces the port of a registry.
    let (_, tag) = image.rsplit('/').next()?.split_once(':')?;
    TagVersion::parse(tag)
}

/// Warns if the tasks restart only because their tag gets a digest, unless that is a new build.
pub(super) fn restart_for_digest(change: &StackChange, store: &Store) -> Option<Warning> {
    let pinned = image_of(&change.after)?;
    let (tag, _) = pinned.split_once('@')?;
    if image_of(&change.before) != Some(tag) || !change.restarts_only_for_image {
        return None;
    }

    let service = store.service_by_name(&change.name)?;
    let tasks = store.tasks_of(&service.id).filter(|task| store.is_running(task));
    let known = Vec::from_iter(tasks.filter_map(|task| runs_image(task, pinned, store)));
    if known.contains(&false) {
        return None;
    }
    let digest = if known.is_empty() { "a digest" } else { "the digest that it already runs" };
    let text = format!(
        "Restarts only because its tag gets pinned to {digest}. Pass --resolve-image changed to \
         avoid that."
    );
    Some(Warning::caution(WarningId::RestartsForDigest, text).lasting())
}

/// Returns whether the container of `task` has the image `pinned`, or `None` if it was not read.
fn runs_image(task: &Task, pinned: &str, store: &Store) -> Option<bool> {
    let facts = store.node_facts();
    let image_id = facts.image_id_of(task)?;
    let stored = facts.nodes.get(task.node.as_ref()?)?.image(pinned);
    Some(stored.is_some_and(|image| image.id == *image_id))
}

impl StackPlan {
    /// Returns true if `--resolve-image changed` would spare a service a restart.
    pub fn restarts_for_digest(&self) -> bool {
        self.has_warning(WarningId::RestartsForDigest)
    }
}
