//! The footer, which shows the key hints for the current screen, and the toast above it.

use std::borrow::Cow;

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span, Text},
};
use skep_cluster::{Availability, Subject};
use skep_config::Slot;

use crate::{
    actions::{ACTIONS, ActionKind, KeyContext, action},
    pane::clear,
    screen::{availability::is_rotation, screen_state::ScreenState},
    state::cluster::Cluster,
    widget::text,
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
    Raised,
    High,
    /// The filters, the tabs and the palette, which lead to everything else.
    Essential,
}

impl Priority {
    fn of(action: ActionKind) -> Self {
        match action {
            ActionKind::Filter
            | ActionKind::OnlySeverity
            | ActionKind::Palette
            | ActionKind::NextTab => Self::Essential,
            ActionKind::Create => Self::Low,
            ActionKind::Shell
            | ActionKind::BrowseVolume
            | ActionKind::BackUpVolume
            | ActionKind::Prune => Self::Raised,
            ActionKind::Activate
            | ActionKind::Drain
            | ActionKind::Scale
            | ActionKind::Update
            | ActionKind::OpenLogs
            | ActionKind::Rollback => Self::High,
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

pub(crate) fn draw(state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
    let cluster = state.cluster;
    let screen = state.screen();
    let mut spans = Vec::new();
    let marks = screen.rows().map_or((0, 0), |rows| rows.mark_counts());
    if let Some(label) = marks_label(marks) {
        spans.push(Span::styled(label, cluster.style(Slot::Marked)));
    }
    let used: usize = spans.iter().map(Span::width).sum();
    let on_stack = matches!(state.subject(), Some(Subject::Stack(name)) if !name.is_empty());
    let offers_removal =
        on_stack || matches!(state.subject(), Some(Subject::Volume(_) | Subject::Container(..)));
    let mut offered: Vec<(ActionKind, &str)> = match screen.footer() {
        Some(custom) => {
            let is_offered = |act| !action(act).writes || state.is_available(action(act));
            custom.iter().copied().filter(|(act, _)| is_offered(*act)).collect()
        }
        None => ACTIONS
            .iter()
            .filter(|a| {
                let has_label = a.footer.is_some() || screen.footer_label(a.kind).is_some();
                (has_label || offers_removal && a.kind == ActionKind::Remove)
                    && state.is_available(a)
            })
            .map(|a| match a.kind {
                ActionKind::Update if on_stack => (a.kind, "deploy"),
                ActionKind::Update if is_rotation(a.kind, state.subject().as_ref()) => {
                    (a.kind, "rotate")
                }
                ActionKind::Activate if state.is_on_stopped() => (a.kind, "start"),
                _ => (a.kind, a.label()),
            })
            .collect(),
    };
    // An active node can only be drained, and any other node should be activated first.
    if let Some(Subject::Node(id)) = state.subject()
        && let Some(node) = cluster.model.store().node(&id)
        && marks == (0, 0)
    {
        let is_active = node.availability == Availability::Active;
        let needless = if is_active { ActionKind::Activate } else { ActionKind::Drain };
        offered.retain(|(action, _)| *action != needless);
    }
    for essential in [ActionKind::Filter, ActionKind::Palette].map(action) {
        let is_offered = offered.iter().any(|(act, _)| *act == essential.kind);
        if !is_offered && state.is_available(essential) {
            offered.push((essential.kind, essential.label()));
        }
    }
    if !screen.is_following() {
        offered.insert(0, (ActionKind::Bottom, "follow"));
    }
    let hint = if cluster.settings.show_help_hint { " all keys: " } else { " help " };
    let keymap = state.keymap();
    let context = state.context();
    let help = keymap.first_key(ActionKind::Help, context).unwrap_or_default();
    let hint_width = if help.is_empty() { 0 } else { hint.len() + text::width(&help) + 1 };
    // Skip the help key if it already has its own hint on the right.
    offered.retain(|(action, _)| hint_width == 0 || *action != ActionKind::Help);
    let key_hint = |(action, label): (ActionKind, &str)| {
        let mut key = format!(" {} ", keymap.first_key(action, context)?);
        if action == ActionKind::NextTab
            && let Some(previous) = keymap.first_key(ActionKind::PreviousTab, context)
        {
            key = format!(" {previous}{key}");
        }
        let own_label = screen.footer_label(action);
        let priority = match action {
            ActionKind::Enter if own_label.is_some() => Priority::High,
            // The key of a problem's fix matters more than the tab that its title already shows.
            ActionKind::NextTab if context == KeyContext::Problems => Priority::Raised,
            _ => Priority::of(action),
        };
        Some(KeyHint { priority, key, label: format!("{} ", own_label.unwrap_or(label)) })
    };
    let mut hints: Vec<KeyHint> = offered.into_iter().filter_map(key_hint).collect();
    drop_until_fit(&mut hints, usize::from(area.width).saturating_sub(used + hint_width));
    for KeyHint { key, label, .. } in hints {
        spans.push(Span::styled(key, cluster.style(Slot::Key)));
        spans.push(Span::styled(label, cluster.style(Slot::Dim)));
    }
    frame.render_widget(Line::from(spans), area);
    if hint_width > 0 {
        let rect = Rect { x: area.right() - hint_width as u16, width: hint_width as u16, ..area };
        let spans = [
            Span::styled(hint, cluster.style(Slot::Info)),
            Span::styled(help, cluster.style(Slot::Key)),
        ];
        frame.render_widget(Line::from_iter(spans), rect);
    }
}

/// The maximum height of a toast, which must fit an error and the commands that fix it.
const MAX_TOAST_ROWS: usize = 8;

/// Draws the visible toast, if any, in the row `area`. A long message wraps and extends upward.
pub(crate) fn draw_toast(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let Some(toast) = cluster.toast() else { return };
    let message = text::clean(&toast.text);
    let width = area.width.saturating_sub(2).max(1) as usize;
    let rows = MAX_TOAST_ROWS.min(area.y as usize + 1);
    let mut lines: Vec<Cow<'_, str>> =
        text::wrap_words(&message, width).take(rows + 1).map(Cow::Borrowed).collect();
    if lines.len() > rows {
        lines.truncate(rows);
        lines[rows - 1] =
            format!("{}…", text::fitting_prefix(lines[rows - 1].trim_end(), width - 1)).into();
    }
    let height = lines.len() as u16;
    let rect = Rect { y: area.bottom() - height, height, ..area };
    clear(cluster, frame, rect);
    frame.buffer_mut().set_style(rect, cluster.style(Slot::Header));
    // Amber is for a message that waits to be read, not for a tip or a confirmation.
    let style = cluster.style(if toast.sticky { Slot::Warn } else { Slot::Info });
    let lines: Vec<Line<'_>> =
        lines.into_iter().map(|line| Line::styled(format!(" {line}"), style)).collect();
    frame.render_widget(Text::from(lines), rect);
}

/// Formats the counts of shown and hidden marked rows. Actions apply only to the shown rows.
fn marks_label(marks: (usize, usize)) -> Option<String> {
    match marks {
        (0, 0) => None,
        (shown, 0) => Some(format!(" {shown} marked:")),
        (0, hidden) => Some(format!(" {hidden} marked but hidden (ignored):")),
        (shown, hidden) => Some(format!(" {shown} marked ({hidden} hidden ignored):")),
    }
}
