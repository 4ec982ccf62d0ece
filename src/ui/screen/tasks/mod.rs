//! The Tasks screen. Each slot's history is folded under its current task.

mod entry;
pub(crate) mod filter;
pub(crate) mod rows;

use std::time::Duration;

use hashbrown::HashSet;
use ratatui::{Frame, layout::Rect};
use skep_cluster::{
    DataKind, NodeId, ServiceId, StatePart, Store, Subject, Task, TaskRef, TaskState,
    history::running_since, usage::MAX_SAMPLED_TASKS,
};
use skep_config::Slot;
use skep_triage::Severity;

use crate::{
    pane::unavailable_message,
    screen::{
        Count, Cx, Screen,
        list_pane::ListPane,
        tasks::rows::{RowsByService, SortBudget},
        usage::columns::{
            HasUsage, cpu_column, draw_rows_with_usage, memory_column, memory_limit_column,
            sampled_rows,
        },
    },
    state::{cluster::Cluster, model::Model},
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key, column},
        health::Health,
        order::sort,
        rows::Rows,
    },
    widget::text,
};

/// Returns the color for a task's state.
pub fn slot(task: &Task, store: &Store) -> Slot {
    match &task.state {
        TaskState::Running if !store.is_running(task) => Slot::Critical,
        TaskState::Running | TaskState::Complete => Slot::Ok,
        s if s.is_failure() => Slot::Critical,
        TaskState::Shutdown | TaskState::Remove => Slot::Dim,
        _ if !task.err.is_empty() => Slot::Warn,
        _ => Slot::Busy,
    }
}

pub(crate) fn health(task: &Task, store: &Store) -> Health {
    Health::of_color(slot(task, store))
}

/// The searchable fields, as listed when a filter matches nothing.
const SEARCH_FIELDS: &str = "name, ID, node, container ID, address, state, desired state, \
    severity, exit code, error, image and digest";

/// How long a running task's row shows the failure of its predecessor.
const SETTLING_TIME: Duration = Duration::from_secs(60);

/// The set of tasks to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskScope {
    All,
    /// The tasks of one service.
    Service(ServiceId),
    /// The tasks on one node.
    Node(NodeId),
}

/// A task with its history folded under it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskRow {
    pub task: TaskRef,
    /// The number of older tasks in the same slot that are folded under this row.
    pub folded_count: u32,
    /// The newest of those tasks.
    pub previous: Option<TaskRef>,
    /// Whether this is an older task, shown indented under the slot's current task.
    pub nested: bool,
}

impl Row for TaskRow {
    type Id = TaskRef;
    fn id(&self) -> TaskRef {
        self.task
    }

    const HAS_LABELS: bool = true;

    fn label<'a>(&'a self, key: &str, store: &'a Store) -> Option<&'a str> {
        store.task_at(self.task)?.service.label(key, store)
    }

    fn is_nested(&self) -> bool {
        self.nested
    }
}

fn task_for_row<'a>(row: &TaskRow, model: &'a Model) -> Option<&'a Task> {
    model.store().task_at(row.task)
}

/// Returns the failed task that is folded under `row`, until its replacement has stayed up.
fn recent_failure<'a>(row: &TaskRow, model: &'a Model) -> Option<&'a Task> {
    let task = task_for_row(row, model)?;
    let previous = model.store().task_at(row.previous?)?;
    let has_stayed_up = task.state == TaskState::Running
        && running_since(task, SETTLING_TIME).is_none_or(|at| at.age(model.now) >= SETTLING_TIME);
    let has_own_result = task.state.is_terminal() || !task.err.is_empty();
    (previous.state.is_failure() && !has_own_result && !has_stayed_up).then_some(previous)
}

/// Returns the task whose exit code and error `row` shows.
fn reported_task<'a>(row: &TaskRow, model: &'a Model) -> Option<&'a Task> {
    recent_failure(row, model).or_else(|| task_for_row(row, model))
}

/// Returns true if `row` shows why its service has a problem. The old failures of a service that
/// has recovered don't count.
fn is_in_trouble(row: &TaskRow, model: &Model) -> bool {
    let Some(task) = task_for_row(row, model) else { return false };
    let is_failing = matches!(slot(task, model.store()), Slot::Critical | Slot::Warn)
        || recent_failure(row, model).is_some();
    is_failing && has_problem(&task.service, model)
}

/// Returns true if the service has a problem that is more than advice.
fn has_problem(service: &ServiceId, model: &Model) -> bool {
    model.service_severities.get(service).is_some_and(|severity| *severity > Severity::Advice)
}

/// Returns the state reported by the engine, or a warning if the task's node is down.
pub(crate) fn state_label<'a>(task: &'a Task, store: &Store) -> &'a str {
    let is_lost = task.state == TaskState::Running && !store.is_running(task);
    if is_lost { filter::NODE_DOWN_LABEL } else { task.state.as_str() }
}

