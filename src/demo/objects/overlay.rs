//! Adds the peers and service entries of a healthy overlay network to its JSON.

use serde_json::{Map, Value, json};

use super::id_of;
use crate::sim::{Sim, SimState};

/// Returns `network` as an engine that has joined it would report it. Service entries are included
/// only if `verbose` is set.
pub(super) fn inspect(sim: &Sim, network: &Value, verbose: bool) -> Value {
    let mut out = network.as_object().cloned().unwrap_or_default();
    if network["Driver"] != "overlay" {
        return out.into();
    }
    let nodes = sim.nodes.values().filter(|node| node.up);
    let peers = nodes.map(|node| json!({ "Name": node.id.get(..12), "IP": node.addr }));
    out.insert("Peers".into(), peers.collect());
    if verbose {
        out.insert("Services".into(), service_entries(sim, id_of(network)).into());
    }
    out.into()
}

fn service_entries(sim: &Sim, network: &str) -> Map<String, Value> {
    let mut services = Map::new();
    for service in sim.services.values() {
        let mut entries = Vec::new();
        for task in service.tasks.iter().filter_map(|number| sim.tasks.get(number)) {
            let node = task.node.as_ref().and_then(|id| sim.nodes.get(id));
            let Some(node) = node.filter(|node| node.up && task.state == SimState::Running) else {
                continue;
            };
            let slot = if task.slot > 0 { task.slot.to_string() } else { node.id.clone() };
            for address in task.addresses.iter().filter(|a| &*a.network_id == network) {
                entries.push(json!({
                    "Name": format!("{}.{slot}.{}", service.name(), task.id),
                    "EndpointIP": address.text.split('/').next(),
                    "Info": { "Host IP": node.addr },
                }));
            }
        }
        if !entries.is_empty() {
            services.insert(service.name().to_owned(), json!({ "Tasks": entries }));
        }
    }
    services
}
