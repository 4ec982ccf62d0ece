//! `skep stack stop` and `skep stack start`.

use anyhow::Result;
use skep_action::plan::Change;
use skep_session::{
    Needs,
    lifecycle::{ChangeRequest, Scope},
};

use crate::{
    CommandContext,
    shared::{apply::PlanApplier, args::ApplyArgs},
};

/// Applies `change` to every service of the named stack, and returns the exit code.
pub(super) async fn run(
    cx: &CommandContext<'_>,
    name: &str,
    change: Change,
    options: &ApplyArgs,
) -> Result<u8> {
    let mut applier = PlanApplier::open(cx, options.parse()?, Needs::specs()).await?;
    let stack = applier.session.store().find_stack(name)?.name.to_string();
    let request = ChangeRequest::new(Scope::Stacks(vec![stack]), change);
    Ok(applier.run(|_| Ok(request.into())).await?.code())
}
