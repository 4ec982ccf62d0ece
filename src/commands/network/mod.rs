//! `skep network ls`, `create` and `rm`.

mod check;

use std::{collections::BTreeMap, net::IpAddr};

use anyhow::{Context, Result, ensure};
use ipnet::IpNet;
use serde_json::{Value, json};
use skep_action::{
    plan::{Change, NewNetwork, Target},
    spec::StackObject,
};
use skep_base::{sort::SharedSort, text::clean};
use skep_cluster::{Network, StatePart, Store, Timestamp};
use skep_session::{
    Needs,
    lifecycle::{ChangeRequest, Scope},
};

use self::check::NetworkCheckArgs;
use super::service::list::{FilterKey, has_label, id_lines, parse_filters};
use crate::shared::disclosure::Output;
use crate::{
    CommandContext,
    shared::{
        apply::PlanApplier,
        args::{ApplyArgs, ListArgs, filter_help},
        output::print,
        table::{Fit, format_columns, json_text},
    },
    snapshot::{network_json, time_json},
};

/// The subcommands of `skep network`.
#[derive(Debug, clap::Subcommand)]
pub enum NetworkCommand {
    /// Compare each node's view of the overlay networks with the manager's tasks (exit 0 healthy,
    /// 2 unhealthy, 3 unknown)
    Check(NetworkCheckArgs),
    /// List the Swarm's networks
    #[command(visible_alias = "list")]
    #[command(mut_arg("filter", filter_help("id, name, label, driver or scope")))]
    Ls(ListArgs),
    /// Create an overlay network
    Create(NetworkCreateArgs),
    /// Remove networks that no service uses
    #[command(visible_alias = "remove")]
    Rm {
        /// Network names or IDs
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
}

/// The arguments of `skep network create`.
#[derive(Debug, clap::Args)]
pub struct NetworkCreateArgs {
    /// Name of the new network
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Accepted for compatibility. The driver is always overlay.
    #[arg(long, short, value_parser = ["overlay"], hide_possible_values = true)]
    pub driver: Option<String>,
    /// Subnet in CIDR notation (can be repeated) [default: chosen by Swarm]
    #[arg(long, value_name = "CIDR")]
    pub subnet: Vec<IpNet>,
    /// Gateway of a subnet
    #[arg(long, value_name = "IP")]
    pub gateway: Vec<IpAddr>,
    /// Assign addresses only from this part of a subnet
    #[arg(long, value_name = "CIDR")]
    pub ip_range: Vec<IpNet>,
    /// Let standalone containers attach
    #[arg(long)]
    pub attachable: bool,
    /// Block access to and from other networks
    #[arg(long)]
    pub internal: bool,
    /// Enable IPv6
    #[arg(long)]
    pub ipv6: bool,
    /// Driver option, such as encrypted (can be repeated)
    #[arg(long, short, value_name = "KEY[=VALUE]")]
    pub opt: Vec<String>,
    /// Label (can be repeated)
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub label: Vec<String>,
    /// How the plan is applied.
    #[command(flatten)]
    pub options: ApplyArgs,
}

const FILTERS: [FilterKey<Network>; 5] = [
    ("id", |network, prefix, _| network.id.as_str().starts_with(prefix)),
    // Docker matches any part of a network's name.
    ("name", |network, part, _| network.name.contains(part)),
    ("label", |network, label, _| has_label(&network.labels, label)),
    ("driver", |network, driver, _| *network.driver == *driver),
    ("scope", |network, scope, _| *network.scope == *scope),
];

pub async fn run(cx: &CommandContext<'_>, command: &NetworkCommand) -> Result<u8> {
    match command {
        NetworkCommand::Check(args) => check::run(cx, args).await,
        NetworkCommand::Ls(args) => list(cx, args).await,
        NetworkCommand::Create(args) => create(cx, args).await,
        NetworkCommand::Rm { names, options } => remove(cx, names, options).await,
    }
}

/// Prints the networks, sorted by name, and returns the exit code.
async fn list(cx: &CommandContext<'_>, args: &ListArgs) -> Result<u8> {
    let is_match = parse_filters(&args.filter, &FILTERS)?;
    // Only the JSON names the services of each network.
    let needs = if args.json { Needs::specs() } else { Needs { objects: true, ..Needs::nodes() } };
    let mut session = cx.open(needs).await?;
    ensure!(session.store().has_list(StatePart::Networks), "can't read the list of networks");
    let now = session.loaded_at();
    print(&session.evaluate(|store| listing(store, &is_match, args, now)).await?).map(|()| 0)
}

fn listing(
    store: &Store,
    is_match: impl Fn(&Network, &Store) -> bool,
    args: &ListArgs,
    now: Timestamp,
) -> Output {
    let mut networks: Vec<&Network> = store.networks().filter(|n| is_match(n, store)).collect();
    networks.shared_sort_by_key(|network| (&network.name, &network.id));
    let networks = networks.into_iter();
    if args.quiet {
        id_lines(networks.map(|network| network.id.as_str())).into()
    } else if args.format.is_some() {
        Output::json_lines(networks.map(|n| {
            json!({ "Driver": &*n.driver, "ID": n.id.as_str(), "Name": &*n.name, "Scope": &*n.scope })
        }))
    } else if args.json {
        let entries: Vec<Value> = networks.map(|network| network_json(store, network)).collect();
        json_text(&json!({ "as_of": time_json(Some(now)), "networks": entries }))
    } else {
        let rows = networks.map(|n| [n.id.as_str(), &n.name, &n.driver, &n.scope]);
        let rows = [["ID", "NAME", "DRIVER", "SCOPE"]].into_iter().chain(rows);
        format_columns(
            rows.map(|row| row.map(|cell| clean(cell).into_owned()).into()).collect(),
            Fit::without(&["DRIVER", "ID", "SCOPE"]),
        )
        .into()
    }
}

/// Creates an overlay network, and returns the exit code.
async fn create(cx: &CommandContext<'_>, args: &NetworkCreateArgs) -> Result<u8> {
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
    let mut applier = PlanApplier::open(cx, args.options.parse()?, Needs::specs()).await?;
    let request = ChangeRequest::new(Scope::Document(document.into()), change);
    Ok(applier.run(|_| Ok(request.into())).await?.code())
}

fn to_map(entries: &[String]) -> BTreeMap<String, String> {
    let pairs = entries.iter().map(|entry| entry.split_once('=').unwrap_or((entry, "")));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Removes networks, and returns the exit code.
async fn remove(cx: &CommandContext<'_>, names: &[String], options: &ApplyArgs) -> Result<u8> {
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
    let mut applier = PlanApplier::open(cx, options.parse()?, Needs::specs()).await?;
    Ok(applier.apply_change(find, Change::Remove).await?.code())
}
