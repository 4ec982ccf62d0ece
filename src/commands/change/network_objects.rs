//! `skep network create` and `skep network rm`.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use crate::{
    action::{
        plan::{Change, NewNetwork, Target},
        spec::StackObject,
    },
    cli::{ApplyArgs, NetworkCreateArgs},
    cluster::Store,
    commands::{
        apply::{PlanApplier, PlanInput},
        shared::read_swarms::LoadedCluster,
    },
    connect::ClusterSelection,
    state::History,
};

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
    let input = async |_: &LoadedCluster| Ok(PlanInput::new(document, change));
    Ok(applier.plan_and_apply(input).await?.code())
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
        targets.sort();
        targets.dedup();
        Ok(targets)
    };
    let mut applier = PlanApplier::new(choice, "network rm", history, options)?;
    applier.is_all_or_nothing = true;
    Ok(applier.apply_change(find, &Change::Remove).await?.code())
}
