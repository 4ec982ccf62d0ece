//! The Map screen, which shows each node as a box and its tasks as colored cells.

pub(in crate::ui) mod census;
pub(in crate::ui) mod draw;
pub(in crate::ui) mod grid;

use std::{cell::Cell, time::Duration};

use ratatui::{
    Frame,
    layout::{Position, Rect},
    text::Line,
};

use self::{
    census::{CellState, NodeCensus, take_census},
    draw::{MapView, condition, missing_data},
    grid::Grid,
};
use crate::{
    cluster::{DataKind, Subject, Timestamp},
    config::Slot,
    ui::{
        app::cluster::Cluster,
        chrome::{draw_border, draw_empty, title},
        screen::{Count, Cx, Screen, nodes},
        table::{
            Sorting, Table,
            rows::{Navigable, Rows},
        },
        widget::text,
    },
};

/// With more tasks than this, counting them is slow enough to be throttled.
const MAX_UNTHROTTLED_TASKS: usize = 5_000;
/// How often the tasks are counted again when throttled, or when only time has passed.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(1);

/// The state of the Map screen.
pub(in crate::ui) struct Map {
    table: Table<NodeCensus>,
    counted_at: Option<Timestamp>,
    /// The arrangement at the last draw.
    grid: Cell<Grid>,
}

impl Default for Map {
    fn default() -> Self {
        let mut table = Table::with_sorting(Sorting::Fixed("sorted by health, then by name"));
        table.can_be_marked = true;
        Self { table, counted_at: None, grid: Cell::default() }
    }
}

impl Map {
    /// Returns the index of the first node on the page that has the cursor.
    fn first_on_page(&self) -> usize {
        let capacity = self.grid.get().capacity();
        self.table.index() / capacity * capacity
    }

    /// Moves the cursor by `columns` to the right, or to the left if `columns` is negative.
    pub fn step_sideways(&mut self, columns: isize) {
        let target = self.table.index().checked_add_signed(columns * self.grid.get().rows as isize);
        if let Some(index) = target {
            self.table.move_to(index);
        }
    }

    /// Describes the selected node, whose box may be too small for its name.
    fn selection_summary(&self, cluster: &Cluster) -> Option<String> {
        let census = self.table.current()?;
        let node = cluster.model.store().node(&census.id)?;
        let mut parts = Vec::from_iter(condition(node).map(str::to_owned));
        for state in CellState::ALL.into_iter().rev() {
            if census.count(state) > 0 || state == CellState::Running {
                parts.push(format!("{} {}", census.count(state), state.appearance().2));
            }
        }
        Some(format!(" {}: {}", text::truncate(&node.hostname, 40), parts.join(", ")))
    }
}

impl Screen for Map {
    fn refresh(&mut self, cx: Cx<'_>) {
        let (model, now, table) = (&cx.cluster.model, cx.cluster.now(), &mut self.table);
        let version = model.cache_key(&[DataKind::Swarm, DataKind::Nodes, DataKind::Tasks]);
        let is_recent = self.counted_at.is_some_and(|at| at.age(now) < RECOUNT_INTERVAL);
        let is_throttled = table.is_built() && model.store().task_count() > MAX_UNTHROTTLED_TASKS;
        if is_recent && (is_throttled || table.is_fresh(version, now)) {
            return;
        }
        let census = take_census(model, |node| {
            table.filter.passes_object(node.id.as_str(), || nodes::search_texts(node))
        });
        table.set_rows(census, model.store().nodes().len(), version, now);
        self.counted_at = Some(now);
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let (cluster, table) = (cx.cluster, &self.table);
        let heading = match cluster.model.store().nodes_known() {
            true => title(cluster, "Map", table.rows().len(), table.total, &table.filter),
            false => Line::styled(" Map ? ", cluster.style(Slot::Title)),
        };
        let inner = draw_border(cluster, frame, area, heading, cx.focused);
        if let Some(reason) = missing_data(cluster) {
            return draw_empty(cluster, frame, inner, None, &reason);
        }
        if table.rows().is_empty() || inner.height < 2 {
            let hidden = table.hidden_rows("nodes", nodes::SEARCH_FIELDS);
            return draw_empty(cluster, frame, inner, hidden, "no nodes");
        }
        let body = Rect { height: inner.height - 1, ..inner };
        self.grid.set(Grid::new(table.rows().len(), body));
        let view = MapView {
            cluster,
            grid: self.grid.get(),
            nodes: table.rows(),
            first: self.first_on_page(),
            selected: Some(table.index()),
            is_marked: &|node| table.marked.contains(&node.id),
            large_names: false,
        };
        let legend = view.draw(frame);
        let summary =
            text::clean(&self.selection_summary(cluster).unwrap_or_default()).into_owned();
        let summary = Line::styled(summary, cluster.style(Slot::Text));
        frame.render_widget(summary, Rect { y: body.bottom(), height: 1, ..inner });
        let width = inner.width.min(legend.width() as u16);
        frame.render_widget(legend, Rect { y: inner.bottom(), height: 1, width, ..inner });
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn navigable_mut(&mut self) -> Option<&mut dyn Navigable> {
        Some(self)
    }

    fn subject(&self, _: &Cluster) -> Option<Subject> {
        self.table.current().map(|node| Subject::Node(node.id.clone()))
    }

    fn action_targets(&self, _: &Cluster) -> Vec<Subject> {
        self.table.action_targets().into_iter().map(Subject::Node).collect()
    }

    fn count(&self, cluster: &Cluster) -> Count {
        let store = cluster.model.store();
        Count::if_known(store.nodes_known(), store.nodes().len())
    }

    fn click_at(&mut self, position: Position) -> bool {
        let index = self.grid.get().index_at(position).map(|index| self.first_on_page() + index);
        let index = index.filter(|index| *index < self.table.rows().len());
        index.map(|index| self.table.move_to(index)).is_some()
    }
}

impl Navigable for Map {
    fn step(&mut self, delta: isize) {
        self.table.step(delta);
    }

    fn jump(&mut self, to_top: bool) {
        self.table.jump(to_top);
    }

    fn page_size(&self) -> usize {
        self.grid.get().capacity()
    }
}
