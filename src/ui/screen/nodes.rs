//! The Nodes screen.

use std::borrow::Cow;

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::text::{bar, format_bytes, format_bytes_ratio, format_cpus};
use skep_cluster::{
    Availability, DataKind, Node, NodeId, NodeState, StatePart, Subject, hosts::Machine,
};
use skep_config::Slot;

use crate::{
    pane::{draw_border, draw_empty, draw_rows, title, unavailable_message},
    screen::{
        Count, Cx, Screen,
        overview::node_meters,
        usage::columns::{HasUsage, draw_notice},
    },
    state::{cluster::Cluster, model::Model, sampling::Notice},
    table::{
        Sorting, Table,
        columns::{Cell, Column, Key},
        order::sort,
        rows::Rows,
    },
};

/// Returns the color for a node's state.
pub(crate) fn state_color(node: &Node) -> Slot {
    match node.state {
        NodeState::Ready => Slot::Text,
        NodeState::Unknown => Slot::Warn,
        _ => Slot::Critical,
    }
}

/// Returns the status glyph for a node.
pub(crate) fn glyph(node: &Node) -> Cell<'static> {
    match (&node.state, &node.availability) {
        (NodeState::Down | NodeState::Disconnected, _) => Cell::new("✗", Slot::Critical),
        (NodeState::Ready, Availability::Active) if node.is_leader() => Cell::new("★", Slot::Title),
        (NodeState::Ready, Availability::Active) => Cell::new("●", Slot::Ok),
        _ => Cell::new("!", Slot::Warn),
    }
}

fn role(node: &Node) -> &str {
    if node.is_leader() { "leader" } else { node.role.as_str() }
}

/// The searchable fields, as listed when a filter matches nothing.
pub(crate) const SEARCH_FIELDS: &str = "name, ID, role, status, availability, address, \
    engine, system, message, labels";

/// Returns the strings that a filter is matched against.
pub fn search_texts(node: &Node) -> Vec<Cow<'_, str>> {
    let mut texts: Vec<Cow<'_, str>> = [
        &node.hostname,
        role(node),
        node.role.as_str(),
        node.state.as_str(),
        node.availability.as_str(),
        &node.addr,
        &node.engine,
        &node.message,
    ]
    .map(Cow::Borrowed)
    .to_vec();
    texts.push(Cow::Owned(format!("{}/{}", node.os, node.arch)));
    if let Some(manager) = &node.manager {
        texts.extend([manager.reachability.as_str(), &manager.addr].map(Cow::Borrowed));
    }
    let labels = node.labels.iter().chain(&node.engine_labels);
    texts.extend(labels.map(|(key, value)| Cow::Owned(format!("{key}={value}"))));
    texts
}

/// Formats reserved and total resources, such as `▰▰▱▱ 0.5/2`. Narrow columns omit the bar.
fn reservation_cell(used: u64, total: u64, format_ratio: fn(u64, u64) -> String) -> Cell<'static> {
    let label = format!("{} {}", bar(used, total, 4), format_ratio(used, total));
    let cell = Cell { is_routine: used == 0, ..Cell::new(label, usage_color(used, total)) };
    cell.with_short_form(move |_| format_ratio(used, total))
}

fn format_cpus_ratio(used: u64, total: u64) -> String {
    format!("{}/{}", format_cpus(used), format_cpus(total))
}

/// Returns the color for a usage ratio: a warning from 80%, and critical from 95%.
pub(crate) fn usage_color(used: u64, total: u64) -> Slot {
    match used.saturating_mul(100).checked_div(total).unwrap_or(0) {
        0..=79 => Slot::Dim,
        80..=94 => Slot::Warn,
        _ => Slot::Critical,
    }
}

fn labels(node: &Node) -> String {
    let pairs = node
        .labels
        .iter()
        .map(|(k, v)| if v.is_empty() { k.to_string() } else { format!("{k}={v}") });
    pairs.collect::<Vec<_>>().join(" ")
}

