//! Replaces the spec of a service with a copy that the user edited.

use serde_json::Value;
use skep_cluster::{Store, spec::same_spec};

use super::Operation;
use crate::{
    plan::object::{
        Document, Names, Profile, Refusal, Request, RolloutRole, Targets, command::update_command,
        document::set_field, references::resolve_edited_references,
    },
    spec::{
        Adjustment,
        image::{self, image_of},
        validate::check_edit,
    },
};

pub(super) struct Edit<'a>(pub &'a Value);

impl Operation for Edit<'_> {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("update"),
            targets: Targets::Services,
            request: Request::Update,
            rollout: RolloutRole::NewSpec,
            done_label: None,
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        if *self.0 == document.spec {
            return Err(Refusal::NoEffect("nothing was changed".into()));
        }
        let mut spec = self.0.clone();
        let current = image_of(&document.spec).unwrap_or_default();
        if let Some(typed) = self.typed_image().filter(|typed| *typed != current) {
            let path = ["TaskTemplate", "ContainerSpec", "Image"];
            set_field(&mut spec, &path, image::normalize(current, typed)?)?;
        }
        Ok(spec)
    }

    fn command(&self, document: &Document, name: &str, after: &Value) -> String {
        update_command(document, name, after)
    }

    fn validate(
        &self,
        document: &Document,
        after: &mut Value,
        store: &Store,
    ) -> Result<Vec<Adjustment>, Refusal> {
        resolve_edited_references(&document.spec, after, store)?;
        let adjustments = check_edit(after, &document.spec, store)?;
        match adjustments.first() {
            Some(adjustment) if same_spec(after, &document.spec) => {
                Err(Refusal::EditIgnored(adjustment.clone()))
            }
            _ => Ok(adjustments),
        }
    }

    fn typed_image(&self) -> Option<&str> {
        image_of(self.0)
    }
}
