//! The Overview's sidebar, which shows the current problems above charts of CPU and memory.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span, Text},
};

use crate::{
    cluster::Subject,
    config::Slot,
    triage::Problem,
    ui::{
        app::{cluster::Cluster, sampling::is_small_swarm},
        chrome::{draw_border, draw_empty},
        input::actions::ActionKind,
        screen::{
            kinds::View,
            problems::format,
            usage::{charts, columns::draw_notice},
        },
        widget::text,
    },
};

/// The maximum number of lines of one problem's message.
const MAX_MESSAGE_LINES: usize = 2;
/// The columns in front of a message, which hold its glyph.
const INDENT: usize = 3;

/// Returns the object to chart: the whole Swarm if it is small, and the selection otherwise. An
/// unattended Overview charts nothing, so that it costs no requests and no terminal output.
pub(super) fn subject(cluster: &Cluster, selection: Option<&Subject>) -> Option<Subject> {
    let store = cluster.model.store();
    if cluster.sampling.is_idle(cluster.now()) || !store.is_loaded() {
        None
    } else if is_small_swarm(store) {
        Some(Subject::Other)
    } else {
        selection.filter(|subject| **subject != Subject::Other).cloned()
    }
}

/// Draws the sidebar. Returns true if it has room for the charts.
pub(super) fn draw(
    cluster: &Cluster,
    selection: Option<&Subject>,
    frame: &mut Frame<'_>,
    area: Rect,
) -> bool {
    if area.height < 3 {
        return false;
    }
    let has_charts = area.height >= charts::MIN_HEIGHT + 4;
    let max_height = if has_charts {
        (area.height / 2).min(area.height - charts::MIN_HEIGHT)
    } else {
        area.height
    };
    let lines = problem_lines(cluster, usize::from(area.width - 2), usize::from(max_height - 2));
    let height = if has_charts { lines.len() as u16 + 2 } else { area.height };
    let title = title(cluster, "Problems", View::Problems);
    let inner = draw_border(cluster, frame, Rect { height, ..area }, title, false);
    frame.render_widget(Text::from(lines), inner);
    if has_charts {
        let below = Rect { y: area.y + height, height: area.height - height, ..area };
        draw_usage(cluster, selection, frame, below);
    }
    has_charts
}

/// Returns a title with the key that opens the full view.
fn title(cluster: &Cluster, name: &str, view: View) -> Line<'static> {
    Line::from(vec![
        Span::styled(format!(" {name} "), cluster.style(Slot::Title)),
        Span::styled(
            format!("(press {}) ", cluster.key_hint(ActionKind::GoTo(view))),
            cluster.style(Slot::Dim),
        ),
    ])
}

fn draw_usage(cluster: &Cluster, selection: Option<&Subject>, frame: &mut Frame<'_>, area: Rect) {
    let Some(subject) = subject(cluster, selection) else {
        let inner = draw_border(cluster, frame, area, title(cluster, "Usage", View::Usage), false);
        let message = match cluster.sampling.is_idle(cluster.now()) {
            true => "Sampling is paused while skep is idle. Press any key.",
            false => "no tasks to chart yet",
        };
        return draw_empty(cluster, frame, inner, None, message);
    };
    charts::draw(cluster, &subject, frame, area);
    let inner = Rect { x: area.x + 1, width: area.width - 2, height: area.height - 1, ..area };
    draw_notice(cluster, frame, inner, cluster.sampling.notice(cluster.model.store()));
}

/// Returns at most `height` lines for the problems that need attention, worst first.
fn problem_lines(cluster: &Cluster, width: usize, height: usize) -> Vec<Line<'static>> {
    let count = cluster.active_problems().count();
    if count == 0 {
        return vec![all_clear(cluster)];
    }
    let shown = if count > height { height.saturating_sub(1).max(1) } else { count };
    let lines_each = (height / count).max(1);
    let problems = cluster.active_problems().take(shown);
    let mut lines: Vec<Line<'static>> =
        problems.flat_map(|problem| describe(cluster, problem, width, lines_each)).collect();
    if shown < count && lines.len() < height {
        let more = format!("{:INDENT$}and {} more", "", count - shown);
        lines.push(Line::styled(more, cluster.style(Slot::Dim)));
    }
    lines
}

/// Returns the line for a cluster without problems. The line notes if some checks could not run.
fn all_clear(cluster: &Cluster) -> Line<'static> {
    let store = cluster.model.store();
    let (message, slot) = match store.unavailable().essential_names() {
        _ if !cluster.is_live() || !store.is_loaded() => (" ? not checked".to_owned(), Slot::Dim),
        Some(parts) => (format!(" ? none found, but {parts} unknown"), Slot::Warn),
        None => (" ✓ no problems".to_owned(), Slot::Dim),
    };
    Line::styled(message, cluster.style(slot))
}

/// Returns a problem's message and then its cause, in at most `height` lines.
fn describe(
    cluster: &Cluster,
    problem: &Problem,
    width: usize,
    height: usize,
) -> Vec<Line<'static>> {
    let width = width.saturating_sub(INDENT + 1);
    let style = cluster.style(format::slot(problem.severity));
    let mut parts = vec![format::fit_message(problem, width)];
    let full = text::clean(&problem.message);
    let wrapped: Vec<&str> = text::wrap_words(&full, width).take(MAX_MESSAGE_LINES + 1).collect();
    if wrapped.len() <= MAX_MESSAGE_LINES.min(height) {
        parts = wrapped.into_iter().map(str::to_owned).collect();
    }
    let line = |(index, part): (usize, &String)| {
        let glyph = if index == 0 { format::glyph(problem.severity) } else { " " };
        Line::styled(format!(" {glyph} {}", text::truncate(part, width)), style)
    };
    let mut lines: Vec<Line<'static>> = parts.iter().enumerate().map(line).collect();
    let cause = text::clean(&problem.explanation);
    if lines.len() < height && !cause.is_empty() {
        let cause = format!("{:INDENT$}{}", "", text::truncate(&cause, width));
        lines.push(Line::styled(cause, cluster.style(Slot::Dim)));
    }
    lines
}
