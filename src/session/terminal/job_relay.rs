//! Prints the events of a job on the standard streams, for the commands and the UI.

use std::{
    io::{self, IsTerminal},
    time::{Duration, Instant},
};

use skep_cluster::volumes::VolumeContent;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use skep_action::plan::task::TaskOperation;
use skep_base::text::{clean, sanitize_multiline};
use skep_cluster::logs::ansi::strip_escapes;
use tokio::sync::{mpsc, watch};

use crate::{
    Output,
    job::{Job, JobEvent, JobOutcome, OutputLine},
};

/// Interrupts within this time count as one. For example, `timeout` signals both its child and its
/// process group.
const INTERRUPT_DEBOUNCE: Duration = Duration::from_secs(2);
/// Moves to the start of the line and erases it.
const ERASE_LINE: &str = "\r\x1b[K";

/// The results of a job whose events have been printed.
pub struct RelayedJob {
    pub outcome: JobOutcome,
    /// The error that prevented writing the job's output.
    pub write_error: Option<io::Error>,
    /// What the job has read from a volume. It has not been printed.
    pub content: Option<VolumeContent>,
}

/// Runs `job` and prints its events.
///
/// `interrupted` completes each time the user interrupts. The first time cancels the job, and a
/// later one stops waiting for its cleanup.
pub async fn relay_job(job: Job, mut interrupted: impl AsyncFnMut()) -> RelayedJob {
    // A migration must not be killed halfway because `head` has closed the pipe.
    let needs_output = matches!(job.plan().operation, TaskOperation::ExecAll(_));
    let (cancel, canceled) = watch::channel(false);
    let events = job.start(canceled);
    let error = None;
    let mut printer =
        Printer { events, cancel, needs_output, has_progress: false, error, content: None };
    let finished = tokio::select! {
        outcome = printer.print_until_finished() => Some(outcome),
        () = interrupted() => None,
    };
    let outcome = match finished {
        Some(outcome) => outcome,
        None => {
            printer.cancel.send_replace(true);
            let cleanup = async {
                printer.notice("interrupted, cleaning up").await;
                printer.print_until_finished().await
            };
            let canceled_at = Instant::now();
            let abandoned = async {
                loop {
                    interrupted().await;
                    if canceled_at.elapsed() >= INTERRUPT_DEBOUNCE {
                        break;
                    }
                }
            };
            tokio::select! {
                outcome = cleanup => outcome,
                () = abandoned => JobOutcome::Unknown("the cleanup was interrupted".into()),
            }
        }
    };
    RelayedJob { outcome, write_error: printer.error, content: printer.content }
}

struct Printer {
    events: mpsc::Receiver<JobEvent>,
    cancel: watch::Sender<bool>,
    /// Whether a failure to write the output cancels the job.
    needs_output: bool,
    /// Whether the terminal's current line holds a progress bar.
    has_progress: bool,
    /// The first error from writing the output.
    error: Option<io::Error>,
    content: Option<VolumeContent>,
}

impl Printer {
    async fn print_until_finished(&mut self) -> JobOutcome {
        loop {
            let Some(event) = self.events.recv().await else {
                return JobOutcome::Unknown("the operation ended without a result".into());
            };
            let is_canceled = *self.cancel.borrow();
            match event {
                // A blocked pipe must not hold up the cleanup.
                JobEvent::Lines { .. } if is_canceled || self.error.is_some() => {}
                JobEvent::Lines { task, lines } => {
                    self.error = print_lines(task.as_deref(), &lines).await.err();
                    if self.error.is_some() && self.needs_output {
                        self.cancel.send_replace(true);
                    }
                }
                JobEvent::Progress(progress) if io::stderr().is_terminal() => {
                    self.replace_progress(&progress.to_string()).await;
                    self.has_progress = true;
                }
                JobEvent::Progress(_) => {}
                JobEvent::Content(content) => self.content = Some(content),
                JobEvent::Status(message) | JobEvent::Warning(message) => {
                    self.notice(&message).await;
                }
                JobEvent::Finished(outcome) => {
                    self.replace_progress("").await;
                    return outcome;
                }
            }
        }
    }

    async fn notice(&mut self, message: &str) {
        self.replace_progress(&format!("skep: {}\n", clean(message))).await;
    }

    /// Writes `text` to standard error, in place of the progress bar if there is one.
    async fn replace_progress(&mut self, text: &str) {
        let erase = if std::mem::take(&mut self.has_progress) { ERASE_LINE } else { "" };
        let _ = write(tokio::io::stderr(), format!("{erase}{text}").as_bytes()).await;
    }
}

/// Prints each line to the stream that it came from. Lines are sanitized only for a terminal.
async fn print_lines(task: Option<&str>, lines: &[OutputLine]) -> io::Result<()> {
    let prefix = task.map(|task| format!("{} | ", clean(task))).unwrap_or_default();
    for run in lines.chunk_by(|a, b| a.output == b.output) {
        let is_stdout = run.iter().all(|line| line.output == Output::Stdout);
        let is_terminal =
            if is_stdout { io::stdout().is_terminal() } else { io::stderr().is_terminal() };
        let mut bytes = Vec::new();
        for line in run {
            bytes.extend_from_slice(prefix.as_bytes());
            if is_terminal {
                let text = String::from_utf8_lossy(&line.text);
                let text = strip_escapes(text.trim_end_matches('\r'));
                bytes.extend_from_slice(sanitize_multiline(&text).as_bytes());
            } else {
                bytes.extend_from_slice(&line.text);
            }
            bytes.push(b'\n');
        }
        if is_stdout {
            write(tokio::io::stdout(), &bytes).await?;
        } else {
            write(tokio::io::stderr(), &bytes).await?;
        }
    }
    Ok(())
}

async fn write(mut stream: impl AsyncWrite + Unpin, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}
