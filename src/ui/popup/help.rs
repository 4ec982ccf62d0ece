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
        input::actions::{ACTIONS, Act, Action, KeyContext, Needs, ROWS},
        popup::{
            behaviour::{Behaviour, Reaction, redraw, title},
            plan::wrap,
            scroll::{Scroll, scroll_keys, scrolled},
            stats,
        },
        screen::below::Below,
        table::rows::Moving,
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

impl Behaviour for Help {
    fn key(&mut self, key: &KeyEvent, below: Below<'_>) -> Reaction {
        let cluster = below.cluster;
        match cluster.settings.keymap.of(KeyContext::Page, key).map(|action| action.act) {
            Some(Act::Redraw) => redraw(),
            Some(act) if self.scroll.moves(act) => Reaction::Stays,
            _ => Reaction::GivenUp,
        }
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let lines = lines(below, self.context, area.width.into());
        let height = (lines.len() as u16 + 2).min(area.height);
        let width = lines.iter().map(Line::width).max().unwrap_or(0) as u16 + 3;
        // Mention the scroll keys only if the content overflows.
        let said = match lines.len() + 2 > usize::from(area.height) {
            true => {
                format!(
                    "Help · {} scroll, any other key closes",
                    scroll_keys(cluster, KeyContext::Page)
                )
            }
            false => "Help · any other key closes".to_owned(),
        };
        let title = title(cluster, &said);
        let inner = popup(cluster, frame, width, height, title);
        scrolled(frame, inner, lines, &self.scroll);
    }
}

/// Builds the content of the help popup.
fn lines(below: Below<'_>, context: KeyContext, width: usize) -> Vec<Line<'static>> {
    let cluster = below.cluster;
    let mut lines = vec![Line::styled(
        format!(
            "{} · {}",
            below.name(),
            if cluster.is_read_only() { "read-only" } else { "read-write" }
        ),
        cluster.style(Slot::Dim),
    )];
    // List view-specific actions before global ones, and omit those that are unavailable.
    let everywhere = |a: &&Action| {
        ROWS.iter().all(|view| a.contexts.contains(view))
            && matches!(a.needs, Needs::Nothing | Needs::Rows)
    };
    let offered = || ACTIONS.iter().filter(|a| below.offers_in(a, context));
    let here: Vec<_> = offered().filter(|a| !everywhere(a)).collect();
    let all: Vec<_> = offered().filter(everywhere).collect();
    for (title, actions) in [("This view", here), ("Global", all)] {
        if actions.is_empty() {
            continue;
        }
        lines.push(Line::styled(title, cluster.style(Slot::Title)));
        for action in actions {
            let keys = format!("{:>14}  ", cluster.settings.keymap.shown(action, context));
            let room = width.saturating_sub(text::width(&keys) + 3);
            for (row, words) in wrap(action.words, room).into_iter().enumerate() {
                let keys = if row == 0 { keys.clone() } else { " ".repeat(text::width(&keys)) };
                lines.push(Line::from(vec![
                    Span::styled(keys, cluster.style(Slot::Key)),
                    Span::styled(words, cluster.style(Slot::Text)),
                ]));
            }
        }
    }
    lines.push(Line::default());
    if let Some(usage) = &cluster.link.usage {
        lines.push(Line::styled(stats::budget(usage), cluster.style(Slot::Dim)));
    }
    lines.push(Line::styled(
        "Symbols: · OK   ◐ in progress   ! warning   ✗ critical   ★ leader   – ended",
        cluster.style(Slot::Dim),
    ));
    lines
}
