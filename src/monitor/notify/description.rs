//! Describes notices in plain text that fits a receiver's size limit.

use skep_base::{
    sort::SharedSort,
    text::{format_duration, truncate_middle},
};
use skep_cluster::logs::crash_reason;

use super::alert::Notice;

/// The number of alerts that the text of a message describes.
const MAX_DESCRIBED: usize = 5;
/// The number of names in each row of the list of services and sites that are down.
const NAMES_PER_ROW: usize = 5;
/// The maximum length of the marker that [`truncate_middle`] adds.
const TRUNCATION_MARKER_BYTES: usize = 30;

/// How long a part of a description is retained when the text is too long.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Background,
    Detail,
    Cause,
    FirstCommand,
    Essential,
}

/// Describes one notice in full.
pub(super) fn describe(notice: &Notice) -> String {
    let lines: Vec<String> = parts(notice).into_iter().map(|(_, text)| text).collect();
    lines.join("\n")
}

/// Describes the worst notices in at most `max_bytes`, after applying `escape`. The least important
/// lines are left out first, so that the commands stay whole.
pub(super) fn summarize(
    notices: &[Notice],
    max_bytes: usize,
    escape: fn(&str) -> String,
) -> String {
    let mut worst_first: Vec<&Notice> = notices.iter().collect();
    worst_first.shared_sort_by_key(|notice| std::cmp::Reverse(notice.alert.severity));
    let mut lines = Vec::new();
    for notice in worst_first.into_iter().take(MAX_DESCRIBED) {
        if !lines.is_empty() {
            lines.push((Priority::Essential, String::new()));
        }
        lines.extend(parts(notice).into_iter().map(|(priority, text)| (priority, escape(&text))));
    }
    if notices.len() > MAX_DESCRIBED {
        lines.push((Priority::Essential, format!("\nAnd {} more.", notices.len() - MAX_DESCRIBED)));
    }
    while lines.iter().map(|(_, text)| text.len() + 1).sum::<usize>() > max_bytes {
        let least = lines.iter().enumerate().rev().min_by_key(|(_, (priority, _))| *priority);
        match least {
            Some((index, (priority, _))) if *priority < Priority::Essential => lines.remove(index),
            _ => break,
        };
    }
    let text = lines.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("\n");
    if text.len() > max_bytes {
        truncate_middle(&text, max_bytes.saturating_sub(TRUNCATION_MARKER_BYTES)).into()
    } else {
        text
    }
}

fn parts(notice: &Notice) -> Vec<(Priority, String)> {
    use Priority::{Background, Cause, Detail, Essential, FirstCommand};
    let alert = &notice.alert;
    // An unknown start time is no later than the alert.
    let since = alert.since.unwrap_or(notice.opened_at).format_date_time();
    let bound = if alert.is_since_exact { "" } else { " or earlier" };
    let mut parts = vec![
        (Essential, alert.message.to_string()),
        (Essential, format!("Started at {since}{bound}.")),
    ];
    if let Some(at) = notice.resolved_at {
        let time = at.format_date_time();
        let duration = format_duration(notice.opened_at.age(at));
        parts.push((Essential, format!("Resolved at {time}, {duration} after the alert.")));
        parts.extend(notice.remaining.iter().map(|text| (Cause, format!("Remaining: {text}"))));
        if !notice.still_open.is_empty() {
            let objects = notice.still_open.join(", ");
            parts.push((Cause, format!("Other alerts are still open: {objects}")));
        }
        return parts;
    }
    for (index, names) in alert.down.chunks(NAMES_PER_ROW).enumerate() {
        let names = names.join(", ");
        // The count shows if later rows have been left out.
        parts.push(match index {
            0 => (Essential, format!("Down ({}): {names}", alert.down.len())),
            _ => (Cause, format!("  {names}")),
        });
    }
    // An update that only names further objects has the same message as before.
    if let Some(previous) = notice
        .previous
        .as_ref()
        .filter(|previous| previous.message != alert.message || previous.severity != alert.severity)
    {
        let severity = previous.severity.as_str();
        parts.push((Cause, format!("Previously ({severity}): {}", previous.message)));
    }
    if !alert.explanation.is_empty() {
        parts.push((Cause, alert.explanation.to_string()));
    }
    if let Some((at, change)) = &alert.preceding_change {
        parts.push((Cause, format!("Changed before: {change} ({})", at.format_date_time())));
    }
    parts.extend(alert.related.iter().map(|message| (Background, format!("Related: {message}"))));
    let first_command = alert.steps().position(|(_, command)| command.is_some());
    for (index, (step, command)) in alert.steps().enumerate() {
        let priority = if Some(index) == first_command { FirstCommand } else { Detail };
        let command = command.map(|command| format!("\n  {command}")).unwrap_or_default();
        parts.push((priority, format!("Next step: {step}{command}")));
    }
    if notice.is_flapping {
        let text = "This problem keeps returning. It stays open until it is stable.";
        parts.push((Detail, text.to_owned()));
    }
    let reason = crash_reason(&Vec::from_iter(alert.logs.iter().map(|line| &**line)));
    let most_telling = reason.map_or(alert.logs.len().saturating_sub(1), |(index, _)| index);
    for (index, line) in alert.logs.iter().enumerate() {
        let priority = if index == most_telling { Cause } else { Background };
        parts.push((priority, format!("Log: {line}")));
    }
    parts
}
