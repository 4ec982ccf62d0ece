//! Shows a plan, and decides from the flags and the user's answer whether it is applied.

use std::io::{BufRead, IsTerminal, Write};

use anyhow::{Context, Result, anyhow, bail};
use rustix::termios::{QueueSelector, tcflush};
use skep_action::plan::{ApprovalError, ConfirmMode, Confirmation, Loss, PlanOutline, Severity};
use skep_base::text::clean;
use skep_cluster::grant::Grant;
use skep_config::FailOn;
use skep_engine::connect::ClusterTarget;

use super::{NOT_APPLIED, plan_text, print_plan};
use crate::shared::disclosure::disclosed_text;
use crate::shared::{
    args::ConfirmArgs,
    error::{ErrorWithDetails, FAILED, WithExitCode},
};

/// Where a plan is printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlanOutput {
    Stdout,
    /// Standard output belongs to a command or to a report.
    Stderr,
    /// The plan is not printed, so it can't be confirmed at a prompt either.
    Hidden,
}

/// Shows plans and obtains their confirmation. Every command that writes goes through it.
#[derive(Clone)]
pub(crate) struct Reviewer {
    /// Skips the prompt.
    pub yes: bool,
    pub fail_on: FailOn,
    pub output: PlanOutput,
    /// The start of each error message, such as `nothing was applied`.
    pub refusal: String,
    /// The exit code for a plan that is not confirmed.
    pub refusal_code: u8,
}

impl Reviewer {
    pub fn new(cluster: &ClusterTarget, args: ConfirmArgs) -> Self {
        // At a prompt, the user sees a loss and confirms it by typing a name.
        let default = if args.yes { FailOn::Loss } else { FailOn::Never };
        Self {
            yes: args.yes,
            fail_on: args.fail_on.or(cluster.fail_on).unwrap_or(default),
            output: PlanOutput::Stdout,
            refusal: NOT_APPLIED.to_owned(),
            refusal_code: FAILED,
        }
    }

    /// Prints `outline`, and has `approve` approve its plan once that is confirmed. Returns `None`
    /// if there is nothing to apply, or if there is no grant because this is a dry run.
    ///
    /// # Errors
    /// Fails if the plan is blocked, has a warning that `--fail-on` rejects, or is not confirmed.
    pub async fn review<K, A>(
        &self,
        outline: &PlanOutline,
        grant: Option<&Grant<K>>,
        approve: impl FnOnce(&Grant<K>, &Confirmation) -> Result<A, ApprovalError>,
    ) -> Result<Option<A>> {
        let refuse =
            |reason: &str| Err(anyhow!("{}: {reason}", self.refusal)).exit_code(self.refusal_code);
        // Don't apply a plan that could not be printed, because the user has not seen it.
        let printed = match self.output {
            PlanOutput::Stdout => print_plan(outline),
            PlanOutput::Stderr => {
                let text = disclosed_text(&std::io::stderr(), &plan_text(outline));
                write!(std::io::stderr(), "{text}").map_err(Into::into)
            }
            PlanOutput::Hidden => Ok(()),
        };
        printed.context(self.refusal.clone()).exit_code(self.refusal_code)?;
        if !outline.blockers.is_empty() {
            let blockers = outline.blockers.join("; ");
            return Err(anyhow!("{}. {blockers}", self.refusal)).exit_code(self.refusal_code);
        }
        let Some(mode) = outline.confirm_mode(grant) else { return Ok(None) };
        self.check_warnings(outline)?;
        let Some(grant) = grant else { return Ok(None) };
        let confirmation = match mode {
            ConfirmMode::Yes if self.yes => Confirmation::Yes,
            ConfirmMode::Type(expected) if self.yes => Confirmation::Typed(expected),
            _ if self.output == PlanOutput::Hidden => {
                return refuse("can't ask for confirmation. Use --yes or --dry-run.");
            }
            _ if !std::io::stdin().is_terminal() => {
                return refuse("stdin is not a terminal. Use --yes to skip the confirmation.");
            }
            mode => prompt(mode).await.exit_code(self.refusal_code)?,
        };
        approve(grant, &confirmation).map(Some).or_else(|_| refuse("the plan was not confirmed"))
    }

    /// Checks the warnings of `outline` against `--fail-on`.
    ///
    /// # Errors
    /// Fails with the losses, or else with the worst warning if it is severe enough.
    pub fn check_warnings(&self, outline: &PlanOutline) -> Result<()> {
        let (limit, name) = match self.fail_on {
            FailOn::Warning => (Some(Severity::Caution), "warning"),
            FailOn::Danger => (Some(Severity::Danger), "danger"),
            FailOn::Loss => (None, "loss"),
            FailOn::Never => return Ok(()),
        };
        if !outline.losses.is_empty() {
            let heading = format!(
                "{} (--fail-on {name}). To accept a loss, pass --fail-on never.",
                self.refusal
            );
            return Err(
                ErrorWithDetails { heading, lines: describe_losses(&outline.losses) }.into()
            );
        }

        let (severity, worst) = outline.worst_warning();
        if limit.is_some_and(|limit| severity >= limit) {
            bail!("{} (--fail-on {name}): {worst}", self.refusal);
        }
        Ok(())
    }
}

/// Returns a line for each loss, followed by the way to avoid it.
fn describe_losses(losses: &[Loss]) -> Vec<String> {
    let mut lines = Vec::new();
    for (index, loss) in losses.iter().enumerate() {
        if losses[..index].contains(loss) {
            continue;
        }
        lines.push(format!("  {}", loss.message));

        // Advice that several losses share follows the last of them.
        if losses.get(index + 1).is_none_or(|next| next == loss || next.advice != loss.advice) {
            lines.extend(loss.advice.iter().map(|advice| format!("    {advice}")));
        }
    }
    lines
}

/// Prompts for confirmation on the terminal.
async fn prompt(confirm: ConfirmMode) -> Result<Confirmation> {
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
