//! `skep config create` and `skep config rotate`, and the path and the example of skep's
//! own config file.

use anyhow::{Context, Result};
use skep_action::plan::ContentKind;
use skep_config::{EXAMPLE_CONFIG, default_path};

use crate::{
    CommandContext,
    shared::content::{self, ContentCommand},
};

/// The arguments of `skep config`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("what").required(true), subcommand_negates_reqs = true)]
pub struct ConfigArgs {
    /// Print the path of the config file
    #[arg(long, group = "what")]
    pub path: bool,
    /// Print an example config that explains every setting
    #[arg(long, group = "what")]
    pub example: bool,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Option<ContentCommand>,
}

pub async fn run(cx: &CommandContext<'_>, args: &ConfigArgs) -> Result<u8> {
    let command = args.command.as_ref().context("a subcommand is required")?;
    content::run(cx, ContentKind::Config, command).await
}

/// Returns the output of `skep config --path`.
pub fn path_text() -> Result<String> {
    let path = default_path().context("no home directory")?;
    Ok(format!("{}\n", path.display()))
}

/// Returns the output of `skep config --example`.
pub fn example_text() -> String {
    EXAMPLE_CONFIG.to_owned()
}
