//! Verifies that an object contains a planned change, regardless of the response to the write.
//!
//! Only fields that the plan changed are compared, and they are compared semantically. A network
//! name matches a network ID.

use serde_json::{Map, Value};
use skep_cluster::spec::{Field, changes, same_field, same_spec};

use crate::{
    plan::{Document, Step, Target, matches_write, written_spec},
    spec::StackObject,
};

/// Maximum number of differences to list.
const MAX_LISTED_DIFFERENCES: usize = 20;

/// Returns true if the spec `current` contains every change between `before` and `after`.
pub fn contains_change(before: &Value, after: &Value, current: &Value) -> bool {
    match (before, after, current) {
        (Value::Object(before), Value::Object(after), Value::Object(current)) => {
            object_contains_change(Field::root(), before, after, current)
        }
        (Value::Null, Value::Object(after), Value::Object(current)) => {
            object_contains_change(Field::root(), &Map::new(), after, current)
        }
        _ => current == after || before == after,
    }
}

/// Returns true if a service still has everything that a deploy wrote, ignoring later additions.
pub fn is_intact(step: &Step, current: &Value) -> bool {
    let written = written_spec(step, current);
    contains_change(&step.before, &written, current)
        && contains_change(&Value::Null, &written, current)
}

/// Returns true if `current` is newer than the version `sent_version` and contains the planned change.
pub fn is_applied(step: &Step, sent_version: u64, current: &Document) -> bool {
    if step.after.is_null() || current.version <= sent_version {
        return false;
    }

    if step.change.is_deploy() {
        let is_service = step.target.kind() == StackObject::Service.as_str();
        matches_write(step, &current.spec) || is_service && is_intact(step, &current.spec)
    } else if matches!(step.target, Target::New(StackObject::Network, _)) {
        matches_write(step, &current.spec)
    } else {
        contains_change(&step.before, &step.after, &current.spec)
    }
}

/// Returns true if a service whose `PreviousSpec` is `previous` was written exactly once since
/// `step` was planned.
///
/// If the engine accepted the step, any difference from the plan is then the engine's own doing,
/// such as a field that it does not store.
pub fn is_only_write(step: &Step, previous: Option<&Value>) -> bool {
    match (&step.target, previous) {
        (Target::New(StackObject::Service, _), None) => true,
        (Target::Service(_), Some(previous)) => same_spec(previous, &step.before),
        _ => false,
    }
}

fn object_contains_change(
    section: &Field,
    before: &Map<String, Value>,
    after: &Map<String, Value>,
    current: &Map<String, Value>,
) -> bool {
    let mut names = before.keys().chain(after.keys().filter(|name| !before.contains_key(*name)));
    names.all(|name| {
        let field = section.child(name);
        let value = |fields: &'_ Map<String, Value>| fields.get(name).cloned().unwrap_or_default();
        match (value(before), value(after), value(current)) {
            (before, after, current) if current == after || before == after => true,
            (Value::Object(b), Value::Object(a), Value::Object(n)) => {
                object_contains_change(field, &b, &a, &n)
            }
            (Value::Null, Value::Object(a), Value::Object(n)) => {
                object_contains_change(field, &Map::new(), &a, &n)
            }
            (_, after, current) if name == "Networks" => same_networks(after, &current),
            (before, after, current) => {
                same_field(field, &after, &current)
                    || field.is_unordered() && set_contains_change(field, &before, &after, &current)
            }
        }
    })
}

/// Returns true if `current` has every element that the plan added and none that it removed.
fn set_contains_change(field: &Field, before: &Value, after: &Value, current: &Value) -> bool {
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let before = items(before);
    let after = items(after);
    let current = items(current);
    let contains = |list: &[Value], item: &Value| {
        let item = Value::from(vec![item.clone()]);
        list.iter().any(|other| same_field(field, &item, &vec![other.clone()].into()))
    };
    after.iter().all(|item| contains(&current, item) || contains(&before, item))
        && before.iter().all(|item| contains(&after, item) || !contains(&current, item))
}

/// Summarizes the differences between two specs, with secrets masked. The result is empty if no
/// difference can be described.
pub fn describe_difference(after: &Value, current: &Value) -> String {
    let mut descriptions = changes(&after.to_string(), &current.to_string());
    let omitted = descriptions.len().saturating_sub(MAX_LISTED_DIFFERENCES);
    descriptions.truncate(MAX_LISTED_DIFFERENCES);
    if omitted > 0 {
        descriptions.push(format!("{omitted} more"));
    }
    descriptions.join(", ")
}

