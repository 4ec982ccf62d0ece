//! Creates or updates an object as part of a stack deploy or a rotation.

use serde_json::Value;

use super::Operation;
use crate::plan::object::{Document, Names, Profile, Refusal, Request, RolloutRole, Targets};

/// One write of a stack plan, which builds the spec and the command itself.
pub(super) struct Deploy(pub Names);

impl Operation for Deploy {
    fn profile(&self) -> Profile {
        Profile {
            names: self.0,
            targets: Targets::Objects,
            request: Request::Deploy,
            rollout: RolloutRole::NewSpec,
            done_label: None,
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        Ok(document.spec.clone())
    }

    fn command(&self, _: &Document, _: &str, _: &Value) -> String {
        String::new()
    }
}
