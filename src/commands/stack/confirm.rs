//! Shows a stack plan and asks the user to confirm it.

use anyhow::{Context, Result, anyhow, bail};

use super::stack_plan_text;
use crate::{
    action::plan::{ApprovedStack, StackPlan},
    commands::{apply::ask_for_confirmation, output::print_wrapped},
    grant::WriteGrant,
};

/// Command-line flags that answer prompts in advance.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DeployFlags {
    /// Apply the plan without asking.
    pub yes: bool,
    /// Roll back without asking if the deploy fails.
    pub rollback_on_failure: bool,
    /// Compare secrets with their files even if nothing else has changed.
    pub check_secrets: bool,
}

/// The result of showing a plan to the user.
pub(super) enum PlanDecision {
    Approved(Box<ApprovedStack>),
    /// There is nothing to write.
    NoChanges(Box<StackPlan>),
}

/// Waits for the plan, prints it, and asks for confirmation if it has any steps. Each error
/// starts with `refusal`, such as `nothing was applied`.
pub(super) async fn confirm_plan(
    make_plan: impl Future<Output = Result<StackPlan>>,
    flags: DeployFlags,
    refusal: &str,
    grant: &WriteGrant,
) -> Result<PlanDecision> {
    let mut plan = make_plan.await?;
    if flags.check_secrets {
        plan.check_secrets();
    }
    if grant.requires_typed_confirmation() {
        plan.require_typed_confirmation();
    }
    // Don't apply a plan that could not be printed, because the user has not seen it.
    print_wrapped(&stack_plan_text(&plan)).with_context(|| refusal.to_owned())?;
    if !plan.blockers.is_empty() {
        let blockers: Vec<String> = plan.blockers.iter().map(ToString::to_string).collect();
        bail!("{refusal}: {}", blockers.join("; "));
    }
    if plan.steps().is_empty() {
        return Ok(PlanDecision::NoChanges(Box::new(plan)));
    }
    let answer = ask_for_confirmation(&plan.confirm, flags.yes, refusal).await?;
    let approved = plan
        .approve(grant, &answer)
        .map_err(|_| anyhow!("{refusal}: the plan was not confirmed"))?;
    Ok(PlanDecision::Approved(Box::new(approved)))
}
