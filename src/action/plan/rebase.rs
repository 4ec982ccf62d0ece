//! Three-way merge of an edited spec with changes that someone else made in the meantime.

use serde_json::Value;

/// Applies the differences between `before` and `edited` to `now`. On a conflict, the edit wins.
pub(super) fn rebase(before: &Value, edited: &Value, now: &Value) -> Value {
    match (before, edited, now) {
        _ if before == edited || edited == now => now.clone(),
        _ if before == now => edited.clone(),
        (Value::Object(before), Value::Object(edited), Value::Object(now)) => {
            let mut merged = now.clone();
            for (key, value) in edited {
                let old = before.get(key).unwrap_or(&Value::Null);
                let found = now.get(key).unwrap_or(&Value::Null);
                if old != value {
                    merged.insert(key.clone(), rebase(old, value, found));
                }
            }
            for key in before.keys().filter(|key| !edited.contains_key(*key)) {
                merged.shift_remove(key);
            }
            merged.into()
        }
        (Value::Array(before), Value::Array(edited), Value::Array(now)) if !is_line(edited) => {
            let has = |all: &[Value], one: &Value| all.iter().any(|other| key(other) == key(one));
            let comes = |one: &&Value| !before.contains(one);
            // Keep a current element unless the user edited or removed one with the same key.
            let stays = |one: &&Value| {
                let is_edited = edited.iter().filter(comes).any(|new| key(new) == key(one));
                !is_edited && (has(edited, one) || !has(before, one))
            };
            now.iter().filter(stays).chain(edited.iter().filter(comes)).cloned().collect()
        }
        _ => edited.clone(),
    }
}

/// Returns the key that identifies a list element, such as a variable's name, a mount's target or
/// a port's target port.
fn key(one: &Value) -> String {
    if let Some(text) = one.as_str() {
        return text.split('=').next().unwrap_or_default().to_owned();
    }
    let fields = ["Target", "TargetPort", "Protocol", "PublishMode", "Name"];
    let known = fields.iter().filter_map(|field| one.get(*field)).chain(one["File"].get("Name"));
    let key = known.map(ToString::to_string).collect::<Vec<_>>().join(" ");
    if key.is_empty() { one.to_string() } else { key }
}

/// Returns true if the list looks like a command line, which can't be merged element by element.
/// In a list of variables, by contrast, every element has the form `NAME=value`.
fn is_line(words: &[Value]) -> bool {
    words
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
        let mut now = before.clone();
        now["T"]["Image"] = "x:2".into();
        now["T"]["Env"] = json!(["A=1", "N=5"]);
        now["Ports"] = json!([{ "TargetPort": 2 }]);
        now["Replicas"] = 3.into();
        assert_eq!(
            rebase(&before, &edited, &now),
            json!({ "Labels": { "a": "1", "team": "hive" },
                "T": { "Image": "x:2", "Env": ["N=5", "A=2"], "Args": ["run", "-x"] },
                "Ports": [{ "TargetPort": 2 }], "Replicas": 3 })
        );
        // When both sides change the same variable, only the edited value remains.
        now["T"]["Env"] = json!(["A=7", "K=v"]);
        assert_eq!(rebase(&before, &edited, &now)["T"]["Env"], json!(["K=v", "A=2"]));
    }
}
