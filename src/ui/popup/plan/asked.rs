//! The box of something to be confirmed: what it is, and the question under it.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use super::Reply;
use crate::{
    config::Slot,
    ui::{
        chrome::popup,
        input::actions::KeyContext,
        popup::{
            behaviour::title,
            scroll::{Scroll, scroll_keys, scrolled},
        },
        screen::below::Below,
    },
};

/// Something to be confirmed.
pub(in crate::ui) struct AskedBox<'a> {
    /// Its name.
    pub title: String,
    /// Columns of the box.
    pub width: u16,
    /// The part that scrolls.
    pub lines: Vec<Line<'static>>,
    /// First line shown.
    pub scroll: &'a Scroll,
    /// The answer so far; none if nothing is asked.
    pub answer: Option<&'a Reply>,
    /// Further keys, with what they do.
    pub keys: Vec<(String, &'static str)>,
}

impl AskedBox<'_> {
    /// Draws it. With several clusters it is plain which is meant: `Plan: scale web 3 → 5 on prod`.
    pub fn draw(self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let Self { title: name, width, lines, scroll, answer, keys: others } = self;
        let name = match cluster.settings.named || cluster.others.names.len() > 1 {
            true => format!("{name} on {}", cluster.settings.name),
            false => name,
        };
        let height = (lines.len() as u16 + 4).min(area.height - 2).max(6);
        let inner = popup(cluster, frame, width, height, title(cluster, &name));
        let inner = Rect { x: inner.x + 1, width: inner.width - 1, ..inner };
        let body = Rect { height: inner.height.saturating_sub(2), ..inner };
        let total = lines.len();
        scrolled(frame, body, lines, scroll);
        let (key, dim) = (cluster.style(Slot::Key), cluster.style(Slot::Dim));
        let mut spans = Vec::new();
        if total > body.height as usize {
            // Letters are typed where a word confirms.
            let keys = match answer.is_some_and(Reply::is_typed) {
                false => scroll_keys(cluster, KeyContext::Plan),
                true => "↑ ↓ PgUp PgDn".to_owned(),
            };
            let first = scroll.fit(total, body.height.into());
            let last = first + usize::from(body.height);
            let said = format!("lines {}–{last} of {total}, {keys} scroll", first + 1);
            spans.push(Span::styled(said, dim));
        }
        for (name, words) in others {
            let space = if spans.is_empty() { " " } else { "   " };
            spans.push(Span::styled(format!("{space}{name} "), key));
            spans.push(Span::styled(words, dim));
        }
        let place = Rect { y: body.bottom(), height: 1, ..inner };
        frame.render_widget(Line::from(spans), place);
        let question = match answer {
            Some(answer) => answer.question(below, inner.width.into()),
            None => Line::from(vec![Span::styled(" Esc ", key), Span::styled("back", dim)]),
        };
        let place = Rect { y: inner.bottom() - 1, height: 1, ..inner };
        frame.render_widget(question, place);
    }
}
