//! `skep network ls`, `create` and `rm`.

pub(super) mod check;

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use skep_action::{
    plan::{Change, NewNetwork, Target},
    spec::StackObject,
};
use skep_base::{sort::SharedSort, text::clean};
use skep_cluster::{Network, StatePart, Store};
use skep_engine::connect::ClusterSelection;
use skep_session::lifecycle::{ChangeRequest, Scope};
use skep_state::History;

use super::service::list::{FilterKey, has_label, id_lines, json_lines, parse_filters};
use crate::{
    cli::{ApplyArgs, ListArgs, NetworkCreateArgs},
    shared::{
        apply::{PlanApplier, load},
        output::{print, print_notices},
        read_swarms::single_cluster,
        table::{format_columns, json_text},
    },
    snapshot::{network_json, time_json},
};

const FILTERS: [FilterKey<Network>; 5] = [
    ("id", |network, prefix, _| network.id.as_str().starts_with(prefix)),
    // Docker matches any part of a network's name.
    ("name", |network, part, _| network.name.contains(part)),
    ("label", |network, label, _| has_label(&network.labels, label)),
    ("driver", |network, driver, _| *network.driver == *driver),
    ("scope", |network, scope, _| *network.scope == *scope),
];

/// Prints the networks, sorted by name, and returns the exit code.
pub async fn list(choice: ClusterSelection, args: &ListArgs) -> Result<u8> {
    let is_match = parse_filters(&args.filter, &FILTERS)?;
    print_notices(&choice.notices);
    let loaded = load(&single_cluster(choice.clusters, "network ls")?).await?;
    let store = &loaded.store;
    ensure!(store.has_list(StatePart::Networks), "can't read the list of networks");
    let mut networks: Vec<&Network> = store.networks().filter(|n| is_match(n, store)).collect();
    networks.shared_sort_by_key(|network| (&network.name, &network.id));
    let networks = networks.into_iter();
    print(&if args.quiet {
        id_lines(networks.map(|network| network.id.as_str()))
    } else if args.format.is_some() {
        json_lines(networks.map(|n| {
            json!({ "Driver": &*n.driver, "ID": n.id.as_str(), "Name": &*n.name, "Scope": &*n.scope })
        }))
    } else if args.json {
        let entries: Vec<Value> = networks.map(|network| network_json(store, network)).collect();
        json_text(&json!({ "as_of": time_json(Some(loaded.at)), "networks": entries }))
    } else {
        let rows = networks.map(|n| [n.id.as_str(), &n.name, &n.driver, &n.scope]);
        let rows = [["ID", "NAME", "DRIVER", "SCOPE"]].into_iter().chain(rows);
        format_columns(rows.map(|row| row.map(|cell| clean(cell).into_owned()).into()).collect())
    })?;
    Ok(0)
}

/// Creates an overlay network, and returns the exit code.
pub async fn create(
    choice: ClusterSelection,
    history: History,
    args: &NetworkCreateArgs,
) -> Result<u8> {
    let network = NewNetwork {
        name: args.name.clone(),
        subnets: args.subnet.clone(),
        gateways: args.gateway.clone(),
        ranges: args.ip_range.clone(),
        attachable: args.attachable,
        internal: args.internal,
        ipv6: args.ipv6,
        options: to_map(&args.opt),
        labels: to_map(&args.label),
    };
    let (document, change) = network.into_change();
    let mut applier = PlanApplier::new(choice, "network create", history, &args.options)?;
    let request = ChangeRequest::new(Scope::Document(document.into()), change);
    Ok(applier.run(|_| Ok(request.into())).await?.code())
}

fn to_map(entries: &[String]) -> BTreeMap<String, String> {
    let pairs = entries.iter().map(|entry| entry.split_once('=').unwrap_or((entry, "")));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Removes networks, and returns the exit code.
pub async fn remove(
    choice: ClusterSelection,
    history: History,
    names: &[String],
    options: &ApplyArgs,
) -> Result<u8> {
    let find = |store: &Store| {
        let mut targets = Vec::new();
        for name in names {
            let mut networks = store.networks();
            let network =
                networks.find(|n| [&*n.name, n.id.as_str(), n.id.short()].contains(&&**name));
            let id = &network.with_context(|| format!("no such Swarm network: {name}"))?.id;
            targets.push(Target::Object(StackObject::Network, id.to_string()));
        }
        targets.shared_sort();
        targets.dedup();
        Ok(targets)
    };
    let mut applier = PlanApplier::new(choice, "network rm", history, options)?;
    Ok(applier.apply_change(find, Change::Remove).await?.code())
}
