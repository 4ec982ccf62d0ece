//! Draws the nodes of the map, for both the Map screen and the wall.

use std::collections::HashMap;

use ratatui::{
    Frame,
    layout::Rect,
    style::{Modifier, Style},
    text::{Line, Span},
};
use skep_cluster::{Availability, Node, NodeId, NodeState, StatePart, Task, TaskId};
use skep_config::Slot;

use crate::{
    names::NameKind,
    pane::{draw_border, unavailable_message},
    screen::{
        map::{
            census::{CellState, NodeCensus},
            grid::Grid,
            labels::{self, Grouping, HIGHLIGHT_GLYPH, LabelView, Pending},
            meters,
        },
        nodes,
    },
    state::cluster::Cluster,
    table::columns::Cell,
    widget::{cursor, text},
};

/// The columns and rows that a cell can take up, including its gaps, from largest to smallest.
const CELL_PITCHES: [(u16, u16); 4] = [(6, 3), (3, 2), (2, 1), (1, 1)];
/// The narrowest line that has room for a node's name.
const MIN_NAMED_LINE_WIDTH: u16 = 16;
/// The columns of a box's title that the border, the glyph and the task count take up.
const TITLE_OVERHEAD: u16 = 10;
/// The tasks of a node that has more than this are always drawn as cells.
const MAX_NAMED_TASKS: usize = 200;
/// The most rows of names in the box of pending tasks.
const MAX_PENDING_ROWS: u16 = 4;

/// The result of drawing a page.
pub(crate) struct DrawnPage {
    pub legend: Line<'static>,
    /// The area of each task name.
    pub labels: Vec<(Rect, TaskId)>,
}

/// One page of the map.
pub(crate) struct MapView<'a> {
    pub cluster: &'a Cluster,
    pub grid: Grid,
    /// All nodes, so that cells have the same scale on every page.
    pub nodes: &'a [NodeCensus],
    /// The index of the first node on the page.
    pub first: usize,
    pub selected: Option<usize>,
    /// The selected task, whose service is highlighted on all nodes.
    pub selected_task: Option<&'a Task>,
    pub is_marked: &'a dyn Fn(&NodeCensus) -> bool,
    /// Whether the host metrics of the nodes on the page are being read.
    pub reads_hosts: bool,
}

/// Returns the reason that the tasks can't be drawn, if there is one.
pub(crate) fn missing_data(cluster: &Cluster) -> Option<String> {
    let store = cluster.model.store();
    let unavailable = |part| unavailable_message(cluster, part);
    unavailable(StatePart::Nodes)
        .or_else(|| unavailable(StatePart::Tasks))
        .or_else(|| (!store.nodes_known() || !store.tasks_known()).then(|| "loading tasks…".into()))
}

/// Returns a node's state or availability if the node can't take tasks.
pub(crate) fn condition(node: &Node) -> Option<&str> {
    match (&node.state, &node.availability) {
        (NodeState::Ready, Availability::Active) => None,
        (NodeState::Ready, availability) => Some(availability.as_str()),
        (state, _) => Some(state.as_str()),
    }
}

/// Divides `area` between the nodes and the box of pending tasks, which may be empty.
pub(crate) fn split_pending(pending: &Pending, area: Rect) -> [Rect; 2] {
    let rows = (area.height / 8).min(MAX_PENDING_ROWS).min(pending.labels.len().min(255) as u16);
    let height = if rows > 0 { rows + 2 } else { 0 };
    let nodes = Rect { height: area.height - height, ..area };
    [nodes, Rect { y: nodes.bottom(), height, ..area }]
}

