//! Asks the user to confirm a plan.

use std::io::{BufRead, IsTerminal, Write};

use anyhow::{Context, Result, bail};
use rustix::termios::{QueueSelector, tcflush};

use crate::{
    action::plan::{ConfirmMode, Confirmation},
    text::clean,
};

/// Returns the confirmation that `--yes` implies, or else prompts for one. The error for a missing
/// terminal starts with `refusal`, such as `nothing was applied`.
pub(in crate::commands) async fn ask_for_confirmation(
    mode: &ConfirmMode,
    yes: bool,
    refusal: &str,
) -> Result<Confirmation> {
    match (mode, yes) {
        (ConfirmMode::Yes, true) => Ok(Confirmation::Yes),
        (ConfirmMode::Type(expected), true) => Ok(Confirmation::Typed(expected.clone())),
        (_, false) if !std::io::stdin().is_terminal() => {
            bail!("{refusal}: stdin is not a terminal. Use --yes to skip the confirmation.");
        }
        (mode, false) => prompt_for_confirmation(mode.clone()).await,
    }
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
