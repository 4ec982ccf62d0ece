//! Connects a plan to the registry's response for its image.
//!
//! Planning performs no I/O, so a plan that sets an image is built twice. The first plan names the
//! image to resolve, and the second includes the result.

use super::{Change, Plan, Step};
use crate::{
    plan::object::{Document, Refusal, RolloutRole, Target},
    spec::image::image_of,
};

impl Change {
    /// Returns the image that the service in `document` has after this change, even if that is its
    /// current one. Returns `None` if the change can't be applied.
    pub fn resulting_image(&self, document: &Document) -> Option<String> {
        match self.apply(document) {
            Err(Refusal::NoEffect(_)) => image_of(&document.spec).map(str::to_owned),
            spec => image_of(&spec.ok()?).map(str::to_owned),
        }
    }
}

impl Step {
    /// Returns the registry credentials to send, or `None` if the service keeps its stored ones.
    pub fn credentials(&self) -> Option<&str> {
        match self.change.resolved_image() {
            Some(resolved) => resolved.credentials(&self.before),
            None => self.change.credentials(),
        }
    }

    /// Returns the image that this step introduces. A rollback restores its image exactly.
    fn new_image(&self) -> Option<&str> {
        let is_new = matches!(self.target, Target::New(..));
        let is_update = self.change.profile().rollout == RolloutRole::NewSpec;
        image_of(&self.after)
            .filter(|image| is_new || is_update && image_of(&self.before) != Some(*image))
    }
}

impl Plan {
    /// Returns the image that must be resolved before the plan is shown.
    pub fn unresolved_image(&self) -> Option<&str> {
        let unresolved = self.steps.iter().filter(|step| step.change.resolved_image().is_none());
        unresolved.filter_map(Step::new_image).next()
    }
}
