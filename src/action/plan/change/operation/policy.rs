//! Restores the update policy that a canary rollout replaced.

use serde_json::Value;

use super::Operation;
use crate::plan::object::{
    Document, Names, Profile, Refusal, Request, RolloutRole, Targets,
    command::update_command,
    policy::{set_policy, update_policy},
};

pub(super) struct SetPolicy<'a> {
    pub policy: &'a Value,
    /// True if the canary is still running, so the policy applies to its remaining tasks.
    pub is_promotion: bool,
}

impl Operation for SetPolicy<'_> {
    fn profile(&self) -> Profile {
        let (verb, stored_name) = if self.is_promotion {
            ("promote the canary of", "go on at full speed")
        } else {
            ("restore the update policy of", "restore the update policy")
        };
        Profile {
            names: Names { verb, ..Names::all(stored_name) },
            targets: Targets::Services,
            request: Request::Update,
            rollout: RolloutRole::PolicyOnly,
            done_label: None,
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        if update_policy(&document.spec) == self.policy {
            return Err(Refusal::NoEffect("the service already has this update policy".into()));
        }
        let mut spec = document.spec.clone();
        set_policy(&mut spec, self.policy);
        Ok(spec)
    }

    fn command(&self, document: &Document, name: &str, after: &Value) -> String {
        update_command(document, name, after)
    }
}
