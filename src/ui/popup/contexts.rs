//! Lists the Docker contexts and configured clusters that can be opened alongside the current ones.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect, text::Line};
use skep_config::Slot;

use crate::{
    pane::{clear, draw_border, draw_lines, draw_rows_with_staleness},
    popup::{
        behavior::{Placement, PopupBehavior, Reaction, key_hints, move_cursor, title},
        request::PopupRequest,
    },
    screen::screen_state::ScreenState,
    state::{cluster::Cluster, other_clusters::AvailableCluster},
    table::{
        Table,
        columns::{Cell, Column, column},
    },
    widget::text,
};

/// Rows reserved for the full status of the selected entry.
const DETAIL_ROWS: u16 = 2;

/// The state of the context list.
#[derive(Debug, Default)]
pub struct Contexts {
    table: Table<usize>,
}

/// An entry with its status and the color of that.
type ContextRow = (AvailableCluster, String, Slot);

const COLUMNS: &[Column<ContextRow>] = &[
    column("NAME", 4..=24).cells(|(entry, ..), _| Cell::name(&*entry.name, Slot::Title)),
    column("SOURCE", 6..=6).priority(4).cells(|(entry, ..), _| Cell::dim(entry.source)),
    column("ENDPOINT", 16..=60).priority(1).cells(|(entry, ..), _| Cell::dim(&*entry.endpoint)),
    column("STATUS", 22..=300).cells(|(_, status, slot), _| Cell::new(&**status, *slot)),
];

impl PopupBehavior for Contexts {
    fn receive(&mut self, cluster: &mut Cluster) {
        let count = cluster.others.available_clusters.len();
        self.table.set_rows((0..count).collect(), count, 0, cluster.now());
    }

    fn key(&mut self, key: &KeyEvent, view_state: ScreenState<'_>) -> Reaction {
        let entries = &view_state.cluster.others.available_clusters;
        if let Some(selected) = move_cursor(key, self.table.index(), entries.len()) {
            self.table.move_to(selected);
        }
        match key.code {
            KeyCode::Esc | KeyCode::Char('q') => return Reaction::Cancel,
            KeyCode::Enter => {
                // Refuse to open an unreachable cluster, because it could not be closed again.
                let entry = entries.get(self.table.index());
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
        let footer = Rect { y: inner.bottom().saturating_sub(1), height: 1, ..inner };
        frame.render_widget(key_hints(cluster, &keys), footer);
        let body = Rect { height: inner.height.saturating_sub(1 + DETAIL_ROWS), ..inner };
        let entries = &cluster.others.available_clusters;
        if entries.is_empty() {
            let message = "No other contexts. Add one with 'docker context create' or in the \
                config file.";
            return frame.render_widget(Line::styled(message, cluster.style(Slot::Dim)), body);
        }
        let width = usize::from(body.width);
        let rows = Vec::from_iter(entries.iter().map(|entry| {
            let (message, slot) = status(cluster, entry);
            (entry.clone(), message.to_owned(), slot)
        }));
        draw_rows_with_staleness(
            cluster,
            frame,
            body,
            (&self.table, COLUMNS, true),
            false,
            |row| rows.get(*row),
        );

        let Some(entry) = entries.get(self.table.index()) else { return };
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
