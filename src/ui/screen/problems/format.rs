//! Problem formatting shared by all screens: glyphs, colors, and messages shortened to fit.

use ratatui::{style::Modifier, text::Span};
use skep_cluster::{Subject, Timestamp};
use skep_config::Slot;
use skep_triage::{Family, Problem, Quiet, RuleId, Severity};

use crate::{
    names::{NameKind, Names},
    state::cluster::Cluster,
    table::TROUBLE_FILTER,
    widget::text,
};

pub(crate) fn glyph(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "✗",
        Severity::Warning => "!",
        Severity::Advice => "·",
    }
}

pub(crate) fn slot(severity: Severity) -> Slot {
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
pub(crate) fn shortfall_color(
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
pub(crate) fn service_count_color(cluster: &Cluster) -> Slot {
    shortfall_color(cluster, |s| matches!(s, Subject::Service(_) | Subject::Task(..)), Slot::Busy)
}

/// Returns the color for a node or manager count that is below its target.
pub(crate) fn node_count_color(cluster: &Cluster) -> Slot {
    shortfall_color(cluster, |s| matches!(s, Subject::Node(_) | Subject::Other), Slot::Warn)
}

/// Formats the age of a problem, prefixed with "new" if it is recent.
pub(crate) fn since(problem: &Problem, now: Timestamp) -> String {
    let since = problem.since.format_age(now);
    if problem.is_new(now) { format!("new {since}").trim_end().to_owned() } else { since }
}

/// The searchable fields, as listed when a filter matches nothing.
pub(crate) const SEARCH_FIELDS: &str = "state, severity, rule, cause, object, message, \
    evidence, recent change, actions";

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
    if problem.needs_attention() {
        texts.push(TROUBLE_FILTER);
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

/// Sanitizes a text about `problem`, and shortens the names in it.
pub(crate) fn with_short_names(problem: &Problem, message: &str, names: &Names) -> String {
    let mut message = text::clean(message).into_owned();
    // A site can have the same name as a node, and must keep its domain.
    if !problem.is_about_requests() {
        message = names.in_message(&message);
    }
    without_prefixes(problem, &message, names)
}

/// Removes the stacks' prefixes from the names in a text about `problem`.
pub(super) fn without_prefixes(problem: &Problem, message: &str, names: &Names) -> String {
    // If one service fails to reach another, the fault may be the very prefix.
    let is_wiring = |rule: RuleId| rule.rule().family == Family::Wiring;
    if is_wiring(problem.rule) || problem.cause.is_some_and(is_wiring) {
        let object = text::clean(&problem.object);
        return message.replacen(&*object, names.unique_part(&object), 1);
    }
    names.without_prefixes(message)
}

/// Styles a line of a text about `problem`. Only the object's name has a color.
pub(crate) fn emphasize(problem: &Problem, line: &str, cluster: &Cluster) -> Vec<Span<'static>> {
    let plain = cluster.style(Slot::Text);
    let object = cluster.model.names.title(&text::clean(&problem.object), usize::MAX);
    let accent = cluster.style(slot(problem.severity)).add_modifier(Modifier::BOLD);
    match line.split_once(&object) {
        Some((before, after)) if !object.is_empty() => vec![
            Span::styled(before.to_owned(), plain),
            Span::styled(object, accent),
            Span::styled(after.to_owned(), plain),
        ],
        _ => vec![Span::styled(line.to_owned(), plain)],
    }
}

/// Returns the error that a crashed task has logged, if the problem's message can't name its kind.
fn unclassified_error(problem: &Problem) -> Option<String> {
    let error = problem.logged_error.as_ref().filter(|error| error.kind.is_none())?;
    problem.wording.brief_cause.as_ref()?;
    Some(text::clean(&error.line).into_owned())
}

/// Returns the object, its condition and the cause of a problem whose summary lacks the cause or is
/// wider than `width`. It may quote a log, so the wall must not use it.
pub(crate) fn with_cause(problem: &Problem, names: &Names, width: usize) -> Option<String> {
    // The end of a line may be cut off, so the cause must not be there.
    if let Some(message) = problem.cause_first_message() {
        return Some(names.fit_services_in(&with_short_names(problem, &message, names), width));
    }
    let error = unclassified_error(problem);
    if error.is_none() && text::width(&summary(problem, names, width)) <= width {
        return None;
    }
    let cause = error.or_else(|| {
        Some(with_short_names(problem, problem.wording.brief_cause.as_ref()?, names))
    })?;
    let object = text::clean(&problem.object);
    let condition = problem.wording.condition.map(|state| format!(" {state}")).unwrap_or_default();
    Some(format!("{}{condition}: {cause}", names.unique_part(&object)))
}

/// Returns what is wrong in at most `width` columns, for a row that has the object's name.
pub(crate) fn reason(problem: &Problem, names: &Names, width: usize) -> String {
    // The row has the replicas, with which many summaries start.
    let is_count =
        |word: &str| word.contains('/') && word.chars().all(|c| c.is_ascii_digit() || c == '/');
    let brief = problem.brief.strip_prefix("'s").unwrap_or(&problem.brief);
    let brief = brief.trim_start_matches([':', ' ']);
    let (first_word, rest) = brief.split_once([':', ',', ';', ' ']).unwrap_or((brief, ""));
    let brief = if is_count(first_word) { rest.trim_start() } else { brief };

    let whole = if brief.is_empty() { problem.wording.statement.text() } else { brief };
    let whole = with_short_names(problem, whole, names);
    // A statement about requests may start with the name that the row already has.
    let own_name = format!("{} ", names.unique_part(&text::clean(&problem.object)));
    let whole = whole.strip_prefix(&own_name).unwrap_or(&whole);
    let whole = whole.strip_prefix("is ").unwrap_or(whole);
    if let Some(error) = unclassified_error(problem) {
        return text::truncate(&error, width).into_owned();
    }
    if text::width(whole) <= width {
        return whole.to_owned();
    }

    // The glyph and the replicas already show that the service is in trouble.
    let cause = problem.wording.brief_cause.as_ref();
    let cause = cause.map(|cause| with_short_names(problem, cause, names));
    text::truncate_words(cause.as_deref().unwrap_or(whole), width).into_owned()
}

/// Returns a problem's whole message.
pub(crate) fn message(problem: &Problem, names: &Names) -> String {
    with_short_names(problem, &problem.message, names)
}

/// Returns the short form of a problem, with a prefix if it has come back.
pub(crate) fn short_message(problem: &Problem, names: &Names, width: usize) -> String {
    let times = recurrence(problem);
    format!("{times}{}", summary(problem, names, width.saturating_sub(text::width(times))))
}

/// Returns a problem's object and its summary, or its message if it has no summary.
fn summary(problem: &Problem, names: &Names, width: usize) -> String {
    if problem.brief.is_empty() {
        return names.fit_services_in(&message(problem, names), width);
    }
    let brief = with_short_names(problem, &problem.brief, names);
    join_name_and_summary(&problem.object, &brief, names, width)
}

/// Joins an object's name and a summary. The name gives up its stack's prefix if both don't fit in
/// `width` columns, but the rest of it only if it would take most of the line.
pub(crate) fn join_name_and_summary(
    object: &str,
    brief: &str,
    names: &Names,
    width: usize,
) -> String {
    let object = text::clean(object);
    let short = names.short(NameKind::Object, &object);
    let min_width = names.min_width(NameKind::Object, &short).min(width / 5 * 3);
    let name_width = width.saturating_sub(text::width(brief)).max(min_width);
    format!("{}{brief}", names.title(&object, name_width))
}

/// Returns a problem's whole message if it fits in `width` columns, and its summary otherwise.
pub(crate) fn fit_message(problem: &Problem, names: &Names, width: usize) -> String {
    let message = message(problem, names);
    if text::width(&message) <= width { message } else { summary(problem, names, width) }
}