fn state_cell<'a>(task: &'a Task, model: &'a Model) -> Cell<'a> {
    let slot = slot(task, model.store());
    let slot = if slot == Slot::Ok { Slot::Text } else { slot };
    Cell::new(state_label(task, model.store()), slot)
}

fn older_task_cell(task: &Task) -> Cell<'static> {
    Cell::name(format!("  └ {}", task.id.short()), Slot::Dim)
}

/// Returns a cell with the task's name, for a table that shows its node. The name of a global task
/// would repeat the node.
fn name_beside_node_cell<'a>(row: &'a TaskRow, model: &'a Model) -> Cell<'a> {
    let service = task_for_row(row, model).and_then(|task| model.store().service(&task.service));
    match service {
        Some(service) if service.mode.is_global() && !row.nested => {
            Cell::name(&*service.name, Slot::Text)
        }
        _ => (COLUMNS[NAME_COLUMN].cell)(row, model),
    }
}

/// Returns a cell such as `.2`, for a pane whose title names the service.
fn slot_cell<'a>(row: &'a TaskRow, model: &'a Model) -> Cell<'a> {
    let Some(task) = task_for_row(row, model) else { return Cell::dim("") };
    if row.nested {
        return older_task_cell(task);
    }
    let name = model.store().task_name(task);
    let service = model.store().service(&task.service);
    let slot = service.and_then(|service| name.strip_prefix(&*service.name));
    Cell::name(slot.unwrap_or(&name).to_owned(), Slot::Text)
}

const STATUS_COLUMN: usize = 0;
/// The index of the column that sorts by name and slot, which is the order rows are built in.
const NAME_COLUMN: usize = 1;
const NODE_COLUMN: usize = 2;
/// The width of the title without the name of the service or the node.
const TITLE_OVERHEAD: usize = 19;

impl HasUsage for TaskRow {
    fn usage_subject(&self, model: &Model) -> Subject {
        task_for_row(self, model)
            .map_or(Subject::Other, |t| Subject::Task(t.id.clone(), t.service.clone()))
    }
}

pub const COLUMNS: &[Column<TaskRow>] = &[
    column("", 1..=1).sorted(
        |r, c| match task_for_row(r, c) {
            Some(_) if recent_failure(r, c).is_some() => Health::Degraded.cell(),
            Some(t) => health(t, c.store()).cell(),
            None => Cell::dim(""),
        },
        |r, c| Key::Number(task_for_row(r, c).map_or(i64::MAX, |t| health(t, c.store()) as i64)),
    ),
    column("TASK", 14..=40).cells(|r, c| match task_for_row(r, c) {
        Some(t) if r.nested => older_task_cell(t),
        Some(t) => Cell::name(c.store().task_name(t), Slot::Text),
        None => Cell::dim(""),
    }),
    column("NODE", 10..=24).sorted(
        |r, c| {
            let node = task_for_row(r, c).and_then(|t| t.node.as_ref());
            let host = node.map_or("", |n| c.store().hostname(n));
            Cell::node(host, Slot::Text)
        },
        |r, c| {
            let node = task_for_row(r, c).and_then(|t| t.node.as_ref());
            Key::text(node.map_or("", |n| c.store().hostname(n)))
        },
    ),
    column("STATE", 7..=18).sorted(
        |r, c| task_for_row(r, c).map_or(Cell::dim(""), |t| state_cell(t, c)),
        |r, c| Key::Number(task_for_row(r, c).map_or(0, |t| i64::from(t.state.ordinal()))),
    ),
    Column { drop_priority: 4, ..cpu_column() },
    memory_column(),
    Column { drop_priority: 4, ..memory_limit_column() },
    column("DESIRED", 7..=9).priority(6).sorted(
        |r, c| Cell::dim(task_for_row(r, c).map_or("", |t| t.desired.as_str())),
        |r, c| Key::Number(task_for_row(r, c).map_or(0, |t| i64::from(t.desired.ordinal()))),
    ),
    column("AGE", 3..=4).priority(3).right().sorted(
        |r, c| Cell::dim(task_for_row(r, c).map_or(String::new(), |t| c.age(t.since))),
        |r, c| Key::newest_first(task_for_row(r, c).and_then(|t| t.since)),
    ),
    column("EXIT", 3..=4).priority(3).right().sorted(
        |r, c| match reported_task(r, c).and_then(|t| t.exit_code) {
            Some(0) => Cell::dim("0"),
            Some(code) => Cell::new(code.to_string(), Slot::Critical),
            None => Cell::dim(""),
        },
        |r, c| Key::Number(reported_task(r, c).and_then(|t| t.exit_code).unwrap_or(-1)),
    ),
    column("IMAGE", 8..=30).priority(7).sorted(
        |r, c| Cell::image(task_for_row(r, c).map_or("", |t| &t.spec.image), Slot::Dim),
        |r, c| Key::text(task_for_row(r, c).map_or("", |t| &*t.spec.image)),
    ),
    column("ERROR", 20..=120).sorted(
        |r, c| {
            if let Some(failed) = recent_failure(r, c) {
                let reason = c
                    .store()
                    .crash_reason(failed)
                    .map_or_else(|| failed.reason(), |error| error.line.to_string());
                return Cell::new(format!("last: {reason}"), Slot::Critical);
            }
            let Some(t) = task_for_row(r, c) else { return Cell::dim("") };
            let slot = if t.state.is_failure() { Slot::Critical } else { Slot::Warn };
            Cell::new(t.reason(), slot)
        },
        |r, c| Key::text(reported_task(r, c).map_or("", |t| &*t.err)),
    ),
    column("HISTORY", 2..=8).priority(5).right().sorted(
        |r, _| {
            Cell::dim(if r.folded_count > 0 {
                format!("+{}", r.folded_count)
            } else {
                String::new()
            })
        },
        |r, _| Key::Largest(r.folded_count.into()),
    ),
];

