//! Shows a stack plan and asks the user to confirm it.

use std::io::{BufRead, IsTerminal, Write};

use anyhow::{Context, Result, anyhow, bail};
use rustix::termios::{QueueSelector, tcflush};

use super::stack_plan_text;
use crate::{
    action::plan::{ApprovedStack, ConfirmMode, Confirmation, StackPlan},
    commands::output::print_wrapped,
    grant::WriteGrant,
    text::clean,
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
    let answer = match (&plan.confirm, flags.yes) {
        (ConfirmMode::Yes, true) => Confirmation::Yes,
        (ConfirmMode::Type(expected), true) => Confirmation::Typed(expected.clone()),
        (_, false) if !std::io::stdin().is_terminal() => {
            bail!("{refusal}: stdin is not a terminal. Use --yes to skip the confirmation.");
        }
        (confirm, false) => prompt_for_confirmation(confirm.clone()).await?,
    };
    let approved = plan
        .approve(grant, &answer)
        .map_err(|_| anyhow!("{refusal}: the plan was not confirmed"))?;
    Ok(PlanDecision::Approved(Box::new(approved)))
}

/// Prompts for confirmation on the terminal.
pub(in crate::commands) async fn prompt_for_confirmation(
    confirm: ConfirmMode,
) -> Result<Confirmation> {
    let prompt = match &confirm {
        ConfirmMode::Yes => "Apply this plan? [y/N] ".to_owned(),
        ConfirmMode::Type(expected) => format!("type \"{}\" to confirm: ", clean(expected)),
    };
    let reader = tokio::task::spawn_blocking(move || {
        // Discard type-ahead so that it cannot answer the prompt.
        let _ = tcflush(std::io::stdin(), QueueSelector::IFlush);
        let mut out = std::io::stderr();
        write!(out, "\n{prompt}").and_then(|()| out.flush())?;
        let mut line = String::new();
        std::io::stdin().lock().read_line(&mut line).map(|_| line)
    });
    let line = reader.await?.context("can't read the confirmation")?;
    Ok(confirm.parse_answer(&line))
}
