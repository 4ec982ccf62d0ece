//! `skep why`: investigates a service, a site, a node or the cluster, and prints the causes.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use skep_base::sort::SharedSort;
use skep_cluster::{Store, Timestamp};
use skep_session::missing_lists;
use skep_triage::{
    Context, Severity,
    evidence::Depth,
    explain::{
        differences::Difference,
        why::{Chain, Explanation, Link, Target, TargetError},
    },
};

use super::{
    check::{Verdict, site_json},
    reach,
    snapshot::next_steps_json,
};
use crate::{
    CommandContext,
    monitor::command_target,
    shared::{
        args::parse_time,
        disclosure::{self, Output},
        error::{UNKNOWN, USAGE, WithExitCode},
        output::print,
    },
};

/// The options of `skep why`.
#[derive(Debug, clap::Args)]
pub struct WhyArgs {
    /// A service, stack, node, host name or URL [default: the whole cluster]
    #[arg(value_name = "NAME|URL")]
    pub name: Option<String>,
    /// Search the logs since this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", default_value = "15m", allow_hyphen_values = true)]
    pub since: String,
    /// Show what happened around this time (03:00, 2h, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub at: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn run(cx: &CommandContext<'_>, args: &WhyArgs) -> Result<u8> {
    let since = parse_time("--since", &args.since)?;
    let at = args.at.as_ref().map(|text| parse_time("--at", text)).transpose()?;
    let scope_of = |target: &Target, store: &Store, now: Timestamp| {
        let at = at.map(|at| at.resolve(now));
        for (option, time) in [("--since", Some(since.resolve(now))), ("--at", at)] {
            ensure!(time <= Some(now), "{option} is in the future");
        }
        Ok(target.scope(store, since).around(at, now))
    };
    let depth = |store: &Store, now| {
        let scope = find_target(store, args).ok().and_then(|t| scope_of(&t, store, now).ok());
        scope.map_or(Depth::Light, Depth::Full)
    };
    let snapshot = cx.snapshot(&depth).await?;
    let store = &snapshot.store;
    let target =
        find_target(store, args).exit_code(if store.services_known() { USAGE } else { UNKNOWN })?;

    let scope = scope_of(&target, store, snapshot.at).exit_code(USAGE)?;
    let request = match target.request().filter(|_| missing_lists(store).is_none()) {
        Some(query) => Some(reach::trace(cx, &query).await?),
        None => None,
    };
    let facts = Context::new(store, snapshot.at, &cx.thresholds);

    let mut explanation = Explanation::new(&facts, &snapshot.problems, &target, scope, request);
    // A pasted command must reach the same cluster. The demo's socket is gone by then.
    if !store.nodes().any(|node| node.is_embedded()) {
        let options = command_target(cx.cluster()?, cx.file);
        let steps = explanation.chains.iter_mut().flat_map(|chain| &mut chain.next_steps);
        for command in steps.chain(&mut explanation.next_steps).flat_map(|step| &mut step.command) {
            options.add_options(command, Some(&snapshot.endpoint));
        }
        for copy in &mut explanation.idle_copies {
            options.add_options(&mut copy.command, Some(&snapshot.endpoint));
        }
    }
    let text = if args.json {
        Output::json(to_json(&explanation, &facts))
    } else {
        to_text(&explanation).into()
    };
    print(&text).exit_code(UNKNOWN)?;
    Ok(verdict(&explanation).code())
}

fn find_target(store: &Store, args: &WhyArgs) -> Result<Target, TargetError> {
    match &args.name {
        // Without a leader, nothing can be listed, and that is the answer for any name.
        Some(name) if store.leaderless().is_none() => Target::find(store, name),
        _ => Ok(Target::Cluster),
    }
}

fn verdict(explanation: &Explanation) -> Verdict {
    match explanation.severity() {
        Some(Severity::Critical) => Verdict::Critical,
        Some(Severity::Warning) => Verdict::Warning,
        _ if explanation.has_unexplained_site_failure => Verdict::Warning,
        Some(Severity::Advice) | None if explanation.is_complete() => Verdict::Ok,
        Some(Severity::Advice) | None => Verdict::Unknown,
    }
}

