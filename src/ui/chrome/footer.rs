//! The footer, which shows the current toast or the key hints for the current screen.

use std::borrow::Cow;

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span, Text},
    widgets::Clear,
};

use crate::{
    cluster::Subject,
    config::Slot,
    ui::{
        app::cluster::Cluster,
        input::actions::{ACTIONS, Act},
        screen::below::Below,
        widget::text,
    },
};

/// A key and its label, both padded for drawing.
struct KeyHint {
    priority: Priority,
    key: String,
    label: String,
}

/// Decides which hints remain when the footer is too narrow for all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Low,
    Normal,
    High,
}

impl Priority {
    fn of(act: Act) -> Self {
        match act {
            Act::Force | Act::Palette => Self::Low,
            Act::Edit | Act::Shell | Act::OpenLogs | Act::OnlySeverity => Self::High,
            _ => Self::Normal,
        }
    }
}

/// Removes hints, lowest priority first and from the right, until the rest fit in `width` columns.
fn drop_until_fit(hints: &mut Vec<KeyHint>, width: usize) {
    let columns = |hint: &KeyHint| text::width(&hint.key) + text::width(&hint.label);
    while hints.iter().map(columns).sum::<usize>() > width
        && let Some(index) = (0..hints.len()).rev().min_by_key(|index| hints[*index].priority)
    {
        hints.remove(index);
    }
}

pub(in crate::ui) fn draw(below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
    let (cluster, screen) = (below.cluster, below.screen());
    if let Some(toast) = cluster.toast() {
        return said(cluster, &text::clean(&toast.text), frame, area);
    }
    let mut spans = Vec::new();
    let marks = screen.rows().map_or((0, 0), |rows| rows.marks());
    if let Some(said) = marked(marks) {
        spans.push(Span::styled(said, cluster.style(Slot::Marked)));
    }
    let used: usize = spans.iter().map(Span::width).sum();
    let on_stack = matches!(below.subject(), Some(Subject::Stack(name)) if !name.is_empty());
    let mut offered: Vec<(Act, &str)> = match screen.footer() {
        Some(own) => own.to_vec(),
        None => ACTIONS
            .iter()
            .filter(|a| (a.footer || on_stack && a.act == Act::Remove) && below.offers(a))
            .map(|a| (a.act, if on_stack && a.act == Act::Update { "deploy" } else { a.short }))
            .collect(),
    };
    if !screen.follows() {
        offered.insert(0, (Act::Bottom, "follow"));
    }
    let hint = if cluster.settings.hint { " all keys: " } else { " help " };
    let keymap = &cluster.settings.keymap;
    let context = below.context();
    let help = keymap.first(Act::Help, context).unwrap_or_default();
    let hinted = if help.is_empty() { 0 } else { hint.len() + text::width(&help) + 1 };
    // Skip the help key if it already has its own hint on the right.
    offered.retain(|(act, _)| hinted == 0 || *act != Act::Help);
    let key_hint = |(act, label): (Act, &str)| {
        let key = format!(" {} ", keymap.first(act, context)?);
        let label = format!("{} ", screen.footer_label(act).unwrap_or(label));
        Some(KeyHint { priority: Priority::of(act), key, label })
    };
    let mut hints: Vec<KeyHint> = offered.into_iter().filter_map(key_hint).collect();
    drop_until_fit(&mut hints, usize::from(area.width).saturating_sub(used + hinted));
    for KeyHint { key, label, .. } in hints {
        spans.push(Span::styled(key, cluster.style(Slot::Key)));
        spans.push(Span::styled(label, cluster.style(Slot::Dim)));
    }
    frame.render_widget(Line::from(spans), area);
    if hinted > 0 {
        let place = Rect { x: area.right() - hinted as u16, width: hinted as u16, ..area };
        let spans = [
            Span::styled(hint, cluster.style(Slot::Info)),
            Span::styled(help, cluster.style(Slot::Key)),
        ];
        frame.render_widget(Line::from_iter(spans), place);
    }
}

/// The maximum height of a toast, which must fit an error and the commands that fix it.
const ROWS: usize = 8;

/// Draws a toast. A long message wraps and extends upward from the footer.
pub(in crate::ui) fn said(cluster: &Cluster, said: &str, frame: &mut Frame<'_>, area: Rect) {
    let width = area.width.saturating_sub(2).max(1) as usize;
    let rows = ROWS.min(area.y as usize + 1);
    let mut lines: Vec<Cow<'_, str>> =
        text::wrapped(said, width).take(rows + 1).map(Cow::Borrowed).collect();
    if lines.len() > rows {
        lines.truncate(rows);
        lines[rows - 1] =
            format!("{}…", text::fitting(lines[rows - 1].trim_end(), width - 1)).into();
    }
    let height = lines.len() as u16;
    let place = Rect { y: area.bottom() - height, height, ..area };
    frame.render_widget(Clear, place);
    let style = cluster.style(Slot::Warn);
    let lines: Vec<Line<'_>> =
        lines.into_iter().map(|line| Line::styled(format!(" {line}"), style)).collect();
    frame.render_widget(Text::from(lines), place);
}

/// Formats the counts of shown and hidden marked rows. Actions apply only to the shown rows.
fn marked(marks: (usize, usize)) -> Option<String> {
    match marks {
        (0, 0) => None,
        (seen, 0) => Some(format!(" {seen} marked:")),
        (0, hidden) => Some(format!(" {hidden} marked but hidden (ignored):")),
        (seen, hidden) => Some(format!(" {seen} marked ({hidden} hidden ignored):")),
    }
}
