//! `skep volume`: lists and removes the copies of volumes.

mod archive;
mod files;

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};
use skep_action::plan::cleanup::CleanupPlan;
use skep_base::{
    sort::SharedSort,
    text::{clean, format_bytes},
};
use skep_cluster::{
    Delta, NodeId, StatePart, Store,
    grant::ClusterNo,
    hosts::NodeFacts,
    volumes::{Staleness, SurveyQuery, VolumeCopy, VolumeUse},
};
use skep_session::{Needs, access::survey_nodes};

use self::{
    archive::{BackupArgs, RestoreArgs},
    files::{CopyArgs, FilesArgs},
};
use crate::shared::disclosure::Output;
use crate::{
    CommandContext,
    shared::{
        args::ConfirmArgs,
        error::{UNKNOWN, WithExitCode},
        output::{print, print_notices},
        removal::NodeRemoval,
        table::{Fit, format_columns, json_text},
    },
};

/// The subcommands of `skep volume`.
#[derive(Debug, clap::Subcommand)]
pub enum VolumeCommand {
    /// List each copy of each volume with its node, size and users
    #[command(visible_alias = "list")]
    Ls {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List the files in a directory of a volume
    Files(FilesArgs),
    /// Copy a file or a directory out of a volume
    Cp(CopyArgs),
    /// Write a volume to a .tar.gz archive
    Backup(BackupArgs),
    /// Create a volume from a .tar or .tar.gz archive
    Restore(RestoreArgs),
    /// Remove one node's copy of a volume, with its data
    #[command(visible_alias = "remove")]
    Rm(RemoveArgs),
}

/// The arguments of `skep volume rm`.
#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Volume name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Node to remove the volume from
    #[arg(long, value_name = "NODE")]
    pub node: String,
    /// First remove the stopped containers that mount the volume
    #[arg(long)]
    pub with_containers: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

pub async fn run(cx: &CommandContext<'_>, command: &VolumeCommand) -> Result<u8> {
    match command {
        VolumeCommand::Ls { json } => list(cx, *json).await,
        VolumeCommand::Files(args) => files::list(cx, args).await,
        VolumeCommand::Cp(args) => files::copy(cx, args).await,
        VolumeCommand::Backup(args) => archive::back_up(cx, args).await,
        VolumeCommand::Restore(args) => archive::restore(cx, args).await,
        VolumeCommand::Rm(args) => remove(cx, args).await,
    }
}

/// One copy of a volume.
struct Row<'a> {
    copy: &'a VolumeCopy,
    node: &'a NodeId,
    host: String,
    /// The services whose data this copy is or may be.
    services: Vec<&'a str>,
    staleness: Option<Staleness>,
}

impl<'a> Row<'a> {
    fn new(copy: &'a VolumeCopy, node: &'a NodeId, store: &'a Store) -> Self {
        let usage = VolumeUse::new(&copy.name, store);
        let services = usage.users_on(node).into_iter().map(|service| &*service.name).collect();
        let recorded = store.stale_copy(&copy.name, node).map(|record| record.staleness);
        let staleness = recorded.or_else(|| usage.staleness(node));
        Self { copy, node, host: store.node_label(node), services, staleness }
    }

    /// Returns the names of the containers that belong to no service.
    fn containers(&self) -> Vec<&str> {
        let standalone = self.copy.users.iter().filter(|user| user.service.is_none());
        standalone.map(|user| user.name.as_str()).collect()
    }

    fn is_in_use(&self) -> bool {
        self.copy.users.iter().any(|user| user.is_running)
    }

    fn cells(&self) -> Vec<String> {
        let usage = if self.is_in_use() { "in use" } else { "idle" };
        let status = match self.staleness {
            Some(staleness) => format!("{usage}, {}", staleness.describe()),
            None => usage.to_owned(),
        };
        let size = self.copy.size.map_or_else(|| "?".to_owned(), format_bytes);
        let users = [self.services.clone(), self.containers()].concat().join(" ");
        [&self.copy.name, &self.host, &size, &status, &users].map(|c| clean(c).into_owned()).into()
    }

