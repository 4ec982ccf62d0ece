//! Runs one command in several tasks, and splits each task's output into lines.

use futures_util::{StreamExt, stream::FuturesUnordered};
use skep_action::plan::{Approved, ShellPlan};
use skep_engine::Output;
use tokio::sync::Semaphore;

use super::context::{JobContext, JobEvent, OutputLine};
use crate::{
    access::shell::{ShellError, ShellIo, ShellOutcome, ShellOutput, ShellStarter},
    job::JobOutcome,
};

/// The maximum number of commands that run at once.
const MAX_CONCURRENT: usize = 64;
/// The length in bytes at which a line is split, so that output without newlines can't fill memory.
const MAX_LINE_LEN: usize = 1 << 20;
/// The code of a command whose node is unreachable, as for `skep exec`.
const UNREACHABLE: u8 = 125;
/// The code of a command that could not be started.
const NOT_STARTED: u8 = 126;

pub(super) async fn run(context: &JobContext, shells: &[Approved<ShellPlan>]) -> JobOutcome {
    let permits = Semaphore::new(MAX_CONCURRENT);
    let mut commands = FuturesUnordered::new();
    for shell in shells {
        commands.push(run_in_task(context, &context.services.shells, &permits, shell));
    }
    let finished = async {
        let mut highest = 0;
        while let Some(code) = commands.next().await {
            highest = code.max(highest);
        }
        highest
    };
    // Dropping a command's handle terminates its processes.
    context.unless_canceled(finished).await.map_or(JobOutcome::Canceled, JobOutcome::Exited)
}

/// Runs the command in one task and returns its exit code.
async fn run_in_task(
    context: &JobContext,
    starter: &ShellStarter,
    permits: &Semaphore,
    shell: &Approved<ShellPlan>,
) -> u8 {
    let _permit = permits.acquire().await;
    let ShellPlan { name, .. } = shell.plan();
    let mut handle = match starter.start(shell, ShellIo { size: None, stdin: false }).await {
        Ok(handle) => handle,
        Err(error) => {
            context.warn(error.to_string()).await;
            let is_unreachable = matches!(error, ShellError::Unreachable(_));
            return if is_unreachable { UNREACHABLE } else { NOT_STARTED };
        }
    };
    let mut splitter = LineSplitter::default();
    let outcome = loop {
        match handle.output.recv().await {
            Some(ShellOutput::Data(output, bytes)) => {
                let lines = splitter.feed(output, &bytes);
                context.send(JobEvent::Lines { task: Some(name.clone()), lines }).await;
            }
            Some(ShellOutput::Ended(outcome)) => break outcome,
            None => break ShellOutcome::Terminated,
        }
    };
    context.send(JobEvent::Lines { task: Some(name.clone()), lines: splitter.finish() }).await;
    let (code, reason) = match outcome {
        ShellOutcome::Exited(Some(0)) => return 0,
        ShellOutcome::Exited(Some(code)) => {
            (u8::try_from(code).unwrap_or(u8::MAX), format!("exited with code {code}"))
        }
        ShellOutcome::Exited(None) => (UNREACHABLE, "the container no longer exists".to_owned()),
        ShellOutcome::NotStarted(reason) => (NOT_STARTED, reason),
        ShellOutcome::Lost(reason) => (UNREACHABLE, format!("connection lost: {reason}")),
        ShellOutcome::Terminated => (UNREACHABLE, "the connection was closed".to_owned()),
    };
    context.warn(format!("{name}: {reason}")).await;
    code
}

/// Collects chunks of standard output and standard error into whole lines.
#[derive(Default)]
struct LineSplitter {
    partial: [Vec<u8>; 2],
}

impl LineSplitter {
    fn feed(&mut self, output: Output, bytes: &[u8]) -> Vec<OutputLine> {
        let partial = &mut self.partial[usize::from(output != Output::Stdout)];
        let mut lines = Vec::new();
        for segment in bytes.split_inclusive(|byte| *byte == b'\n') {
            let ended = segment.strip_suffix(b"\n");
            partial.extend_from_slice(ended.unwrap_or(segment));
            if ended.is_some() || partial.len() >= MAX_LINE_LEN {
                lines.push(OutputLine { output, text: std::mem::take(partial) });
            }
        }
        lines
    }

    /// Returns the lines that did not end in a newline.
    fn finish(self) -> Vec<OutputLine> {
        let streams = [Output::Stdout, Output::Stderr].into_iter().zip(self.partial);
        let unfinished = streams.filter(|(_, text)| !text.is_empty());
        unfinished.map(|(output, text)| OutputLine { output, text }).collect()
    }
}
