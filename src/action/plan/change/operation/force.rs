//! Replaces all tasks of a service without changing their configuration.

use serde_json::Value;

use super::Operation;
use crate::plan::object::{
    Document, Names, Profile, Refusal, Request, RolloutRole, Targets, command::quote_arg,
};

pub(super) struct Force;

impl Operation for Force {
    fn profile(&self) -> Profile {
        Profile {
            names: Names { verb: "restart", ..Names::all("redeploy") },
            targets: Targets::Services,
            request: Request::Update,
            rollout: RolloutRole::NewSpec,
            done_label: None,
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        let mut spec = document.spec.clone();
        let template = spec.get_mut("TaskTemplate").and_then(Value::as_object_mut);
        let template = template.ok_or(Refusal::NoTaskTemplate)?;
        let current = template.get("ForceUpdate").and_then(Value::as_u64).unwrap_or(0);
        template.insert("ForceUpdate".into(), current.wrapping_add(1).into());
        Ok(spec)
    }

    fn command(&self, _: &Document, name: &str, _: &Value) -> String {
        format!("docker service update --force {}", quote_arg(name))
    }
}
