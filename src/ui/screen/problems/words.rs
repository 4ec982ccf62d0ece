//! Problem formatting shared by all screens: glyphs, colors, and messages shortened to fit.

use crate::{
    cluster::{Subject, Timestamp},
    config::Slot,
    triage::{Problem, Quiet, Severity},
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
/// returns `otherwise`, because a normal update also stops tasks and shouldn't look like an alarm.
pub(in crate::ui) fn concern(
    cluster: &Cluster,
    counts: fn(&Subject) -> bool,
    otherwise: Slot,
) -> Slot {
    let about = cluster.loud().filter(|problem| {
        counts(&problem.subject) || problem.folded.iter().any(|folded| counts(&folded.subject))
    });
    about.map(|problem| problem.severity).max().map_or(otherwise, slot)
}

/// Returns the color for a service count that is below its target.
pub(in crate::ui) fn of_services(cluster: &Cluster) -> Slot {
    concern(cluster, |s| matches!(s, Subject::Service(_) | Subject::Task(..)), Slot::Busy)
}

/// Returns the color for a node or manager count that is below its target.
pub(in crate::ui) fn of_nodes(cluster: &Cluster) -> Slot {
    concern(cluster, |s| matches!(s, Subject::Node(_) | Subject::Other), Slot::Warn)
}

/// Formats the age of a problem, prefixed with "new" if it is recent.
pub(in crate::ui) fn since(p: &Problem, now: Timestamp) -> String {
    let since = p.since.short(now);
    if p.is_new(now) { format!("new {since}").trim_end().to_owned() } else { since }
}

/// Returns the message prefix that marks a new problem in layouts that have no SINCE column.
pub(in crate::ui) fn news(p: &Problem, now: Timestamp) -> &'static str {
    if p.is_new(now) { "new: " } else { "" }
}

/// The searchable fields, as listed when a filter matches nothing.
pub(in crate::ui) const SEARCHED: &str =
    "state, severity, rule, cause, object, message, evidence, recent change, actions";

/// Returns the strings that a filter is matched against.
pub fn texts(problem: &Problem, now: Timestamp) -> Vec<&str> {
    let mut texts = vec![
        problem.severity.word(),
        problem.rule,
        problem.cause.unwrap_or(""),
        &problem.object,
        &problem.message,
        &problem.why,
    ];
    match problem.quiet {
        _ if problem.resolved.is_some() => texts.push("resolved"),
        Some(Quiet::Acknowledged) => texts.push("acked"),
        Some(Quiet::Muted(_)) => texts.push("muted"),
        None if problem.is_new(now) => texts.push("new"),
        None => {}
    }
    texts.extend(problem.evidence.iter().map(|evidence| &*evidence.text));
    texts.extend(problem.before.iter().map(|before| &*before.text));
    texts.extend(problem.remedies.iter().map(|(_, words)| &**words));
    texts
}

/// Returns the short form of a problem: its object name, truncated if necessary, and a summary.
pub(in crate::ui) fn in_short(p: &Problem, room: usize) -> String {
    let times = if p.times > 1 { format!("({}×) ", p.times) } else { String::new() };
    let left = room.saturating_sub(text::width(&times));
    format!("{times}{}", briefly(&p.object, &p.brief, &p.message, left))
}

/// Joins an object name and a summary to fit `room` columns. Returns `message` if there is no
/// summary.
pub(in crate::ui) fn briefly(object: &str, brief: &str, message: &str, room: usize) -> String {
    if brief.is_empty() {
        return message.to_owned();
    }
    let left = room.saturating_sub(text::width(brief));
    format!("{}{brief}", text::name(object, left.max(NAME)))
}

/// The width below which an object name is not truncated to make room for the summary.
const NAME: usize = 20;

/// Returns a problem's full message if it fits in `room` columns, and its short form otherwise.
pub(in crate::ui) fn fitting(p: &Problem, room: usize) -> String {
    let said = text::clean(&p.message).into_owned();
    if text::width(&said) <= room { said } else { text::clean(&in_short(p, room)).into_owned() }
}