const STATUS: &str = "STATUS";
const AVAILABILITY: &str = "AVAIL";
const KERNEL: &str = "KERNEL";
const SYSTEM: &str = "SYSTEM";
const MEM_FREE: &str = "MEM FREE";
const LOAD: &str = "LOAD";
const DISK_FREE: &str = "DISK FREE";
const RECLAIMABLE: &str = "RECLAIMABLE";

impl HasUsage for Node {
    fn usage_subject(&self, _: &Model) -> Subject {
        Subject::Node(self.id.clone())
    }
}

pub const COLUMNS: &[Column<Node>] = &[
    Column {
        title: "",
        min: 1,
        max: 1,
        drop_priority: 0,
        align_right: false,
        cell: |n, _| glyph(n),
        key: |n, _| {
            let rank = match (&n.state, &n.availability) {
                (NodeState::Down | NodeState::Disconnected, _) => 0,
                (NodeState::Ready, Availability::Active) => 2 + i64::from(n.manager.is_none()),
                _ => 1,
            };
            Key::Number(rank)
        },
    },
    Column {
        title: "NAME",
        min: 12,
        max: 30,
        drop_priority: 0,
        align_right: false,
        cell: |n, _| Cell::node(&*n.hostname, state_color(n)),
        key: |_, _| Key::Position,
    },
    Column {
        title: "ROLE",
        min: 6,
        max: 8,
        drop_priority: 1,
        align_right: false,
        cell: |n, c| {
            let is_unreachable = c.store().health().lost_managers.contains(&n.id);
            Cell::new(role(n), if is_unreachable { Slot::Critical } else { Slot::Text })
        },
        key: |n, _| Key::text(n.role.as_str()),
    },
    Column {
        title: STATUS,
        min: 5,
        max: 12,
        drop_priority: 0,
        align_right: false,
        cell: |n, _| {
            let slot = if n.state == NodeState::Ready { Slot::Dim } else { state_color(n) };
            Cell::new(n.state.as_str(), slot)
        },
        key: |n, _| Key::text(n.state.as_str()),
    },
    Column {
        title: AVAILABILITY,
        min: 5,
        max: 6,
        drop_priority: 2,
        align_right: false,
        cell: |n, _| match n.availability {
            Availability::Active => Cell::dim("active"),
            _ => Cell::new(n.availability.as_str(), Slot::Warn),
        },
        key: |n, _| Key::text(n.availability.as_str()),
    },
    Column {
        title: "TASKS",
        min: 3,
        max: 5,
        drop_priority: 1,
        align_right: true,
        cell: |n, c: &Model| {
            task_stat_cell(c, || Cell::text(c.store().node_tally(&n.id).running.to_string()))
        },
        key: |n, c| Key::Number(-(c.store().node_tally(&n.id).running as i64)),
    },
    node_meters::CPU,
    node_meters::MEMORY,
    node_meters::DISK,
    Column {
        title: "CPU RESERVED",
        min: 12,
        max: 24,
        drop_priority: 4,
        align_right: false,
        cell: |n, c| {
            task_stat_cell(c, || {
                reservation_cell(
                    c.store().node_tally(&n.id).nano_cpus,
                    n.nano_cpus,
                    format_cpus_ratio,
                )
            })
        },
        key: |n, c| Key::Number(-(c.store().node_tally(&n.id).nano_cpus as i64)),
    },
    Column {
        title: "MEM RESERVED",
        min: 12,
        max: 24,
        drop_priority: 4,
        align_right: false,
        cell: |n, c| {
            task_stat_cell(c, || {
                reservation_cell(c.store().node_tally(&n.id).memory, n.memory, format_bytes_ratio)
            })
        },
        key: |n, c| Key::Number(-(c.store().node_tally(&n.id).memory as i64)),
    },
    Column {
        title: "ADDRESS",
        min: 13,
        max: 23,
        drop_priority: 6,
        align_right: false,
        cell: |n, _| Cell::dim(&*n.addr),
        key: |n, _| Key::text(&*n.addr),
    },
    Column {
        title: "ENGINE",
        min: 10,
        max: 20,
        drop_priority: 7,
        align_right: false,
        cell: |n, c| version(n, c, 0),
        key: |n, _| Key::text(&*n.engine),
    },
    Column {
        title: KERNEL,
        min: 8,
        max: 20,
        drop_priority: 13,
        align_right: false,
        cell: |n, c| version(n, c, 1),
        key: |n, c| Key::text(c.versions(n)[1].unwrap_or_default()),
    },
    Column {
        title: SYSTEM,
        min: 9,
        max: 24,
        drop_priority: 14,
        align_right: false,
        cell: |n, c| version(n, c, 2),
        key: |n, c| Key::text(c.versions(n)[2].unwrap_or_default()),
    },
    Column {
        title: LOAD,
        min: 5,
        max: 7,
        drop_priority: 5,
        align_right: true,
        cell: |n, c| machine(n, c, |m| m.load.map(|load| Cell::text(format!("{:.2}", load[0])))),
        key: |n, c| {
            let load = c.node_status(&n.id).and_then(|status| status.machine.as_ref()?.load);
            Key::Number(load.map_or(1, |load| (load[0] * -100.0) as i64))
        },
    },
    Column {
        title: MEM_FREE,
        min: 8,
        max: 14,
        drop_priority: 11,
        align_right: true,
        cell: |n, c| machine(n, c, |m| Some(free_bytes_cell(m.available_memory?, m.memory?))),
        key: |n, c| {
            let free =
                c.node_status(&n.id).and_then(|status| status.machine.as_ref()?.available_memory);
            Key::Number(free.map_or(i64::MAX, |free| free as i64))
        },
    },
    Column {
        title: DISK_FREE,
        min: 9,
        max: 14,
        drop_priority: 5,
        align_right: true,
        cell: |n, c| {
            machine(n, c, |m| {
                m.fullest_disk().map(|disk| free_bytes_cell(disk.free, disk.usable()))
            })
        },
        key: |n, c| {
            let disk =
                c.node_status(&n.id).and_then(|status| status.machine.as_ref()?.fullest_disk());
            Key::Number(disk.map_or(i64::MAX, |disk| disk.free as i64))
        },
    },
    Column {
        title: RECLAIMABLE,
        min: 11,
        max: 12,
        drop_priority: 15,
        align_right: true,
        cell: |n, c| match c.storage.overview.reclaimable.get(&n.id) {
            Some(bytes) => Cell::text(format_bytes(*bytes)),
            None => Cell::routine("?"),
        },
        key: |n, c| {
            let bytes = c.storage.overview.reclaimable.get(&n.id);
            Key::Number(bytes.map_or(1, |bytes| (*bytes as i64).saturating_neg()))
        },
    },
    Column {
        title: "MESSAGE",
        min: 12,
        max: 40,
        drop_priority: 5,
        align_right: false,
        cell: |n, _| Cell::new(&*n.message, Slot::Warn),
        key: |n, _| Key::text(&*n.message),
    },
    Column {
        title: "LABELS",
        min: 10,
        max: 60,
        drop_priority: 9,
        align_right: false,
        cell: |n, _| Cell::dim(labels(n)),
        key: |n, _| Key::text(labels(n)),
    },
];

