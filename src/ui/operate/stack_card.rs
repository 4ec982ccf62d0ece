//! Renders a stack deploy in the Actions panel: a summary line, then a line for each service that
//! has not converged.

use ratatui::text::{Line, Span};

use crate::{
    action::follow::{ActionTracker, Phase, StackTracker},
    cluster::TaskState,
    config::Slot,
    text::pluralize,
    ui::{
        app::cluster::Cluster,
        operate::progress::{canary_comparison, next_step},
        popup::wrap,
        widget::text,
    },
};

/// The maximum number of lines per detail message.
const MAX_DETAIL_LINES: usize = 3;

/// Returns the lines of a deploy, most important first. Detail messages are truncated to fit
/// `rows`.
pub(in crate::ui) fn lines(
    cluster: &Cluster,
    follow: &StackTracker,
    (width, rows): (usize, usize),
) -> Vec<Line<'static>> {
    let render = |max_lines| lines_with_limit(cluster, follow, width, max_lines);
    let fitting = (2..=MAX_DETAIL_LINES).rev().map(render).find(|lines| lines.len() <= rows);
    fitting.unwrap_or_else(|| render(1))
}

/// Returns the lines of a deploy, with each detail message limited to `max_lines` lines.
pub(super) fn lines_with_limit(
    cluster: &Cluster,
    follow: &StackTracker,
    width: usize,
    max_lines: usize,
) -> Vec<Line<'static>> {
    let ((written, total), (converged, services)) = (follow.write_progress(), follow.converged());
    let progress =
        format!("{converged} of {} converged", pluralize(services, "service", "services"));
    let (glyph, slot, message) = match () {
        () if follow.stopped.is_some() => {
            ("✗", Slot::Critical, format!("stopped, {written} of {total} applied"))
        }
        () if !follow.all_steps_finished() => {
            ("◌", Slot::Busy, format!("{written} of {total} applied"))
        }
        () if follow.has_failed() => ("✗", Slot::Critical, progress),
        () if follow.is_finished() && services == 0 => ("✓", Slot::Ok, "done".into()),
        () if follow.is_finished() => ("✓", Slot::Ok, progress),
        () => ("◐", Slot::Busy, progress),
    };
    let status = match follow.is_finished() || follow.stopped.is_some() {
        true => message,
        false => {
            let age = follow.started_at.age(cluster.manager_now());
            format!("{message} {}", text::format_age(age))
        }
    };
    let title = text::clean(&follow.title).into_owned();
    let title = text::truncate(&title, width.saturating_sub(text::width(&status) + 3)).into_owned();
    let pad = width.saturating_sub(text::width(&title) + text::width(&status) + 2);
    let mut lines = vec![Line::from(vec![
        Span::styled(format!("{glyph} "), cluster.style(slot)),
        Span::styled(title, cluster.style(Slot::Text)),
        Span::raw(" ".repeat(pad)),
        Span::styled(status, cluster.style(slot)),
    ])];
    let mut push_detail = |message: &str, slot, max_lines| {
        let clean = text::clean(message).into_owned();
        let width = width.saturating_sub(2);
        if max_lines == 1 {
            return lines.push(Line::styled(
                format!("  {}", text::truncate(&clean, width)),
                cluster.style(slot),
            ));
        }
        for line in wrap(&clean, width).into_iter().take(max_lines) {
            lines.push(Line::styled(format!("  {line}"), cluster.style(slot)));
        }
    };
    if let Some(stop) = &follow.stopped {
        let result = match stop.is_written {
            None => "result unknown: ",
            Some(true) => "applied, but the response was lost: ",
            Some(false) => "",
        };
        push_detail(
            &format!("{}: {result}{}", stop.title, stop.reason),
            Slot::Critical,
            max_lines.max(2),
        );
        for (label, titles) in
            [("applied", follow.applied_titles()), ("not applied", follow.skipped_titles())]
        {
            if !titles.is_empty() {
                push_detail(&format!("{label}: {}", titles.join(", ")), Slot::Text, max_lines);
            }
        }
    }
    let mut unconverged: Vec<&ActionTracker> =
        follow.services.iter().filter(|tracked| tracked.phase != Phase::Done).collect();
    unconverged.sort_by_key(|tracked| {
        (!matches!(tracked.phase, Phase::Failed(_)), tracked.failing.is_none())
    });
    for tracked in unconverged {
        let (message, slot) = service_line(cluster, tracked);
        push_detail(&message, slot, max_lines);
    }
    if let Some(reason) = &follow.audit_error {
        push_detail(reason, Slot::Warn, max_lines);
    }
    lines
}

/// Returns the text and color for a service that has not converged.
fn service_line(cluster: &Cluster, follow: &ActionTracker) -> (String, Slot) {
    let (name, done, total) = (&follow.name, follow.done, follow.total);
    let reason = follow.failing.as_ref().map(|(_, reason)| reason.as_str());
    match (&follow.phase, reason) {
        (Phase::Failed(failed), reason) => {
            // The task's error comes first because it is more useful than "update paused".
            let reason = reason
                .filter(|reason| !failed.contains(reason))
                .map(|reason| format!("{reason}; "));
            (format!("✗ {name}: {}{failed}", reason.unwrap_or_default()), Slot::Critical)
        }
        _ if follow.stuck.is_some() => {
            let stuck = follow.stuck.as_deref().unwrap_or_default();
            (format!("! {name} {done}/{total}: {stuck}"), Slot::Critical)
        }
        (_, Some(reason)) => (format!("! {name} {done}/{total}: {reason}"), Slot::Warn),
        _ if follow.canary.is_some() && !follow.rolling_back => {
            let careful = follow.canary.as_ref();
            let next = careful.map(|canary| next_step(cluster, canary.next)).unwrap_or_default();
            let comparison =
                careful.map(|canary| canary_comparison(cluster, canary)).unwrap_or_default();
            (format!("◐ {name} {done}/{total} new, {next}; {comparison}"), Slot::Busy)
        }
        _ if follow.rolling_back => (format!("◐ {name} {done}/{total}, rolling back"), Slot::Warn),
        (Phase::Verifying(_), _) => (format!("◑ {name} {done}/{total}, verifying"), Slot::Dim),
        _ => {
            let slowest =
                follow.bars.iter().find(|bar| bar.state.ordinal() < TaskState::Running.ordinal());
            let slowest =
                slowest.map(|bar| format!(", {}", bar.state.as_str())).unwrap_or_default();
            (format!("◐ {name} {done}/{total}{slowest}"), Slot::Busy)
        }
    }
}
