//! The Containers screen. It lists all containers on one node, including stopped containers and
//! those that Swarm doesn't manage.

use std::borrow::Cow;

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Text},
};
use skep_action::spec::mask_text;
use skep_base::sort::SharedSort;
use skep_cluster::{
    Container, ContainerHealth, ContainerId, ContainerState, DataKind, Membership, NodeId, Store,
    Subject,
};
use skep_config::Slot;
use skep_session::access::{NodeAccess, NodeAccessError};

use crate::{
    names::order::natural_cmp,
    pane::{draw_border, draw_empty, draw_rows_with_staleness, title},
    screen::{Count, Cx, Screen, generic_list::column},
    state::{cluster::Cluster, containers::NodeContainers, model::Model},
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key},
        order::sort,
        rows::Rows,
    },
    widget::text,
};

#[derive(Clone, Debug)]
pub(crate) struct ContainerRow {
    container: Container,
    membership: Membership,
    name: String,
    condition: Condition,
    /// True if the container still runs although its task has ended.
    is_leftover: bool,
}

/// The condition of a container, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    /// Dead, restarting, or failing its health check.
    Unhealthy,
    /// Exited with an error.
    Failed,
    /// Paused, left over, or in an unrecognized state.
    Unusual,
    /// Starting or being removed.
    Transitioning,
    /// Running normally.
    Running,
    /// Exited as expected.
    Finished,
}

impl Condition {
    /// Classifies a container.
    ///
    /// For a task's container, the task state decides whether a nonzero exit code is a failure,
    /// because a task that is being replaced is often killed.
    pub fn classify(container: &Container, membership: &Membership, store: &Store) -> Self {
        let failed = || match membership {
            Membership::Task(id) => store.task(id).is_some_and(|task| task.state.is_failure()),
            Membership::Unlisted => false,
            _ => true,
        };
        match &container.state {
            ContainerState::Dead | ContainerState::Restarting => Self::Unhealthy,
            ContainerState::Running => match container.health {
                ContainerHealth::Unhealthy => Self::Unhealthy,
                ContainerHealth::Starting => Self::Transitioning,
                ContainerHealth::Healthy | ContainerHealth::None => Self::Running,
            },
            ContainerState::Exited if container.exit_code.is_some_and(|code| code != 0) => {
                if failed() { Self::Failed } else { Self::Finished }
            }
            ContainerState::Exited => Self::Finished,
            ContainerState::Created | ContainerState::Removing => Self::Transitioning,
            ContainerState::Paused | ContainerState::Other(_) => Self::Unusual,
        }
    }

    fn glyph(self) -> &'static str {
        match self {
            Self::Unhealthy | Self::Failed => "✗",
            Self::Unusual => "!",
            Self::Transitioning => "◐",
            Self::Running => "·",
            Self::Finished => "–",
        }
    }

    /// Returns the color for this condition.
    pub fn slot(self) -> Slot {
        match self {
            Self::Unhealthy => Slot::Critical,
            Self::Failed | Self::Unusual => Slot::Warn,
            Self::Transitioning => Slot::Busy,
            Self::Running => Slot::Ok,
            Self::Finished => Slot::Dim,
        }
    }
}

