//! The meters that the Overview's Nodes pane has in place of its figures.

use skep_cluster::Node;

use crate::{
    state::{cluster::Cluster, model::Model, node_shares::NodeShares, sampling::is_small_swarm},
    table::columns::{Cell, Column},
    widget::meter,
};

/// Returns true if the pane has meters. They need samples of all tasks, and a user who is present.
pub(crate) fn are_wanted(cluster: &Cluster) -> bool {
    is_small_swarm(cluster.model.store()) && !cluster.sampling.is_idle(cluster.now())
}

/// Returns a note for the pane's title if the meters leave out the hosts' other processes.
pub(crate) fn scope_note(nodes: &[&Node], model: &Model) -> Option<&'static str> {
    let mut shares = nodes.iter().map(|node| NodeShares::of(node, model.store(), model.now));
    shares.any(|shares| shares.is_tasks_only).then_some("tasks only")
}

fn cell(node: &Node, model: &Model, pick: fn(NodeShares) -> Option<f64>) -> Cell<'static> {
    pick(NodeShares::of(node, model.store(), model.now)).map_or(Cell::routine("?"), Cell::meter)
}

/// Replaces a column of the Nodes view with its meter. Other columns give way to the meters.
pub(crate) fn with_meter(column: Column<Node>) -> Column<Node> {
    let meter = Column {
        min: meter::PERCENT_WIDTH + 1,
        max: 24,
        drop_priority: 1,
        align_right: false,
        ..column
    };
    match column.title {
        "CPU" => Column { cell: |n, m| cell(n, m, |shares| shares.cpu), ..meter },
        "MEM" => Column { cell: |n, m| cell(n, m, |shares| shares.memory), ..meter },
        "DISK FREE" => {
            Column { title: "DISK", cell: |n, m| cell(n, m, |shares| shares.disk), ..meter }
        }
        // These are important only if a node is down or not active.
        "" | "NAME" | "STATUS" | "AVAIL" => column,
        "ROLE" | "TASKS" => Column { drop_priority: 4, ..column },
        _ => column.on_request(),
    }
}