    /// Fields may be added but never renamed.
    fn to_json(&self) -> Value {
        json!({
            "name": self.copy.name,
            "node": self.host,
            "node_id": self.node.as_str(),
            "size_bytes": self.copy.size,
            "in_use": self.is_in_use(),
            "stale": self.staleness.map(Staleness::as_str),
            "services": self.services,
            "containers": self.containers(),
        })
    }
}

/// Prints each copy of each volume. Unreachable nodes are named, but are not an error.
async fn list(cx: &CommandContext<'_>, json: bool) -> Result<u8> {
    let mut session = cx.open(Needs::specs()).await.default_exit_code(UNKNOWN)?;
    let nodes = session.find_nodes(&[])?;
    let query = SurveyQuery { nodes: nodes.clone(), image: None };
    let surveys = survey_nodes(session.nodes(), query).await;
    session.apply(Delta::NodeFacts(NodeFacts { surveys, ..NodeFacts::default() }.into()));

    let store = session.store();
    let skipped = skipped_nodes(&nodes, store);
    print_notices(&Vec::from_iter(
        skipped.iter().map(|(_, host, error)| format!("{host}: {error}")),
    ));
    if !store.has_list(StatePart::Configs) {
        print_notices(&["stale copies are not marked, because the configs can't be read".into()]);
    }
    if skipped.len() == nodes.len() {
        return Err(anyhow!("no node could be read")).exit_code(UNKNOWN);
    }

    let text = session.evaluate(|store| listing(&nodes, store, json)).await.exit_code(UNKNOWN)?;
    print(&text).map(|()| 0)
}

/// Returns each of `nodes` that could not be surveyed, with its name and the reason.
fn skipped_nodes<'a>(
    nodes: &'a [NodeId],
    store: &'a Store,
) -> Vec<(&'a NodeId, String, &'a String)> {
    let error_of = |node: &NodeId| store.node_facts().surveys.get(node)?.as_ref().err();
    nodes.iter().filter_map(|node| Some((node, store.node_label(node), error_of(node)?))).collect()
}

fn listing(nodes: &[NodeId], store: &Store, json: bool) -> Output {
    let mut rows = Vec::new();
    for node in nodes {
        if let Some(Ok(survey)) = store.node_facts().surveys.get(node) {
            rows.extend(survey.volumes.iter().map(|copy| Row::new(copy, node, store)));
        }
    }
    rows.shared_sort_by_key(|row| row.copy.name.clone());

    if json {
        let volumes: Vec<Value> = rows.iter().map(Row::to_json).collect();
        let skipped = skipped_nodes(nodes, store).into_iter().map(
            |(node, host, error)| json!({ "node": host, "node_id": node.as_str(), "error": error }),
        );
        json_text(&json!({ "volumes": volumes, "skipped": skipped.collect::<Vec<_>>() }))
    } else {
        let heading = ["VOLUME", "NODE", "SIZE", "STATUS", "USED BY"].map(str::to_owned).to_vec();
        format_columns(
            [heading].into_iter().chain(rows.iter().map(Row::cells)).collect(),
            Fit::without(&["STATUS", "SIZE"]).ending_with_message(),
        )
        .into()
    }
}

/// Removes the volume `name` from `node` after confirmation.
async fn remove(cx: &CommandContext<'_>, args: &RemoveArgs) -> Result<u8> {
    let RemoveArgs { name, node, with_containers, confirm } = args;
    let mut removal = NodeRemoval::open(cx, node, *confirm).await?;
    let volumes = removal.engine.stored_volumes(false).await?;
    let volume = volumes.iter().find(|volume| *volume.name == **name);
    let volume = volume.with_context(|| format!("{node} has no volume {name}"))?;
    let containers = removal.engine.stored_containers().await?;

    let id = removal.node.clone();
    let make_plan =
        |store: &Store| CleanupPlan::remove_volume(ClusterNo(0), &id, volume, &containers, store);
    let mut plan = removal.session.evaluate(make_plan).await??;
    plan.is_blocked_by_containers &= !with_containers;
    removal.run(cx, plan).await
}
