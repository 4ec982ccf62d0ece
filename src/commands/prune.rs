//! `skep prune`: removes the images that the Swarm no longer needs, and optionally the build cache
//! and named containers and volumes.

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use skep_action::plan::{
    Severity,
    cleanup::{
        Candidate, CleanupPlan, CleanupProgress, KeepReason, PruneOptions, Removal, RemovalOutcome,
        StoredObject,
    },
};
use skep_base::text::{clean, name_list, parse_duration};
use skep_cluster::{
    NodeId, Store,
    grant::ClusterNo,
    hosts::{NodeListings, StoredContainer, StoredVolume},
};
use skep_session::{
    Needs,
    access::{NodeEngines, read_containers, read_volumes},
    direct::DirectSession,
};

use crate::{
    CommandContext,
    df::reach_nodes,
    images::Inventory,
    shared::{
        apply::{PlanOutput, Reviewer, grant_for},
        args::ConfirmArgs,
        error::{FAILED, UNKNOWN, USAGE, WithExitCode},
        output::{print, print_notices},
        removal::apply,
        table::json_text,
    },
};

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
    /// Also remove this stopped container (can be repeated)
    #[arg(long = "container", value_name = "NAME")]
    pub containers: Vec<String>,
    /// Also remove this volume that no service mounts, with its data (can be repeated)
    #[arg(long = "volume", value_name = "NAME")]
    pub volumes: Vec<String>,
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
    let marked = find_named(args, &session, &engines, &nodes).await?;
    let make_plan = |store: &Store| {
        let plan = CleanupPlan::prune(ClusterNo(0), &nodes, &listings, &rules, store);
        plan.map(|plan| plan.with_disk_usage(&nodes, &usage, &rules, store).with_marked(&marked))
    };
    let plan = session.evaluate(make_plan).await.exit_code(UNKNOWN)?;
    let plan = plan.context("can't tell which images are needed").exit_code(UNKNOWN)?;
    let mut outline = plan.brief_outline();
    if !args.build_cache && !plan.notes.kept_cache.is_empty() {
        outline
            .warnings
            .push((Severity::Note, "Add --build-cache to prune the build cache.".into()));
    }
    let is_empty = plan.removals.is_empty();
    if is_empty && plan.count_kept(KeepReason::Local) > 0 {
        let advice = "Add --include-local to remove images that may exist in no registry.";
        outline.warnings.push((Severity::Note, advice.into()));
    }
    if plan.count_kept(KeepReason::Recent) > 0 {
        let advice = format!(
            "Images newer than {} stay. To remove them too, pass a shorter --older-than.",
            args.older_than
        );
        outline.warnings.push((Severity::Note, advice));
    }
    if is_empty && !args.json {
        print(format!("{}\n", clean(&plan.summary())))?;
        print_notices(&Vec::from_iter(outline.warnings.iter().map(|(_, text)| text.clone())));
    }
    let reviewer = Reviewer {
        output: if args.json || is_empty { PlanOutput::Hidden } else { PlanOutput::Stdout },
        refusal: "nothing was removed".into(),
        ..Reviewer::new(cluster, args.confirm)
    };
    let approve = |grant: &_, answer: &_| plan.clone().approve(grant, answer);
    let progress = match reviewer.review(&outline, grant.as_ref(), approve).await? {
        Some(approved) => Some(apply(cx, approved, &session, &engines).await),
        None => None,
    };
    if args.json {
        print(json_text(&to_json(&plan, progress.as_ref())))?;
    }
    if let Some(progress) = &progress
        && !args.json
    {
        print(format!("{}\n", progress.summary()))?;
    }

    if !plan.skipped.is_empty() && !args.confirm.dry_run {
        let nodes = name_list(plan.skipped.iter().map(|node| node.host.as_str()));
        bail!(
            "the prune is incomplete, because {nodes} can't be read. Run 'skep nodes' for details."
        );
    }
    Ok(if progress.is_none_or(|progress| progress.is_success()) { 0 } else { FAILED })
}

