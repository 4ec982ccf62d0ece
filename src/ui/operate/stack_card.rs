//! Renders a stack deploy in the Actions panel: a summary line, then a line for each service that
//! has not converged.

use ratatui::text::{Line, Span};

use crate::{
    action::follow::{Follow, Phase, StackFollow},
    cluster::TaskState,
    config::Slot,
    text::count,
    ui::{
        app::cluster::Cluster,
        operate::progress::{beside, next_step},
        popup::wrap,
        widget::text,
    },
};

/// The maximum number of lines per detail message.
const MOST: usize = 3;

/// Returns the lines of a deploy, most important first. Detail messages are truncated to fit
/// `rows`.
pub(in crate::ui) fn lines(
    cluster: &Cluster,
    follow: &StackFollow,
    (width, rows): (usize, usize),
) -> Vec<Line<'static>> {
    let with = |most| lines_with(cluster, follow, width, most);
    let fitting = (2..=MOST).rev().map(with).find(|lines| lines.len() <= rows);
    fitting.unwrap_or_else(|| with(1))
}

/// Returns the lines of a deploy, with each detail message limited to `most` lines.
pub(super) fn lines_with(
    cluster: &Cluster,
    follow: &StackFollow,
    width: usize,
    most: usize,
) -> Vec<Line<'static>> {
    let ((written, all), (converged, services)) = (follow.written(), follow.converged());
    let so_far = format!("{converged} of {} converged", count(services, "service", "services"));
    let (glyph, slot, said) = match () {
        () if follow.stopped.is_some() => {
            ("✗", Slot::Critical, format!("stopped, {written} of {all} applied"))
        }
        () if !follow.is_sent() => ("◌", Slot::Busy, format!("{written} of {all} applied")),
        () if follow.has_failed() => ("✗", Slot::Critical, so_far),
        () if follow.is_over() && services == 0 => ("✓", Slot::Ok, "done".into()),
        () if follow.is_over() => ("✓", Slot::Ok, so_far),
        () => ("◐", Slot::Busy, so_far),
    };
    let tail = match follow.is_over() || follow.stopped.is_some() {
        true => said,
        false => {
            let age = follow.begun.age(cluster.now.shifted(cluster.link.skew));
            format!("{said} {}", text::age(age))
        }
    };
    let title = text::clean(&follow.title).into_owned();
    let title = text::cut(&title, width.saturating_sub(text::width(&tail) + 3)).into_owned();
    let pad = width.saturating_sub(text::width(&title) + text::width(&tail) + 2);
    let mut lines = vec![Line::from(vec![
        Span::styled(format!("{glyph} "), cluster.style(slot)),
        Span::styled(title, cluster.style(Slot::Text)),
        Span::raw(" ".repeat(pad)),
        Span::styled(tail, cluster.style(slot)),
    ])];
    let mut say = |said: &str, slot, most| {
        let clean = text::clean(said).into_owned();
        let width = width.saturating_sub(2);
        if most == 1 {
            return lines.push(Line::styled(
                format!("  {}", text::cut(&clean, width)),
                cluster.style(slot),
            ));
        }
        for line in wrap(&clean, width).into_iter().take(most) {
            lines.push(Line::styled(format!("  {line}"), cluster.style(slot)));
        }
    };
    if let Some(stop) = &follow.stopped {
        let fate = match stop.is_written {
            None => "result unknown: ",
            Some(true) => "applied, but the response was lost: ",
            Some(false) => "",
        };
        say(&format!("{}: {fate}{}", stop.title, stop.why), Slot::Critical, most.max(2));
        for (words, titles) in
            [("applied", follow.titles_written()), ("not applied", follow.titles_left())]
        {
            if !titles.is_empty() {
                say(&format!("{words}: {}", titles.join(", ")), Slot::Text, most);
            }
        }
    }
    let mut open: Vec<&Follow> =
        follow.services.iter().filter(|one| one.phase != Phase::Done).collect();
    open.sort_by_key(|one| (!matches!(one.phase, Phase::Failed(_)), one.failing.is_none()));
    for one in open {
        let (said, slot) = service(cluster, one);
        say(&said, slot, most);
    }
    if let Some(why) = &follow.unrecorded {
        say(why, Slot::Warn, most);
    }
    lines
}

/// Returns the text and color for a service that has not converged.
fn service(cluster: &Cluster, follow: &Follow) -> (String, Slot) {
    let (name, done, total) = (&follow.name, follow.done, follow.total);
    let why = follow.failing.as_ref().map(|(_, why)| why.as_str());
    match (&follow.phase, why) {
        (Phase::Failed(failed), why) => {
            // The task's error comes first because it is more useful than "update paused".
            let why = why.filter(|why| !failed.contains(why)).map(|why| format!("{why}; "));
            (format!("✗ {name}: {}{failed}", why.unwrap_or_default()), Slot::Critical)
        }
        _ if follow.stuck.is_some() => {
            let stuck = follow.stuck.as_deref().unwrap_or_default();
            (format!("! {name} {done}/{total}: {stuck}"), Slot::Critical)
        }
        (_, Some(why)) => (format!("! {name} {done}/{total}: {why}"), Slot::Warn),
        _ if follow.careful.is_some() && !follow.rolling_back => {
            let careful = follow.careful.as_ref();
            let next = careful.map(|one| next_step(cluster, one.next)).unwrap_or_default();
            let beside = careful.map(|one| beside(cluster, one)).unwrap_or_default();
            (format!("◐ {name} {done}/{total} new, {next}; {beside}"), Slot::Busy)
        }
        _ if follow.rolling_back => (format!("◐ {name} {done}/{total}, rolling back"), Slot::Warn),
        (Phase::Verifying(_), _) => (format!("◑ {name} {done}/{total}, verifying"), Slot::Dim),
        _ => {
            let slowest =
                follow.bars.iter().find(|bar| bar.state.number() < TaskState::Running.number());
            let slowest = slowest.map(|bar| format!(", {}", bar.state.word())).unwrap_or_default();
            (format!("◐ {name} {done}/{total}{slowest}"), Slot::Busy)
        }
    }
}
