//! The stacks, networks, secrets, configs and volumes in a snapshot.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::{Value, json};
use skep_base::sort::SharedSort;
use skep_cluster::{Config, Network, Secret, ServiceId, StatePart, Store, Timestamp, Volume};

use super::{ClusterSnapshot, time_json};

/// The JSON keys that this module adds to a cluster.
pub(super) const ARRAY_KEYS: [&str; 5] = ["stacks", "networks", "secrets", "configs", "volumes"];

/// The title and columns of each table in the text output.
pub(super) const TABLES: [(&str, &[&str]); 5] = [
    ("STACKS", &["name", "services", "converged", "running", "desired"]),
    ("NETWORKS", &["name", "driver", "scope", "subnets", "services"]),
    ("SECRETS", &["name", "created", "services"]),
    ("CONFIGS", &["name", "created", "services"]),
    ("VOLUMES", &["name", "driver", "services", "nodes"]),
];

/// Returns `objects` as an array, or null if `part` is unavailable. An empty array always means
/// that there are no objects.
fn array_or_null(store: &Store, part: StatePart, objects: impl Iterator<Item = Value>) -> Value {
    let is_known = store.has_list(part) || store.unavailable().is_incomplete(part);
    if is_known { objects.collect() } else { Value::Null }
}

fn service_names(store: &Store, services: &[ServiceId]) -> Vec<Value> {
    services.iter().filter_map(|id| store.service(id)).map(|s| (*s.name).into()).collect()
}

/// Adds the arrays in [`ARRAY_KEYS`] to a cluster's JSON object.
pub(super) fn add_arrays(snapshot: &ClusterSnapshot, out: &mut Value) {
    let store = &snapshot.store;
    let relations = store.relations();
    let services_known =
        store.services_known() || store.unavailable().is_incomplete(StatePart::Services);
    let if_services_known = |all: Vec<Value>| if services_known { all.into() } else { Value::Null };
    let stacks = relations.stacks().iter().filter(|stack| !stack.name.is_empty()).map(|stack| {
        let progress = store.progress(stack);
        json!({
            "name": &*stack.name,
            "services": progress.services,
            "converged": progress.converged,
            "running": progress.running,
            "desired": progress.desired,
        })
    });
    out["stacks"] = if_services_known(stacks.collect());
    let mut networks: Vec<&Network> = store.networks().collect();
    networks.shared_sort_by_key(|n| (&n.name, &n.id));
    out["networks"] = array_or_null(
        store,
        StatePart::Networks,
        networks.into_iter().map(|n| network_json(store, n)),
    );
    let mut secrets: Vec<&Secret> = store.secrets().collect();
    secrets.shared_sort_by_key(|s| (&s.name, &s.id));
    let secret = |s: &Secret| {
        let services = service_names(store, relations.with_secret(&s.id));
        object_json(s.id.as_str(), &s.name, &s.labels, (s.created, s.updated), services)
    };
    out["secrets"] = array_or_null(store, StatePart::Secrets, secrets.into_iter().map(secret));
    let mut configs: Vec<&Config> = store.configs().collect();
    configs.shared_sort_by_key(|c| (&c.name, &c.id));
    let config = |c: &Config| {
        let services = service_names(store, relations.with_config(&c.id));
        object_json(c.id.as_str(), &c.name, &c.labels, (c.created, c.updated), services)
    };
    out["configs"] = array_or_null(store, StatePart::Configs, configs.into_iter().map(config));
    let volumes = relations.volumes().iter().map(|v| volume_json(store, v));
    out["volumes"] = if_services_known(volumes.collect());
}

pub fn network_json(store: &Store, n: &Network) -> Value {
    let subnets: Vec<&str> = n.subnets.iter().map(|s| &*s.subnet).collect();
    json!({
        "id": n.id.as_str(),
        "name": &*n.name,
        "driver": &*n.driver,
        "scope": &*n.scope,
        "subnets": subnets,
        "attachable": n.attachable,
        "internal": n.internal,
        "encrypted": n.is_encrypted(),
        "ingress": n.ingress,
        "services": service_names(store, store.relations().on_network(&n.id)),
    })
}

/// Returns a secret or a config as JSON.
fn object_json(
    id: &str,
    name: &str,
    labels: &[(Arc<str>, Arc<str>)],
    (created, updated): (Option<Timestamp>, Option<Timestamp>),
    services: Vec<Value>,
) -> Value {
    let labels: BTreeMap<&str, &str> = labels.iter().map(|(k, v)| (&**k, &**v)).collect();
    json!({
        "id": id,
        "name": name,
        "created": time_json(created),
        "updated": time_json(updated),
        "labels": labels,
        "services": services,
    })
}

fn volume_json(store: &Store, v: &Volume) -> Value {
    // The nodes that hold a volume's data can only be determined from tasks.
    let nodes = (!store.tasks_unavailable()).then(|| {
        let nodes = store.nodes_with_volume(v).into_iter();
        nodes.map(|id| store.hostname(id)).collect::<Vec<_>>()
    });
    json!({
        "name": &*v.name,
        "driver": &*v.driver,
        "services": service_names(store, &v.services),
        "nodes": nodes,
    })
}
