//! `skep network check`: diagnoses overlay networks.

use anyhow::{Context, Result, anyhow, bail};
use serde_json::{Value, json};
use skep_action::plan::{ApprovedProbes, ProbePlan};
use skep_cluster::{Network, NetworkId, Store, grant::ShellGrant};
use skep_engine::connect::ClusterTarget;
use skep_session::{
    ProbeResults,
    access::{OpenShells, ShellStarter},
    add_standalone_containers, check_networks, run_probes,
    terminal::ExitSignals,
};
use skep_triage::checks::network_check::{LineStyle, NetworkReport, NetworkResult, NetworkStatus};

use crate::{
    CommandContext,
    exec::{TERMINATE_TIMEOUT, terminate_shells},
    shared::{
        apply::{PlanOutput, Reviewer},
        args::ConfirmArgs,
        error::{READ_ONLY, UNKNOWN, USAGE, WithExitCode},
        grants::command_grant,
        output::{print, print_notices, print_wrapped},
        table::json_text,
        target,
    },
};

/// The exit code if a network has an issue.
const UNHEALTHY: u8 = 2;
/// The number of columns that a matrix may use.
const MATRIX_WIDTH: usize = 78;

/// The options of `skep network check`.
#[derive(Debug, clap::Args)]
pub struct NetworkCheckArgs {
    /// Network name or ID [default: all overlay networks]
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    /// Also test DNS, virtual IPs and small and large packets from inside a task on each node
    #[arg(long)]
    pub probe: bool,
    /// Don't ask for confirmation before probing
    #[arg(long, short)]
    pub yes: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Checks the networks and returns the status of the worst one as the exit code.
pub async fn run(cx: &CommandContext<'_>, args: &NetworkCheckArgs) -> Result<u8> {
    let cluster = cx.cluster()?;
    let grant = args.probe.then(|| command_grant(cluster)).flatten();
    if args.probe && grant.is_none() {
        let error = anyhow!("read-only: probes run commands in containers. Omit --probe.");
        return Err(error).exit_code(READ_ONLY);
    }
    let mut session = cx.open_complete().await?;
    let manager = session.manager_without_timeout();
    if args.probe {
        add_standalone_containers(session.store_mut(), &manager).await.exit_code(UNKNOWN)?;
    }
    let store = session.store();
    let networks = select_networks(store, args.name.as_deref()).exit_code(USAGE)?;

    let mut runs = None;
    if let Some(grant) = grant.filter(|_| args.probe) {
        target::announce(cluster);
        let plan = ProbePlan::new(&grant, &networks, store).exit_code(USAGE)?;
        let approved = confirm(plan, &grant, cluster, args.yes).await?;
        let (open_shells, shell_warnings) = OpenShells::new();
        let starter = cx.shell_starter(&session, grant, open_shells.clone())?;
        let mut signals = ExitSignals::new()?;
        let finished = signals.or_exit(probe(&starter, &approved)).await;
        terminate_shells(open_shells, shell_warnings, TERMINATE_TIMEOUT).await;
        runs = Some(finished?);
    }
    let ids: Vec<NetworkId> = networks.iter().map(|network| network.id.clone()).collect();
    let mut signals = ExitSignals::new()?;
    let report = signals
        .or_exit(check_networks(manager, session.nodes(), &ids, runs))
        .await?
        .exit_code(UNKNOWN)?;
    if args.json { print(json_text(&to_json(&report))) } else { print_wrapped(&to_text(&report)) }
        .exit_code(UNKNOWN)?;
    Ok(match report.status() {
        NetworkStatus::Healthy => 0,
        NetworkStatus::Unhealthy => UNHEALTHY,
        NetworkStatus::Unknown => UNKNOWN,
    })
}

/// Returns the overlay network with this name or ID, or all of them if there is no name.
fn select_networks<'s>(store: &'s Store, name: Option<&str>) -> Result<Vec<&'s Network>> {
    let Some(name) = name else { return Ok(store.overlay_networks()) };
    let is_named = |n: &&Network| [&*n.name, n.id.as_str(), n.id.short()].contains(&name);
    match store.networks().find(is_named) {
        Some(network) if network.is_overlay() => Ok(vec![network]),
        Some(network) => bail!("{name} is a {} network, not an overlay network.", network.driver),
        None => bail!("No such overlay network: {name}"),
    }
}

