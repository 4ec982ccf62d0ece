//! Runs approved network probes and collects their output.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};

use crate::{
    action::plan::{ApprovedProbes, ApprovedShell},
    cluster::{ProbeOutput, ProbeRun},
    engine::TerminalSize,
    session::shell::{ShellError, ShellIo, ShellOutcome, ShellOutput, ShellStarter},
    text::format_duration,
};

const MAX_CONCURRENT_PROBES: usize = 8;
/// The time limit of one probe. The script needs about a minute if every test times out.
const TIMEOUT: Duration = Duration::from_secs(120);
const MAX_OUTPUT_BYTES: usize = 1 << 20;
/// The script's exit code if it can't use `ping`, and a shell's if a program is missing.
const MISSING_TOOL: i64 = 127;

/// Runs all probes. A probe that can't run yields the reason instead of results.
pub async fn run_probes(starter: &ShellStarter, approved: &ApprovedProbes) -> Vec<ProbeRun> {
    let mut runs = Vec::new();
    for (index, probe) in approved.probes().iter().enumerate() {
        runs.push(async move {
            ProbeRun {
                targets: Arc::clone(&probe.targets),
                node: probe.node.clone(),
                source: probe.source.clone(),
                output: run_probe(starter, approved, index).await,
            }
        });
    }
    stream::iter(runs).buffered(MAX_CONCURRENT_PROBES).collect().await
}

/// Runs the script in the task's own container, or else in the first debug container that can.
async fn run_probe(
    starter: &ShellStarter,
    approved: &ApprovedProbes,
    index: usize,
) -> Result<ProbeOutput, String> {
    let in_task = approved.shell(index, None)?;
    if let Some(output) = run_script(starter, &in_task).await? {
        return Ok(output);
    }
    let problem = format!("{} can't run sh and ping", in_task.plan().name);
    let images = starter.debug_image_candidates(in_task.plan()).await;
    for image in images.map_err(|error| format!("{problem}, and {error}"))? {
        if let Some(output) = run_script(starter, &approved.shell(index, Some(image))?).await? {
            return Ok(output);
        }
    }
    Err(format!("{problem}, and no debug image can. Set debug_image to a BusyBox image."))
}

/// Runs the script once. Returns `None` if the container lacks the programs that it needs.
async fn run_script(
    starter: &ShellStarter,
    shell: &ApprovedShell,
) -> Result<Option<ProbeOutput>, String> {
    // A debug container always has a terminal.
    let size = shell.plan().debug_image.as_ref().map(|_| TerminalSize { columns: 80, rows: 24 });
    let mut handle = match starter.start(shell, ShellIo { size, stdin: false }).await {
        Ok(handle) => handle,
        Err(ShellError::NoShell(_)) => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let mut text = Vec::new();
    let read = async {
        while text.len() <= MAX_OUTPUT_BYTES {
            match handle.output.recv().await? {
                ShellOutput::Data(_, bytes) => text.extend_from_slice(&bytes),
                ShellOutput::Ended(outcome) => return Some(outcome),
            }
        }
        None
    };
    let outcome = tokio::time::timeout(TIMEOUT, read).await;
    match outcome.map_err(|_| format!("the probe took more than {}", format_duration(TIMEOUT)))? {
        Some(ShellOutcome::NotStarted(_) | ShellOutcome::Exited(Some(MISSING_TOOL))) => Ok(None),
        Some(ShellOutcome::Lost(reason)) => Err(reason),
        _ => match ProbeOutput::parse(&String::from_utf8_lossy(&text)) {
            Some(output) => Ok(Some(output)),
            None => Err("the probe stopped before it had finished".into()),
        },
    }
}
