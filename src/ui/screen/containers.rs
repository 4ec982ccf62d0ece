//! The Containers screen. It lists all containers on one node, including stopped containers and
//! those that Swarm doesn't manage.

use std::borrow::Cow;

use ratatui::{Frame, layout::Rect};
use skep_action::spec::mask_text;
use skep_base::{sort::SharedSort, text::format_bytes};
use skep_cluster::{
    Container, ContainerHealth, ContainerId, ContainerState, DataKind, Membership, NodeId,
    ServiceId, Store, Subject,
};
use skep_config::Slot;
use skep_session::access::{NodeAccess, NodeAccessError};

use crate::{
    actions::ActionKind,
    names::order::natural_cmp,
    pane::draw_rows_with_staleness,
    screen::{Cx, FollowUp, Handled, Screen, list_pane::ListPane},
    state::{
        cluster::Cluster, containers::NodeContainers, disk_contents::DiskContents, model::Model,
    },
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key, column},
        health::Health,
        rows::Rows,
    },
};

#[derive(Clone, Debug)]
pub(crate) struct ContainerRow {
    container: Container,
    membership: Membership,
    name: String,
    health: Health,
    /// True if the container still runs although its task has ended.
    is_leftover: bool,
    /// The sizes of the writable layer and of the log, if the node has been measured.
    size: Option<u64>,
    log_size: Option<u64>,
    /// True if the container's log is large and never rotated.
    needs_rotation: bool,
    service: Option<ServiceId>,
}

/// Classifies a container.
///
/// For a task's container, the task state decides whether a nonzero exit code is a failure, because
/// a task that is being replaced is often killed.
pub(crate) fn health(container: &Container, membership: &Membership, store: &Store) -> Health {
    let has_failed = match membership {
        Membership::Task(id) => store.task(id).is_some_and(|task| task.state.is_failure()),
        Membership::Unlisted => false,
        _ => true,
    };
    match &container.state {
        ContainerState::Dead | ContainerState::Restarting => Health::Down,
        ContainerState::Running => match container.health {
            ContainerHealth::Unhealthy => Health::Down,
            ContainerHealth::Starting => Health::Changing,
            ContainerHealth::Healthy | ContainerHealth::None => Health::Healthy,
        },
        ContainerState::Exited
            if has_failed && container.exit_code.is_some_and(|code| code != 0) =>
        {
            Health::Degraded
        }
        ContainerState::Exited => Health::Stopped,
        ContainerState::Created | ContainerState::Removing => Health::Changing,
        ContainerState::Paused | ContainerState::Other(_) => Health::Degraded,
    }
}

impl ContainerRow {
    fn new(container: &Container, node: &NodeId, model: &Model) -> Self {
        let store = model.store();
        let membership = store.membership(container, node);
        let is_leftover = store
            .node(node)
            .is_some_and(|node| store.leftover_of(container, node, model.now).is_some());
        let task = container.task.as_ref().and_then(|id| store.task(id));
        let service = task.and_then(|task| store.service(&task.service));
        let owner = service.map_or(&*container.name, |service| &service.name);
        let contents = DiskContents::of(node, model);
        let (size, log_size) =
            contents.as_ref().map(|disk| disk.sizes_of(container.id.as_str())).unwrap_or_default();

        Self {
            name: model.container_label(container, &membership).into_owned(),
            health: if is_leftover {
                Health::Degraded
            } else {
                health(container, &membership, store)
            },
            is_leftover,
            size,
            log_size,
            needs_rotation: container.is_alive()
                && contents.is_some_and(|disk| {
                    disk.usage.unrotated_logs().any(|log| log.owner.name() == owner)
                }),
            service: service.map(|service| service.id.clone()),
            container: container.clone(),
            membership,
        }
    }

    /// Returns what matters about the container for freeing its space.
    fn disk_note(&self) -> Cell<'static> {
        match (self.container.is_alive(), self.container.task.is_some()) {
            _ if self.needs_rotation => Cell::new("log never rotated", Slot::Warn),
            (false, true) => Cell::new("stopped task", Slot::Info),
            (false, false) => Cell::new("stopped", Slot::Info),
            (true, _) => Cell::dim("running"),
        }
    }
}