fn to_text(explanation: &Explanation) -> String {
    // In stored output, the lines stay whole, so that no value is separated from its variable.
    let is_stored = !disclosure::is_screen(&std::io::stdout());
    let size = if is_stored { None } else { crossterm::terminal::size().ok() };
    let columns =
        size.map(|(columns, _)| columns).filter(|columns| *columns > 0).unwrap_or(u16::MAX);
    explanation.lines(columns.into()).into_iter().map(|(_, line)| line + "\n").collect()
}

/// Returns the explanation as JSON. Fields may be added but never renamed.
fn to_json(explanation: &Explanation, cx: &Context<'_>) -> Value {
    let errors = explanation.errors.iter().map(|(service, logged)| {
        json!({
            "service": &**service,
            "log_line": logged.error.line,
            "error_kind": logged.error.kind.map(|kind| kind.id()),
            "count": logged.count,
            "last": logged.last.to_string(),
        })
    });
    let changes = explanation.changes.iter().map(|change| {
        json!({
            "service": &*change.service,
            "at": change.at.to_string(),
            "change": change.description,
        })
    });
    let idle_copies = explanation.idle_copies.iter().map(|copy| {
        json!({
            "service": &*copy.service,
            "volume": &*copy.volume,
            "node": copy.node,
            "created": copy.created.map(|at| at.to_string()),
            "node_available": copy.is_available,
            "command": copy.command,
        })
    });
    let mut rows = Vec::from_iter(&explanation.differences.rows);
    rows.shared_sort_by_key(|row| row.rank);
    let verdict = verdict(explanation);
    let coverage = &explanation.coverage;
    json!({
        "status": verdict.label(),
        "code": verdict.code(),
        "target": explanation.target,
        "problems": Vec::from_iter(explanation.chains.iter().map(chain_json)),
        "request": explanation.request.as_ref().map(reach::to_json),
        "sites": Vec::from_iter(explanation.sites.iter().map(|s| site_json(s, cx.store, cx.now))),
        "next_steps": next_steps_json(&explanation.next_steps),
        "notes": explanation.notes,
        "idle_copies": Vec::from_iter(idle_copies),
        "errors": Vec::from_iter(errors),
        "changes": Vec::from_iter(changes),
        "differences": Vec::from_iter(rows.into_iter().map(difference_json)),
        "moment": explanation.differences.moment.map(|at| at.to_string()),
        "coverage": {
            "complete": explanation.is_complete(),
            "since": coverage.since.to_string(),
            "events_since": coverage.events_since.map(|at| at.to_string()),
            "nodes": coverage.nodes,
            "nodes_examined": coverage.examined_nodes,
            "services": coverage.services,
            "gaps": coverage.gaps,
            "sampled": Vec::from_iter(coverage.sampled.keys()),
            "without_baseline": explanation.differences.without_baseline,
        },
    })
}

fn difference_json(row: &Difference) -> Value {
    let observation = &row.observation;
    json!({
        "object": &*row.name,
        "kind": observation.fact.id(),
        "message": row.text,
        "since": observation.began_at.map(|at| at.to_string()),
        "until": observation.ended_at.map(|at| at.to_string()),
        "log_line": observation.line.as_ref().map(|line| &line.text),
        "sample": row.is_sample,
    })
}

fn chain_json(chain: &Chain) -> Value {
    let link = |link: &Link| {
        json!({
            "object": link.object,
            "message": link.text,
            "log_line": link.logged_error.as_ref().map(|error| &error.line),
            "error_kind": link.logged_error.as_ref().and_then(|error| Some(error.kind?.id())),
        })
    };
    let root = &chain.root;
    let error = chain.links.iter().rev().find_map(|link| link.logged_error.as_ref());
    let before = root.preceding_change.as_ref();
    let leads = root.leads.iter().map(|lead| {
        let line = lead.logged_error.as_ref().map(|error| &error.line);
        json!({ "object": &*lead.name, "message": lead.text, "log_line": line })
    });
    json!({
        "rule": root.rule,
        "cause": root.cause,
        "severity": root.severity.as_str(),
        "object": chain.cause(),
        "certainty": root.certainty(),
        "leads": Vec::from_iter(leads),
        "message": chain.headline,
        "why": root.explanation,
        "log_line": error.map(|error| &error.line),
        "error_kind": error.and_then(|error| Some(error.kind?.id())),
        "before": before.map(|change| json!({ "at": change.at.to_string(), "change": change.text })),
        "chain": Vec::from_iter(chain.links.iter().map(link)),
        "also_affected": chain.also_affected,
        "next_steps": next_steps_json(&chain.next_steps),
    })
}
