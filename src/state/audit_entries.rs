//! Converts lines of the audit file into timeline entries.

use std::collections::HashSet;

use serde_json::Value;
use skep_cluster::{AuditResult, Entry, EntryCategory, EntryLevel, Subject, Timestamp};

/// Returns one timeline entry for each write in a Swarm's audit lines.
pub(super) fn timeline_entries(lines: impl Iterator<Item = Value>) -> Vec<Entry> {
    latest_per_write(lines).iter().filter_map(action).collect()
}

/// Returns the latest audit line for each write, dated to when the write was sent. The outcome may
/// have been recorded as much as a day later.
fn latest_per_write(lines: impl Iterator<Item = Value>) -> Vec<Value> {
    let mut writes: Vec<Value> = Vec::new();
    for mut line in lines {
        // If the response was lost, a later line records the outcome.
        match writes.iter().rposition(|a| is_pending(a) && is_result_of(a, &line)) {
            Some(index) => {
                if let (Some(fields), Some(at)) = (line.as_object_mut(), writes[index].get("at")) {
                    fields.insert("at".into(), at.clone());
                }
                writes[index] = line;
            }
            None => writes.push(line),
        }
    }
    writes
}

/// Returns the writes whose outcome is unknown but can still be determined, because their object
/// has not been written to or read back since.
pub(super) fn unresolved_writes(lines: impl Iterator<Item = Value>) -> Vec<Value> {
    let mut seen_objects = HashSet::new();
    let mut is_last = |line: &Value| {
        object(line).is_some_and(|(kind, _)| seen_objects.insert((kind, line[kind].to_string())))
    };
    let writes = latest_per_write(lines)
        .into_iter()
        .filter(|line| !is_in_container(line) && !is_cleanup(line));
    writes
        .rev()
        .filter(|line| is_last(line) && is_pending(line) && line["read_back"] != true)
        .collect()
}

/// Returns true if `line` records the removal of an image or a volume. Such a line names a node,
/// but doesn't change the node's spec.
fn is_cleanup(line: &Value) -> bool {
    line["image_id"].is_string() || line["volume"].is_string()
}

/// Returns true if `line` records a shell, a copy or a restart. Such a line names the node of a
/// task's container, but doesn't change the node's spec.
fn is_in_container(line: &Value) -> bool {
    line["action"] == "shell" || line["task_id"].is_string()
}

fn is_pending(line: &Value) -> bool {
    AuditResult::of_line(line).is_some_and(AuditResult::is_pending)
}

/// Returns true if `line` records the result of the write in `sent`.
fn is_result_of(sent: &Value, line: &Value) -> bool {
    if AuditResult::of_line(line) == Some(AuditResult::Sent) {
        return false;
    }
    let keys = ["who", "command", "version", "node_id", "service", "network", "secret", "config"];
    keys.iter().all(|key| sent[key] == line[key])
}

/// Returns the kind of object that a line refers to, which is also the JSON key of its name, and
/// the timeline subject.
fn object(line: &Value) -> Option<(&'static str, Subject)> {
    let kinds = ["node", "network", "secret", "config", "service"];
    let kind = kinds.into_iter().find(|kind| line[*kind].is_string())?;
    let id = line[format!("{kind}_id")].as_str().unwrap_or_default();
    let subject = match kind {
        "node" => Subject::Node(id.into()),
        "network" => Subject::Network(id.into()),
        "secret" => Subject::Secret(id.into()),
        "config" => Subject::Config(id.into()),
        _ => Subject::Service(id.into()),
    };
    Some((kind, subject))
}

/// Converts an audit line into a timeline entry.
fn action(line: &Value) -> Option<Entry> {
    let text = |key: &str| line[key].as_str().unwrap_or_default();
    let at = Timestamp::parse(text("at"))?;
    let user = text("who");
    if is_in_container(line) {
        return Some(shell_entry(line, Timestamp::parse(text("began")).unwrap_or(at)));
    }
    let (kind, subject) = object(line)?;
    // The stored action is worded to precede a name, which the timeline shows separately.
    let action_name = match text("action") {
        "update image of" => "update image",
        action_name => action_name,
    };
    let outcome = match AuditResult::of_line(line) {
        Some(AuditResult::Applied) => String::new(),
        Some(AuditResult::Sent) => " (sent, result unknown)".into(),
        _ => result_suffix(line),
    };
    // Every write of a deploy has the same command, so name its effect on the object instead.
    let is_applied_deploy = action_name == "deploy" && outcome.is_empty();
    let detail = match &line[format!("{kind}_id")] {
        _ if !is_applied_deploy => text("command").to_owned(),
        Value::Null => format!("{kind} created"),
        _ => format!("{kind} written"),
    };
    Some(Entry {
        seq: 0,
        kept: true,
        at,
        kind: "action".into(),
        name: text(kind).into(),
        text: format!("{action_name}{outcome}: {detail}").into(),
        subject,
        gravity: EntryLevel::Note,
        meaning: if is_cleanup(line) { EntryCategory::Other } else { EntryCategory::Action },
        who: Some(user).filter(|user| !user.is_empty()).map(Into::into),
        state: None,
    })
}

