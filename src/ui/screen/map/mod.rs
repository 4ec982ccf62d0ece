//! The Map screen, which shows each node as a box with its meters and its tasks.

pub(crate) mod census;
pub(crate) mod draw;
pub(crate) mod grid;
pub(crate) mod labels;
mod meters;

use std::{
    cell::{Cell, RefCell},
    collections::HashSet,
    time::Duration,
};

use ratatui::{
    Frame,
    layout::{Position, Rect},
    text::{Line, Span},
};
use skep_base::text::pluralize;
use skep_cluster::{DataKind, NodeId, Subject, Task, TaskId, Timestamp, usage::MAX_SAMPLED_NODES};
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext, Requirement, action},
    pane::{draw_border, draw_empty, title},
    screen::{
        Count, Cx, Handled, Screen,
        map::{
            census::{CellState, NodeCensus, take_census},
            draw::{MapView, condition, draw_pending, missing_data, split_pending},
            grid::Grid,
            labels::{Grouping, Label, Pending},
        },
        nodes,
        usage::{charts, columns::draw_notice},
    },
    state::{cluster::Cluster, model::Model},
    table::{
        Sorting, Table,
        rows::{Navigable, Rows},
    },
    widget::text,
};

/// With more tasks than this, counting them is slow enough to be throttled.
const MAX_UNTHROTTLED_TASKS: usize = 5_000;
/// How often the tasks are counted again when throttled, or when only time has passed.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(1);
/// The height of the charts below the map.
const CHARTS_HEIGHT: u16 = 10;
/// The charts are drawn only if the boxes are still this high.
const MIN_BOX_HEIGHT_WITH_CHARTS: u16 = 11;

/// The state of the Map screen.
pub(crate) struct Map {
    table: Table<NodeCensus>,
    pending: Pending,
    /// The selected task. Without one, the node under the table's cursor is selected.
    task: Option<TaskId>,
    counted_at: Option<Timestamp>,
    /// The arrangement at the last draw.
    grid: Cell<Grid>,
    /// The area of each task name at the last draw.
    label_areas: RefCell<Vec<(Rect, TaskId)>>,
}

impl Default for Map {
    fn default() -> Self {
        let mut table = Table::with_sorting(Sorting::Fixed("sorted by health, then by name"));
        table.can_be_marked = true;
        Self {
            table,
            pending: Pending::default(),
            task: None,
            counted_at: None,
            grid: Cell::default(),
            label_areas: RefCell::default(),
        }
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
        self.task = None;
        let target = self.table.index().checked_add_signed(columns * self.grid.get().rows as isize);
        if let Some(index) = target {
            self.table.move_to(index);
        }
    }

    /// Returns the nodes whose meters were on screen at the last draw.
    pub fn metered_nodes(&self) -> Vec<NodeId> {
        let grid = self.grid.get();
        let count = if grid.meter_rows() > 0 { grid.capacity().min(MAX_SAMPLED_NODES) } else { 0 };
        let page = self.table.rows().iter().skip(self.first_on_page()).take(count);
        page.map(|node| node.id.clone()).collect()
    }