/// The columns that only a node's own engine or host can fill.
const HOST_COLUMNS: [&str; 6] = [KERNEL, SYSTEM, LOAD, MEM_FREE, DISK_FREE, RECLAIMABLE];

/// Returns true if skep has figures for more than the connected manager, and the list shows them.
fn has_meters(cx: Cx<'_>) -> bool {
    let store = cx.cluster.model.store();
    let has_host =
        |node: &Node| store.usage().host(&node.id).is_some_and(|host| host.machine.disk.is_some());
    let has_figures = store.has_cluster_usage()
        || store.has_cluster_host_metrics() && store.nodes().any(has_host);
    has_figures && (cx.is_full_size || node_meters::are_wanted(cx.cluster))
}

/// Returns the columns to draw. In the Overview's narrow pane, all others give way to the meters.
fn columns(cx: Cx<'_>) -> Vec<Column<Node>> {
    let model = &cx.cluster.model;
    let store = model.store();
    let has_meters = has_meters(cx);
    let has_host_metrics = store.has_cluster_host_metrics();
    let has_reclaimable = model.storage.overview.reclaimable.values().any(|bytes| *bytes > 0);
    let is_normal =
        |node: &Node| node.state == NodeState::Ready && node.availability == Availability::Active;
    let omits_states = (has_meters || !cx.is_full_size) && store.nodes().all(is_normal);

    let mut columns = Vec::from_iter(COLUMNS.iter().map(|column| Column { ..*column }));
    for column in &mut columns {
        match column.title {
            RECLAIMABLE if has_reclaimable => column.drop_priority = if has_meters { 4 } else { 3 },
            title if !has_host_metrics && HOST_COLUMNS.contains(&title) => {
                *column = column.on_request()
            }
            STATUS | AVAILABILITY if omits_states => column.drop_priority = 4,
            _ => {}
        }
        if node_meters::is_meter(column) {
            if !has_meters {
                *column = column.on_request();
            }
        } else if has_meters && !cx.is_full_size {
            match column.title {
                "" | "NAME" | STATUS | AVAILABILITY => {}
                "ROLE" | "TASKS" => column.drop_priority = 4,
                _ => *column = column.on_request(),
            }
        }
    }
    columns
}

