//! `skep prune`: removes the images that the Swarm no longer needs, and optionally the build cache.

use std::io::{IsTerminal, Write};

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use skep_action::{
    cleanup::CleanupExecutor,
    plan::{
        Severity,
        cleanup::{
            ApprovedCleanup, CleanupPlan, CleanupProgress, PruneOptions, RemovalOutcome,
            StoredObject,
        },
    },
};
use skep_base::text::{bar, name_list, parse_duration};
use skep_cluster::{Store, grant::ClusterNo};
use skep_session::{Needs, access::NodeEngines, direct::DirectSession, job::start_cleanup};

use crate::{
    CommandContext,
    df::reach_nodes,
    images::Inventory,
    shared::{
        apply::{PlanOutput, Reviewer, grant_for},
        args::ConfirmArgs,
        error::{FAILED, UNKNOWN, USAGE, WithExitCode},
        output::{print, print_notices},
        table::json_text,
    },
};

/// The width of the progress bar in columns.
const BAR_WIDTH: usize = 30;

/// The options of `skep prune`.
#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Prune only this node (can be repeated)
    #[arg(long = "node", value_name = "NAME")]
    pub nodes: Vec<String>,
    /// Keep images and build cache that are newer than this, such as 12h or 30d
    #[arg(long, value_name = "TIME", default_value = "7d")]
    pub older_than: String,
    /// Also remove images that may not exist in any registry
    #[arg(long)]
    pub include_local: bool,
    /// Also remove the build cache
    #[arg(long)]
    pub build_cache: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
    /// Print JSON (requires --yes or --dry-run)
    #[arg(long)]
    pub json: bool,
}

/// Plans a prune and applies it after confirmation. Exits with [`FAILED`] if any removal fails,
/// or if a node was skipped.
pub async fn run(cx: &CommandContext<'_>, args: &PruneArgs) -> Result<u8> {
    let cluster = cx.cluster()?;
    let older_than = parse_duration(&args.older_than)
        .with_context(|| {
            format!("invalid --older-than value '{}'. Examples: 0s, 12h, 30d", args.older_than)
        })
        .exit_code(USAGE)?;
    let grant = grant_for(cluster, args.confirm)?;
    let options = PruneOptions {
        older_than,
        include_local: args.include_local,
        build_cache: args.build_cache,
    };
    let session = cx.open(Needs::everything()).await.default_exit_code(UNKNOWN)?;
    let (nodes, engines) = reach_nodes(&session, &args.nodes).await?;
    let inventory = Inventory::read(cx, session, (nodes, engines.on_request()), options).await?;
    let Inventory { mut session, engines, nodes, listings, usage, rules } = inventory;
    let make_plan = |store: &Store| {
        let plan = CleanupPlan::prune(ClusterNo(0), &nodes, &listings, &rules, store);
        plan.map(|plan| plan.with_disk_usage(&nodes, &usage, &rules, store))
    };
    let plan = session.evaluate(make_plan).await.exit_code(UNKNOWN)?;
    let plan = plan.context("can't tell which images are needed").exit_code(UNKNOWN)?;
    let mut outline = plan.outline();
    if !args.build_cache && !plan.notes.kept_cache.is_empty() {
        outline
            .warnings
            .push((Severity::Note, "Add --build-cache to prune the build cache.".into()));
    }
    let reviewer = Reviewer {
        output: if args.json { PlanOutput::Hidden } else { PlanOutput::Stdout },
        refusal: "nothing was removed".into(),
        ..Reviewer::new(cluster, args.confirm)
    };
    let approve = |grant: &_, answer: &_| plan.clone().approve(grant, answer);
    let progress = match reviewer.review(&outline, grant.as_ref(), approve).await? {
        Some(approved) => Some(apply(cx, approved, &session, &engines).await),
        None => None,
    };
    if args.json {
        print(&json_text(&to_json(&plan, progress.as_ref())))?;
    }
    if let Some(progress) = &progress
        && !args.json
    {
        print(&format!("{}\n", progress.summary()))?;
    }

    if !plan.skipped.is_empty() && !args.confirm.dry_run {
        let nodes = name_list(plan.skipped.iter().map(|node| node.host.as_str()));
        bail!(
            "the prune is incomplete, because {nodes} can't be read. Run 'skep nodes' for details."
        );
    }
    Ok(if progress.is_none_or(|progress| progress.is_success()) { 0 } else { FAILED })
}

/// Runs the removals, with a progress bar if stderr is a terminal, and prints the failures.
pub async fn apply(
    cx: &CommandContext<'_>,
    approved: ApprovedCleanup,
    session: &DirectSession,
    engines: &NodeEngines,
) -> CleanupProgress {
    let mut progress = CleanupProgress::new(approved.plan());
    let executor = CleanupExecutor::new(approved, cx.audit(), session.swarm_name());
    let mut reports = start_cleanup(executor, session.manager(), engines.clone());
    let is_terminal = std::io::stderr().is_terminal();
    loop {
        if is_terminal {
            let (done, total) = progress.counts();
            let filled = bar(done as u64, total as u64, BAR_WIDTH);
            let _ = write!(std::io::stderr(), "\r{filled} {done}/{total}");
        }
        let Some(report) = reports.recv().await else { break };
        progress.record(report);
    }
    if is_terminal {
        let _ = writeln!(std::io::stderr());
    }
    print_notices(&progress.failures());
    if let Some(error) = &progress.audit_error {
        print_notices(&[format!("some removals are missing from the audit file: {error}")]);
    }
    progress
}

/// Returns the plan as JSON, with the results if it was applied.
/// Fields may be added but never renamed.
fn to_json(plan: &CleanupPlan, progress: Option<&CleanupProgress>) -> Value {
    let mut removals = Vec::new();
    let mut build_cache = Vec::new();
    for (index, removal) in plan.removals.iter().enumerate() {
        let outcome = progress.and_then(|progress| progress.outcome(index));
        let result = outcome.map(RemovalOutcome::id);
        let error = outcome.and_then(RemovalOutcome::error);
        match &removal.object {
            StoredObject::Image(image) => removals.push(json!({
                "node": removal.host,
                "node_id": removal.node.as_str(),
                "id": image.id,
                "name": image.label(),
                "size_bytes": removal.size(),
                "result": result,
                "error": error,
            })),
            StoredObject::BuildCache { size, .. } => build_cache.push(json!({
                "node": removal.host,
                "node_id": removal.node.as_str(),
                "size_bytes": size,
                "result": result,
                "error": error,
            })),
            StoredObject::Volume(_) => {}
        }
    }
    let mut kept = Vec::new();
    for image in &plan.kept {
        kept.push(json!({
            "id": image.id,
            "name": image.name,
            "reason": image.reason.id(),
            "services": image.services,
            "nodes": image.hosts,
        }));
    }
    let mut skipped = Vec::new();
    for node in &plan.skipped {
        skipped.push(
            json!({ "node": node.host, "node_id": node.node.as_str(), "error": node.reason }),
        );
    }
    json!({
        "remove": removals,
        "build_cache": build_cache,
        "keep": kept,
        "skipped": skipped,
        "reclaimable_bytes": plan.reclaimable(),
        "freed_bytes": progress.map(CleanupProgress::freed),
    })
}
