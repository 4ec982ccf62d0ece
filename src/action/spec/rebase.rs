//! Three-way merge of an edited spec with changes that someone else made in the meantime.

use serde_json::Value;
use skep_cluster::spec::{Element, Field, Kind};

/// Applies the differences between `before` and `edited` to `current`.
/// On a conflict, the edit wins.
pub fn rebase(before: &Value, edited: &Value, current: &Value) -> Value {
    rebase_field(Field::root(), before, edited, current)
}

/// Like [`rebase`], for the values of one field.
pub fn rebase_field(field: &Field, before: &Value, edited: &Value, current: &Value) -> Value {
    match (before, edited, current) {
        _ if before == edited || edited == current => current.clone(),
        _ if before == current => edited.clone(),
        (Value::Object(before), Value::Object(edited), Value::Object(current)) => {
            let mut merged = current.clone();
            for (key, value) in edited {
                let old = before.get(key).unwrap_or(&Value::Null);
                let current_value = current.get(key).unwrap_or(&Value::Null);
                if old != value {
                    merged.insert(
                        key.clone(),
                        rebase_field(field.child(key), old, value, current_value),
                    );
                }
            }
            for key in before.keys().filter(|key| !edited.contains_key(*key)) {
                merged.shift_remove(key);
            }
            merged.into()
        }
        (Value::Array(before), Value::Array(edited), Value::Array(current)) => {
            let element = match field.kind {
                Kind::List(element) if !matches!(element, Element::Plain | Element::Platform) => {
                    element
                }
                // A command line, DNS servers and an image's platforms only make sense as a whole.
                _ => return edited.clone().into(),
            };
            let key = |item: &Value| element.identity(item);
            let contains_key =
                |items: &[Value], item: &Value| items.iter().any(|other| key(other) == key(item));
            let is_new = |item: &&Value| !before.contains(item);
            // Keep a current element unless the user edited or removed one with the same key.
            let is_retained = |item: &&Value| {
                if before.contains(item) {
                    return edited.contains(item);
                }
                let is_edited = edited.iter().filter(is_new).any(|new| key(new) == key(item));
                !is_edited && (contains_key(edited, item) || !contains_key(before, item))
            };
            current
                .iter()
                .filter(is_retained)
                .chain(edited.iter().filter(is_new))
                .cloned()
                .collect()
        }
        _ => edited.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn spec(container: Value, ports: &[u64], replicas: u64) -> Value {
        let ports: Vec<Value> = ports.iter().map(|port| json!({ "TargetPort": port })).collect();
        json!({ "TaskTemplate": { "ContainerSpec": container }, "EndpointSpec": { "Ports": ports },
            "Mode": { "Replicated": { "Replicas": replicas } } })
    }

    #[test]
    fn rebase_preserves_concurrent_changes() {
        let container = |image: &str, env: [&str; 2], args: &[&str], labels: &Value| json!({ "Image": image, "Env": env, "Args": args, "Labels": labels });
        let one = json!({ "a": "1" });
        let two = json!({ "a": "1", "team": "hive" });
        let before = spec(container("x:1", ["A=1", "K=v"], &["run"], &one), &[1, 2], 1);
        let edited = spec(container("x:1", ["A=2", "K=v"], &["run", "-x"], &two), &[1, 2], 1);
        let current = |env| spec(container("x:2", env, &["run"], &one), &[2], 3);
        let merged = |env| spec(container("x:2", env, &["run", "-x"], &two), &[2], 3);
        assert_eq!(rebase(&before, &edited, &current(["A=1", "N=5"])), merged(["N=5", "A=2"]));
        // When both sides change the same variable, only the edited value remains.
        assert_eq!(rebase(&before, &edited, &current(["A=7", "K=v"])), merged(["K=v", "A=2"]));
    }

    #[test]
    fn field_type_decides_whether_a_list_is_merged() {
        let merged = |name: &str| {
            let with = |items: &[&str]| spec(json!({ name: items }), &[], 1);
            let merged = rebase(&with(&["a=1"]), &with(&["a=2", "d"]), &with(&["a=1", "b=1"]));
            merged["TaskTemplate"]["ContainerSpec"][name].clone()
        };
        assert_eq!(merged("Env"), json!(["b=1", "a=2", "d"]));
        assert_eq!(merged("Args"), json!(["a=2", "d"]));
    }

    #[test]
    fn added_constraint_keeps_other_constraints_on_the_same_key() {
        let excluding = |hosts: &[&str]| {
            let constraints: Vec<_> = hosts.iter().map(|h| format!("node.hostname!={h}")).collect();
            json!({ "TaskTemplate": { "Placement": { "Constraints": constraints } } })
        };
        let merged = rebase(&excluding(&["a"]), &excluding(&["a", "b"]), &excluding(&["a", "c"]));
        assert_eq!(merged, excluding(&["a", "c", "b"]));
    }
}