/// Draws the box of the tasks that have no node. Returns the area of each name.
pub(crate) fn draw_pending(
    cluster: &Cluster,
    pending: &Pending,
    selected: Option<&Task>,
    frame: &mut Frame<'_>,
    area: Rect,
) -> Vec<(Rect, TaskId)> {
    if area.is_empty() {
        return Vec::new();
    }
    let cursor = selected.filter(|task| task.node.is_none());
    let all =
        LabelView { cluster, labels: &pending.labels, selected, has_cursor: cursor.is_some() };
    let inside = Rect { width: area.width.saturating_sub(2), height: area.height - 2, ..area };
    let capacity = all.capacity(inside).max(1);
    let covers = |task| pending.labels.iter().position(|label| label.covers(task, &cluster.model));
    let page = cursor.and_then(covers).unwrap_or(0) / capacity;
    let labels = pending.labels.chunks(capacity).nth(page).unwrap_or_default();
    let more = match pending.labels.len() - labels.len() {
        0 => String::new(),
        hidden => format!("({hidden} more not shown) "),
    };
    let title = Line::from(vec![
        Span::styled(" Pending ", cluster.style(Slot::Warn)),
        Span::styled(format!("{} without a node {more}", pending.count), cluster.style(Slot::Dim)),
    ]);
    let inner = draw_border(cluster, frame, area, title, cursor.is_some());
    LabelView { labels, ..all }.draw(frame, inner)
}