/// The approximate number of off-screen tasks to sort per frame after their services change.
const OFFSCREEN_TASKS_PER_FRAME: usize = 4_096;

/// The object kinds that the rows depend on. Each row shows a service name and a node name.
const SOURCE_KINDS: &[DataKind] =
    &[DataKind::Swarm, DataKind::Tasks, DataKind::Services, DataKind::Nodes, DataKind::Usage];

/// The state of the Tasks screen.
pub struct Tasks {
    pub table: Table<TaskRow>,
    /// The scope of the full-size screen.
    pub scope: TaskScope,
    /// Whether the older tasks of each slot are shown.
    pub shows_history: bool,
    /// The scope that the rows were built for.
    built_scope: TaskScope,
    rows: RowsByService,
}

impl Default for Tasks {
    fn default() -> Self {
        Self {
            table: Table::with_sorting(Sorting::By(titles)),
            scope: TaskScope::All,
            shows_history: false,
            built_scope: TaskScope::All,
            rows: RowsByService::default(),
        }
    }
}

fn titles() -> Vec<&'static str> {
    COLUMNS.iter().map(|column| column.title).collect()
}

impl Tasks {
    /// Sets the scope, and resets the filter and the cursor.
    pub fn open(&mut self, scope: TaskScope) {
        self.scope = scope;
        self.table.enter_scope();
    }

    /// Shows or hides the older tasks of each slot.
    pub fn toggle_history(&mut self) {
        self.shows_history = !self.shows_history;
        self.table.invalidate();
    }

    /// Returns true if some row updates were deferred to keep the UI responsive.
    pub fn has_deferred_work(&self) -> bool {
        self.rows.has_deferred_work()
    }

    /// Returns the services of the visible tasks.
    fn visible_services(&self, store: &Store) -> HashSet<ServiceId> {
        let visible = self.table.visible_rows();
        visible.iter().filter_map(|r| store.task_at(r.task)).map(|t| t.service.clone()).collect()
    }

    /// Returns true if there is history to show or hide.
    pub fn has_history(&self) -> bool {
        self.shows_history || self.table.rows().iter().any(|row| row.folded_count > 0)
    }

    /// Returns the effective scope. On the Overview, this is the selected service or node.
    fn scope(&self, cx: Cx<'_>) -> TaskScope {
        match cx.parent {
            None => self.scope.clone(),
            Some(Subject::Service(id)) => TaskScope::Service(id.clone()),
            Some(Subject::Node(id)) => TaskScope::Node(id.clone()),
            Some(_) => TaskScope::All,
        }
    }
}

