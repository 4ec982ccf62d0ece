//! The help popup, which lists the currently available keys from the action table.

use crossterm::event::KeyEvent;
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    config::Slot,
    ui::{
        chrome::popup,
        input::{
            actions::{ACTIONS, Action, ActionKind, KeyContext, LIST_VIEWS, Requirement},
            availability::is_rotation,
        },
        popup::{
            behavior::{PopupBehavior, Reaction, redraw, title},
            plan::wrap,
            scroll::{Scroll, draw_scrolled, scroll_keys},
            stats,
        },
        screen::screen_state::ScreenState,
        table::rows::Navigable,
        widget::text,
    },
};

/// A scrollable list of the key bindings in one context.
#[derive(Debug)]
pub struct Help {
    context: KeyContext,
    scroll: Scroll,
}

impl Help {
    pub fn new(context: KeyContext) -> Self {
        Self { context, scroll: Scroll::default() }
    }
}

impl PopupBehavior for Help {
    fn key(&mut self, key: &KeyEvent, view_state: ScreenState<'_>) -> Reaction {
        let cluster = view_state.cluster;
        match cluster.settings.keymap.lookup(KeyContext::Page, key).map(|action| action.kind) {
            Some(ActionKind::Redraw) => redraw(),
            Some(act) if self.scroll.navigate(act) => Reaction::Stay,
            _ => Reaction::Cancel,
        }
    }

    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = view_state.cluster;
        let lines = lines(view_state, self.context, area.width.into());
        let height = (lines.len() as u16 + 2).min(area.height);
        let width = lines.iter().map(Line::width).max().unwrap_or(0) as u16 + 3;
        // Mention the scroll keys only if the content overflows.
        let heading = match lines.len() + 2 > usize::from(area.height) {
            true => {
                format!(
                    "Help · {} scroll, any other key closes",
                    scroll_keys(cluster, KeyContext::Page)
                )
            }
            false => "Help · any other key closes".to_owned(),
        };
        let title = title(cluster, &heading);
        let inner = popup(cluster, frame, width, height, title);
        draw_scrolled(frame, inner, lines, &self.scroll);
    }
}

/// Builds the content of the help popup.
fn lines(view_state: ScreenState<'_>, context: KeyContext, width: usize) -> Vec<Line<'static>> {
    let cluster = view_state.cluster;
    let mut lines = vec![Line::styled(
        format!(
            "{} · {}",
            view_state.name(),
            if cluster.is_read_only() { "read-only" } else { "read-write" }
        ),
        cluster.style(Slot::Dim),
    )];
    // List view-specific actions before global ones, and omit those that are unavailable.
    let is_global = |a: &&Action| {
        LIST_VIEWS.iter().all(|view| a.contexts.contains(view))
            && matches!(a.requires, Requirement::Nothing | Requirement::Rows)
    };
    let available = || ACTIONS.iter().filter(|a| view_state.is_available_in(a, context));
    let local: Vec<_> = available().filter(|a| !is_global(a)).collect();
    let global: Vec<_> = available().filter(is_global).collect();
    let keymap = view_state.keymap();
    let entries = |actions: Vec<&Action>| -> Vec<(String, String)> {
        let entry = |action: &Action| {
            let description = match is_rotation(action.kind, view_state.subject().as_ref()) {
                true if action.kind == ActionKind::Edit => "edit the content, then rotate to it",
                true => "rotate to new content",
                false => action.description_in(context),
            };
            (keymap.keys_or_command(action, context), description.to_owned())
        };
        actions.into_iter().map(entry).collect()
    };
    // Plugins don't work on a page.
    let plugins =
        view_state.enabled_plugins().filter(|_| context != KeyContext::Page).map(|plugin| {
            let key =
                plugin.key.map_or_else(|| format!(":{}", plugin.command()), |key| key.to_string());
            (key, text::clean(plugin.description()).into_owned())
        });
    let sections: [(&str, Vec<(String, String)>); 3] = [
        ("Plugins", plugins.collect()),
        ("This view", entries(local)),
        ("Global", entries(global)),
    ];
    for (title, entries) in sections {
        if entries.is_empty() {
            continue;
        }
        lines.push(Line::styled(title, cluster.style(Slot::Title)));
        for (keys, description) in entries {
            let keys = format!("{keys:>14}  ");
            let max_width = width.saturating_sub(text::width(&keys) + 3);
            for (row, description) in wrap(&description, max_width).into_iter().enumerate() {
                let keys = if row == 0 { keys.clone() } else { " ".repeat(text::width(&keys)) };
                lines.push(Line::from(vec![
                    Span::styled(keys, cluster.style(Slot::Key)),
                    Span::styled(description, cluster.style(Slot::Text)),
                ]));
            }
        }
    }
    lines.push(Line::default());
    if let Some(usage) = &cluster.connection().usage {
        lines.push(Line::styled(stats::budget_summary(usage), cluster.style(Slot::Dim)));
    }
    lines.push(Line::styled(
        "Symbols: · OK   ◐ in progress   ! warning   ✗ critical   ★ leader   – ended",
        cluster.style(Slot::Dim),
    ));
    lines
}