/// Shows the plan on stderr, and asks for confirmation unless `--yes` was given.
async fn confirm(
    plan: ProbePlan,
    grant: &ShellGrant,
    cluster: &ClusterTarget,
    yes: bool,
) -> Result<ApprovedProbes> {
    let yes = yes || plan.is_empty();
    if yes {
        print_notices(&[plan.summary()]);
    }
    let reviewer = Reviewer {
        output: if yes { PlanOutput::Hidden } else { PlanOutput::Stderr },
        refusal: "nothing was probed".into(),
        ..Reviewer::new(cluster, ConfirmArgs { yes, ..ConfirmArgs::default() })
    };
    let outline = plan.outline("probe the networks");
    let approved =
        reviewer.review(&outline, Some(grant), |grant, answer| plan.approve(grant, answer));
    approved.await?.context("nothing was probed")
}

/// Runs the probes, and meanwhile removes any that an earlier run left behind.
async fn probe(starter: &ShellStarter, approved: &ApprovedProbes) -> ProbeResults {
    let (warnings, runs) = tokio::join!(starter.clean_up(), run_probes(starter, approved));
    print_notices(&warnings);
    runs
}

fn to_text(report: &NetworkReport) -> String {
    let mut out = String::new();
    for (style, text) in report.lines(MATRIX_WIDTH) {
        let indent = match style {
            LineStyle::Heading(_) => "",
            LineStyle::Hint => "    ",
            LineStyle::Issue | LineStyle::Matrix | LineStyle::Note => "  ",
        };
        out += format!("{indent}{text}").trim_end();
        out.push('\n');
    }
    if report.networks.is_empty() {
        out += "The Swarm has no overlay networks.\n";
    } else if !report.is_probed {
        out += "No packets were sent. To test port 4789, the MTU, DNS and published ports, add \
            --probe.\n";
    }
    out
}

/// Returns the report as JSON. Fields may be added but never renamed.
fn to_json(report: &NetworkReport) -> Value {
    let unreadable = report.unreadable.iter();
    let unreadable: Vec<Value> =
        unreadable.map(|(node, error)| json!({ "node": node, "error": error })).collect();
    json!({
        "status": report.status().id(),
        "probed": report.is_probed,
        "networks": report.networks.iter().map(network_json).collect::<Vec<_>>(),
        "unreadable": unreadable,
    })
}

fn network_json(network: &NetworkResult) -> Value {
    let mut paths = Vec::new();
    for (from, states) in network.nodes.iter().zip(&network.paths) {
        for (to, state) in network.nodes.iter().zip(states).filter(|(to, _)| *to != from) {
            paths.push(json!({ "from": from, "to": to, "state": state.id() }));
        }
    }
    let mut issues = Vec::new();
    for issue in &network.issues {
        issues.push(json!({
            "kind": issue.kind.id(),
            "node": issue.node,
            "message": issue.message,
            "hint": issue.kind.hint(),
        }));
    }
    let mut ports = Vec::new();
    for port in &network.ports {
        for (node, state) in network.nodes.iter().zip(&port.states) {
            let Some(state) = state else { continue };
            ports.push(json!({
                "service": port.service,
                "published": port.published,
                "target": port.target,
                "mode": if port.is_mesh { "ingress" } else { "host" },
                "node": node,
                "state": state.id(),
            }));
        }
    }
    json!({
        "id": network.id.as_str(),
        "name": network.name,
        "status": network.status.id(),
        "tasks": network.tasks,
        "nodes": network.nodes,
        "nodes_read": network.nodes_read,
        "issues": issues,
        "paths": paths,
        "ports": ports,
        "not_tested": network.untested,
    })
}
