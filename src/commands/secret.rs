//! `skep secret create` and `skep secret rotate`.

use anyhow::Result;
use skep_action::plan::ContentKind;

use crate::{
    CommandContext,
    shared::content::{self, ContentCommand},
};

pub async fn run(cx: &CommandContext<'_>, command: &ContentCommand) -> Result<u8> {
    content::run(cx, ContentKind::Secret, command).await
}
