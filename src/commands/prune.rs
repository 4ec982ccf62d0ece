//! `skep prune`: removes the images that the Swarm no longer needs from its nodes.

use std::io::{IsTerminal, Write};

use anyhow::{Context, Result, anyhow, bail};
use serde_json::{Value, json};

use super::{
    apply::prompt_for_confirmation,
    error::{FAILED, READ_ONLY, UNKNOWN, USAGE, WithExitCode},
    grants::cleanup_grant,
    images::Inventory,
    output::{print, print_notices, print_wrapped},
    read_swarms::single_cluster,
    table::json_text,
    target,
    tui::whoami,
};
use crate::{
    action::{
        audit::Audit,
        cleanup::CleanupExecutor,
        plan::{
            ConfirmMode, Confirmation,
            cleanup::{
                ApprovedCleanup, CleanupLine, CleanupPlan, CleanupProgress, PruneOptions,
                RemovalOutcome, StoredObject,
            },
        },
    },
    cli::PruneArgs,
    connect::ClusterSelection,
    grant::{CleanupGrant, ClusterNo},
    session::start_cleanup,
    state::History,
    text::{clean, parse_duration},
    ui::widget::bar::bar,
};

/// The width of the progress bar in columns.
const BAR_WIDTH: usize = 30;

/// Plans a prune and applies it after confirmation. Exits with [`FAILED`] if any removal fails.
pub(super) async fn run(
    choice: ClusterSelection,
    history: History,
    args: &PruneArgs,
) -> Result<u8> {
    print_notices(&choice.notices);
    let cluster = single_cluster(choice.clusters, "prune")?;
    let older_than = parse_duration(&args.older_than)
        .with_context(|| {
            format!("invalid --older-than value '{}'. Examples: 0s, 12h, 30d", args.older_than)
        })
        .exit_code(USAGE)?;
    let grant = if args.dry_run {
        None
    } else {
        let grant = cleanup_grant(ClusterNo(0), cluster.read_only, cluster.production)
            .context("read-only: changes are disabled. Use --dry-run to preview a prune.")
            .exit_code(READ_ONLY)?;
        target::announce(&cluster);
        Some(grant)
    };
    let options = PruneOptions { older_than, include_local: args.include_local };
    let inventory = Inventory::read(&cluster, &history.versions, &args.nodes, options).await?;
    let Inventory { cluster: loaded, nodes, listings, rules, .. } = &inventory;
    let plan = CleanupPlan::prune(ClusterNo(0), nodes, listings, rules, &loaded.store)
        .context("can't tell which images are needed")
        .exit_code(UNKNOWN)?;
    if !args.json {
        // Don't apply a plan that could not be printed, because the user has not seen it.
        print_wrapped(&plan_text(&plan)).context("nothing was removed")?;
    }
    let progress = match grant {
        Some(grant) if !plan.removals.is_empty() => {
            let approved = confirm(plan.clone(), &grant, args).await?;
            Some(apply(approved, &inventory, Audit::new(history.audit, whoami())).await)
        }
        _ => None,
    };
    if args.json {
        print(&json_text(&to_json(&plan, progress.as_ref())))?;
    }
    let Some(progress) = progress else { return Ok(0) };
    print_notices(&progress.failures());
    if let Some(error) = &progress.audit_error {
        print_notices(&[format!("some removals are missing from the audit file: {error}")]);
    }
    if !args.json {
        print(&format!("{}\n", progress.summary()))?;
    }
    Ok(if progress.is_success() { 0 } else { FAILED })
}

async fn confirm(
    mut plan: CleanupPlan,
    grant: &CleanupGrant,
    args: &PruneArgs,
) -> Result<ApprovedCleanup> {
    if grant.requires_typed_confirmation() {
        plan.require_typed_confirmation();
    }
    let answer = match (plan.confirm.clone(), args.yes) {
        (ConfirmMode::Yes, true) => Confirmation::Yes,
        (ConfirmMode::Type(expected), true) => Confirmation::Typed(expected),
        (_, false) if args.json || !std::io::stdin().is_terminal() => {
            bail!("nothing was removed: can't ask for confirmation. Use --yes or --dry-run.");
        }
        (mode, false) => prompt_for_confirmation(mode).await?,
    };
    plan.approve(grant, &answer)
        .map_err(|_| anyhow!("nothing was removed: the plan was not confirmed"))
}

/// Runs the removals, with a progress bar if stderr is a terminal.
async fn apply(approved: ApprovedCleanup, inventory: &Inventory, audit: Audit) -> CleanupProgress {
    let mut progress = CleanupProgress::new(approved.plan());
    let swarm = inventory.cluster.store.info().id.to_string();
    let executor = CleanupExecutor::new(approved, audit, swarm);
    let manager = inventory.cluster.engine.clone();
    let mut reports = start_cleanup(executor, manager, inventory.engines.clone());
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
    progress
}

/// Formats the plan, with the summary last so that it stays next to the prompt.
fn plan_text(plan: &CleanupPlan) -> String {
    let mut out = String::new();
    for line in plan.lines() {
        let (prefix, text) = match &line {
            CleanupLine::Heading(text) => ("", text),
            CleanupLine::Remove(text) => ("  - ", text),
            CleanupLine::Keep(text) => ("    ", text),
        };
        out += &format!("{prefix}{}\n", clean(text));
    }
    out.push('\n');
    if let Some(command) = plan.command() {
        out += &format!("$ {}\n", clean(&command));
    }
    let skipped = plan.skipped.iter().map(ToString::to_string);
    for caution in skipped.chain(plan.warnings.iter().map(ToString::to_string)) {
        out += &format!("! {}\n", clean(&caution));
    }
    format!("{out}{}\n", plan.summary())
}

/// Returns the plan as JSON, with the results if it was applied. Fields may be added but never
/// renamed.
fn to_json(plan: &CleanupPlan, progress: Option<&CleanupProgress>) -> Value {
    let mut removals = Vec::new();
    for (index, removal) in plan.removals.iter().enumerate() {
        let StoredObject::Image(image) = &removal.object else { continue };
        let outcome = progress.and_then(|progress| progress.outcome(index));
        removals.push(json!({
            "node": removal.host,
            "node_id": removal.node.as_str(),
            "id": image.id,
            "name": image.label(),
            "size_bytes": removal.size(),
            "result": outcome.map(RemovalOutcome::id),
            "error": outcome.and_then(RemovalOutcome::error),
        }));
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
        "keep": kept,
        "skipped": skipped,
        "reclaimable_bytes": plan.reclaimable(),
        "freed_bytes": progress.map(CleanupProgress::freed),
    })
}
