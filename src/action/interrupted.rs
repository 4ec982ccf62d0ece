//! Writes of an earlier skep that was ended before it could record what became of them.

use serde_json::Value;

use super::{
    execute::{Executor, find},
    plan::{Document, ReadObject, StackObject, Target, mask_document, to_yaml},
};

use crate::cluster::AuditResult;

/// Somebody may have done the same by hand since.
const BY_ANY: &str = "by this write or a later one";

impl Executor {
    /// Reads the objects back that these lines of the audit file say were written to, adds there what became of it,
    /// and returns that in words. What can't be read now stays as it is.
    pub async fn settle(&self, sent: &[Value]) -> Vec<String> {
        let mut told = Vec::new();
        for line in sent {
            let Some(target) = target(line) else { continue };
            let Some((result, detail)) =
                outcome(line, &target, &find(self.engine(), &target).await)
            else {
                continue;
            };
            // Otherwise it would be told at each start.
            if self.audit.record_outcome(line, result, &detail).is_ok() {
                let command = line["command"].as_str().unwrap_or_default();
                told.push(format!("skep had ended without an answer to '{command}': {detail}"));
            }
        }
        told
    }
}

/// The object that a line of the audit file is about.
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

/// The result of a write and its details, as far as the object tells them.
fn outcome(line: &Value, target: &Target, found: &ReadObject) -> Option<(AuditResult, String)> {
    let kind = target.kind();
    let is_removal = line["action"] == "remove";
    let is_new = matches!(target, Target::New(..));
    Some(match found {
        ReadObject::Unreadable(_) => return None,
        ReadObject::Gone if is_removal => {
            (AuditResult::Applied, format!("the {kind} is gone, {BY_ANY}"))
        }
        ReadObject::Gone if is_new => (AuditResult::Unknown, format!("there is no such {kind}")),
        ReadObject::Gone => (AuditResult::Unknown, format!("the {kind} is gone since")),
        ReadObject::There(_) if is_removal => {
            (AuditResult::Unknown, format!("the {kind} is still there"))
        }
        ReadObject::There(_) if is_new => {
            (AuditResult::Applied, format!("there is such a {kind}, {BY_ANY}"))
        }
        ReadObject::There(now) if is_as_planned(line, now) => (
            AuditResult::Applied,
            format!("the {kind} is as planned in version {}, {BY_ANY}", now.version),
        ),
        ReadObject::There(_) => (
            AuditResult::Unknown,
            format!("the {kind} is not as planned, look at it before you try again"),
        ),
    })
}

/// Whether a spec has the lines that a write was to add, and none of those that it was to take away.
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
