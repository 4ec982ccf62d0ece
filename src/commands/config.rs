//! `skep config create` and `skep config rotate`, and the path and the example of skep's own config
//! file.

use anyhow::{Context, Result};

use super::shared::content;
use crate::{
    action::plan::ContentKind,
    cli::ContentCommand,
    config::{EXAMPLE_CONFIG, default_path},
    connect::ClusterSelection,
    state::History,
};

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
