//! `skep routes`: lists the hosts, paths and ports through which requests enter the Swarm.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::{Value, json};
use skep_base::text::clean;
use skep_cluster::wiring::{Entrance, RouteFault, RouteStatus, fold_port_rows};
use skep_triage::evidence::Depth;

use crate::{
    CommandContext,
    shared::{
        error::{UNKNOWN, WithExitCode},
        output::{print, print_notices, print_wrapped},
        table::{Fit, format_columns, json_text},
    },
};

/// The exit code if a route has a fault.
const BROKEN: u8 = 2;

/// The arguments of `skep routes`.
#[derive(Debug, clap::Args)]
pub struct RoutesArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn run(cx: &CommandContext<'_>, args: &RoutesArgs) -> Result<u8> {
    let mut session = cx.open_complete().await?;
    session.add_route_evidence(Depth::Routes).await.exit_code(UNKNOWN)?;
    let routes = session.store().route_statuses();
    print_notices(&session.store().skipped_route_files());
    if args.json {
        print(json_text(&json!({ "routes": routes.iter().map(to_json).collect::<Vec<_>>() })))
    } else if routes.is_empty() {
        print("No service publishes a port or has a Traefik router.\n")
    } else {
        print(table(&routes)).and_then(|()| print_wrapped(&details(&routes)))
    }
    .exit_code(UNKNOWN)?;
    Ok(if routes.iter().any(|route| !route.faults.is_empty()) { BROKEN } else { 0 })
}

fn table(routes: &[RouteStatus]) -> String {
    let row = |status: &RouteStatus| {
        let cells = [
            status.address.clone(),
            status.target(),
            status.tasks(),
            status.via.clone(),
            status.state.id().into(),
        ];
        cells.map(|cell| clean(&cell).into_owned()).to_vec()
    };
    let mut routes = routes.to_vec();
    fold_port_rows(&mut routes, |status| Some(status));

    let heading = ["ROUTE", "SERVICE", "TASKS", "VIA", "STATE"].map(str::to_owned).to_vec();
    format_columns(
        [heading].into_iter().chain(routes.iter().map(row)).collect(),
        Fit::without(&["SERVICE", "TASKS", "VIA"]),
    )
}

/// Lists the faults, and what was not checked.
fn details(routes: &[RouteStatus]) -> String {
    let mut out = String::new();
    for status in routes {
        for RouteFault { cause, fix, .. } in &status.faults {
            out += &format!("\n{}\n", clean(&format!("{}: {cause}. {fix}", status.address)));
        }
    }
    let gaps: BTreeSet<&String> = routes.iter().filter_map(|r| r.not_checked.as_ref()).collect();
    out += if gaps.is_empty() { "" } else { "\nNot checked:\n" };
    gaps.iter().for_each(|gap| out += &format!("  {}\n", clean(gap)));
    out + "\nNo request was sent. To send one, use skep reach URL.\n"
}

/// Returns a route as JSON. Fields may be added but never renamed.
fn to_json(status: &RouteStatus) -> Value {
    let fault = |f: &RouteFault| json!({ "kind": f.id, "message": f.cause, "fix": f.fix });
    let (router, port) = match &status.route.entrance {
        Entrance::Router(router) => (Some(router), None),
        Entrance::Port(port) => (None, Some(port)),
    };
    json!({
        "address": status.address,
        "service": &*status.service_name,
        "target_port": status.route.target_port,
        "running": status.running,
        "desired": status.desired,
        "state": status.state.id(),
        "faults": status.faults.iter().map(fault).collect::<Vec<_>>(),
        "not_checked": status.not_checked,
        "router": router.map(|router| json!({
            "name": router.name,
            "source": router.source.id(),
            "protocol": router.protocol.as_str(),
            "rule": router.rule,
            "hosts": router.hosts(),
            "entry_points": router.entry_points,
            "tls": router.has_tls,
        })),
        "port": port.map(|port| json!({
            "published": port.published,
            "protocol": &*port.protocol,
            "mode": port.mode.as_str(),
        })),
    })
}