impl ContainerRow {
    fn new(container: &Container, node: &NodeId, model: &Model) -> Self {
        let store = model.store();
        let membership = store.membership(container, node);
        let is_leftover = store
            .node(node)
            .is_some_and(|node| store.leftover_of(container, node, model.now).is_some());
        Self {
            name: model.container_label(container, &membership).into_owned(),
            condition: if is_leftover {
                Condition::Unusual
            } else {
                Condition::classify(container, &membership, store)
            },
            is_leftover,
            container: container.clone(),
            membership,
        }
    }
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
    column(
        "",
        (1, 1),
        0,
        false,
        |r, _| {
            let slot =
                if r.condition == Condition::Running { Slot::Dim } else { r.condition.slot() };
            Cell::new(r.condition.glyph(), slot)
        },
        |r, _| Key::Number(r.condition as i64),
    ),
    column(
        "NAME",
        (12, 48),
        0,
        false,
        |r, _| Cell::name(&*r.name, Slot::Text),
        |_, _| Key::Position,
    ),
    column(
        "SWARM",
        (7, 20),
        0,
        false,
        |r, _| {
            let (label, slot) = membership_label(r);
            Cell::new(label, slot)
        },
        |r, _| Key::text(membership_label(r).0),
    ),
    column(
        "STATUS",
        (22, 32),
        0,
        false,
        |r, _| {
            let status = &*r.container.status;
            Cell::new(status, r.condition.slot()).with_short_form(|_| abbreviate_status(status))
        },
        |r, _| Key::text(&*r.container.status),
    ),
    column(
        "IMAGE",
        (10, 40),
        1,
        false,
        |r, _| Cell::image(&r.container.image, Slot::Dim),
        |r, _| Key::text(&*r.container.image),
    ),
    column(
        "AGE",
        (3, 4),
        2,
        true,
        |r, m| Cell::dim(m.age(r.container.created)),
        |r, _| Key::newest_first(r.container.created),
    ),
    column(
        "PORTS",
        (14, 40),
        3,
        false,
        |r, _| Cell::dim(r.container.format_ports()),
        |r, _| Key::text(r.container.format_ports()),
    ),
    column(
        "ID",
        (12, 12),
        4,
        false,
        |r, _| Cell::dim(r.container.id.short()),
        |r, _| Key::text(r.container.id.as_str()),
    ),
    column(
        "COMMAND",
        (12, 60),
        5,
        false,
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
        Self { node: None, table: Table::with_sorting(Sorting::By(titles)), table_node: None }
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
            return;
        };
        let stamp = model.cache_key(SOURCE_KINDS);
        if table.is_fresh(stamp, cx.cluster.now()) {
            return;
        }
        let mut rows: Vec<ContainerRow> =
            containers.iter().map(|container| ContainerRow::new(container, &node, model)).collect();
        rows.shared_sort_by(|a, b| natural_cmp(&a.name, &b.name));
        let is_match = |row: &&ContainerRow| table.filter.passes_ids(&ids(row), || texts(row));
        let matching: Vec<&ContainerRow> = rows.iter().filter(is_match).collect();
        let key = COLUMNS[table.sort].key;
        let sorted = sort(&matching, table.reverse, |_| false, |row| key(row, model));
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
        let is_listed = listing.is_some_and(|listing| listing.list.is_some());
        let host = node.as_ref().map_or("?", |node| cluster.model.store().hostname(node));
        let name = format!("Containers on {}", text::clean(host));
        let heading = if is_listed {
            title(cluster, &name, table.rows().len(), table.total, &table.filter)
        } else {
            Line::styled(format!(" {name} ? "), cluster.style(Slot::Title))
        };
        let inner = draw_border(cluster, frame, area, heading, cx.focused);
        let Some(node) = node else {
            return draw_empty(
                cluster,
                frame,
                inner,
                None,
                "the manager has not reported its node ID",
            );
        };
        let Some(listing) = listing.filter(|_| is_listed && !table.rows().is_empty()) else {
            let hidden =
                if is_listed { table.hidden_rows("containers", SEARCH_FIELDS) } else { None };
            return draw_empty(cluster, frame, inner, hidden, &self.empty_message(&node, cluster));
        };
        let warnings = list_warnings(listing, inner.width as usize);
        let lines = (warnings.len() as u16).min(inner.height / 2);
        let rect = Rect { height: inner.height - lines, ..inner };
        let is_stale = cluster.observer().is_stale() || listing.error.is_some();
        draw_rows_with_staleness(
            cluster,
            frame,
            rect,
            (table, COLUMNS, cx.focused),
            is_stale,
            Some,
        );
        let rect = Rect { y: rect.bottom(), height: lines, ..inner };
        let warnings =
            warnings.into_iter().map(|warnings| Line::styled(warnings, cluster.style(Slot::Warn)));
        frame.render_widget(Text::from_iter(warnings), rect);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        let node = self.node(cluster)?;
        // Rows from a previous visit are hidden until the containers are listed again.
        cluster.model.containers_of(&node)?.list.as_ref()?;
        Some(Subject::Container(node, self.table.current()?.id()))
    }

    fn count(&self, _: &Cluster) -> Count {
        Count::Uncounted
    }
}

/// Returns the warnings shown below the rows when the list is stale or incomplete.
fn list_warnings(listing: &NodeContainers, width: usize) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(error) = &listing.error {
        warnings.push(format!(" no longer updating: {}", error.reason));
    }
    if listing.unreadable > 0 {
        warnings.push(format!(" {} more can't be read", listing.unreadable));
    }
    warnings
        .iter()
        .map(|warnings| text::truncate(&text::clean(warnings), width).into_owned())
        .collect()
}
