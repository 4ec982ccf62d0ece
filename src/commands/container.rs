//! `skep container`: removes a stopped container that Swarm doesn't own.

use anyhow::{Context, Result};
use skep_action::plan::cleanup::CleanupPlan;
use skep_base::text::name_list;
use skep_cluster::{grant::ClusterNo, hosts::StoredContainer};

use crate::{
    CommandContext,
    shared::{args::ConfirmArgs, removal::NodeRemoval},
};

/// The length of an ID as the Docker CLI prints it. A shorter prefix could be a misspelled name.
const MIN_ID_PREFIX_LEN: usize = 12;

/// The subcommands of `skep container`.
#[derive(Debug, clap::Subcommand)]
pub enum ContainerCommand {
    /// Remove a stopped container, and keep its volumes
    #[command(visible_alias = "remove")]
    Rm {
        /// Container name, or at least 12 characters of its ID
        #[arg(value_name = "NAME")]
        name: String,
        /// Node that has the container
        #[arg(long, value_name = "NODE")]
        node: String,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

pub async fn run(cx: &CommandContext<'_>, command: &ContainerCommand) -> Result<u8> {
    let ContainerCommand::Rm { name, node, confirm } = command;
    let removal = NodeRemoval::open(cx, node, *confirm).await?;
    let containers = removal.engine.stored_containers().await?;
    let container = find(&containers, name).with_context(|| {
        let stopped = name_list(containers.iter().filter(|c| c.is_removable()).map(|c| &*c.name));
        let hint =
            if stopped.is_empty() { stopped } else { format!(". These are stopped: {stopped}") };
        format!("{node} has no container {name}{hint}")
    })?;

    let plan = CleanupPlan::remove_container(
        ClusterNo(0),
        &removal.node,
        container,
        removal.session.store(),
    )?;
    removal.run(cx, plan).await
}

fn find<'c>(containers: &'c [StoredContainer], name: &str) -> Option<&'c StoredContainer> {
    let has_id = |container: &&StoredContainer| {
        name.len() >= MIN_ID_PREFIX_LEN && container.id.starts_with(name)
    };
    containers
        .iter()
        .find(|container| *container.name == *name)
        .or_else(|| containers.iter().find(has_id))
}
