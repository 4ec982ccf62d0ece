//! `skep secret create` and `skep secret rotate`.

use anyhow::Result;

use super::shared::content;
use crate::{
    action::plan::ContentKind, cli::ContentCommand, connect::ClusterSelection, state::History,
};

/// Creates or rotates a secret, and returns the exit code.
pub async fn run(
    choice: ClusterSelection,
    history: History,
    command: &ContentCommand,
) -> Result<u8> {
    content::run(choice, history, ContentKind::Secret, command).await
}
