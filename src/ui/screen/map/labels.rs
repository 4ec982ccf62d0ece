//! The names of the tasks in a box of the map.

use std::{collections::HashMap, time::Duration};

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::sort::SharedSort;
use skep_cluster::{NodeId, ServiceId, Subject, Task, TaskId, usage::Metric};
use skep_config::Slot;

use crate::{
    names::{NameKind, order::natural_cmp},
    screen::{map::census::CellState, usage::columns::color},
    state::{cluster::Cluster, model::Model},
    widget::{cursor, text},
};

/// Marks the tasks of the selected service.
pub(super) const HIGHLIGHT_GLYPH: &str = "●";
/// The columns of a label that the cursor, the glyph and the gaps take up.
const LABEL_OVERHEAD: usize = 4;
/// Names are not shortened to less than this width.
const MIN_NAME_WIDTH: usize = 14;
const ALIGNED_NAME_WIDTH: usize = 18;
/// The width of a task's CPU and memory, and the least that is worth giving to its error.
const DETAIL_WIDTH: usize = 12;
/// Every task is briefly without a node, which is not worth a box that comes and goes.
const SCHEDULING_TIME: Duration = Duration::from_secs(3);
/// With more pending tasks than this, they are listed by service.
const MAX_PENDING_NAMES: usize = 12;

/// Decides which tasks in the same state share a label.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Grouping {
    BySlot,
    ByService,
}

/// One or more tasks of a service that are in the same state.
#[derive(Clone, Debug)]
pub(crate) struct Label {
    /// The newest of the tasks.
    pub task: TaskId,
    service: ServiceId,
    /// The slot, unless the label stands for several.
    slot: Option<u64>,
    state: CellState,
    count: usize,
    /// The sanitized name.
    name: String,
}

impl Label {
    /// Returns true if the label stands for `task`, given that both are in the same box.
    pub fn covers(&self, task: &Task, model: &Model) -> bool {
        self.service == task.service
            && self.slot.is_none_or(|slot| slot == task.slot)
            && CellState::of(task, model.store(), model.now) == Some(self.state)
    }

    fn text(&self) -> String {
        if self.count > 1 { format!("{} ×{}", self.name, self.count) } else { self.name.clone() }
    }
}

/// Returns the labels of those `tasks` that the map shows, sorted by name.
fn group<'t>(
    tasks: impl Iterator<Item = &'t Task>,
    grouping: Grouping,
    model: &Model,
) -> Vec<Label> {
    let store = model.store();
    let mut groups: HashMap<_, (&Task, usize)> = HashMap::new();
    for task in tasks {
        let Some(state) = CellState::of(task, store, model.now) else { continue };
        let slot = (grouping == Grouping::BySlot).then_some(task.slot);
        let (newest, count) = groups.entry((&task.service, slot, state)).or_insert((task, 0));
        if (task.created, &task.id) > (newest.created, &newest.id) {
            *newest = task;
        }
        *count += 1;
    }
    let mut labels = Vec::with_capacity(groups.len());
    for ((service, slot, state), (task, count)) in groups {
        // A global task is named after its node, which the box already shows.
        let name = match slot {
            Some(1..) => store.task_name(task),
            _ => store.name_of(&Subject::Service(service.clone())),
        };
        let task = task.id.clone();
        let service = service.clone();
        let name = model.names.unique_part(&text::clean(&name)).to_owned();
        labels.push(Label { task, service, slot, state, count, name });
    }
    labels.shared_sort_by(|a, b| {
        natural_cmp(&a.name, &b.name).then_with(|| (a.state, &a.task).cmp(&(b.state, &b.task)))
    });
    labels
}

/// Returns the labels of the tasks on a node.
pub(super) fn on_node(node: &NodeId, grouping: Grouping, model: &Model) -> Vec<Label> {
    group(model.store().tasks_on(node), grouping, model)
}

/// The tasks that are waiting for a node.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    pub count: usize,
    pub labels: Vec<Label>,
}

impl Pending {
    pub fn find(model: &Model) -> Self {
        let is_waiting = |task: &&Task| {
            task.node.is_none()
                && task.is_wanted()
                && !task.state.is_terminal()
                && (!task.err.is_empty()
                    || task.created.is_none_or(|at| at.age(model.now) >= SCHEDULING_TIME))
        };
        let tasks: Vec<&Task> = model.store().tasks().filter(is_waiting).collect();
        let count = tasks.len();
        let grouping =
            if count > MAX_PENDING_NAMES { Grouping::ByService } else { Grouping::BySlot };
        Self { count, labels: group(tasks.into_iter(), grouping, model) }
    }
}

/// Draws labels in columns.
pub(super) struct LabelView<'a> {
    pub cluster: &'a Cluster,
    pub labels: &'a [Label],
    /// The selected task, whose service is highlighted.
    pub selected: Option<&'a Task>,
    /// Whether the selected task is in this box.
    pub has_cursor: bool,
}