/// Returns the containers and volumes that `args` names. Each name must fit exactly one object.
async fn find_named(
    args: &PruneArgs,
    session: &DirectSession,
    engines: &NodeEngines,
    nodes: &[NodeId],
) -> Result<Vec<Candidate>> {
    let containers = args.containers.iter().map(|name| (false, name));
    let named = Vec::from_iter(containers.chain(args.volumes.iter().map(|name| (true, name))));
    if named.is_empty() {
        return Ok(Vec::new());
    }

    let volumes = read_volumes(engines, nodes.to_vec(), !args.volumes.is_empty());
    let containers =
        read_containers(engines, nodes.to_vec()).join_all().await.into_iter().collect();
    let volumes = volumes.join_all().await.into_iter().collect();
    let store = session.store();
    for name in &args.volumes {
        check_volume(name, args.nodes.len() == 1, &volumes, &containers, store)
            .context("nothing was removed")?;
    }
    let candidates = Candidate::list(nodes, &volumes, &containers, store);

    let mut marked: Vec<Candidate> = Vec::new();
    for (is_volume, name) in named {
        let kind = if is_volume { "unused volume" } else { "stopped container" };
        let is_named = |candidate: &&Candidate| {
            matches!(candidate.removal.object, StoredObject::Volume(_)) == is_volume
                && candidate.removal.name() == *name
        };
        let found = Vec::from_iter(candidates.iter().filter(is_named));
        let [candidate] = found[..] else {
            let hosts = name_list(found.iter().map(|found| found.removal.host.as_str()));
            if hosts.is_empty() {
                bail!("nothing was removed: no reachable node has the {kind} {name}");
            }
            bail!("nothing was removed: {name} exists on {hosts}. Choose one with --node");
        };
        let is_unnamed = |blocker: &&Removal| marked.iter().all(|other| other.removal != **blocker);
        if let Some(blocker) = candidate.blockers.iter().find(is_unnamed) {
            let container = blocker.name();
            bail!(
                "nothing was removed: the stopped container {container} mounts {name}. Add --container {container}"
            );
        }
        marked.push(candidate.clone());
    }
    Ok(marked)
}

/// Fails if it is unclear which copy of the volume `name` is meant, or if a prune keeps that copy.
fn check_volume(
    name: &str,
    is_node_named: bool,
    volumes: &NodeListings<StoredVolume>,
    containers: &NodeListings<StoredContainer>,
    store: &Store,
) -> Result<()> {
    let mut copies = Vec::new();
    for (node, listing) in volumes {
        match (listing, containers.get(node)) {
            (Ok(volumes), Some(Ok(containers))) => {
                let copy = volumes.iter().find(|volume| *volume.name == *name);
                copies.extend(copy.map(|copy| Candidate::of_volume(node, copy, containers, store)));
            }
            _ if is_node_named => {}
            _ => bail!(
                "{} can't be read, and may have a volume {name} too. Choose a node with --node",
                store.node_label(node)
            ),
        }
    }

    if copies.iter().all(Result::is_err) {
        copies.into_iter().next().transpose()?;
    }
    Ok(())
}

/// Returns the plan as JSON, with the results if it was applied.
/// Fields may be added but never renamed.
fn to_json(plan: &CleanupPlan, progress: Option<&CleanupProgress>) -> Value {
    let mut removals = Vec::new();
    let mut build_cache = Vec::new();
    let mut containers = Vec::new();
    let mut volumes = Vec::new();
    for (index, removal) in plan.removals.iter().enumerate() {
        let outcome = progress.and_then(|progress| progress.outcome(index));
        let result = outcome.map(RemovalOutcome::id);
        let error = outcome.and_then(RemovalOutcome::error);
        let mut entry = json!({
            "node": removal.host,
            "node_id": removal.node.as_str(),
            "size_bytes": removal.size(),
            "result": result,
            "error": error,
        });
        let (list, id) = match &removal.object {
            StoredObject::Image(image) => (&mut removals, Some(&*image.id)),
            StoredObject::Container(container) => (&mut containers, Some(&*container.id)),
            StoredObject::Volume(_) => (&mut volumes, None),
            StoredObject::BuildCache { .. } => {
                build_cache.push(entry);
                continue;
            }
        };
        if let Some(fields) = entry.as_object_mut() {
            fields.extend(id.map(|id| ("id".to_owned(), id.into())));
            fields.insert("name".to_owned(), removal.name().into());
        }
        list.push(entry);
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
        "containers": containers,
        "volumes": volumes,
        "keep": kept,
        "skipped": skipped,
        "reclaimable_bytes": plan.reclaimable(),
        "freed_bytes": progress.map(CleanupProgress::freed),
    })
}
