//! Lists the Docker contexts and configured clusters that can be opened alongside the current ones.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    config::Slot,
    ui::{
        app::{Openable, cluster::Cluster, settings::Request},
        chrome::{clear, frame_of},
        popup::behaviour::{Behaviour, Reaction, lines_at, moved, title},
        screen::below::Below,
        widget::text,
    },
};

/// Rows reserved for the full status of the selected entry.
const DETAIL: u16 = 2;

/// The state of the context list.
#[derive(Debug, Default)]
pub struct Contexts {
    /// Index of the selected row.
    at: usize,
}

impl Behaviour for Contexts {
    fn key(&mut self, key: &KeyEvent, below: Below<'_>) -> Reaction {
        let all = &below.cluster.others.openable;
        if let Some(at) = moved(key, self.at, all.len()) {
            self.at = at;
        }
        match key.code {
            KeyCode::Esc | KeyCode::Char('q') => return Reaction::GivenUp,
            KeyCode::Enter => {
                // Refuse to open an unreachable cluster, because it could not be closed again.
                let one = all.get(self.at);
                let one = one.filter(|one| {
                    is_open(below.cluster, one) || !matches!(one.answer, Some(Err(_)))
                });
                if let Some(no) = one.and_then(|one| one.no) {
                    return Reaction::done_then(move |host| {
                        host.cluster_mut().requests.push(Request::Open(no, None));
                    });
                }
            }
            _ => {}
        }
        Reaction::Stays
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        clear(cluster, frame, area);
        let inner = frame_of(cluster, frame, area, title(cluster, "Contexts"), true);
        let keys = [("j k", "move"), ("Enter", "open"), ("Esc", "back")];
        let keys: Vec<Span<'_>> = keys
            .into_iter()
            .flat_map(|(key, words)| {
                let words = Span::styled(format!("{words} "), cluster.style(Slot::Dim));
                [Span::styled(format!(" {key} "), cluster.style(Slot::Key)), words]
            })
            .collect();
        let foot = Rect { y: inner.bottom().saturating_sub(1), height: 1, ..inner };
        frame.render_widget(Line::from(keys), foot);
        let body = Rect { height: inner.height.saturating_sub(1 + DETAIL), ..inner };
        let all = &cluster.others.openable;
        if all.is_empty() {
            let said =
                "No other contexts. Add one with 'docker context create' or in the config file.";
            return frame.render_widget(Line::styled(said, cluster.style(Slot::Dim)), body);
        }
        let wide = |of: fn(&Openable) -> &str, most: usize| {
            all.iter().map(|one| text::width(&text::clean(of(one)))).max().unwrap_or(0).min(most)
        };
        let width = body.width as usize;
        let name = wide(|one| &one.name, 20);
        let endpoint = wide(|one| &one.endpoint, (width / 3).max(16));
        let rest = width.saturating_sub(2 + name + 2 + 6 + 2 + endpoint + 2);
        let rows = body.height as usize;
        let from = (self.at + 1).saturating_sub(rows);
        for (row, one) in all.iter().enumerate().skip(from).take(rows) {
            let place = Rect { y: body.y + (row - from) as u16, height: 1, ..body };
            if row == self.at {
                frame.buffer_mut().set_style(place, cluster.style(Slot::Selected));
            }
            let (said, slot) = state(cluster, one);
            let cell = |said: &str, wide: usize| {
                let said = text::clean(said);
                let said = text::cut(&said, wide);
                format!("{said}{}  ", " ".repeat(wide.saturating_sub(text::width(&said))))
            };
            let line = Line::from(vec![
                Span::styled(if row == self.at { "› " } else { "  " }, cluster.style(Slot::Focus)),
                Span::styled(cell(&one.name, name), cluster.style(Slot::Title)),
                Span::styled(cell(one.source, 6), cluster.style(Slot::Dim)),
                Span::styled(cell(&one.endpoint, endpoint), cluster.style(Slot::Dim)),
                Span::styled(text::cut(&text::clean(said), rest).into_owned(), cluster.style(slot)),
            ]);
            frame.render_widget(line, place);
        }
        let Some(one) = all.get(self.at) else { return };
        let (said, slot) = state(cluster, one);
        let said = text::clean(said);
        let lines = text::wrapped(&said, width).take(DETAIL as usize);
        let lines = lines.map(|line| Line::styled(line.to_owned(), cluster.style(slot))).collect();
        lines_at(frame, Rect { y: body.bottom(), height: DETAIL, ..inner }, lines);
    }
}

/// Returns an entry's status text and its style slot.
fn state<'o>(cluster: &Cluster, one: &'o Openable) -> (&'o str, Slot) {
    match &one.answer {
        _ if is_open(cluster, one) => ("open (Enter to switch)", Slot::Ok),
        None => ("checking…", Slot::Dim),
        Some(Ok(said)) => (said, Slot::Text),
        Some(Err(why)) => (why, Slot::Critical),
    }
}

/// Returns true if the entry's cluster is already open.
fn is_open(cluster: &Cluster, one: &Openable) -> bool {
    one.no.is_some_and(|no| cluster.no == no || cluster.others.open.contains(&no))
}