impl LabelView<'_> {
    fn longest(&self) -> usize {
        self.labels.iter().map(|label| text::width(&label.text())).max().unwrap_or(0)
    }

    /// Returns the number of labels that fit in `area` and are still recognizable.
    pub fn capacity(&self, area: Rect) -> usize {
        let names = &self.cluster.model.names;
        let widths =
            self.labels.iter().map(|label| names.min_width(NameKind::Object, &label.text()));
        // A name is cut only if it is too long for a box with a single column.
        let single_column = usize::from(area.width).saturating_sub(LABEL_OVERHEAD);
        let name_width = widths.max().unwrap_or(0).min(single_column.max(MIN_NAME_WIDTH));
        let min_width = name_width + LABEL_OVERHEAD;
        usize::from(area.width) / min_width * usize::from(area.height)
    }

    /// Draws the labels, which must fit. Returns the area of each.
    pub fn draw(&self, frame: &mut Frame<'_>, area: Rect) -> Vec<(Rect, TaskId)> {
        let rows = usize::from(area.height).max(1);
        let width = usize::from(area.width) / self.labels.len().div_ceil(rows).max(1);
        // The details of most boxes line up at this width.
        let name_width =
            self.longest().max(ALIGNED_NAME_WIDTH).min(width.saturating_sub(LABEL_OVERHEAD));
        let detail_width = width.saturating_sub(name_width + LABEL_OVERHEAD + 1);
        let texts: Vec<String> = self.labels.iter().map(Label::text).collect();
        let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
        let names = self.cluster.model.names.fit_all(NameKind::Object, &texts, name_width);
        let mut areas = Vec::new();
        for (index, (label, name)) in self.labels.iter().zip(names).enumerate() {
            let x = area.x + (index / rows * width) as u16;
            let y = area.y + (index % rows) as u16;
            let place = Rect { x, y, width: width as u16, height: 1 }.intersection(area);
            let padding = name_width.saturating_sub(text::width(&name));
            let mut line = self.line(label, format!("{name}{:padding$}  ", ""));
            if detail_width >= DETAIL_WIDTH {
                line.extend(self.details(label, detail_width));
            }
            frame.render_widget(line, place);
            areas.push((place, label.task.clone()));
        }
        areas
    }

    fn line(&self, label: &Label, name: String) -> Line<'static> {
        let cluster = self.cluster;
        let is_highlighted = self.selected.map(|task| task.service == label.service);
        let (glyph, slot, _) = label.state.appearance();
        let (glyph, glyph_slot, name_slot) = match (label.state, is_highlighted) {
            _ if cluster.observer().is_stale() => (glyph, Slot::Dim, Slot::Dim),
            (CellState::Running, Some(true)) => (HIGHLIGHT_GLYPH, Slot::Marked, Slot::Marked),
            (CellState::Running, None) => (glyph, slot, Slot::Text),
            (CellState::Running, Some(false)) => (glyph, Slot::Dim, Slot::Dim),
            (_, Some(true)) => (glyph, slot, Slot::Marked),
            (_, Some(false)) => (glyph, slot, Slot::Dim),
            (_, None) => (glyph, slot, slot),
        };
        let is_selected =
            self.has_cursor && self.selected.is_some_and(|task| label.covers(task, &cluster.model));
        let line = Line::from(vec![
            Span::styled(if is_selected { "›" } else { " " }, cluster.style(Slot::Focus)),
            Span::styled(format!("{glyph} "), cluster.style(glyph_slot)),
            Span::styled(name, cluster.style(name_slot)),
        ]);
        if is_selected { cursor::highlight(line, cluster.theme()) } else { line }
    }

    /// Returns the CPU and memory of a running task, and the error or state of any other.
    fn details(&self, label: &Label, width: usize) -> Vec<Span<'static>> {
        let cluster = self.cluster;
        let store = self.cluster.model.store();
        let Some(task) = store.task(&label.task) else { return Vec::new() };
        if label.state != CellState::Running {
            let status = text::truncate(&status(task, &cluster.model), width).into_owned();
            return vec![Span::styled(status, cluster.style(Slot::Dim))];
        }
        if label.count > 1 || store.usage().task(&task.id).is_none() {
            return Vec::new();
        }
        let subject = Subject::Task(task.id.clone(), task.service.clone());
        let value = |metric: Metric| {
            let total = store.usage_of(&subject, metric, cluster.model.now);
            let slot = Some(color(&total)).filter(|slot| *slot != Slot::Text).unwrap_or(Slot::Dim);
            let value = total.measurement.format(metric);
            Span::styled(format!("{value:>width$}", width = DETAIL_WIDTH / 2), cluster.style(slot))
        };
        [Metric::Cpu, Metric::Memory].map(value).into()
    }
}

/// Returns a task's sanitized error, or its state if it has no error.
pub(super) fn status(task: &Task, model: &Model) -> String {
    let is_lost =
        task.node.as_ref().and_then(|id| model.store().node(id)).is_some_and(|n| !n.is_up());
    match &*task.err {
        "" if is_lost => "node is down".to_owned(),
        "" => text::clean(task.state.as_str()).into_owned(),
        _ => text::clean(&task.reason()).into_owned(),
    }
}
