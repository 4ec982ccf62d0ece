//! `skep image copy`: copies an image from one node to others.

use anyhow::Result;
use skep_action::plan::{task::TaskRequest, transfer::TransferRequest};

use crate::{
    CommandContext,
    shared::{args::ConfirmArgs, job},
};

/// The subcommands of `skep image`.
#[derive(Debug, clap::Subcommand)]
pub enum ImageCommand {
    /// Copy an image from a node that has it to other nodes, without a registry
    Copy {
        /// Image name and tag
        #[arg(value_name = "IMAGE")]
        image: String,
        /// Node to read from [default: any node that has the image]
        #[arg(long, value_name = "NODE")]
        from: Option<String>,
        /// Node to copy to (can be repeated) [default: all nodes that lack the image]
        #[arg(long, value_name = "NODE")]
        to: Vec<String>,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

pub async fn run(cx: &CommandContext<'_>, command: &ImageCommand) -> Result<u8> {
    let ImageCommand::Copy { image, from, to, confirm } = command;
    let copy =
        TransferRequest::CopyImage { image: image.clone(), from: from.clone(), to: to.clone() };
    job::run(cx, TaskRequest::Transfer(copy), *confirm).await
}