fn size_cell(size: Option<u64>) -> Cell<'static> {
    size.map_or(Cell::routine("?"), |size| Cell::text(format_bytes(size)))
}

impl Row for ContainerRow {
    type Id = ContainerId;
    fn id(&self) -> ContainerId {
        self.container.id.clone()
    }
}

/// Returns the label and color that describe how a container relates to the Swarm.
fn membership_label(row: &ContainerRow) -> (Cow<'static, str>, Slot) {
    let container = &row.container;
    match row.membership {
        _ if row.is_leftover => ("leftover".into(), Slot::Warn),
        Membership::Task(_) => ("task".into(), Slot::Dim),
        // The task is probably new and will be listed shortly.
        Membership::Unlisted if container.is_alive() => ("task ?".into(), Slot::Dim),
        Membership::Unlisted => ("old task".into(), Slot::Dim),
        Membership::OtherSwarm => ("other Swarm".into(), Slot::Warn),
        Membership::Standalone if container.project.is_empty() => ("outside".into(), Slot::Info),
        Membership::Standalone => (format!("outside, {}", container.project).into(), Slot::Info),
        Membership::Unknown => ("?".into(), Slot::Dim),
    }
}

/// The searchable fields, as listed when a filter matches nothing.
const SEARCH_FIELDS: &str = "name, ID, task, image, status, ports, command, outside, Compose \
    project";

fn texts(row: &ContainerRow) -> Vec<Cow<'_, str>> {
    let container = &row.container;
    let mut texts: Vec<Cow<'_, str>> = [
        &*row.name,
        &container.image,
        container.state.as_str(),
        &container.status,
        &container.command,
    ]
    .map(Cow::Borrowed)
    .to_vec();
    texts.push(container.format_ports().into());
    texts.push(membership_label(row).0);
    texts
}

/// Returns the IDs that a filter is matched against. A task container's name includes the task ID.
fn ids(row: &ContainerRow) -> [&str; 3] {
    let container = &row.container;
    let task = container.task.as_ref().map_or("", |task| task.as_str());
    [container.id.as_str(), task, &container.name]
}

/// Phrases in Docker's status text and their abbreviations for narrow columns.
const ABBREVIATIONS: [(&str, &str); 12] = [
    ("Less than a second", "0s"),
    ("About a minute", "1m"),
    ("About an hour", "1h"),
    (" seconds", "s"),
    (" second", "s"),
    (" minutes", "m"),
    (" hours", "h"),
    (" days", "d"),
    (" weeks", "w"),
    (" months", "mo"),
    (" years", "y"),
    ("(health: starting)", "(starting)"),
];

/// Abbreviates a status, for example to `Exited (137) 14m ago`.
fn abbreviate_status(status: &str) -> String {
    ABBREVIATIONS.iter().fold(status.to_owned(), |label, (long, short)| label.replace(long, short))
}