/// Returns `cell()` if the task list is available, and `?` otherwise.
fn task_stat_cell<'a>(c: &Model, cell: impl FnOnce() -> Cell<'a>) -> Cell<'a> {
    if c.store().tasks_unavailable() || !c.store().tasks_known() {
        Cell::routine("?")
    } else {
        cell()
    }
}

/// Returns a cell for one of the node's host metrics, or `?` if the metric is unavailable.
fn machine<'a>(n: &Node, c: &'a Model, read: impl Fn(&'a Machine) -> Option<Cell<'a>>) -> Cell<'a> {
    let machine = c.node_status(&n.id).and_then(|status| status.machine.as_deref());
    machine.and_then(read).unwrap_or_else(|| Cell::routine("?"))
}

/// Returns a cell for free bytes, colored by how full the resource is.
fn free_bytes_cell(free: u64, total: u64) -> Cell<'static> {
    Cell::new(format_bytes(free), usage_color(total.saturating_sub(free), total))
}

/// Returns a cell for a version, flagged if most nodes run a different one.
fn version<'a>(n: &'a Node, c: &'a Model, index: usize) -> Cell<'a> {
    match (c.versions(n)[index], c.version_mismatch(n, index)) {
        (None, _) => Cell::routine("?"),
        (Some(version), None) => Cell::dim(version),
        (Some(version), Some(_)) => Cell::new(format!("{version} !"), Slot::Warn),
    }
}

/// Returns a line that names the `nodes` that provide no `data`, with a suggested fix.
pub(crate) fn access_notice<'a>(
    cluster: &'a Cluster,
    data: &str,
    nodes: impl IntoIterator<Item = &'a NodeId>,
) -> Option<Notice> {
    let model = &cluster.model;
    let failed = nodes.into_iter().filter_map(|node| Some((node, model.access_hint(node)?)));
    Notice::of_unread_nodes(data, failed.collect(), model)
}

/// The object kinds that the rows depend on.
const SOURCE_KINDS: &[DataKind] =
    &[DataKind::Swarm, DataKind::Nodes, DataKind::Tasks, DataKind::Usage];

/// The state of the Nodes screen.
pub struct Nodes {
    pub table: Table<NodeId>,
}

impl Default for Nodes {
    fn default() -> Self {
        let mut table = Table::with_sorting(Sorting::By(titles));
        table.can_be_marked = true;
        Self { table }
    }
}

