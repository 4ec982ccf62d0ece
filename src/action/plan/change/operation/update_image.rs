//! Sets the image of a service.

use serde_json::Value;

use super::Operation;
use crate::{
    plan::object::{
        Document, Names, Profile, Refusal, Request, RolloutRole, Targets,
        command::{quote_arg, resolve_image_flag},
    },
    spec::image::{self, image_of},
};

pub(super) struct UpdateImage<'a>(pub &'a str);

impl Operation for UpdateImage<'_> {
    fn profile(&self) -> Profile {
        Profile {
            names: Names { history: "update image", ..Names::all("update image of") },
            targets: Targets::Services,
            request: Request::Update,
            rollout: RolloutRole::NewSpec,
            done_label: None,
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        let mut spec = document.spec.clone();
        let container = spec.pointer_mut("/TaskTemplate/ContainerSpec");
        let container = container.and_then(Value::as_object_mut).ok_or(Refusal::NoContainer)?;
        let current = image_of(&document.spec).unwrap_or_default();
        if current == self.0 {
            // Nodes pull a tag again for each new task, but a digest always names the same build.
            let advice = if current.contains('@') {
                "For the newest build, enter a tag without the digest"
            } else {
                "Force an update to redeploy it"
            };
            let message = format!("already has the image {current}. {advice}");
            return Err(Refusal::NoEffect(message));
        }
        container.insert("Image".into(), image::normalize(current, self.0)?.into());
        Ok(spec)
    }

    fn command(&self, _: &Document, name: &str, after: &Value) -> String {
        let image = image_of(after).unwrap_or(self.0);
        let resolve = resolve_image_flag(image);
        format!("docker service update {resolve}--image {} {}", quote_arg(image), quote_arg(name))
    }

    fn typed_image(&self) -> Option<&str> {
        Some(self.0)
    }
}