const COLUMNS: &[Column<ContainerRow>] = &[
    column("", 1..=1).sorted(|r, _| r.health.cell(), |r, _| Key::Number(r.health as i64)),
    column("NAME", 12..=48).cells(|r, _| Cell::name(&*r.name, Slot::Text)),
    column("SWARM", 7..=20).sorted(
        |r, _| {
            let (label, slot) = membership_label(r);
            Cell::new(label, slot)
        },
        |r, _| Key::text(membership_label(r).0),
    ),
    column("STATUS", 22..=32).sorted(
        |r, _| {
            let status = &*r.container.status;
            Cell::new(status, r.health.slot()).with_short_form(|_| abbreviate_status(status))
        },
        |r, _| Key::text(&*r.container.status),
    ),
    column("SIZE", 4..=9).priority(2).right().sorted(
        |r, _| size_cell(r.size),
        |r, _| Key::largest_first(r.size.map(|size| size as f64)),
    ),
    column("LOG", 4..=9).priority(2).right().sorted(
        |r, _| size_cell(r.log_size),
        |r, _| Key::largest_first(r.log_size.map(|size| size as f64)),
    ),
    column("NOTE", 7..=17)
        .priority(Column::<ContainerRow>::ON_REQUEST)
        .sorted(|r, _| r.disk_note(), |r, _| Key::Text(r.disk_note().text)),
    column("IMAGE", 10..=40).priority(1).sorted(
        |r, _| Cell::image(&r.container.image, Slot::Dim),
        |r, _| Key::text(&*r.container.image),
    ),
    column("AGE", 3..=4).priority(2).right().sorted(
        |r, m| Cell::dim(m.age(r.container.created)),
        |r, _| Key::newest_first(r.container.created),
    ),
    column("PORTS", 14..=40).priority(3).sorted(
        |r, _| Cell::dim(r.container.format_ports()),
        |r, _| Key::text(r.container.format_ports()),
    ),
    column("ID", 12..=12).priority(4).sorted(
        |r, _| Cell::dim(r.container.id.short()),
        |r, _| Key::text(r.container.id.as_str()),
    ),
    column("COMMAND", 12..=60).priority(5).sorted(
        |r, _| Cell::dim(mask_text(&r.container.command)),
        |r, _| Key::text(&*r.container.command),
    ),
];

/// The object kinds that the rows depend on, in addition to the container list.
const SOURCE_KINDS: &[DataKind] =
    &[DataKind::Swarm, DataKind::Services, DataKind::Tasks, DataKind::Nodes];

/// The state of the Containers screen.
pub struct Containers {
    /// The selected node, or `None` for the connected manager.
    node: Option<NodeId>,
    table: Table<ContainerRow>,
    /// The node that `table` was built for.
    table_node: Option<NodeId>,
}

impl Default for Containers {
    fn default() -> Self {
        let mut table = Table::with_sorting(Sorting::By(titles));
        table.can_be_marked = true;
        Self { node: None, table, table_node: None }
    }
}

fn titles() -> Vec<&'static str> {
    COLUMNS.iter().map(|column| column.title).collect()
}

impl Containers {
    /// Shows the containers on `node`, optionally moving the cursor to one of them.
    pub fn open(&mut self, node: NodeId, container: Option<ContainerId>) {
        self.switch_node(&node);
        self.node = Some(node);
        if let Some(id) = container {
            self.table.set_filter("");
            self.table.select(id);
        }
    }

    /// Returns the node whose containers are shown.
    pub fn node(&self, cluster: &Cluster) -> Option<NodeId> {
        let manager_node = || NodeId::from(&*cluster.model.live().info().manager_id);
        let node = self.node.clone().unwrap_or_else(manager_node);
        Some(node).filter(|node| !node.as_str().is_empty())
    }

    /// Returns the service of the selected container if its log is never rotated.
    fn service_to_rotate(&self) -> Option<&ServiceId> {
        self.table.current().filter(|row| row.needs_rotation)?.service.as_ref()
    }

    fn switch_node(&mut self, node: &NodeId) {
        if self.table_node.as_ref() != Some(node) {
            self.table = Self::default().table;
            self.table_node = Some(node.clone());
        }
    }

    /// Returns the message to show when there are no rows.
    fn empty_message(&self, node: &NodeId, cluster: &Cluster) -> String {
        let model = &cluster.model;
        let listing = model.containers_of(node);
        if let Some(error) = listing.and_then(|listing| listing.error.as_ref()) {
            let host = model.store().hostname(node);
            let NodeAccessError { reason: why, hint, .. } = error;
            return format!("cannot list containers on {host}: {why}\n{hint}");
        }
        match model.node_status(node).map(|seen| &seen.access) {
            _ if listing.is_some_and(|listing| listing.list.is_some()) => "no containers",
            _ if listing.is_none() && model.is_paused() => "not loaded while the screen is paused",
            Some(NodeAccess::Connecting) => "connecting to the node…",
            _ => "loading…",
        }
        .to_owned()
    }
}