/// Compares network attachments, allowing for the engine replacing network names with IDs.
fn same_networks(mut planned: Value, current: &Value) -> bool {
    let is_id = |name: &str| name.len() == 25;
    let pairs =
        planned.as_array_mut().into_iter().flatten().zip(current.as_array().into_iter().flatten());
    for (planned, current) in pairs {
        let target = planned.get_mut("Target");
        if let Some(name) = target.filter(|name| name.as_str().is_some_and(|name| !is_id(name))) {
            *name = current["Target"].clone();
        }
    }
    same_field(Field::at("TaskTemplate.Networks"), &planned, current)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn change_is_found_despite_normalization_and_additions() {
        let cases = [
            // The engine fills in defaults for omitted fields.
            (
                json!({ "UpdateConfig": { "Order": "start-first", "Monitor": 9 } }),
                json!({ "UpdateConfig": {} }),
                json!({ "UpdateConfig": { "Order": "stop-first", "FailureAction": "pause", "MaxFailureRatio": 0 } }),
            ),
            (json!({ "Labels": { "a": "1" } }), json!({}), json!({ "Labels": {} })),
            (json!({}), json!({ "Labels": {}, "Env": [] }), json!({})),
            (
                json!({}),
                json!({ "EndpointSpec": { "Ports": [{ "TargetPort": 80 }] } }),
                json!({ "EndpointSpec": { "Ports": [{ "TargetPort": 80, "Protocol": "tcp", "PublishMode": "ingress" }] } }),
            ),
            // A network given by name, a 32-bit float, and a field that the plan doesn't touch.
            (
                json!({ "Networks": [] }),
                json!({ "Networks": [{ "Target": "front" }] }),
                json!({ "Networks": [{ "Target": "0dlb13wvfwfqelnr2qdexfkgz" }] }),
            ),
            (json!({ "R": 0 }), json!({ "R": 0.1 }), json!({ "R": 0.100_000_001_5 })),
            (json!({ "A": 1, "B": 1 }), json!({ "A": 2, "B": 1 }), json!({ "A": 2, "B": 7 })),
            // A later write added something, including to an object that the plan created.
            (Value::Null, json!({ "A": 1 }), json!({ "A": 1, "Labels": { "b": "2" } })),
            (
                json!({}),
                json!({ "Labels": { "a": "1" } }),
                json!({ "Labels": { "a": "1", "b": "2" } }),
            ),
            (
                json!({ "Env": ["A=1", "B=1"] }),
                json!({ "Env": ["A=2"] }),
                json!({ "Env": ["A=2", "C=3"] }),
            ),
        ];
        for (before, after, current) in cases {
            assert!(contains_change(&before, &after, &current), "{before} {after} {current}");
        }
    }

    #[test]
    fn deviations_from_plan_are_detected() {
        let cases = [
            (json!({ "A": 1 }), json!({ "A": 2 }), json!({ "A": 1 })),
            (json!({ "A": 1 }), json!({ "A": 2 }), json!({ "A": 3 })),
            (json!({ "A": 1 }), json!({ "A": 2 }), json!({})),
            (json!({ "A": 1 }), json!({ "A": 0 }), json!({ "A": 1 })),
            (json!({ "A": 1 }), json!({}), json!({ "A": 1 })),
            (json!({ "L": { "a": "1" } }), json!({ "L": {} }), json!({ "L": { "a": "1" } })),
            (json!({ "E": [] }), json!({ "E": ["A=1"] }), json!({ "E": ["A=2"] })),
            (json!({ "E": ["A=1", "B"] }), json!({ "E": ["B"] }), json!({ "E": ["A=1", "B"] })),
            (json!({ "O": "" }), json!({ "O": "start-first" }), json!({ "O": "stop-first" })),
            (json!({}), json!({ "Networks": [{ "Target": "front" }] }), json!({ "Networks": [] })),
            (json!({ "E": [] }), json!({ "E": ["A=1"] }), json!({ "E": ["A=1", "B"] })),
            (Value::Null, json!({ "A": 1 }), json!({ "A": 2 })),
            (Value::Null, json!({ "Labels": { "a": "1" } }), json!({ "Labels": { "a": "2" } })),
            (json!({}), json!({ "Env": ["A=1"] }), json!({ "Env": ["A=2"] })),
            (
                json!({ "Env": ["A=1"] }),
                json!({ "Env": ["B=1"] }),
                json!({ "Env": ["A=1", "B=1"] }),
            ),
            // The plan gave a network by ID, and a different network is attached.
            (
                json!({}),
                json!({ "Networks": [{ "Target": "0dlb13wvfwfqelnr2qdexfkgz" }] }),
                json!({ "Networks": [{ "Target": "1dlb13wvfwfqelnr2qdexfkgz" }] }),
            ),
            (
                json!({}),
                json!({ "EndpointSpec": { "Ports": [{ "TargetPort": 80 }] } }),
                json!({ "EndpointSpec": { "Ports": [{ "TargetPort": 80, "PublishedPort": 8080 }] } }),
            ),
        ];
        for (before, after, current) in cases {
            assert!(!contains_change(&before, &after, &current), "{before} {after} {current}");
        }
    }

    #[test]
    fn long_difference_list_is_truncated_with_count() {
        let spec = |n: u64| {
            let labels: Map<_, _> = (0..n).map(|i| (format!("l{i}"), json!("x"))).collect();
            json!({ "Name": "web", "Labels": labels })
        };
        let summary = |n| describe_difference(&spec(0), &spec(n));
        assert_eq!(summary(3).split(", ").count(), 3, "{}", summary(3));
        assert!(
            summary(25).ends_with(", 5 more") && summary(25).split(", ").count() == 21,
            "{}",
            summary(25)
        );
    }
}
