//! `skep reach`: traces a connection between services, or a request to a URL.

use anyhow::{Error, Result};
use serde_json::{Value, json};
use skep_base::text::clean;
use skep_session::{Tracer, access::OpenShells, terminal::ExitSignals};
use skep_triage::{
    checks::reach::{ReachQuery, ReachReport, Step, Verdict},
    evidence::Depth,
};

use crate::{
    CommandContext,
    exec::{TERMINATE_TIMEOUT, terminate_shells},
    shared::{
        error::{UNKNOWN, USAGE, WithExitCode},
        grants::command_grant,
        output::{print, print_notices},
        table::json_text,
    },
};

/// The exit code if the answer is no.
const UNREACHABLE: u8 = 2;

/// The arguments of `skep reach`.
#[derive(Debug, clap::Args)]
pub struct ReachArgs {
    /// The URL to request, or the service or task to connect from
    #[arg(value_name = "URL|FROM")]
    pub from: String,
    /// The service or host name to connect to, with an optional port
    #[arg(value_name = "TO[:PORT]")]
    pub to: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn run(cx: &CommandContext<'_>, args: &ReachArgs) -> Result<u8> {
    let arguments = Vec::from_iter([&args.from].into_iter().chain(&args.to).map(String::as_str));
    let query = ReachQuery::parse(&arguments).exit_code(USAGE)?;
    let report = trace(cx, &query).await?;
    print(&if args.json { json_text(&to_json(&report)) } else { to_text(&report).into() })
        .exit_code(UNKNOWN)?;
    Ok(match report.verdict {
        Verdict::Yes => 0,
        Verdict::No => UNREACHABLE,
        Verdict::NotFullyTested => UNKNOWN,
    })
}

pub(super) async fn trace(cx: &CommandContext<'_>, query: &ReachQuery) -> Result<ReachReport> {
    let mut session = cx.open_complete().await?;
    session.track_own_requests(&cx.history);
    if let ReachQuery::Url(url) = query {
        let depth = Depth::of_request(session.store(), url.port());
        session.add_route_evidence(depth).await.exit_code(UNKNOWN)?;
        print_notices(&session.store().skipped_route_files());
    }

    let (open_shells, shell_warnings) = OpenShells::new();
    let grant = command_grant(cx.cluster()?);
    let starter = grant.map(|grant| cx.shell_starter(&session, grant, open_shells.clone()));
    let starter = starter.transpose()?;
    let manager = session.manager_without_timeout();
    let tracer = Tracer {
        store: session.store(),
        at: session.loaded_at(),
        manager: manager.connector(),
        nodes: session.nodes(),
        logs: session.logs(),
        starter: starter.as_ref(),
    };
    let mut signals = ExitSignals::new()?;
    let finished = signals.or_exit(tracer.trace(query)).await;
    terminate_shells(open_shells, shell_warnings, TERMINATE_TIMEOUT).await;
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