    fn selected_task<'m>(&self, model: &'m Model) -> Option<&'m Task> {
        model.store().task(self.task.as_ref()?)
    }

    /// Returns the labels in the box at `index`. The pending tasks come after the last node.
    fn labels_at(&self, index: usize, model: &Model) -> Vec<Label> {
        match self.table.rows().get(index) {
            Some(node) => labels::on_node(&node.id, Grouping::BySlot, model),
            None => self.pending.labels.clone(),
        }
    }

    /// Selects the next or the previous task, continuing in the neighboring box. Returns false if
    /// the map has no tasks.
    fn step_task(&mut self, is_forward: bool, model: &Model) -> bool {
        let boxes = self.table.rows().len() + 1;
        let selected = self.selected_task(model);
        let is_pending = selected.is_some_and(|task| task.node.is_none());
        let start = if is_pending { boxes - 1 } else { self.table.index() };
        let next = (0..=boxes).find_map(|distance| {
            let index =
                (if is_forward { start + distance } else { start + boxes - distance }) % boxes;
            let mut labels = self.labels_at(index, model);
            if !is_forward {
                labels.reverse();
            }
            let current = selected.filter(|_| distance == 0);
            let position =
                current.and_then(|task| labels.iter().position(|l| l.covers(task, model)));
            labels.into_iter().nth(position.map_or(0, |position| position + 1))
        });
        self.task = next.map(|label| label.task);
        self.follow_task(model);
        self.task.is_some()
    }

    /// Moves the cursor to the selected task's node, or deselects a task that has left the map.
    fn follow_task(&mut self, model: &Model) {
        let is_shown = |task: &&Task| CellState::of(task, model.store(), model.now).is_some();
        let Some(task) = self.selected_task(model).filter(is_shown) else {
            self.task = None;
            return;
        };
        let Some(node) = &task.node else { return };
        match self.table.rows().iter().position(|census| census.id == *node) {
            Some(index) => self.table.move_to(index),
            None => self.task = None,
        }
    }

    fn recount(&mut self, cluster: &Cluster) {
        let model = &cluster.model;
        let now = cluster.now();
        let table = &mut self.table;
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
        self.pending = Pending::find(model);
        self.counted_at = Some(now);
    }

    /// Divides `area` between the map and the charts of the selection, which may get no room.
    fn split_charts(&self, area: Rect) -> [Rect; 2] {
        let map = Rect { height: area.height.saturating_sub(CHARTS_HEIGHT), ..area };
        // The border and the summary take three rows.
        let body = Rect {
            width: map.width.saturating_sub(2),
            height: map.height.saturating_sub(3),
            ..map
        };
        let (_, box_height) = Grid::new(self.table.total, body).node_size();
        if box_height >= MIN_BOX_HEIGHT_WITH_CHARTS && self.table.current().is_some() {
            [map, Rect { y: map.bottom(), height: CHARTS_HEIGHT, ..area }]
        } else {
            [area, Rect::ZERO]
        }
    }

    /// Describes a task and where its service runs.
    fn task_summary(task: &Task, model: &Model) -> String {
        let store = model.store();
        let running = store.tasks_of(&task.service).filter(|task| store.is_running(task));
        let nodes: HashSet<&NodeId> = running.filter_map(|task| task.node.as_ref()).collect();
        format!(
            " {}{}: {}; the service runs on {}",
            model.names.title(&text::clean(&store.task_name(task)), 40),
            task.node.as_ref().map(|id| format!(" on {}", model.node_name(id))).unwrap_or_default(),
            labels::status(task, model),
            pluralize(nodes.len(), "node", "nodes"),
        )
    }

    /// Describes the selection, whose box may be too small for its name.
    fn selection_summary(&self, cluster: &Cluster) -> Option<String> {
        if let Some(task) = self.selected_task(&cluster.model) {
            return Some(Self::task_summary(task, &cluster.model));
        }
        let census = self.table.current()?;
        let node = cluster.model.store().node(&census.id)?;
        let mut parts = Vec::from_iter(condition(node).map(str::to_owned));
        for state in CellState::ALL.into_iter().rev() {
            if census.count(state) > 0 || state == CellState::Running {
                parts.push(format!("{} {}", census.count(state), state.appearance().2));
            }
        }
        Some(format!(
            " {}: {}",
            cluster.model.names.title(&text::clean(&node.hostname), 40),
            parts.join(", ")
        ))
    }
}

