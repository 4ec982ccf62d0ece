//! Problem formatting shared by all screens: glyphs, colors, and messages shortened to fit.

use crate::{
    cluster::{Subject, Timestamp},
    config::Slot,
    triage::{Problem, Quiet, RuleId, Severity},
    ui::{app::cluster::Cluster, widget::text},
};

pub(in crate::ui) fn glyph(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "✗",
        Severity::Warning => "!",
        Severity::Advice => "·",
    }
}

pub(in crate::ui) fn slot(severity: Severity) -> Slot {
    match severity {
        Severity::Critical => Slot::Critical,
        Severity::Warning => Slot::Warn,
        Severity::Advice => Slot::Dim,
    }
}

/// Returns the color for a count that is below its target.
///
/// This is the color of the worst problem among the counted objects. If they have no problems,
/// returns `fallback`, because a normal update also stops tasks and shouldn't look like an alarm.
pub(in crate::ui) fn shortfall_color(
    cluster: &Cluster,
    is_counted: fn(&Subject) -> bool,
    fallback: Slot,
) -> Slot {
    let relevant = cluster.active_problems().filter(|problem| {
        is_counted(&problem.subject)
            || problem.related.iter().any(|related| is_counted(&related.subject))
    });
    relevant.map(|problem| problem.severity).max().map_or(fallback, slot)
}

/// Returns the color for a service count that is below its target.
pub(in crate::ui) fn service_count_color(cluster: &Cluster) -> Slot {
    shortfall_color(cluster, |s| matches!(s, Subject::Service(_) | Subject::Task(..)), Slot::Busy)
}

/// Returns the color for a node or manager count that is below its target.
pub(in crate::ui) fn node_count_color(cluster: &Cluster) -> Slot {
    shortfall_color(cluster, |s| matches!(s, Subject::Node(_) | Subject::Other), Slot::Warn)
}

/// Formats the age of a problem, prefixed with "new" if it is recent.
pub(in crate::ui) fn since(problem: &Problem, now: Timestamp) -> String {
    let since = problem.since.format_age(now);
    if problem.is_new(now) { format!("new {since}").trim_end().to_owned() } else { since }
}

/// The searchable fields, as listed when a filter matches nothing.
pub(in crate::ui) const SEARCH_FIELDS: &str =
    "state, severity, rule, cause, object, message, evidence, recent change, actions";

/// Returns the strings that a filter is matched against.
pub fn search_texts(problem: &Problem, now: Timestamp) -> Vec<&str> {
    let mut texts = vec![
        problem.severity.as_str(),
        problem.rule.as_str(),
        problem.cause.map_or("", RuleId::as_str),
        &problem.object,
        &problem.message,
        &problem.explanation,
    ];
    match problem.suppression {
        _ if problem.resolved_at.is_some() => texts.push("resolved"),
        Some(Quiet::Acknowledged) => texts.push("acked"),
        Some(Quiet::Muted(_)) => texts.push("muted"),
        None if problem.is_new(now) => texts.push("new"),
        None => {}
    }
    if let Some(silence) = &problem.silence {
        texts.extend(["silenced", &silence.author, &silence.comment]);
    }
    texts.extend(problem.evidence.iter().map(|evidence| &*evidence.text));
    texts.extend(problem.logged_error.iter().map(|error| &*error.line));
    texts.extend(problem.preceding_change.iter().map(|change| &*change.text));
    texts.extend(problem.remedies.iter().map(|(_, description)| &**description));
    texts
}

/// Returns the prefix of a problem that has come back after it was resolved.
pub(super) fn recurrence(problem: &Problem) -> &'static str {
    if problem.occurrences > 1 { "again: " } else { "" }
}

/// Returns the short form of a problem: its object name, truncated if necessary, and a summary.
pub(in crate::ui) fn short_message(problem: &Problem, width: usize) -> String {
    let times = recurrence(problem);
    let remaining = width.saturating_sub(text::width(times));
    format!(
        "{times}{}",
        join_name_and_summary(&problem.object, &problem.brief, &problem.message, remaining)
    )
}

/// Joins an object name and a summary to fit `width` columns. Returns `message` if there is no
/// summary.
pub(in crate::ui) fn join_name_and_summary(
    object: &str,
    brief: &str,
    message: &str,
    width: usize,
) -> String {
    if brief.is_empty() {
        return message.to_owned();
    }
    let remaining = width.saturating_sub(text::width(brief));
    format!("{}{brief}", text::name(object, remaining.max(MIN_NAME_WIDTH)))
}

/// The width below which an object name is not truncated to make room for the summary.
const MIN_NAME_WIDTH: usize = 20;

/// Returns a problem's full message if it fits in `width` columns, and its short form otherwise.
pub(in crate::ui) fn fit_message(problem: &Problem, width: usize) -> String {
    let message = text::clean(&problem.message).into_owned();
    if text::width(&message) <= width {
        message
    } else {
        text::clean(&join_name_and_summary(
            &problem.object,
            &problem.brief,
            &problem.message,
            width,
        ))
        .into_owned()
    }
}
