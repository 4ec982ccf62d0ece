//! The Forwards screen, which lists the open port forwards with their traffic.

use ratatui::{Frame, layout::Rect};
use skep_base::text::format_bytes;
use skep_cluster::Subject;
use skep_config::Slot;
use skep_session::Token;

use crate::{
    actions::ActionKind,
    pane::{draw_border, draw_empty, draw_notes, draw_rows_with_staleness, title},
    screen::{Count, Cx, Handled, Screen, generic_list::column},
    state::{cluster::Cluster, forwards::OpenForward},
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key},
        rows::Rows,
    },
    widget::text,
};

impl Row for OpenForward {
    type Id = Token;
    fn id(&self) -> Token {
        self.token
    }
}

#[rustfmt::skip]
const COLUMNS: &[Column<OpenForward>] = &[
    column("LOCAL", (15, 30), 0, false, |r, _| Cell::text(r.local_addresses()), |_, _| Key::Position),
    column("TARGET", (14, 40), 0, false, |r, _| Cell::name(r.remote_addresses(), Slot::Text), |_, _| Key::Position),
    column("TASK", (12, 30), 3, false, |r, _| Cell::name(r.task.as_ref().map_or("", |t| t.0.as_str()), Slot::Dim), |_, _| Key::Position),
    column("NODE", (8, 20), 2, false, |r, _| Cell::node(r.task.as_ref().map_or("", |t| t.1.as_str()), Slot::Dim), |_, _| Key::Position),
    column("STATE", (8, 9), 0, false, |r, _| state_cell(r), |_, _| Key::Position),
    column("OPEN", (4, 5), 0, true, |r, _| Cell::text(r.traffic.open.to_string()), |_, _| Key::Position),
    column("TOTAL", (5, 7), 4, true, |r, _| Cell::dim(r.traffic.total.to_string()), |_, _| Key::Position),
    column("SENT", (8, 9), 1, true, |r, _| Cell::text(format_bytes(r.traffic.sent)), |_, _| Key::Position),
    column("RECEIVED", (8, 9), 1, true, |r, _| Cell::text(format_bytes(r.traffic.received)), |_, _| Key::Position),
    column("AGE", (3, 4), 5, true, |r, m| Cell::dim(m.age(Some(r.started_at))), |_, _| Key::Position),
];

fn state_cell(forward: &OpenForward) -> Cell<'static> {
    match (forward.is_failing, &forward.task) {
        (true, _) => Cell::new("failing", Slot::Warn),
        (false, None) => Cell::new("starting", Slot::Busy),
        (false, Some(_)) => Cell::text("ready"),
    }
}

/// The state of the Forwards screen.
pub(crate) struct Forwards {
    table: Table<OpenForward>,
}

impl Default for Forwards {
    fn default() -> Self {
        let mut table = Table::with_sorting(Sorting::Fixed("sorted by start time"));
        table.can_be_marked = true;
        Self { table }
    }
}

impl Screen for Forwards {
    fn refresh(&mut self, cx: Cx<'_>) {
        let all = &cx.cluster.forwards;
        let is_match = |forward: &&OpenForward| {
            let texts = [forward.local_addresses(), forward.remote_addresses()];
            self.table.filter.passes(texts.iter().map(String::as_str))
        };
        let rows = all.iter().filter(is_match).cloned().collect();
        self.table.set_rows(rows, all.len(), 0, cx.cluster.now());
    }

    fn footer(&self) -> Option<&'static [(ActionKind, &'static str)]> {
        Some(&[
            (ActionKind::Remove, "stop"),
            (ActionKind::Back, "back"),
            (ActionKind::Help, "help"),
        ])
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let heading = title(cluster, "Forwards", table.rows().len(), table.total, &table.filter);
        let inner = draw_border(cluster, frame, area, heading, cx.focused);
        if table.rows().is_empty() {
            let key = cluster.key_hint(ActionKind::PortForward);
            let message = if cluster.is_read_only() {
                "no port forwards in read-only mode".to_owned()
            } else {
                format!("no port forwards. Press {key} on a service or a task to add one.")
            };
            let hidden = table.hidden_rows("forwards", "addresses, ports");
            return draw_empty(cluster, frame, inner, hidden, &message);
        }
        let error = table.current().and_then(|forward| forward.error.as_deref());
        let error = error.map(|error| format!("Last error: {}", text::clean(error)));
        let lines =
            error.iter().flat_map(|e| text::wrap_words(e, inner.width.saturating_sub(2).into()));
        let notes: Vec<_> = lines.map(|line| (line.to_string(), Slot::Warn)).collect();
        let inner = draw_notes(cluster, frame, inner, &notes);
        // Forwards don't depend on the connection to the manager.
        draw_rows_with_staleness(cluster, frame, inner, (table, COLUMNS, cx.focused), false, Some);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn subject(&self, _: &Cluster) -> Option<Subject> {
        None
    }

    fn count(&self, cluster: &Cluster) -> Count {
        Count::Of(cluster.forwards.len())
    }

    fn handle_action(&mut self, act: ActionKind, cluster: &mut Cluster) -> Handled {
        if act != ActionKind::Remove {
            return Handled::No;
        }
        let selected = self.table.action_targets();
        cluster.stop_forwards(|token| selected.contains(&token));
        Handled::Yes
    }

    fn is_action_enabled(&self, act: ActionKind, _: &Cluster) -> Option<bool> {
        (act == ActionKind::Remove).then(|| self.table.current().is_some())
    }
}