impl Screen for Tasks {
    fn refresh(&mut self, cx: Cx<'_>) {
        let scope = self.scope(cx);
        if scope == TaskScope::All {
            self.table.leave_scope();
        } else if self.built_scope == TaskScope::All && cx.parent.is_some() {
            self.table.enter_scope();
        }
        let model = &cx.cluster.model;
        let now = cx.cluster.now();
        let is_behind = self.rows.has_deferred_work() && !self.table.is_throttled(now);
        let is_fresh = self.table.is_fresh(model.cache_key(SOURCE_KINDS), now) && !is_behind;
        let can_wait = cx.cluster.defers_updates && self.table.is_built();
        if (is_fresh || can_wait) && self.built_scope == scope {
            return;
        }
        let is_presorted = matches!(self.table.sort, STATUS_COLUMN | NAME_COLUMN)
            && !self.table.reverse
            && self.table.sort_label().is_none();
        // During the initial load, each batch contains tasks from many services.
        self.table.needs_full_rebuild =
            !is_presorted || !self.table.filter.is_empty() || !model.store().tasks_known();
        let extent = if self.table.needs_full_rebuild || self.built_scope != scope {
            SortBudget::All
        } else {
            SortBudget::Limited {
                visible: self.visible_services(model.store()),
                max_other_tasks: OFFSCREEN_TASKS_PER_FRAME,
            }
        };
        let store = model.store();
        let table = &mut self.table;
        let rows =
            self.rows.build_rows(model, &scope, &table.filter, (self.shows_history, &extent));
        let key = COLUMNS[table.sort].key;
        let rows = match table.sort {
            STATUS_COLUMN if is_presorted => {
                self.rows.with_trouble_first(rows, |row| is_in_trouble(row, model))
            }
            _ if is_presorted => rows,
            _ => sort(&rows, table.reverse, |row| row.nested, |row| key(row, model)),
        };
        let rows = table.sorted_by_label(rows, store);
        let total = match &scope {
            TaskScope::All => store.task_count(),
            TaskScope::Service(id) => store.tally(id).all as usize,
            TaskScope::Node(id) => store.node_tally(id).all as usize,
        };
        table.set_rows(rows, total, model.cache_key(SOURCE_KINDS), now);
        self.built_scope = scope;
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let store = cluster.model.store();
        let scope = self.scope(cx);
        let short_name = |name: &str| {
            let width = usize::from(area.width).saturating_sub(TITLE_OVERHEAD);
            cluster.model.names.title(&text::clean(name), width)
        };
        let name = match &scope {
            TaskScope::All => "Tasks".to_owned(),
            TaskScope::Service(id) => format!("Tasks of {}", short_name(&cluster.service_name(id))),
            TaskScope::Node(id) => format!("Tasks on {}", short_name(store.hostname(id))),
        };
        let unknown = unavailable_message(cluster, StatePart::Tasks);
        let absence = if store.tasks_known() { "no tasks" } else { "loading tasks…" };
        let pane = ListPane {
            name: &name,
            is_unknown: store.tasks_unavailable(),
            // The table's total includes the folded tasks, which only a filter searches.
            total: table.filter.is_empty().then(|| table.rows().len()),
            empty_message: unknown.as_deref().unwrap_or(absence),
            search_fields: SEARCH_FIELDS,
            ..ListPane::default()
        };
        let Some(inner) = pane.draw(table, cx, frame, area) else { return };

        let mut columns = Vec::from_iter(COLUMNS.iter().map(|column| Column { ..*column }));
        match scope {
            TaskScope::Service(_) => columns[NAME_COLUMN].cell = slot_cell,
            TaskScope::Node(_) => {
                columns[NAME_COLUMN].cell = name_beside_node_cell;
                columns[NODE_COLUMN] = columns[NODE_COLUMN].on_request();
            }
            TaskScope::All if table.has_column(NODE_COLUMN) => {
                columns[NAME_COLUMN].cell = name_beside_node_cell;
            }
            TaskScope::All => {}
        }
        draw_rows_with_usage(cx, frame, inner, (table, &columns), Some);
    }

    fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        let model = &cx.cluster.model;
        let is_running =
            |row: &&TaskRow| task_for_row(row, model).is_some_and(|t| model.store().is_running(t));
        // There can be 100,000 rows. Twice the limit leaves room for the repeated visible ones.
        let rows =
            sampled_rows(cx, &self.table, COLUMNS).filter(is_running).take(2 * MAX_SAMPLED_TASKS);
        rows.map(|row| row.usage_subject(model)).collect()
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn select(&mut self, subject: &Subject, cluster: &Cluster) {
        let Subject::Task(id, _) = subject else { return };
        let Some(task_ref) = cluster.model.store().task_ref(id) else { return };
        // An older task is only visible when history is unfolded.
        let is_live = cluster.model.store().task(id).is_some_and(|task| task.is_live());
        self.shows_history |= !is_live;
        self.table.select(task_ref);
    }

    fn count(&self, cluster: &Cluster) -> Count {
        let store = cluster.model.store();
        let running = store.running().filter(|_| store.tasks_known() && !store.tasks_unavailable());
        running.map_or(Count::Unknown, |running| Count::Of(running as usize))
    }

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        let task = cluster.model.store().task_at(self.table.current()?.task)?;
        Some(Subject::Task(task.id.clone(), task.service.clone()))
    }

    fn collect_polled_services(&self, cx: Cx<'_>, services: &mut Vec<ServiceId>) {
        let store = cx.cluster.model.store();
        match self.scope(cx) {
            TaskScope::Service(id) => services.push(id),
            TaskScope::Node(id) => {
                let live = store.tasks_on(&id).filter(|t| t.is_live());
                services.extend(live.map(|t| t.service.clone()));
            }
            TaskScope::All => services.extend(self.visible_services(store)),
        }
    }
}
