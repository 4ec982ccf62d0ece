//! The Nodes screen.

use std::borrow::Cow;

use ratatui::{Frame, layout::Rect};
use skep_base::text::{bar, format_bytes, format_bytes_ratio, format_cpus};
use skep_cluster::{
    Availability, DataKind, Node, NodeId, NodeState, StatePart, Subject, hosts::Machine,
};
use skep_config::Slot;

use crate::{
    pane::{draw_rows, unavailable_message},
    screen::{
        Count, Cx, Screen,
        list_pane::ListPane,
        overview::node_meters,
        usage::columns::{HasUsage, draw_notice},
    },
    state::{cluster::Cluster, model::Model, sampling::Notice},
    table::{
        Sorting, Table,
        columns::{Cell, Column, Key, column},
        health::Health,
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
        (NodeState::Down | NodeState::Disconnected, _) => Health::Down.cell(),
        (NodeState::Ready, Availability::Active) if node.is_leader() => Cell::new("★", Slot::Title),
        (NodeState::Ready, Availability::Active) => Health::Healthy.cell(),
        _ => Health::Degraded.cell(),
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
    column("", 1..=1).sorted(
        |n, _| glyph(n),
        |n, _| {
            let rank = match (&n.state, &n.availability) {
                (NodeState::Down | NodeState::Disconnected, _) => 0,
                (NodeState::Ready, Availability::Active) => 2 + i64::from(n.manager.is_none()),
                _ => 1,
            };
            Key::Number(rank)
        },
    ),
    column("NAME", 12..=30).cells(|n, _| Cell::node(&*n.hostname, state_color(n))),
    column("ROLE", 6..=8).priority(1).sorted(
        |n, c| {
            let is_unreachable = c.store().health().lost_managers.contains(&n.id);
            Cell::new(role(n), if is_unreachable { Slot::Critical } else { Slot::Text })
        },
        |n, _| Key::text(n.role.as_str()),
    ),
    column(STATUS, 5..=12).sorted(
        |n, _| {
            let slot = if n.state == NodeState::Ready { Slot::Dim } else { state_color(n) };
            Cell::new(n.state.as_str(), slot)
        },
        |n, _| Key::text(n.state.as_str()),
    ),
    column(AVAILABILITY, 5..=6).priority(2).sorted(
        |n, _| match n.availability {
            Availability::Active => Cell::dim("active"),
            _ => Cell::new(n.availability.as_str(), Slot::Warn),
        },
        |n, _| Key::text(n.availability.as_str()),
    ),
    column("TASKS", 3..=5).priority(1).right().sorted(
        |n, c: &Model| {
            task_stat_cell(c, || Cell::text(c.store().node_tally(&n.id).running.to_string()))
        },
        |n, c| Key::Largest(c.store().node_tally(&n.id).running as i64),
    ),
    node_meters::CPU,
    node_meters::MEMORY,
    node_meters::DISK,
    column("CPU RESERVED", 12..=24).priority(4).sorted(
        |n, c| {
            task_stat_cell(c, || {
                reservation_cell(
                    c.store().node_tally(&n.id).nano_cpus,
                    n.nano_cpus,
                    format_cpus_ratio,
                )
            })
        },
        |n, c| Key::Largest(c.store().node_tally(&n.id).nano_cpus as i64),
    ),
    column("MEM RESERVED", 12..=24).priority(4).sorted(
        |n, c| {
            task_stat_cell(c, || {
                reservation_cell(c.store().node_tally(&n.id).memory, n.memory, format_bytes_ratio)
            })
        },
        |n, c| Key::Largest(c.store().node_tally(&n.id).memory as i64),
    ),
    column("ADDRESS", 13..=23)
        .priority(6)
        .sorted(|n, _| Cell::dim(&*n.addr), |n, _| Key::text(&*n.addr)),
    column("ENGINE", 10..=20)
        .priority(7)
        .sorted(|n, c| version(n, c, 0), |n, _| Key::text(&*n.engine)),
    column(KERNEL, 8..=20)
        .priority(13)
        .sorted(|n, c| version(n, c, 1), |n, c| Key::text(c.versions(n)[1].unwrap_or_default())),
    column(SYSTEM, 9..=24)
        .priority(14)
        .sorted(|n, c| version(n, c, 2), |n, c| Key::text(c.versions(n)[2].unwrap_or_default())),
    column(LOAD, 5..=7).priority(5).right().sorted(
        |n, c| machine(n, c, |m| m.load.map(|load| Cell::text(format!("{:.2}", load[0])))),
        |n, c| {
            let load = c.node_status(&n.id).and_then(|status| status.machine.as_ref()?.load);
            Key::largest_first(load.map(|load| load[0]))
        },
    ),
    column(MEM_FREE, 8..=14).priority(11).right().sorted(
        |n, c| machine(n, c, |m| Some(free_bytes_cell(m.available_memory?, m.memory?))),
        |n, c| {
            let free =
                c.node_status(&n.id).and_then(|status| status.machine.as_ref()?.available_memory);
            Key::Number(free.map_or(i64::MAX, |free| free as i64))
        },
    ),
    column(DISK_FREE, 9..=14).priority(5).right().sorted(
        |n, c| {
            machine(n, c, |m| {
                m.fullest_disk().map(|disk| free_bytes_cell(disk.free, disk.usable()))
            })
        },
        |n, c| {
            let disk =
                c.node_status(&n.id).and_then(|status| status.machine.as_ref()?.fullest_disk());
            Key::Number(disk.map_or(i64::MAX, |disk| disk.free as i64))
        },
    ),
    column(RECLAIMABLE, 11..=12).priority(15).right().sorted(
        |n, c| match c.storage.overview.reclaimable.get(&n.id) {
            Some(bytes) => Cell::text(format_bytes(*bytes)),
            None => Cell::routine("?"),
        },
        |n, c| {
            let bytes = c.storage.overview.reclaimable.get(&n.id);
            Key::largest_first(bytes.map(|bytes| *bytes as f64))
        },
    ),
    column("MESSAGE", 12..=40)
        .priority(5)
        .sorted(|n, _| Cell::new(&*n.message, Slot::Warn), |n, _| Key::text(&*n.message)),
    column("LABELS", 10..=60)
        .priority(9)
        .sorted(|n, _| Cell::dim(labels(n)), |n, _| Key::text(labels(n))),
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
        let sorted = table.arrange(nodes, COLUMNS, model, |node| {
            table.filter.passes_object(node.id.as_str(), || search_texts(node))
        });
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
        let store = cluster.model.store();
        let shown = Vec::from_iter(table.visible_rows().iter().filter_map(|id| store.node(id)));
        let note = has_meters(cx).then(|| node_meters::scope_note(&shown, &cluster.model));
        let unknown = unavailable_message(cluster, StatePart::Nodes);
        let pane = ListPane {
            name: "Nodes",
            remark: note.flatten(),
            is_unknown: !store.nodes_known(),
            empty_message: unknown.as_deref().unwrap_or("no nodes"),
            search_fields: SEARCH_FIELDS,
            ..ListPane::default()
        };
        let Some(inner) = pane.draw(table, cx, frame, area) else { return };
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
