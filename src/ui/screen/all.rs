//! The All kinds screen, which lists every screen with its object count and key. It also leads to
//! the screens that have no key.

use ratatui::{Frame, layout::Rect};
use skep_cluster::Subject;
use skep_config::Slot;

use crate::{
    actions::{ActionKind, views::View},
    pane::{draw_border, draw_rows, title},
    screen::{Count, Cx, FollowUp, Handled, Screen},
    state::cluster::Cluster,
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, column},
        rows::Rows,
    },
};

#[derive(Clone, Debug)]
pub(crate) struct KindRow {
    view: View,
    count: Count,
    key: String,
}

impl Row for KindRow {
    type Id = View;
    fn id(&self) -> View {
        self.view
    }
}

const COLUMNS: &[Column<KindRow>] = &[
    column("KIND", 10..=24).cells(|r, _| Cell::name(r.view.name(), Slot::Text)),
    column("COUNT", 5..=9).right().cells(|r, _| match r.count {
        Count::Of(0) => Cell::dim("0"),
        Count::Of(count) => Cell::text(count.to_string()),
        Count::Unknown => Cell::new("?", Slot::Warn),
        Count::Uncounted => Cell::dim(""),
    }),
    column("KEY", 3..=8).cells(|r, _| Cell::new(&*r.key, Slot::Key)),
    column("COMMAND", 10..=40).cells(|r, _| {
        let kind = r.view.kind();
        let names = [&[kind.id], kind.aliases].concat();
        Cell::dim(names.iter().map(|name| format!(":{name}")).collect::<Vec<_>>().join(" "))
    }),
];

/// The state of the All kinds screen.
pub(crate) struct All {
    table: Table<KindRow>,
    /// The object count of each listed view.
    pub counts: Vec<(View, Count)>,
}

impl Default for All {
    fn default() -> Self {
        let table = Table::with_sorting(Sorting::Fixed("sorted by key"));
        Self { table, counts: Vec::new() }
    }
}

impl Screen for All {
    fn refresh(&mut self, cx: Cx<'_>) {
        let cluster = cx.cluster;
        let filter = &self.table.filter;
        let row = |(view, count): &(View, Count)| KindRow {
            view: *view,
            count: *count,
            key: cluster.key_for(ActionKind::GoTo(*view), self.context()).unwrap_or_default(),
        };
        let total = self.counts.len();
        let names =
            |view: View| [view.kind().id].into_iter().chain(view.kind().aliases.iter().copied());
        let rows = self.counts.iter().filter(|(view, _)| filter.passes(names(*view)));
        let rows = rows.map(row).collect();
        self.table.set_rows(rows, total, 0, cluster.now());
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let heading = title(cluster, "All kinds", table.rows().len(), table.total, &table.filter);
        let inner = draw_border(cluster, frame, area, heading, cx.focused);
        draw_rows(cluster, frame, inner, (table, COLUMNS, cx.focused), Some);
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

    fn handle_action(&mut self, act: ActionKind, _: &mut Cluster) -> Handled {
        match (act, self.table.current()) {
            (ActionKind::Enter, Some(row)) => Handled::FollowUp(FollowUp::Go(row.view)),
            _ => Handled::No,
        }
    }

    fn is_action_enabled(&self, act: ActionKind, _: &Cluster) -> Option<bool> {
        (act == ActionKind::Enter).then(|| self.table.current().is_some())
    }
}
