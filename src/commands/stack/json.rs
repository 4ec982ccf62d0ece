//! Formats a stack plan as JSON. The format is stable: fields may be added, but never renamed.

use serde_json::{Value, json};
use skep_action::plan::{StackChange, StackPlan};

pub fn stack_plan_json(plan: &StackPlan) -> Value {
    json!({
        "stack": plan.stack,
        "changed": plan.has_differences(),
        "changes": plan.changes.iter().map(change_json).collect::<Vec<_>>(),
        "images": plan.images,
        "warnings": plan.warnings,
        "not_checked": plan.not_checked,
        "impossible": plan.blockers,
    })
}

fn change_json(change: &StackChange) -> Value {
    let diff = change
        .fields
        .iter()
        .map(|field| json!({ "path": field.path, "before": field.before, "after": field.after }));
    let mut json = json!({
        "kind": change.kind.as_str(),
        "name": change.name,
        "action": change.requested_action().as_str(),
        "diff": diff.collect::<Vec<_>>(),
        "changes": change.descriptions,
        "restarts": change.restarts,
        "restarts_is_upper_bound": change.restarts_is_upper_bound,
        "unplaced": change.unplaced,
        "tasks": (!change.task_summary.is_empty()).then_some(&change.task_summary),
        "warnings": change.warnings,
    });
    if let Value::Object(fields) = &mut json
        && !change.waits_for.is_empty()
    {
        let names = change.waits_for.iter().map(|dependency| dependency.service.as_str());
        fields.insert("waits_for".into(), names.collect());
    }
    json
}
