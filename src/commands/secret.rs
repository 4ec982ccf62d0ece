//! `skep secret create` and `skep secret rotate`.

use anyhow::Result;
use skep_action::plan::ContentKind;
use skep_engine::connect::ClusterSelection;
use skep_state::History;

use super::shared::content;
use crate::cli::ContentCommand;

/// Creates or rotates a secret, and returns the exit code.
pub async fn run(
    choice: ClusterSelection,
    history: History,
    command: &ContentCommand,
) -> Result<u8> {
    content::run(choice, history, ContentKind::Secret, command).await
}
