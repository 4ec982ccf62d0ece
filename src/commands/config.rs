//! `skep config create` and `skep config rotate`, and the path and the example of skep's
//! own config file.

use anyhow::{Context, Result};
use skep_action::plan::ContentKind;
use skep_config::{EXAMPLE_CONFIG, default_path};
use skep_engine::connect::ClusterSelection;
use skep_state::History;

use super::shared::content;
use crate::cli::ContentCommand;

/// Creates or rotates a config, and returns the exit code.
pub async fn run(
    choice: ClusterSelection,
    history: History,
    command: &ContentCommand,
) -> Result<u8> {
    content::run(choice, history, ContentKind::Config, command).await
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