fn titles() -> Vec<&'static str> {
    COLUMNS.iter().map(|column| column.title).collect()
}

impl Screen for Nodes {
    fn refresh(&mut self, cx: Cx<'_>) {
        let model = &cx.cluster.model;
        let table = &mut self.table;
        if table.is_fresh(model.cache_key(SOURCE_KINDS), cx.cluster.now()) {
            return;
        }
        let store = model.store();
        let nodes = model.order.nodes.iter().filter_map(|id| store.node(id));
        let is_match = |n: &&Node| table.filter.passes_object(n.id.as_str(), || search_texts(n));
        let matching: Vec<_> = nodes.filter(is_match).collect();
        let key = COLUMNS[table.sort].key;
        let sorted = sort(&matching, table.reverse, |_| false, |n| key(n, model));
        let rows = table.sorted_by_label(sorted.into_iter().map(|n| n.id.clone()).collect(), store);
        table.set_rows(rows, store.nodes().len(), model.cache_key(SOURCE_KINDS), cx.cluster.now());
        table.jump_to_match(|id| store.node(id).map(|node| &*node.hostname));
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let mut heading = title(cluster, "Nodes", table.rows().len(), table.total, &table.filter);
        if !cluster.model.store().nodes_known() {
            heading = Line::styled(" Nodes ? ", cluster.style(Slot::Title));
        }
        let store = cluster.model.store();
        let shown = Vec::from_iter(table.visible_rows().iter().filter_map(|id| store.node(id)));
        if has_meters(cx)
            && let Some(note) = node_meters::scope_note(&shown, &cluster.model)
        {
            heading.push_span(Span::styled(format!("· {note} "), cluster.style(Slot::Dim)));
        }
        let inner = draw_border(cluster, frame, area, heading, cx.focused);
        if table.rows().is_empty() {
            let unknown = unavailable_message(cluster, StatePart::Nodes);
            let empty_message = unknown.as_deref().unwrap_or("no nodes");
            let hidden = table.hidden_rows("nodes", SEARCH_FIELDS);
            return draw_empty(cluster, frame, inner, hidden, empty_message);
        }
        draw_rows(cluster, frame, inner, (table, &columns(cx), cx.focused), |id| store.node(id));
        if cx.is_full_size {
            let notice = access_notice(cluster, "host metrics", table.visible_rows());
            draw_notice(
                cluster,
                frame,
                inner,
                notice.or_else(|| cluster.sampling.notice(&cluster.model)),
            );
        }
    }

    /// Returns the nodes whose hosts can't be read, because their tasks then fill the meters.
    fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        if !cx.is_full_size && !node_meters::are_wanted(cx.cluster) {
            return Vec::new();
        }

        let model = &cx.cluster.model;
        let lacks_host = |id: &&NodeId| {
            let machine = model.node_status(id).and_then(|status| status.machine.as_ref());
            machine.is_none_or(|machine| machine.cpu_time.is_none())
        };
        let is_sorted_by_meter =
            self.table.sort_label().is_none() && node_meters::is_meter(&COLUMNS[self.table.sort]);
        let others = if is_sorted_by_meter { self.table.rows() } else { &[] };
        let rows = self.table.visible_rows().iter().chain(others);
        rows.filter(lacks_host).cloned().map(Subject::Node).collect()
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn select(&mut self, subject: &Subject, _: &Cluster) {
        if let Subject::Node(id) = subject {
            self.table.select(id.clone());
        }
    }

    fn count(&self, cluster: &Cluster) -> Count {
        let store = cluster.model.store();
        Count::if_known(store.nodes_known(), store.nodes().len())
    }

    fn subject(&self, _: &Cluster) -> Option<Subject> {
        self.table.current().cloned().map(Subject::Node)
    }

    fn action_targets(&self, _: &Cluster) -> Vec<Subject> {
        self.table.action_targets().into_iter().map(Subject::Node).collect()
    }
}
