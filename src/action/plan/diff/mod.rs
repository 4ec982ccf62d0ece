//! Diffs of two specs and of two texts.

mod by_field;

use std::time::Duration;

use serde_json::Value;
use similar::{ChangeTag, TextDiff};

use super::{
    Step,
    mask::{collect_secrets, mask_document, mask_known_in_document},
    yaml::to_yaml,
};
use crate::cluster::SECRET_PLACEHOLDER;

/// Lines shown around a change in a text.
const CONTEXT: usize = 2;

/// Kind of a line in a diff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// Unchanged, shown for orientation.
    Same,
    /// Goes.
    Old,
    /// Comes.
    New,
    /// A heading that locates the lines below it: the path of a field, or a line number.
    Gap,
}

/// A line of a diff.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiffLine {
    /// Its kind.
    pub mark: Mark,
    /// The line.
    pub text: String,
}

/// Returns the changed fields of two specs for display, with units and with secrets masked.
pub fn specs(before: &Value, after: &Value) -> Vec<DiffLine> {
    let (before, after) = masked(before, after);
    by_field::diff(before, after)
}

impl Step {
    /// Returns the changed lines of the spec's YAML, prefixed with `-` or `+`, with secrets masked.
    ///
    /// The audit file stores these lines, and recovery from an interrupted write searches the
    /// current spec for them. They therefore keep their indentation and the engine's raw numbers.
    pub(in crate::action) fn audit_diff(&self) -> Vec<String> {
        // A deploy records no diff for the objects that it creates or removes.
        if self.diff.is_empty() {
            return Vec::new();
        }
        let (before, after) = masked(&self.before, &self.after);
        let signed = |line: DiffLine| match line.mark {
            Mark::Old => Some(format!("-{}", line.text)),
            Mark::New => Some(format!("+{}", line.text)),
            Mark::Same | Mark::Gap => None,
        };
        all_lines(&to_yaml(&before), &to_yaml(&after)).into_iter().filter_map(signed).collect()
    }
}

/// Two specs with their secrets masked; a changed one says so.
pub(super) fn masked(before: &Value, after: &Value) -> (Value, Value) {
    let (mut hidden_before, mut hidden_after) = (before.clone(), after.clone());
    let secrets = collect_secrets(before, after);
    for hidden in [&mut hidden_before, &mut hidden_after] {
        mask_document(hidden);
        mask_known_in_document(hidden, &secrets);
    }
    mark_changed_secrets(before, after, &hidden_before, &mut hidden_after);
    (hidden_before, hidden_after)
}

/// Returns the changes between two texts with a few lines of context.
///
/// The diff may not be minimal if finding the minimal one takes longer than `timeout`.
pub fn texts(old: &str, new: &str, timeout: Duration) -> Vec<DiffLine> {
    let diff = TextDiff::configure().timeout(timeout).diff_lines(old, new);
    let mut lines = Vec::new();
    for group in diff.grouped_ops(CONTEXT) {
        let first = group.first().map_or(0, |op| op.old_range().start);
        if first > 0 {
            lines.push(DiffLine { mark: Mark::Gap, text: format!("line {}", first + 1) });
        }
        for change in group.iter().flat_map(|op| diff.iter_changes(op)) {
            let mut line = diff_line(&change);
            if line.mark != Mark::Same && change.missing_newline() {
                line.text += " (no newline at the end)";
            }
            lines.push(line);
        }
    }
    lines
}

/// Returns every line of both texts, including the unchanged ones.
fn all_lines(old: &str, new: &str) -> Vec<DiffLine> {
    TextDiff::from_lines(old, new).iter_all_changes().map(|change| diff_line(&change)).collect()
}

fn diff_line(change: &similar::Change<&str>) -> DiffLine {
    let mark = match change.tag() {
        ChangeTag::Equal => Mark::Same,
        ChangeTag::Delete => Mark::Old,
        ChangeTag::Insert => Mark::New,
    };
    DiffLine { mark, text: change.value().trim_end_matches('\n').to_owned() }
}

/// Where a masked value differs from the one before, says so: else the diff would hide the change.
fn mark_changed_secrets(old: &Value, new: &Value, old_shown: &Value, new_shown: &mut Value) {
    match (old, new, old_shown, new_shown) {
        (Value::Object(o), Value::Object(n), Value::Object(os), Value::Object(ns)) => {
            for (key, shown) in ns.iter_mut() {
                if let (Some(o), Some(n), Some(os)) = (o.get(key), n.get(key), os.get(key)) {
                    mark_changed_secrets(o, n, os, shown);
                }
            }
        }
        (Value::Array(o), Value::Array(n), Value::Array(os), Value::Array(ns)) => {
            for (i, (n, shown)) in n.iter().zip(ns.iter_mut()).enumerate() {
                let stayed = os.get(i).is_some_and(|old| old == shown);
                let (Some(text), false) = (shown.as_str(), stayed) else {
                    if let (Some(o), Some(os)) = (o.get(i), os.get(i)) {
                        mark_changed_secrets(o, n, os, shown);
                    }
                    continue;
                };
                // A secret that only moved in the list, or that is new, has not changed.
                if text.contains(SECRET_PLACEHOLDER) && os.contains(shown) && !o.contains(n) {
                    *shown = format!("{text} (changed)").into();
                }
            }
        }
        (Value::String(o), Value::String(n), Value::String(os), Value::String(shown))
            if o != n && os == shown && shown.contains(SECRET_PLACEHOLDER) =>
        {
            *shown += " (changed)";
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_changed_secret_is_told_wherever_it_stands() {
        let volume = |password: &str| json!({ "Mounts": [{ "Options": { "o": format!("username=u,password={password},rw") } }] });
        let args = |a: &str, b: &str| json!({ "Args": ["--token", a, "--secret", b] });
        for (before, after, changed) in [
            (volume("x"), volume("y"), 1),
            (args("x", "y"), args("y", "x"), 2),
            (args("x", "y"), args("x", "y"), 0),
        ] {
            let lines = specs(&before, &after);
            let told = lines.iter().filter(|line| line.text.contains("(changed)")).count();
            assert_eq!(told, changed, "{lines:?}");
        }
    }

    #[test]
    fn a_secret_is_marked_where_it_changed_and_not_where_it_moved() {
        let marked = |before: Value, after: Value| {
            let lines = specs(&json!({ "Env": before }), &json!({ "Env": after }));
            lines.iter().filter(|line| line.text.ends_with("(changed)")).count()
        };
        let (old, new) = ("DB_PASSWORD=old", "DB_PASSWORD=new");
        assert_eq!(marked(json!([old, "A=1"]), json!([new, "A=1"])), 1);
        assert_eq!(marked(json!(["A=1", old]), json!([old, "A=1", "B=2"])), 0, "it only moved");
    }
}