impl Screen for Containers {
    fn refresh(&mut self, cx: Cx<'_>) {
        let Some(node) = self.node(cx.cluster) else { return };
        self.switch_node(&node);
        let model = &cx.cluster.model;
        let table = &mut self.table;
        let Some(containers) = model.containers_of(&node).and_then(|listing| listing.list.as_ref())
        else {
            // The rows of an earlier visit must not show while the node is listed again.
            return table.clear();
        };
        let stamp = model.cache_key(SOURCE_KINDS);
        if table.is_fresh(stamp, cx.cluster.now()) {
            return;
        }
        let mut rows: Vec<ContainerRow> =
            containers.iter().map(|container| ContainerRow::new(container, &node, model)).collect();
        rows.shared_sort_by(|a, b| natural_cmp(&a.name, &b.name));
        let sorted = table.arrange(rows.iter(), COLUMNS, model, |row| {
            table.filter.passes_ids(&ids(row), || texts(row))
        });
        let sorted = sorted.into_iter().cloned().collect();
        table.set_rows(sorted, containers.len(), stamp, cx.cluster.now());
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let node = self.node(cluster);
        let listing = node.as_ref().and_then(|node| cluster.model.containers_of(node));
        let parent = node.clone().map(Subject::Node);
        let empty_message = match &node {
            Some(node) => self.empty_message(node, cluster),
            None => "the manager has not reported its node ID".to_owned(),
        };
        let has_tabs = cx.node().is_some();
        let title_area = if has_tabs { area } else { Rect { width: area.width + 30, ..area } };
        let pane = ListPane {
            name: &Cx { parent: parent.as_ref(), ..cx }.title_on_node("Containers", title_area),
            is_unknown: listing.is_none_or(|listing| listing.list.is_none()),
            empty_message: &empty_message,
            search_fields: SEARCH_FIELDS,
            notes: &listing.map(list_warnings).unwrap_or_default(),
            ..ListPane::default()
        };
        let Some(inner) = pane.draw(table, cx, frame, area) else { return };

        let columns = Vec::from_iter(COLUMNS.iter().map(|column| match column.title {
            "SWARM" | "STATUS" if has_tabs => column.on_request(),
            "SIZE" | "LOG" | "NOTE" if has_tabs => Column { drop_priority: 0, ..*column },
            _ => Column { ..*column },
        }));
        let is_stale =
            cluster.observer().is_stale() || listing.is_some_and(|own| own.error.is_some());
        draw_rows_with_staleness(
            cluster,
            frame,
            inner,
            (table, &columns, cx.focused),
            is_stale,
            Some,
        );
    }

    fn handle_action(&mut self, act: ActionKind, _: &mut Cluster) -> Handled {
        match self.service_to_rotate() {
            Some(service) if act == ActionKind::Enter => {
                Handled::FollowUp(FollowUp::RotateLog(service.clone()))
            }
            _ => Handled::No,
        }
    }

    fn footer_label(&self, act: ActionKind) -> Option<&'static str> {
        (act == ActionKind::Enter && self.service_to_rotate().is_some()).then_some("rotate the log")
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        Some(Subject::Container(self.node(cluster)?, self.table.current()?.id()))
    }

    fn action_targets(&self, cluster: &Cluster) -> Vec<Subject> {
        let Some(node) = self.node(cluster) else { return Vec::new() };
        let ids = self.table.action_targets().into_iter();
        ids.map(|id| Subject::Container(node.clone(), id)).collect()
    }
}

/// Returns the warnings shown below the rows when the list is stale or incomplete.
fn list_warnings(listing: &NodeContainers) -> Vec<(String, Slot)> {
    let mut warnings = Vec::new();
    if let (Some(error), Some(_)) = (&listing.error, &listing.list) {
        warnings.push((format!("no longer updating: {}", error.reason), Slot::Warn));
    }
    if listing.unreadable > 0 {
        warnings.push((format!("{} more can't be read", listing.unreadable), Slot::Warn));
    }
    warnings
}
