//! Three-way merge of an edited spec with changes that someone else made in the meantime.

use serde_json::Value;

/// Applies the differences between `before` and `edited` to `current`. On a conflict, the edit wins.
pub(super) fn rebase(before: &Value, edited: &Value, current: &Value) -> Value {
    match (before, edited, current) {
        _ if before == edited || edited == current => current.clone(),
        _ if before == current => edited.clone(),
        (Value::Object(before), Value::Object(edited), Value::Object(current)) => {
            let mut merged = current.clone();
            for (key, value) in edited {
                let old = before.get(key).unwrap_or(&Value::Null);
                let current_value = current.get(key).unwrap_or(&Value::Null);
                if old != value {
                    merged.insert(key.clone(), rebase(old, value, current_value));
                }
            }
            for key in before.keys().filter(|key| !edited.contains_key(*key)) {
                merged.shift_remove(key);
            }
            merged.into()
        }
        (Value::Array(before), Value::Array(edited), Value::Array(current))
            if !is_command_line(edited) =>
        {
            let contains_key =
                |items: &[Value], item: &Value| items.iter().any(|other| key(other) == key(item));
            let is_new = |item: &&Value| !before.contains(item);
            // Keep a current element unless the user edited or removed one with the same key.
            let is_retained = |item: &&Value| {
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

/// Returns the key that identifies a list element, such as a variable's name, a mount's target or
/// a port's target port.
fn key(item: &Value) -> String {
    if let Some(text) = item.as_str() {
        return text.split('=').next().unwrap_or_default().to_owned();
    }
    let fields = ["Target", "TargetPort", "Protocol", "PublishMode", "Name"];
    let values = fields.iter().filter_map(|field| item.get(*field)).chain(item["File"].get("Name"));
    let key = values.map(ToString::to_string).collect::<Vec<_>>().join(" ");
    if key.is_empty() { item.to_string() } else { key }
}

/// Returns true if the list looks like a command line, which can't be merged element by element.
/// In a list of variables, by contrast, every element has the form `NAME=value`.
fn is_command_line(items: &[Value]) -> bool {
    items
        .iter()
        .any(|word| word.as_str().is_some_and(|word| !word.contains('=') || word.starts_with('-')))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rebase_preserves_concurrent_changes() {
        let before = json!({ "Labels": { "a": "1" }, "T": { "Image": "x:1", "Env": ["A=1", "K=v"], "Args": ["run"] },
            "Ports": [{ "TargetPort": 1 }, { "TargetPort": 2 }], "Replicas": 1 });
        let mut edited = before.clone();
        edited["Labels"]["team"] = "hive".into();
        edited["T"]["Env"] = json!(["A=2", "K=v"]);
        edited["T"]["Args"] = json!(["run", "-x"]);
        let mut current = before.clone();
        current["T"]["Image"] = "x:2".into();
        current["T"]["Env"] = json!(["A=1", "N=5"]);
        current["Ports"] = json!([{ "TargetPort": 2 }]);
        current["Replicas"] = 3.into();
        assert_eq!(
            rebase(&before, &edited, &current),
            json!({ "Labels": { "a": "1", "team": "hive" },
                "T": { "Image": "x:2", "Env": ["N=5", "A=2"], "Args": ["run", "-x"] },
                "Ports": [{ "TargetPort": 2 }], "Replicas": 3 })
        );
        // When both sides change the same variable, only the edited value remains.
        current["T"]["Env"] = json!(["A=7", "K=v"]);
        assert_eq!(rebase(&before, &edited, &current)["T"]["Env"], json!(["K=v", "A=2"]));
    }
}
