//! The meters of the Nodes view, which are all that the Overview's Nodes pane has.

use skep_base::text::pluralize;
use skep_cluster::Node;

use crate::{
    state::{cluster::Cluster, model::Model, node_shares::NodeShares, sampling::is_small_swarm},
    table::columns::{Cell, Column, Key, column},
    widget::{meter, text},
};

pub(crate) const CPU: Column<Node> =
    meter_column("CPU", |n, m| cell(shares(n, m).cpu), |n, m| Key::largest_first(shares(n, m).cpu));
pub(crate) const MEMORY: Column<Node> = meter_column(
    "MEM",
    |n, m| cell(shares(n, m).memory),
    |n, m| Key::largest_first(shares(n, m).memory),
);
pub(crate) const DISK: Column<Node> = meter_column(
    "DISK",
    |n, m| cell(shares(n, m).disk),
    |n, m| Key::largest_first(shares(n, m).disk),
);

const fn meter_column(
    title: &'static str,
    cell: for<'a> fn(&'a Node, &'a Model) -> Cell<'a>,
    key: for<'a> fn(&'a Node, &'a Model) -> Key<'a>,
) -> Column<Node> {
    column(title, meter::PERCENT_WIDTH + 1..=24).priority(1).sorted(cell, key)
}

pub(crate) fn is_meter(column: &Column<Node>) -> bool {
    [CPU.title, MEMORY.title, DISK.title].contains(&column.title)
}

fn shares(node: &Node, model: &Model) -> NodeShares {
    NodeShares::of(node, model.store(), model.now)
}

fn cell(share: Option<f64>) -> Cell<'static> {
    share.map_or(Cell::routine("?"), Cell::meter)
}

/// Returns true if the Overview's pane has meters. They read every node, so they need a small Swarm
/// and a user who is present.
pub(crate) fn are_wanted(cluster: &Cluster) -> bool {
    is_small_swarm(cluster.model.store()) && !cluster.sampling.is_idle(cluster.now())
}

/// Returns a note for the title if some meters leave out the other processes of their host.
pub(crate) fn scope_note(nodes: &[&Node], model: &Model) -> Option<String> {
    let metered = nodes.iter().map(|node| (node, shares(node, model)));
    let (partial, whole): (Vec<_>, Vec<_>) = metered
        .filter(|(_, shares)| shares.memory.is_some())
        .partition(|(_, shares)| shares.is_tasks_only);
    Some(match (&partial[..], whole.is_empty()) {
        ([], _) => return None,
        (_, true) => "tasks only".to_owned(),
        ([(node, _)], false) => format!("tasks only on {}", text::clean(model.node_name(&node.id))),
        (_, false) => format!("tasks only on {}", pluralize(partial.len(), "node", "nodes")),
    })
}
