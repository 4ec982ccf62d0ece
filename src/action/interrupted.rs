//! Resolves writes whose outcome was never recorded because skep exited first.

use serde_json::Value;
use skep_cluster::{AuditResult, SECRET_PLACEHOLDER};

use super::{
    execute::{Executor, find},
    plan::{Document, ReadBack, Target},
};
use crate::spec::{PrivateValues, StackObject, mask_document, to_yaml};

/// The current state doesn't prove that this write succeeded: a later one may have done the same.
const ATTRIBUTION_CAVEAT: &str = "by this write or a later one";

impl Executor {
    /// Determines the outcome of the unresolved audit lines in `unresolved` by
    /// reading their objects.
    ///
    /// Appends each outcome to the audit log and returns a message for it. Lines whose objects
    /// can't be read remain unresolved.
    pub async fn resolve_interrupted_writes(&self, unresolved: &[Value]) -> Vec<String> {
        let mut messages = Vec::new();
        for line in unresolved {
            let Some(target) = target(line) else { continue };
            let Some((result, detail)) =
                infer_outcome(line, &target, &find(self.engine(), &target).await)
            else {
                continue;
            };
            // Report only recorded outcomes, or the message would repeat on every start.
            if self.audit.record_outcome(line, result, &detail).is_ok() {
                let command = line["command"].as_str().unwrap_or_default();
                messages
                    .push(format!("skep exited before it got a response to '{command}': {detail}"));
            }
        }
        messages
    }
}

/// Returns the object that an audit line refers to.
fn target(line: &Value) -> Option<Target> {
    let text = |key: &str| line[key].as_str();
    if let Some(id) = text("node_id") {
        return Some(Target::Node(id.into()));
    }
    let kind = StackObject::CREATE_ORDER.into_iter().find(|kind| text(kind.as_str()).is_some())?;
    Some(match (text(&format!("{}_id", kind.as_str())), kind) {
        (Some(id), StackObject::Service) => Target::Service(id.into()),
        (Some(id), kind) => Target::Object(kind, id.to_owned()),
        (None, kind) => Target::New(kind, text(kind.as_str())?.to_owned()),
    })
}

/// Infers the result of a write and a detail message from the object's current state.
fn infer_outcome(line: &Value, target: &Target, found: &ReadBack) -> Option<(AuditResult, String)> {
    let kind = target.kind();
    let is_removal = line["action"] == "remove";
    let is_new = matches!(target, Target::New(..));
    Some(match found {
        ReadBack::Unreadable(_) => return None,
        ReadBack::NotFound if is_removal => {
            (AuditResult::Applied, format!("the {kind} was removed, {ATTRIBUTION_CAVEAT}"))
        }
        ReadBack::NotFound if is_new => {
            (AuditResult::Unknown, format!("the {kind} does not exist"))
        }
        ReadBack::NotFound => (AuditResult::Unknown, format!("the {kind} has since been removed")),
        ReadBack::Found(_) if is_removal => {
            (AuditResult::Unknown, format!("the {kind} still exists"))
        }
        ReadBack::Found(_) if is_new => {
            (AuditResult::Applied, format!("the {kind} was created, {ATTRIBUTION_CAVEAT}"))
        }
        ReadBack::Found(current) if matches_plan(line, current) => (
            AuditResult::Applied,
            format!(
                "the {kind} was updated as planned (version {}), {ATTRIBUTION_CAVEAT}",
                current.version
            ),
        ),
        ReadBack::Found(_) if line["diff"].to_string().contains(SECRET_PLACEHOLDER) => (
            AuditResult::Unknown,
            format!("the record has no values to compare; check the {kind} before you retry"),
        ),
        ReadBack::Found(_) => (
            AuditResult::Unknown,
            format!("the {kind} does not match the plan; check it before you retry"),
        ),
    })
}

/// Returns true if the spec contains every line that the write's diff adds and none
/// that it removes.
fn matches_plan(line: &Value, current: &Document) -> bool {
    // Earlier releases recorded all values that didn't look like secrets.
    let (hidden, _) = PrivateValues::default().hide_in_specs(&current.spec, &Value::Null);
    let mut yaml = String::new();
    for mut spec in [hidden, current.spec.clone()] {
        mask_document(&mut spec);
        yaml += &to_yaml(&spec);
    }
    let contains_line = |expected: &str| yaml.lines().any(|line| line == expected);
    let diff = || line["diff"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let added: Vec<&str> = diff().filter_map(|line| line.strip_prefix('+')).collect();
    let mut removed = diff().filter_map(|line| line.strip_prefix('-'));
    Some(current.version) > line["version"].as_u64()
        && added.iter().all(|line| contains_line(line))
        && removed.all(|line| added.contains(&line) || !contains_line(line))
}
