//! The Forwards screen, which lists the open port forwards with their traffic.

use ratatui::{Frame, layout::Rect};
use skep_base::text::format_bytes;
use skep_cluster::Subject;
use skep_config::Slot;
use skep_session::Token;

use crate::{
    actions::ActionKind,
    pane::draw_rows_with_staleness,
    screen::{Count, Cx, Handled, Screen, list_pane::ListPane},
    state::{cluster::Cluster, forwards::OpenForward},
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, column},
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

const COLUMNS: &[Column<OpenForward>] = &[
    column("LOCAL", 15..=30).cells(|r, _| Cell::text(r.local_addresses())),
    column("TARGET", 14..=40).cells(|r, _| Cell::name(r.remote_addresses(), Slot::Text)),
    column("TASK", 12..=30)
        .priority(3)
        .cells(|r, _| Cell::name(r.task.as_ref().map_or("", |t| t.0.as_str()), Slot::Dim)),
    column("NODE", 8..=20)
        .priority(2)
        .cells(|r, _| Cell::node(r.task.as_ref().map_or("", |t| t.1.as_str()), Slot::Dim)),
    column("STATE", 8..=9).cells(|r, _| state_cell(r)),
    column("OPEN", 4..=5).right().cells(|r, _| Cell::text(r.traffic.open.to_string())),
    column("TOTAL", 5..=7).priority(4).right().cells(|r, _| Cell::dim(r.traffic.total.to_string())),
    column("SENT", 8..=9)
        .priority(1)
        .right()
        .cells(|r, _| Cell::text(format_bytes(r.traffic.sent))),
    column("RECEIVED", 8..=9)
        .priority(1)
        .right()
        .cells(|r, _| Cell::text(format_bytes(r.traffic.received))),
    column("AGE", 3..=4).priority(5).right().cells(|r, m| Cell::dim(m.age(Some(r.started_at)))),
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
        let key = cluster.key_hint(ActionKind::PortForward);
        let empty_message = &if cluster.is_read_only() {
            "no port forwards in read-only mode".to_owned()
        } else {
            format!("no port forwards. Press {key} on a service or a task to add one.")
        };
        let error = table.current().and_then(|forward| forward.error.as_deref());
        let error = error.map(|error| format!("Last error: {}", text::clean(error)));
        let lines =
            error.iter().flat_map(|e| text::wrap_words(e, area.width.saturating_sub(4).into()));
        let notes: Vec<_> = lines.map(|line| (line.to_string(), Slot::Warn)).collect();
        let pane = ListPane {
            name: "Forwards",
            empty_message,
            search_fields: "addresses, ports",
            notes: &notes,
            ..ListPane::default()
        };
        let Some(inner) = pane.draw(table, cx, frame, area) else { return };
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
