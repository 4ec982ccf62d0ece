//! Creates or updates an object as part of a stack deploy.

use serde_json::Value;

use super::{Names, Operation, Profile, Request, RolloutRole, Targets};
use crate::action::plan::{Document, Refusal};

/// One write of a deploy. The stack plan builds the spec and shows one command for all writes.
pub(super) struct Deploy;

impl Operation for Deploy {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("deploy"),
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
