//! Lists the Docker contexts and configured clusters that can be opened alongside the current ones.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_config::Slot;

use crate::{
    pane::{clear, draw_border, draw_lines},
    popup::{
        behavior::{Placement, PopupBehavior, Reaction, move_cursor, title},
        request::PopupRequest,
    },
    screen::screen_state::ScreenState,
    state::{cluster::Cluster, other_clusters::AvailableCluster},
    widget::{cursor, text},
};

/// Rows reserved for the full status of the selected entry.
const DETAIL_ROWS: u16 = 2;

/// The state of the context list.
#[derive(Debug, Default)]
pub struct Contexts {
    /// Index of the selected row.
    selected: usize,
}

impl PopupBehavior for Contexts {
    fn key(&mut self, key: &KeyEvent, view_state: ScreenState<'_>) -> Reaction {
        let entries = &view_state.cluster.others.available_clusters;
        if let Some(selected) = move_cursor(key, self.selected, entries.len()) {
            self.selected = selected;
        }
        match key.code {
            KeyCode::Esc | KeyCode::Char('q') => return Reaction::Cancel,
            KeyCode::Enter => {
                // Refuse to open an unreachable cluster, because it could not be closed again.
                let entry = entries.get(self.selected);
                let entry = entry.filter(|entry| {
                    is_open(view_state.cluster, entry)
                        || !matches!(entry.probe_result, Some(Err(_)))
                });
                if let Some(no) = entry.and_then(|entry| entry.cluster_no) {
                    return Reaction::close_and(PopupRequest::OpenCluster(no));
                }
            }
            _ => {}
        }
        Reaction::Stay
    }

    fn placement(&self) -> Placement {
        Placement::BelowHeader
    }

    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = view_state.cluster;
        clear(cluster, frame, area);
        let inner = draw_border(cluster, frame, area, title(cluster, "Contexts"), true);
        let keys = [("j k", "move"), ("Enter", "open"), ("Esc", "back")];
        let keys: Vec<Span<'_>> = keys
            .into_iter()
            .flat_map(|(key, label)| {
                let label = Span::styled(format!("{label} "), cluster.style(Slot::Dim));
                [Span::styled(format!(" {key} "), cluster.style(Slot::Key)), label]
            })
            .collect();
        let footer = Rect { y: inner.bottom().saturating_sub(1), height: 1, ..inner };
        frame.render_widget(Line::from(keys), footer);
        let body = Rect { height: inner.height.saturating_sub(1 + DETAIL_ROWS), ..inner };
        let entries = &cluster.others.available_clusters;
        if entries.is_empty() {
            let message = "No other contexts. Add one with 'docker context create' or in the \
                config file.";
            return frame.render_widget(Line::styled(message, cluster.style(Slot::Dim)), body);
        }
        let column_width = |field: fn(&AvailableCluster) -> &str, max: usize| {
            entries
                .iter()
                .map(|entry| text::width(&text::clean(field(entry))))
                .max()
                .unwrap_or(0)
                .min(max)
        };
        let width = body.width as usize;
        let name = column_width(|entry| &entry.name, 20);
        let endpoint = column_width(|entry| &entry.endpoint, (width / 3).max(16));
        let rest = width.saturating_sub(2 + name + 2 + 6 + 2 + endpoint + 2);
        let rows = body.height as usize;
        let from = (self.selected + 1).saturating_sub(rows);
        for (row, entry) in entries.iter().enumerate().skip(from).take(rows) {
            let row_area = Rect { y: body.y + (row - from) as u16, height: 1, ..body };
            let (message, slot) = status(cluster, entry);
            let cell = |message: &str, column_width: usize| {
                let message = text::clean(message);
                let message = text::truncate(&message, column_width);
                format!(
                    "{message}{}  ",
                    " ".repeat(column_width.saturating_sub(text::width(&message)))
                )
            };
            let line = Line::from(vec![
                Span::styled(
                    if row == self.selected { "› " } else { "  " },
                    cluster.style(Slot::Focus),
                ),
                Span::styled(cell(&entry.name, name), cluster.style(Slot::Title)),
                Span::styled(cell(entry.source, 6), cluster.style(Slot::Dim)),
                Span::styled(cell(&entry.endpoint, endpoint), cluster.style(Slot::Dim)),
                Span::styled(
                    text::truncate(&text::clean(message), rest).into_owned(),
                    cluster.style(slot),
                ),
            ]);
            frame.render_widget(line, row_area);
            if row == self.selected {
                cursor::draw(row_area, cluster.theme(), frame.buffer_mut());
            }
        }
        let Some(entry) = entries.get(self.selected) else { return };
        let (message, slot) = status(cluster, entry);
        let message = text::clean(message);
        let lines = text::wrap_words(&message, width).take(DETAIL_ROWS as usize);
        let lines = lines.map(|line| Line::styled(line.to_owned(), cluster.style(slot))).collect();
        draw_lines(frame, Rect { y: body.bottom(), height: DETAIL_ROWS, ..inner }, lines);
    }
}

/// Returns an entry's status text and its style slot.
fn status<'o>(cluster: &Cluster, entry: &'o AvailableCluster) -> (&'o str, Slot) {
    match &entry.probe_result {
        _ if is_open(cluster, entry) => ("open (Enter to switch)", Slot::Ok),
        None => ("checking…", Slot::Dim),
        Some(Ok(message)) => (message, Slot::Text),
        Some(Err(error)) => (error, Slot::Critical),
    }
}

/// Returns true if the entry's cluster is already open.
fn is_open(cluster: &Cluster, entry: &AvailableCluster) -> bool {
    entry.cluster_no.is_some_and(|no| cluster.no == no || cluster.others.open.contains(&no))
}
