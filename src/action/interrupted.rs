//! Resolves writes whose outcome was never recorded because skep exited first.

use serde_json::Value;

use super::{
    execute::{Executor, find},
    plan::{Document, ReadObject, StackObject, Target, mask_document, to_yaml},
};

use crate::cluster::AuditResult;

/// The current state doesn't prove that this write succeeded: a later one may have done the same.
const BY_ANY: &str = "by this write or a later one";

impl Executor {
    /// Determines the outcome of the unresolved audit lines in `sent` by reading their objects.
    ///
    /// Appends each outcome to the audit log and returns a message for it. Lines whose objects
    /// can't be read remain unresolved.
    pub async fn settle(&self, sent: &[Value]) -> Vec<String> {
        let mut told = Vec::new();
        for line in sent {
            let Some(target) = target(line) else { continue };
            let Some((result, detail)) =
                outcome(line, &target, &find(self.engine(), &target).await)
            else {
                continue;
            };
            // Report only recorded outcomes, or the message would repeat on every start.
            if self.audit.record_outcome(line, result, &detail).is_ok() {
                let command = line["command"].as_str().unwrap_or_default();
                told.push(format!("skep exited before it got a response to '{command}': {detail}"));
            }
        }
        told
    }
}

/// Returns the object that an audit line refers to.
fn target(line: &Value) -> Option<Target> {
    let text = |key: &str| line[key].as_str();
    if let Some(id) = text("node_id") {
        return Some(Target::Node(id.into()));
    }
    let kind = StackObject::ALL.into_iter().find(|kind| text(kind.word()).is_some())?;
    Some(match (text(&format!("{}_id", kind.word())), kind) {
        (Some(id), StackObject::Service) => Target::Service(id.into()),
        (Some(id), kind) => Target::Object(kind, id.to_owned()),
        (None, kind) => Target::New(kind, text(kind.word())?.to_owned()),
    })
}

/// Infers the result of a write and a detail message from the object's current state.
fn outcome(line: &Value, target: &Target, found: &ReadObject) -> Option<(AuditResult, String)> {
    let kind = target.kind();
    let is_removal = line["action"] == "remove";
    let is_new = matches!(target, Target::New(..));
    Some(match found {
        ReadObject::Unreadable(_) => return None,
        ReadObject::Gone if is_removal => {
            (AuditResult::Applied, format!("the {kind} was removed, {BY_ANY}"))
        }
        ReadObject::Gone if is_new => (AuditResult::Unknown, format!("the {kind} does not exist")),
        ReadObject::Gone => (AuditResult::Unknown, format!("the {kind} has since been removed")),
        ReadObject::There(_) if is_removal => {
            (AuditResult::Unknown, format!("the {kind} still exists"))
        }
        ReadObject::There(_) if is_new => {
            (AuditResult::Applied, format!("the {kind} was created, {BY_ANY}"))
        }
        ReadObject::There(now) if is_as_planned(line, now) => (
            AuditResult::Applied,
            format!("the {kind} was updated as planned (version {}), {BY_ANY}", now.version),
        ),
        ReadObject::There(_) => (
            AuditResult::Unknown,
            format!("the {kind} does not match the plan; check it before you retry"),
        ),
    })
}

/// Returns true if the spec contains every line that the write's diff adds and none that it removes.
fn is_as_planned(line: &Value, now: &Document) -> bool {
    let mut spec = now.spec.clone();
    mask_document(&mut spec);
    let yaml = to_yaml(&spec);
    let has = |wanted: &str| yaml.lines().any(|line| line == wanted);
    let diff = || line["diff"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let added: Vec<&str> = diff().filter_map(|line| line.strip_prefix('+')).collect();
    let mut removed = diff().filter_map(|line| line.strip_prefix('-'));
    Some(now.version) > line["version"].as_u64()
        && added.iter().all(|line| has(line))
        && removed.all(|line| added.contains(&line) || !has(line))
}