/// Converts the audit line of an action on a task's container into a timeline entry. Such an action
/// changes no spec, but it may explain a later change.
fn shell_entry(line: &Value, at: Timestamp) -> Entry {
    let text = |key: &str| line[key].as_str().unwrap_or_default();
    let node = text("node");
    let command = text("command");
    let user = text("who");
    let outcome = match (line["exit"].as_i64(), AuditResult::of_line(line)) {
        (Some(code), _) => format!(" (exit {code})"),
        (None, Some(AuditResult::Sent)) => " (result unknown)".into(),
        (None, Some(AuditResult::Applied)) => String::new(),
        (None, _) => result_suffix(line),
    };
    let subject = Subject::Task(text("task_id").into(), text("service_id").into());
    Entry {
        seq: 0,
        kept: true,
        at,
        kind: "action".into(),
        name: text("task").into(),
        text: format!("{} on {node}{outcome}: {command}", text("action")).into(),
        subject,
        gravity: EntryLevel::Note,
        meaning: EntryCategory::Other,
        who: Some(user).filter(|user| !user.is_empty()).map(Into::into),
        state: None,
    }
}

/// Formats the result of `line` as ` (conflict)`. A value from a newer skep is shown as stored.
fn result_suffix(line: &Value) -> String {
    match (AuditResult::of_line(line), line["result"].as_str()) {
        (Some(result), _) => format!(" ({result})"),
        (None, None | Some("")) => String::new(),
        (None, Some(stored)) => format!(" ({stored})"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn later_result_replaces_an_unknown_outcome() {
        let line = |result: &str| {
            json!({ "at": "2026-12-23T07:00:00Z", "action": "scale", "command": "docker service scale web=3",
                "service": "web", "service_id": "w", "version": 7, "result": result })
        };
        let texts = |results: &[&str]| {
            let entries = timeline_entries(results.iter().map(|result| line(result)));
            entries.iter().map(|entry| entry.text.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(texts(&["sent", "unknown"]), ["scale (unknown): docker service scale web=3"]);
        assert_eq!(texts(&["sent", "unknown", "taken"]), ["scale: docker service scale web=3"]);
        assert_eq!(texts(&["sent", "taken", "sent", "taken"]).len(), 2);
    }

    #[test]
    fn interrupted_image_removal_is_not_mistaken_for_a_node_update() {
        let line = json!({ "at": "2026-12-23T07:00:00Z", "action": "remove image", "result": "sent",
            "command": "docker image rm sha256:ab", "node": "n1", "node_id": "n", "image_id": "sha256:ab" });
        assert!(unresolved_writes(std::iter::once(line.clone())).is_empty());
        assert_eq!(timeline_entries(std::iter::once(line))[0].meaning, EntryCategory::Other);
    }

    /// If skep is killed, the outcome is appended at the next start, after any lines
    /// from other users.
    #[test]
    fn write_is_dated_to_when_it_was_sent() {
        let line = |at: &str, replicas: usize, result: &str| {
            json!({ "at": at, "action": "scale", "command": format!("docker service scale web={replicas}"),
                "service": "web", "service_id": "w", "version": replicas, "result": result })
        };
        let sent = "2026-12-23T07:00:00Z";
        let next_day = "2026-12-24T06:00:00Z";
        let others = (100..200).map(|replicas| line(next_day, replicas, "taken"));
        let lines = std::iter::once(line(sent, 2, "sent")).chain(others);
        let entries = timeline_entries(lines.chain([line(next_day, 2, "taken")]));
        assert_eq!(entries.len(), 101);
        assert_eq!(entries[0].text.as_ref(), "scale: docker service scale web=2");
        assert_eq!(Some(entries[0].at), Timestamp::parse(sent));
    }
}
