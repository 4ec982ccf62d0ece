//! `skep reach`: traces a connection between services, or a request to a URL.

use anyhow::{Error, Result};
use serde_json::{Value, json};
use skep_base::text::clean;
use skep_engine::connect::{ClusterSelection, ClusterTarget};
use skep_session::{OwnRequests, Tracer, terminal::ExitSignals};
use skep_state::History;
use skep_triage::{
    checks::reach::{ReachQuery, ReachReport, Step, Verdict},
    evidence::Depth,
};

use crate::shared::{
    error::{UNKNOWN, USAGE, WithExitCode},
    grants::command_grant,
    node_session::NodeSession,
    output::{print, print_notices},
    read_swarms::single_cluster,
    table::json_text,
};

/// The exit code if the answer is no.
const UNREACHABLE: u8 = 2;

pub async fn run(
    choice: ClusterSelection,
    history: &History,
    arguments: &[&str],
    as_json: bool,
) -> Result<u8> {
    let query = ReachQuery::parse(arguments).exit_code(USAGE)?;
    print_notices(&choice.notices);
    let cluster = single_cluster(choice.clusters, "reach")?;
    let report = trace(&cluster, history, &query).await?;
    print(&if as_json { json_text(&to_json(&report)) } else { to_text(&report) })
        .exit_code(UNKNOWN)?;
    Ok(match report.verdict {
        Verdict::Yes => 0,
        Verdict::No => UNREACHABLE,
        Verdict::NotFullyTested => UNKNOWN,
    })
}

pub(super) async fn trace(
    cluster: &ClusterTarget,
    history: &History,
    query: &ReachQuery,
) -> Result<ReachReport> {
    let mut session = NodeSession::open(cluster).await?;
    session.access.own_requests = OwnRequests::new(history, session.loaded.probe.skew);
    if let ReachQuery::Url(url) = query {
        let depth = Depth::of_request(&session.loaded.store, url.port());
        session = session.with_evidence(depth).await;
        print_notices(&session.loaded.store.skipped_route_files());
    }
    let grant = command_grant(cluster);
    let shells = grant.map(|grant| session.shells(grant, cluster, history));
    let tracer = Tracer {
        store: &session.loaded.store,
        at: session.loaded.at,
        manager: session.manager.connector(),
        nodes: &session.nodes,
        logs: &session.access,
        starter: shells.as_ref().map(|shells| &shells.starter),
    };
    let mut signals = ExitSignals::new()?;
    let finished = signals.or_exit(tracer.trace(query)).await;
    if let Some(shells) = shells {
        shells.close().await;
    }
    finished?.map_err(Error::msg).exit_code(USAGE)
}

fn to_text(report: &ReachReport) -> String {
    let mut out = format!("{}\n\n", clean(&report.headline()));
    for step in &report.steps {
        out += &format!("  {} {:<11} {}\n", step.state.symbol(), step.kind.id(), clean(&step.text));
        if !step.fix.is_empty() && report.decisive_step() != Some(step) {
            out += &format!("{:16}{}\n", "", clean(&step.fix));
        }
    }
    out
}

/// Returns the report as JSON. Fields may be added but never renamed.
pub(super) fn to_json(report: &ReachReport) -> Value {
    let step = |step: &Step| {
        json!({
            "step": step.kind.id(),
            "state": step.state.id(),
            "fault": step.fault,
            "message": step.text,
            "fix": (!step.fix.is_empty()).then_some(&step.fix),
        })
    };
    json!({
        "result": report.verdict.id(),
        "message": report.headline(),
        "failed": report.decisive_step().filter(|step| step.has_failed()).map(step),
        "steps": report.steps.iter().map(step).collect::<Vec<_>>(),
    })
}
