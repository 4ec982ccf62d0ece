//! Diffs of two specs and of two texts.

mod by_field;

use std::time::{Duration, Instant};

use serde_json::Value;
use similar::{
    ChangeTag, DiffOp, DiffableStr,
    algorithms::{Capture, Compact, Replace, myers},
    group_diff_ops,
};
use skep_cluster::{SECRET_PLACEHOLDER, spec::items};

use super::{
    mask::{collect_secrets, mask_document, mask_known_in_document},
    yaml::to_yaml,
};

/// The number of unchanged lines shown around a change in a text.
const CONTEXT_LINES: usize = 2;

/// The kind of a line in a diff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// An unchanged line, shown for context.
    Same,
    /// A removed line.
    Old,
    /// An added line.
    New,
    /// A heading that locates the lines below it: the path of a field, or a line number.
    Gap,
}

/// A line of a diff.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiffLine {
    pub mark: Mark,
    pub text: String,
}

/// Returns the changed fields of two specs for display, with units and with secrets masked.
pub fn specs(before: &Value, after: &Value) -> Vec<DiffLine> {
    let (before, after) = masked(before, after);
    by_field::diff(before, after)
}

/// Returns the changed lines of the specs' YAML, prefixed with `-` or `+`, with secrets masked.
///
/// The audit file stores these lines, and recovery from an interrupted write searches the current
/// spec for them. They therefore keep their indentation and the engine's raw numbers.
pub fn audit_lines(before: &Value, after: &Value) -> Vec<String> {
    let (before, after) = masked(before, after);
    let signed = |line: DiffLine| match line.mark {
        Mark::Old => Some(format!("-{}", line.text)),
        Mark::New => Some(format!("+{}", line.text)),
        Mark::Same | Mark::Gap => None,
    };
    all_lines(&to_yaml(&before), &to_yaml(&after)).into_iter().filter_map(signed).collect()
}

/// Masks the secrets in two specs, and marks those that changed.
pub fn masked(before: &Value, after: &Value) -> (Value, Value) {
    let mut masked_before = before.clone();
    let mut masked_after = after.clone();
    let secrets = collect_secrets(before, after);
    for spec in [&mut masked_before, &mut masked_after] {
        mask_document(spec);
        mask_known_in_document(spec, &secrets);
    }
    mark_changed_secrets(before, after, &masked_before, &mut masked_after);
    (masked_before, masked_after)
}

/// Returns the changes between two texts with a few lines of context.
///
/// The diff may not be minimal if finding the minimal one takes longer than `timeout`.
pub fn texts(old: &str, new: &str, timeout: Duration) -> Vec<DiffLine> {
    let old = old.tokenize_lines();
    let new = new.tokenize_lines();
    let edits = edits(&old, &new, Instant::now().checked_add(timeout));
    let mut lines = Vec::new();
    for group in group_diff_ops(edits, CONTEXT_LINES) {
        let first = group.first().map_or(0, |op| op.old_range().start);
        if first > 0 {
            lines.push(DiffLine { mark: Mark::Gap, text: format!("line {}", first + 1) });
        }
        for change in group.iter().flat_map(|op| op.iter_changes(&old, &new)) {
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
    let old = old.tokenize_lines();
    let new = new.tokenize_lines();
    let edits = edits(&old, &new, None);
    let changes = edits.iter().flat_map(|op| op.iter_changes(&old, &new));
    changes.map(|change| diff_line(&change)).collect()
}

/// Returns the operations that turn `old` into `new`.
///
/// This names one algorithm and one type, because `similar`'s shortcuts compile all of its
/// algorithms for several types, which takes a noticeable part of the build time.
fn edits<'t>(old: &[&'t str], new: &[&'t str], deadline: Option<Instant>) -> Vec<DiffOp> {
    let mut hook = Compact::new(Replace::new(Capture::new()), old, new);
    let Ok(()) = myers::diff_deadline(&mut hook, old, 0..old.len(), new, 0..new.len(), deadline);
    hook.into_inner().into_inner().into_ops()
}

fn diff_line(change: &similar::Change<&str>) -> DiffLine {
    let mark = match change.tag() {
        ChangeTag::Equal => Mark::Same,
        ChangeTag::Delete => Mark::Old,
        ChangeTag::Insert => Mark::New,
    };
    DiffLine { mark, text: change.value().trim_end_matches('\n').to_owned() }
}

/// Appends `(changed)` to each masked value whose secret changed. The diff would otherwise miss it.
pub fn mark_changed_secrets(old: &Value, new: &Value, old_masked: &Value, new_masked: &mut Value) {
    match (old_masked, new_masked) {
        (Value::Object(old_masked), Value::Object(new_masked)) => {
            for (key, masked) in new_masked {
                if let Some(old_masked) = old_masked.get(key) {
                    mark_changed_secrets(&old[key], &new[key], old_masked, masked);
                }
            }
        }
        (Value::Array(old_masked), Value::Array(new_masked)) => {
            for (index, masked) in new_masked.iter_mut().enumerate() {
                let old_item = old_masked.get(index);
                if let Some(text) = masked.as_str().filter(|_| old_item != Some(masked)) {
                    // A secret that only moved in the list, or that is new, has not changed.
                    let is_changed =
                        old_masked.contains(masked) && !items(old).contains(&new[index]);
                    if is_changed && text.contains(SECRET_PLACEHOLDER) {
                        *masked = format!("{text} (changed)").into();
                    }
                } else if let Some(old_item) = old_item {
                    mark_changed_secrets(&old[index], &new[index], old_item, masked);
                }
            }
        }
        (Value::String(old_masked), Value::String(masked))
            if old != new && old_masked == masked && masked.contains(SECRET_PLACEHOLDER) =>
        {
            *masked += " (changed)";
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changed_secret_is_marked_in_options_and_arguments() {
        let volume = |password: &str| json!({ "Mounts": [{ "Options": { "o": format!("username=u,password={password},rw") } }] });
        let args = |a: &str, b: &str| json!({ "Args": ["--token", a, "--secret", b] });
        for (before, after, changed) in [
            (volume("x"), volume("y"), 1),
            (args("x", "y"), args("y", "x"), 2),
            (args("x", "y"), args("x", "y"), 0),
        ] {
            let lines = specs(&before, &after);
            let marked = lines.iter().filter(|line| line.text.contains("(changed)")).count();
            assert_eq!(marked, changed, "{lines:?}");
        }
    }

    #[test]
    fn secret_that_only_moved_is_not_marked() {
        let marked = |before: Value, after: Value| {
            let lines = specs(&json!({ "Env": before }), &json!({ "Env": after }));
            lines.iter().filter(|line| line.text.ends_with("(changed)")).count()
        };
        let old = "DB_PASSWORD=old";
        let new = "DB_PASSWORD=new";
        assert_eq!(marked(json!([old, "A=1"]), json!([new, "A=1"])), 1);
        assert_eq!(marked(json!(["A=1", old]), json!([old, "A=1", "B=2"])), 0, "it only moved");
    }
}
