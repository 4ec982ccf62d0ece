//! The risks of an overlay network's subnets: conflicts with other addresses, and
//! too few addresses.

use ipnet::IpNet;
use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{
    EndpointMode, Mode, Network, Service, Store, Subnet,
    scheduling::may_run,
    spec::{is_stopped_spec, items},
};

use super::specified::new_service;
use crate::plan::risk::{Warning, WarningId};

pub(in crate::plan) fn overlaps(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

/// Returns the subnets in the request that creates a network. Other drivers than overlay have none
/// here, because a macvlan network, for example, is meant to share the subnet of the nodes.
fn overlay_subnets(request: &Value) -> Vec<Subnet> {
    if !matches!(request["Driver"].as_str(), None | Some("" | "overlay")) {
        return Vec::new();
    }

    let text = |value: &Value| value.as_str().unwrap_or_default().into();
    let subnet = |pool: &Value| Subnet {
        subnet: text(&pool["Subnet"]),
        range: text(&pool["IPRange"]),
        gateway: text(&pool["Gateway"]),
        reserved: 0,
    };
    items(&request["IPAM"]["Config"]).iter().map(subnet).collect()
}

/// Returns the conflicts of the network that `request` creates.
pub(in crate::plan) fn conflicts(request: &Value, store: &Store) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for pool in overlay_subnets(request) {
        let Ok(subnet) = pool.subnet.parse::<IpNet>() else { continue };
        let is_overlapping =
            |other: &Subnet| other.subnet.parse().is_ok_and(|o| overlaps(&subnet, &o));
        let networks =
            store.networks().filter(|network| network.subnets.iter().any(is_overlapping));
        if let Some(network) = networks.min_by_key(|network| &network.name) {
            let text = format!(
                "No task can start on this network, because {subnet} overlaps a subnet of {}.",
                network.name
            );
            warnings.push(Warning::caution(WarningId::SubnetOverlaps, text));
        }
        if let Some(node) = pool.hidden_node(&store.nodes().collect()) {
            let node = &node.hostname;
            let text =
                format!("Tasks on this network can't reach {node} or other hosts in {subnet}.");
            warnings.push(Warning::caution(WarningId::SubnetHidesNode, text));
        }
    }
    warnings
}

/// Warns about each network that lacks addresses for the tasks that a change adds.
///
/// `written` holds the name and the new spec of each changed service, or null for a removed one.
/// `new_networks` holds the requests that create networks.
pub(in crate::plan) fn shortages(
    written: &[(&str, &Value)],
    new_networks: &[&Value],
    store: &Store,
) -> Vec<Warning> {
    let shortage = |name: &str, existing: Option<&Network>, subnets: &[Subnet]| {
        let capacity = Subnet::total_capacity(subnets)?;
        let is_target = |attachment: &Value| {
            let target = &attachment["Target"];
            target == name || existing.is_some_and(|network| target == network.id.as_str())
        };
        let joins = |spec: &Value| {
            !is_stopped_spec(spec) && items(&spec["TaskTemplate"]["Networks"]).iter().any(is_target)
        };
        let planned = written.iter().filter(|(_, spec)| joins(spec));
        let planned: Vec<Service> = planned.map(|(_, spec)| new_service(spec, "")).collect();
        if planned.is_empty() {
            return None;
        }
        let members = existing.into_iter().flat_map(|n| store.relations().on_network(&n.id));
        let current = members.filter_map(|id| store.service(id));
        let kept = current.clone().filter(|s| written.iter().all(|(name, _)| **name != *s.name));
        let needed = addresses_needed(kept.chain(&planned), store);
        if needed <= capacity || needed <= addresses_needed(current, store) {
            return None;
        }
        let text = format!(
            "Some tasks can't start, because network {name} has {capacity} addresses and needs at \
             least {needed}. Use a larger subnet."
        );
        Some(Warning::caution(WarningId::SubnetTooSmall, text))
    };
    let mut existing: Vec<&Network> = store.networks().collect();
    existing.shared_sort_by_key(|network| &network.name);
    let existing = existing.into_iter().filter_map(|n| shortage(&n.name, Some(n), &n.subnets));
    let new = new_networks
        .iter()
        .filter_map(|request| shortage(request["Name"].as_str()?, None, &overlay_subnets(request)));
    existing.chain(new).collect()
}

/// Returns a lower bound on the addresses that `services` use on one network. Each task, each
/// virtual IP and each node with a task takes one, and Swarm spreads a service across its nodes.
fn addresses_needed<'s>(services: impl Iterator<Item = &'s Service>, store: &Store) -> u64 {
    let mut addresses = 0_u64;
    let mut nodes = 0;
    for service in services {
        let eligible = store.nodes().filter(|node| may_run(service, node)).count() as u64;
        let tasks = match service.mode {
            Mode::Replicated(replicas) => replicas,
            Mode::Global => eligible,
            _ => 0,
        };
        let vips = u64::from(service.endpoint_mode != EndpointMode::RoundRobin);
        addresses = addresses.saturating_add(tasks).saturating_add(vips);
        nodes = nodes.max(tasks.min(eligible));
    }
    addresses.saturating_add(nodes)
}
