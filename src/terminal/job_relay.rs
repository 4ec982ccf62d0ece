//! Prints the events of a task operation on the standard streams, for the commands and the UI.

use std::{
    io::{self, IsTerminal},
    time::{Duration, Instant},
};

use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::{
    action::plan::task::TaskOperation,
    job::{OutputLine, TaskEvent, TaskHandle, TaskJob, TaskOutcome},
    logs::ansi::strip_escapes,
    session::Output,
    text::{bar, clean, format_bytes, format_bytes_ratio, sanitize_multiline},
};

/// The width of the progress bar in columns.
const BAR_WIDTH: usize = 30;
/// Interrupts within this time count as one. For example, `timeout` signals both its child and its
/// process group.
const INTERRUPT_DEBOUNCE: Duration = Duration::from_secs(2);
/// Moves to the start of the line and erases it.
const ERASE_LINE: &str = "\r\x1b[K";

/// Runs `job` and prints its events. Returns its outcome, and the error that prevented writing its
/// output, if any.
///
/// `interrupted` completes each time the user interrupts. The first time cancels the job, and a
/// later one stops waiting for its cleanup.
pub async fn relay_task(
    job: TaskJob,
    mut interrupted: impl AsyncFnMut(),
) -> (TaskOutcome, Option<io::Error>) {
    // A migration must not be killed halfway because `head` has closed the pipe.
    let needs_output = matches!(job.plan().operation, TaskOperation::ExecAll(_));
    let mut printer =
        Printer { needs_output, has_progress: false, step_started_at: Instant::now(), error: None };
    let mut handle = job.start();
    let finished = tokio::select! {
        outcome = printer.print_until_finished(&mut handle) => Some(outcome),
        () = interrupted() => None,
    };
    let outcome = match finished {
        Some(outcome) => outcome,
        None => {
            handle.cancel.send_replace(true);
            let cleanup = async {
                printer.notice("interrupted, cleaning up").await;
                printer.print_until_finished(&mut handle).await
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
                () = abandoned => TaskOutcome::Unknown("the cleanup was interrupted".into()),
            }
        }
    };
    (outcome, printer.error)
}

struct Printer {
    /// Whether a failure to write the output cancels the job.
    needs_output: bool,
    /// Whether the terminal's current line holds a progress bar.
    has_progress: bool,
    /// The time of the last message, from which the rate of a copy is measured.
    step_started_at: Instant,
    /// The first error from writing the output.
    error: Option<io::Error>,
}

impl Printer {
    async fn print_until_finished(&mut self, handle: &mut TaskHandle) -> TaskOutcome {
        loop {
            let Some(event) = handle.events.recv().await else {
                return TaskOutcome::Unknown("the operation ended without a result".into());
            };
            let is_canceled = *handle.cancel.borrow();
            match event {
                // A blocked pipe must not hold up the cleanup.
                TaskEvent::Lines { .. } if is_canceled || self.error.is_some() => {}
                TaskEvent::Lines { task, lines } => {
                    self.error = print_lines(task.as_deref(), &lines).await.err();
                    if self.error.is_some() && self.needs_output {
                        handle.cancel.send_replace(true);
                    }
                }
                TaskEvent::Progress { done, total } => self.progress(done, total).await,
                TaskEvent::Status(message) | TaskEvent::Warning(message) => {
                    self.notice(&message).await;
                }
                TaskEvent::Finished(outcome) => {
                    self.replace_progress("").await;
                    return outcome;
                }
            }
        }
    }

    async fn notice(&mut self, message: &str) {
        self.step_started_at = Instant::now();
        self.replace_progress(&format!("skep: {}\n", clean(message))).await;
    }

    async fn progress(&mut self, done: u64, total: Option<u64>) {
        if !io::stderr().is_terminal() {
            return;
        }
        let text = match total {
            // The count includes the archive's headers, so it can exceed the total.
            Some(total) => format!(
                "{} {}",
                bar(done, total, BAR_WIDTH),
                format_bytes_ratio(done.min(total), total)
            ),
            None => format_bytes(done),
        };
        let millis = u64::try_from(self.step_started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let rate = format_bytes(done.saturating_mul(1_000) / millis.max(1));
        self.replace_progress(&format!("{text}  {rate}/s")).await;
        self.has_progress = true;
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
