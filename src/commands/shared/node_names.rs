//! Finds the nodes that a command line names.

use anyhow::{Result, anyhow};
use skep_base::sort::SharedSort;
use skep_cluster::{NodeId, Store};

/// Resolves hostnames and IDs to nodes, sorted by name. No names select all nodes.
pub fn select_nodes(store: &Store, names: &[String]) -> Result<Vec<NodeId>> {
    let mut nodes: Vec<NodeId> = Vec::new();
    for name in names {
        let name = name.as_str();
        let mut matches =
            store.nodes().filter(|node| &*node.hostname == name || node.id.as_str() == name);
        match (matches.next(), matches.next()) {
            (Some(node), None) => nodes.push(node.id.clone()),
            (None, _) => return Err(anyhow!("No such node: {name}")),
            _ => return Err(anyhow!("Several nodes are named {name}. Use an ID instead.")),
        }
    }
    if names.is_empty() {
        nodes.extend(store.nodes().map(|node| node.id.clone()));
    }
    nodes.shared_sort_by_cached_key(|node| (store.hostname(node).to_owned(), node.clone()));
    nodes.dedup();
    Ok(nodes)
}