impl MapView<'_> {
    pub fn draw(&self, frame: &mut Frame<'_>) -> DrawnPage {
        let store = self.cluster.model.store();
        let page = self.nodes.iter().enumerate().skip(self.first).take(self.grid.capacity());
        let page: Vec<(usize, &NodeCensus, &Node)> = page
            .filter_map(|(index, census)| Some((index, census, store.node(&census.id)?)))
            .collect();
        let names: Vec<_> = page.iter().map(|(.., node)| text::clean(&node.hostname)).collect();
        let names: Vec<&str> =
            names.iter().map(|name| self.cluster.model.names.node(name)).collect();
        let (width, _) = self.grid.node_size();
        let longest = names.iter().map(|name| text::width(name)).max().unwrap_or(0);
        let name_width = if self.grid.has_boxes {
            usize::from(width - TITLE_OVERHEAD)
        } else if width >= MIN_NAMED_LINE_WIDTH {
            longest.min(usize::from(width / 2))
        } else {
            0
        };
        let names = self.cluster.model.names.fit_all(NameKind::Node, &names, name_width.max(1));
        let mut cell_areas = Vec::new();
        let mut label_areas = Vec::new();
        for (position, (index, census, node)) in page.iter().enumerate() {
            let area = self.grid.node_area(index - self.first);
            let mut heading = self.heading(*index, node);
            let name = &names[position];
            let style = self.cluster.style(nodes::state_color(node));
            let cells = if self.grid.has_boxes {
                heading.push_span(Span::styled(
                    format!(" {name} "),
                    style.add_modifier(Modifier::BOLD),
                ));
                let status = condition(node).map_or_else(
                    || census.count(CellState::Running).to_string(),
                    |condition| text::clean(condition).into_owned(),
                );
                heading
                    .push_span(Span::styled(format!("{status} "), self.cluster.style(Slot::Dim)));
                let is_selected = self.selected == Some(*index);
                let inner = draw_border(self.cluster, frame, area, heading, is_selected);
                let tasks = self.draw_above_tasks(node, frame, inner);
                if let Some(areas) = self.draw_labels(census, frame, tasks) {
                    label_areas.extend(areas);
                    continue;
                }
                Rect { x: tasks.x + 1, width: tasks.width.saturating_sub(1), ..tasks }
            } else {
                if name_width > 0 {
                    let padding = name_width.saturating_sub(text::width(name)) + 1;
                    heading.push_span(Span::styled(format!("{name}{:padding$}", ""), style));
                }
                let indent = heading.width() as u16;
                if self.selected == Some(*index) {
                    // The bar ends before the cells, whose colors show the states of the tasks.
                    heading = cursor::highlight(heading, self.cluster.theme()).style(Style::new());
                }
                frame.render_widget(heading, area);
                Rect { x: area.x + indent, width: area.width.saturating_sub(indent), ..area }
            };
            cell_areas.push((*census, cells));
        }
        let (pitch, tasks_per_cell) =
            cell_areas.first().map_or(((1, 1), 1), |(_, area)| self.scale(*area));
        let highlighted = self.count_highlighted();
        for (census, area) in cell_areas {
            let highlighted = highlighted.get(&census.id).map_or(0, |n| n.div_ceil(tasks_per_cell));
            self.draw_cells(census.cells(tasks_per_cell), highlighted, pitch, area, frame);
        }
        DrawnPage { legend: self.legend(tasks_per_cell), labels: label_areas }
    }

    /// Draws the meters inside a box. Returns the area that is left for tasks.
    fn draw_above_tasks(&self, node: &Node, frame: &mut Frame<'_>, inner: Rect) -> Rect {
        let padded = Rect { x: inner.x + 1, width: inner.width.saturating_sub(1), ..inner };
        let has_readings = meters::has_readings(node, &self.cluster.model);
        let height = if has_readings { self.grid.meter_rows() } else { 0 };
        if height > 0 {
            let width = padded.width - u16::from(height > 1);
            let reads_host = self.reads_hosts && !node.is_embedded();
            meters::draw(self.cluster, node, reads_host, frame, Rect { width, height, ..padded });
        }
        let y = padded.y + height;
        Rect { y, height: inner.bottom().saturating_sub(y), ..inner }
    }

    /// Draws the names of a node's tasks, or else those of their services. Returns the area of
    /// each, or `None` if neither fit.
    fn draw_labels(
        &self,
        census: &NodeCensus,
        frame: &mut Frame<'_>,
        area: Rect,
    ) -> Option<Vec<(Rect, TaskId)>> {
        if census.total() > MAX_NAMED_TASKS {
            return None;
        }
        let cluster = self.cluster;
        let selected = self.selected_task;
        let has_cursor = selected.is_some_and(|task| task.node.as_ref() == Some(&census.id));
        [Grouping::BySlot, Grouping::ByService].into_iter().find_map(|grouping| {
            let labels = labels::on_node(&census.id, grouping, &cluster.model);
            let view = LabelView { cluster, labels: &labels, selected, has_cursor };
            (labels.len() <= view.capacity(area)).then(|| view.draw(frame, area))
        })
    }

    /// Counts the running tasks of the highlighted service on each node.
    fn count_highlighted(&self) -> HashMap<&NodeId, usize> {
        let store = self.cluster.model.store();
        let mut counts = HashMap::new();
        let tasks = self.selected_task.into_iter().flat_map(|task| store.tasks_of(&task.service));
        for node in tasks.filter(|task| store.is_running(task)).filter_map(|t| t.node.as_ref()) {
            *counts.entry(node).or_default() += 1;
        }
        counts
    }

    /// Returns the cursor or mark, followed by the node's status glyph.
    fn heading(&self, index: usize, node: &Node) -> Line<'static> {
        let (marker, slot) = match ((self.is_marked)(&self.nodes[index]), self.selected) {
            (true, _) => ("▌", Slot::Marked),
            (_, Some(selected)) if selected == index => ("›", Slot::Focus),
            _ => (" ", Slot::Text),
        };
        let mut glyph = nodes::glyph(node);
        // On the map, the glyph of a healthy row marks the tasks of the selected service.
        if glyph.slot == Slot::Ok {
            glyph = Cell::dim("·");
        }
        Line::from(vec![
            Span::styled(marker, self.cluster.style(slot)),
            Span::styled(glyph.text, self.cluster.style(glyph.slot)),
        ])
    }

    /// Returns the cell pitch and the number of tasks per cell with which every node
    /// fits in `area`.
    fn scale(&self, area: Rect) -> ((u16, u16), usize) {
        let capacity = |pitch| {
            let (columns, rows) = cell_grid(pitch, area);
            usize::from(columns) * usize::from(rows)
        };
        let busiest = self.nodes.iter().map(NodeCensus::total).max().unwrap_or(0).max(1);
        if let Some(pitch) = CELL_PITCHES.into_iter().find(|pitch| capacity(*pitch) >= busiest) {
            return (pitch, 1);
        }
        let capacity = capacity((1, 1)).max(1);
        let fits = |scale: &usize| self.nodes.iter().all(|n| n.cells(*scale).count() <= capacity);
        // Each state rounds up separately, which can take more room than the total suggests.
        let smallest = busiest.div_ceil(capacity);
        let larger = std::iter::successors(Some(smallest), |scale| Some(scale + scale.div_ceil(8)));
        ((1, 1), larger.take_while(|scale| *scale <= 2 * smallest).find(fits).unwrap_or(smallest))
    }

    /// Draws `cells`, of which the first `highlighted` running ones stand for the selected service.
    fn draw_cells(
        &self,
        cells: impl Iterator<Item = CellState>,
        mut highlighted: usize,
        (pitch_x, pitch_y): (u16, u16),
        area: Rect,
        frame: &mut Frame<'_>,
    ) {
        let (columns, rows) = cell_grid((pitch_x, pitch_y), area);
        let positions = (0..rows).flat_map(|row| (0..columns).map(move |column| (column, row)));
        let height = (pitch_y - 1).max(1);
        let width = if pitch_y > 1 { 2 * height } else { 1 };
        for (state, (column, row)) in cells.zip(positions) {
            let (glyph, slot, _) = state.appearance();
            let (glyph, block, slot) = match (state, self.selected_task) {
                (CellState::Running, Some(_)) if highlighted > 0 => {
                    highlighted -= 1;
                    (HIGHLIGHT_GLYPH, HIGHLIGHT_GLYPH, Slot::Marked)
                }
                (CellState::Running, Some(_)) => (glyph, "█", Slot::Dim),
                _ => (glyph, "█", slot),
            };
            let style = self.style(slot);
            let (symbol, style) = match (width, state) {
                (1, _) => (glyph, style),
                (_, CellState::Running) => (block, style),
                _ => (glyph, style.add_modifier(Modifier::REVERSED)),
            };
            let cell =
                Rect { x: area.x + column * pitch_x, y: area.y + row * pitch_y, width, height };
            for position in cell.intersection(area).intersection(frame.area()).positions() {
                frame.buffer_mut()[position].set_symbol(symbol).set_style(style);
            }
        }
    }

    /// Returns the style for a cell, which is dimmed if the data is stale.
    fn style(&self, slot: Slot) -> Style {
        self.cluster.style(if self.cluster.observer().is_stale() { Slot::Dim } else { slot })
    }

    fn legend(&self, tasks_per_cell: usize) -> Line<'static> {
        let mut line = Line::default();
        for state in CellState::ALL.into_iter().rev() {
            let count: usize = self.nodes.iter().map(|node| node.count(state)).sum();
            let (glyph, slot, name) = state.appearance();
            if count > 0 || state == CellState::Running {
                line.push_span(Span::styled(format!(" {glyph} {count} {name} "), self.style(slot)));
            }
        }
        let dim = self.cluster.style(Slot::Dim);
        if tasks_per_cell > 1 {
            line.push_span(Span::styled(format!(" 1 cell = {tasks_per_cell} tasks "), dim));
        }
        let pages = self.nodes.len().div_ceil(self.grid.capacity());
        if pages > 1 {
            let page = self.first / self.grid.capacity() + 1;
            line.push_span(Span::styled(format!(" page {page}/{pages} "), dim));
        }
        line
    }
}

/// Returns how many columns and rows of cells fit in `area`. The last row needs no gap below it.
fn cell_grid((pitch_x, pitch_y): (u16, u16), area: Rect) -> (u16, u16) {
    (area.width / pitch_x, (area.height + u16::from(pitch_y > 1)) / pitch_y)
}