impl Screen for Map {
    fn refresh(&mut self, cx: Cx<'_>) {
        self.recount(cx.cluster);
        self.follow_task(&cx.cluster.model);
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let heading = if cluster.model.store().nodes_known() {
            title(cluster, "Map", table.rows().len(), table.total, &table.filter)
        } else {
            Line::styled(" Map ? ", cluster.style(Slot::Title))
        };
        let [area, charts_area] = self.split_charts(area);
        if let Some(subject) = self.subject(cluster).filter(|_| !charts_area.is_empty()) {
            let subject = subject.service().cloned().map_or(subject, Subject::Service);
            let charted = charts::Charted {
                subject: &subject,
                traffic: None,
                listed_traffic: None,
                notice: None,
            };
            charts::draw_pane(cluster, charted, frame, charts_area);
        }
        let inner = draw_border(cluster, frame, area, heading, cx.focused);
        if let Some(reason) = missing_data(cluster) {
            return draw_empty(cluster, frame, inner, None, &reason);
        }
        if table.rows().is_empty() || inner.height < 2 {
            let hidden = table.hidden_rows("nodes", nodes::SEARCH_FIELDS);
            return draw_empty(cluster, frame, inner, hidden, "no nodes");
        }
        let body = Rect { height: inner.height - 1, ..inner };
        let [above, below] = split_pending(&self.pending, body);
        self.grid.set(Grid::new(table.rows().len(), above));
        let selected_task = self.selected_task(&cluster.model);
        let view = MapView {
            cluster,
            grid: self.grid.get(),
            nodes: table.rows(),
            first: self.first_on_page(),
            selected: selected_task.is_none_or(|task| task.node.is_some()).then(|| table.index()),
            selected_task,
            is_marked: &|node| table.marked.contains(&node.id),
            reads_hosts: true,
        };
        let mut page = view.draw(frame);
        page.labels.extend(draw_pending(cluster, &self.pending, selected_task, frame, below));
        self.label_areas.replace(page.labels);
        let summary =
            text::clean(&self.selection_summary(cluster).unwrap_or_default()).into_owned();
        let mut summary = Line::styled(summary, cluster.style(Slot::Text));
        let hint = if selected_task.is_some() { "next task" } else { "select a task" };
        if let Some(key) = cluster.key_for(ActionKind::NextPane, KeyContext::Table)
            && summary.width() + text::width(&key) + hint.len() + 4 < inner.width.into()
        {
            summary.push_span(Span::styled(format!("   {key} "), cluster.style(Slot::Key)));
            summary.push_span(Span::styled(hint, cluster.style(Slot::Dim)));
        }
        frame.render_widget(summary, Rect { y: body.bottom(), height: 1, ..inner });
        let width = inner.width.min(page.legend.width() as u16);
        frame.render_widget(page.legend, Rect { y: inner.bottom(), height: 1, width, ..inner });
        let notice = cluster.sampling.notice(&cluster.model);
        let notice =
            notice.or_else(|| nodes::access_notice(cluster, "disk usage", &self.metered_nodes()));
        draw_notice(
            cluster,
            frame,
            Rect { x: inner.x + width, width: inner.width - width, ..inner },
            notice,
        );
    }

    fn sampled_subjects(&self, _: Cx<'_>) -> Vec<Subject> {
        self.metered_nodes().into_iter().map(Subject::Node).collect()
    }

    fn handle_action(&mut self, act: ActionKind, cluster: &mut Cluster) -> Handled {
        let model = &cluster.model;
        let is_step = matches!(act, ActionKind::NextPane | ActionKind::PreviousPane);
        if is_step && self.step_task(act == ActionKind::NextPane, model) {
            return Handled::Yes;
        }
        // An action for nodes applies to the node of the selected task.
        let is_for_nodes = action(act).requires == Requirement::Node
            || matches!(act, ActionKind::Mark | ActionKind::Remove);
        if is_for_nodes && self.selected_task(model).is_some_and(|task| task.node.is_some()) {
            self.task = None;
        }
        Handled::No
    }

    fn handle_escape(&mut self) -> bool {
        let has_effect = self.handles_escape();
        if self.task.take().is_none() && has_effect {
            self.table.set_filter("");
        }
        has_effect
    }

    fn handles_escape(&self) -> bool {
        self.task.is_some() || !self.table.filter_text().is_empty()
    }

    fn on_open(&mut self, is_returning: bool, _: &Cluster) {
        if !is_returning {
            self.task = None;
        }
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

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        match self.selected_task(&cluster.model) {
            Some(task) => Some(Subject::Task(task.id.clone(), task.service.clone())),
            None => self.table.current().map(|node| Subject::Node(node.id.clone())),
        }
    }

    fn select(&mut self, subject: &Subject, _: &Cluster) {
        if let Subject::Node(id) = subject {
            self.table.select(id.clone());
        }
    }

    fn action_targets(&self, cluster: &Cluster) -> Vec<Subject> {
        match self.task {
            Some(_) => self.subject(cluster).into_iter().collect(),
            None => self.table.action_targets().into_iter().map(Subject::Node).collect(),
        }
    }

    fn count(&self, cluster: &Cluster) -> Count {
        let store = cluster.model.store();
        Count::if_known(store.nodes_known(), store.nodes().len())
    }

    fn click_at(&mut self, position: Position) -> bool {
        let label = self.label_areas.get_mut().iter().find(|(area, _)| area.contains(position));
        self.task = label.map(|(_, task)| task.clone());
        let index = self.grid.get().index_at(position).map(|index| self.first_on_page() + index);
        let index = index.filter(|index| *index < self.table.rows().len());
        index.map(|index| self.table.move_to(index)).is_some() || self.task.is_some()
    }
}

impl Navigable for Map {
    fn step(&mut self, delta: isize) {
        self.task = None;
        self.table.step(delta);
    }

    fn jump(&mut self, to_top: bool) {
        self.task = None;
        self.table.jump(to_top);
    }

    fn page_size(&self) -> usize {
        self.grid.get().capacity()
    }
}
