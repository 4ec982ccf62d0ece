//! The Usage screen, which lists the services that use the most memory above charts of the
//! selected one.

pub(crate) mod charts;
pub(crate) mod columns;

use std::{borrow::Cow, sync::Arc};

use ratatui::{Frame, layout::Rect};
use skep_cluster::{DataKind, ServiceId, StatePart, Store, Subject, usage::Metric};
use skep_config::Slot;

use crate::{
    screen::{
        Cx,
        generic_list::{List, ListKind, column},
        usage::columns::{HasUsage, cpu_column, key, limit_cell, limit_key, memory_column, total},
    },
    state::{cluster::Cluster, model::Model},
    table::{
        Row, Table,
        columns::{Cell, Column, Key},
    },
    widget::chart,
};

/// The rows that the table's borders and column headings take up.
const TABLE_CHROME_HEIGHT: u16 = 3;

pub(crate) type Usage = List<UsageKind>;

/// A service that has running tasks or recent samples.
#[derive(Clone, Debug)]
pub(crate) struct UsageRow {
    id: ServiceId,
    name: Arc<str>,
}

impl Row for UsageRow {
    type Id = ServiceId;
    fn id(&self) -> ServiceId {
        self.id.clone()
    }
}

impl HasUsage for UsageRow {
    fn usage_subject(&self, _: &Model) -> Subject {
        Subject::Service(self.id.clone())
    }
}

/// A service stays listed after its tasks have stopped, because its chart may explain the crash.
fn is_listed(store: &Store, id: &ServiceId) -> bool {
    store.tally(id).running > 0 || store.tasks_of(id).any(|t| store.usage().task(&t.id).is_some())
}

/// Returns a cell with the number of running tasks, and the number of sampled ones if that
/// differs. `2/4` would read as running of desired.
fn tasks_cell(row: &UsageRow, model: &Model) -> Cell<'static> {
    let total = total(row, model, Metric::Memory);
    if total.sampled == total.running {
        Cell::text(total.running.to_string())
    } else {
        Cell::dim(format!("{} ({} read)", total.running, total.sampled))
    }
}

fn reserved_cell(row: &UsageRow, model: &Model, metric: Metric) -> Cell<'static> {
    Cell::dim(total(row, model, metric).reserved.map(|n| metric.format(n)).unwrap_or_default())
}

fn reserved_key(row: &UsageRow, model: &Model, metric: Metric) -> Key<'static> {
    Key::Number(total(row, model, metric).reserved.map_or(1, |reserved| -reserved as i64))
}

fn rate_cell(row: &UsageRow, model: &Model, metric: Metric) -> Cell<'static> {
    let measurement = total(row, model, metric).measurement;
    let value = measurement.format(metric);
    if measurement.current().is_some() { Cell::dim(value) } else { Cell::routine(value) }
}

/// Defines a right-aligned column whose cell and sort key depend on a metric.
macro_rules! metric_column {
    ($title:literal, $drop_priority:literal, $cell:ident, $key:ident, $metric:ident) => {
        column(
            $title,
            (7, 10),
            $drop_priority,
            true,
            |r, m| $cell(r, m, Metric::$metric),
            |r, m| $key(r, m, Metric::$metric),
        )
    };
}

pub(crate) struct UsageKind;

impl ListKind for UsageKind {
    type Row = UsageRow;

    const TITLE: &'static str = "Usage";
    const SOURCE_KINDS: &'static [DataKind] =
        &[DataKind::Swarm, DataKind::Services, DataKind::Tasks, DataKind::Nodes, DataKind::Usage];
    const PART: StatePart = StatePart::Services;
    const EMPTY_MESSAGE: &'static str = "no running tasks";
    const SEARCH_FIELDS: &'static str = "name";
    const INITIAL_SORT: usize = 2;
    const COLUMNS: &'static [Column<UsageRow>] = &[
        column(
            "SERVICE",
            (16, 40),
            0,
            false,
            |r, _| Cell::name(&*r.name, Slot::Text),
            |_, _| Key::Position,
        ),
        column("TASKS", (5, 14), 0, true, tasks_cell, |r, m| {
            Key::Number(-(m.store().tally(&r.id).running as i64))
        }),
        Column { drop_priority: 0, ..memory_column() },
        Column { min: 12, drop_priority: 0, ..cpu_column() },
        Column { min: 9, max: 13, ..metric_column!("MEM/LIMIT", 1, limit_cell, limit_key, Memory) },
        Column { min: 9, max: 13, ..metric_column!("CPU/LIMIT", 5, limit_cell, limit_key, Cpu) },
        metric_column!("MEM RSV", 2, reserved_cell, reserved_key, Memory),
        metric_column!("CPU RSV", 6, reserved_cell, reserved_key, Cpu),
        metric_column!("NET IN", 3, rate_cell, key, NetworkIn),
        metric_column!("NET OUT", 4, rate_cell, key, NetworkOut),
        metric_column!("READ", 8, rate_cell, key, DiskRead),
        metric_column!("WRITE", 7, rate_cell, key, DiskWrite),
    ];

    fn rows(cluster: &Cluster) -> Vec<UsageRow> {
        let store = cluster.model.store();
        let listed = cluster.model.order.services.iter().filter(|id| is_listed(store, id));
        let to_row = |id: &ServiceId| {
            Some(UsageRow { id: id.clone(), name: store.service(id)?.name.clone() })
        };
        listed.filter_map(to_row).collect()
    }

    fn draw_details(
        cx: Cx<'_>,
        table: &Table<UsageRow>,
        frame: &mut Frame<'_>,
        area: Rect,
    ) -> Rect {
        // Rows come and go with a service's tasks, which must not resize the charts.
        let rows = u16::try_from(cx.cluster.model.store().services().len()).unwrap_or(u16::MAX);
        let beside_charts = area.height.saturating_sub(2 * chart::MAX_HEIGHT + 2);
        let height =
            rows.saturating_add(TABLE_CHROME_HEIGHT).min(area.height * 3 / 5).max(beside_charts);
        let below = Rect { y: area.y + height, height: area.height - height, ..area };
        let has_charts = below.height >= charts::MIN_PANE_HEIGHT
            && cx.cluster.model.store().usage().has_samples();
        let Some(row) = table.current().filter(|_| has_charts) else {
            return area;
        };
        let charted = charts::Charted {
            subject: &Self::subject(row),
            traffic: None,
            listed_traffic: None,
            notice: None,
        };
        charts::draw_pane(cx.cluster, charted, frame, below);
        Rect { height, ..area }
    }

    fn count(store: &Store) -> usize {
        store.services().filter(|service| is_listed(store, &service.id)).count()
    }

    fn subject(row: &UsageRow) -> Subject {
        Subject::Service(row.id.clone())
    }

    fn search_texts<'r>(row: &'r UsageRow, _: &'r Model) -> Vec<Cow<'r, str>> {
        vec![Cow::Borrowed(&*row.name)]
    }
}
