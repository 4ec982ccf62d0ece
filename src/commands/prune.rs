//! `skep prune`: removes the images that the Swarm no longer needs, and optionally the build cache.

use std::io::{IsTerminal, Write};

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use skep_action::{
    audit::Audit,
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
use skep_cluster::grant::ClusterNo;
use skep_engine::connect::ClusterSelection;
use skep_session::{access::NodeEngines, job::start_cleanup};
use skep_state::History;

use crate::{
    cli::PruneArgs,
    images::Inventory,
    shared::{
        apply::{PlanOutput, Reviewer, grant_for},
        error::{FAILED, UNKNOWN, USAGE, WithExitCode},
        output::{print, print_notices},
        read_swarms::{LoadedCluster, single_cluster},
        table::json_text,
        user::whoami,
    },
};

/// The width of the progress bar in columns.
const BAR_WIDTH: usize = 30;

/// Plans a prune and applies it after confirmation. Exits with [`FAILED`] if any removal fails,
/// or if a node was skipped.
pub async fn run(choice: ClusterSelection, history: History, args: &PruneArgs) -> Result<u8> {
    print_notices(&choice.notices);
    let mut cluster = single_cluster(choice.clusters, "prune")?;
    cluster.nodes = cluster.nodes.on_request();
    let older_than = parse_duration(&args.older_than)
        .with_context(|| {
            format!("invalid --older-than value '{}'. Examples: 0s, 12h, 30d", args.older_than)
        })
        .exit_code(USAGE)?;
    let grant = grant_for(&cluster, args.confirm)?;
    let options = PruneOptions {
        older_than,
        include_local: args.include_local,
        build_cache: args.build_cache,
    };
    let inventory = Inventory::read(&cluster, &history.versions, &args.nodes, options).await?;
    let Inventory { cluster: loaded, nodes, listings, usage, rules, .. } = &inventory;
    let plan = CleanupPlan::prune(ClusterNo(0), nodes, listings, rules, &loaded.store)
        .context("can't tell which images are needed")
        .exit_code(UNKNOWN)?
        .with_disk_usage(nodes, usage, rules, &loaded.store);
    let mut outline = plan.outline();
    if !args.build_cache && !plan.notes.kept_cache.is_empty() {
        outline
            .warnings
            .push((Severity::Note, "Add --build-cache to prune the build cache.".into()));
    }
    let reviewer = Reviewer {
        output: if args.json { PlanOutput::Hidden } else { PlanOutput::Stdout },
        refusal: "nothing was removed".into(),
        ..Reviewer::new(&cluster, args.confirm)
    };
    let approve = |grant: &_, answer: &_| plan.clone().approve(grant, answer);
    let progress = match reviewer.review(&outline, grant.as_ref(), approve).await? {
        Some(approved) => Some(apply(approved, loaded, &inventory.engines, history).await),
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
    approved: ApprovedCleanup,
    cluster: &LoadedCluster,
    engines: &NodeEngines,
    history: History,
) -> CleanupProgress {
    let mut progress = CleanupProgress::new(approved.plan());
    let swarm = cluster.store.info().id.to_string();
    let executor = CleanupExecutor::new(approved, Audit::new(history.audit, whoami()), swarm);
    let manager = cluster.engine.clone();
    let mut reports = start_cleanup(executor, manager, engines.clone());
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
