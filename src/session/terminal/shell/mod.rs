//! Connects the terminal, or piped stdin and stdout, to a command running in a container.

mod escape;
mod input_buffer;
mod output_writer;
mod raw_mode;

use std::io::{self, IsTerminal};

use skep_action::plan::{Approved, HostShellPlan, ShellPlan};
use tokio::signal::unix::{SignalKind, signal};

pub use self::raw_mode::RawModeGuard;
use self::{escape::Escape, input_buffer::InputBuffer, output_writer::OutputWriter};
use super::stdin_reader::StdinReader;
use crate::{
    Session, TerminalSize,
    access::{ShellError, ShellHandle, ShellInput, ShellIo, ShellOutcome, ShellOutput},
    terminal::signals::JobSignal,
};

/// The warning inserted into the command's output when the input buffer overflows.
const INPUT_FULL_WARNING: &str = "\r\nskep: the program is not reading its input, so input beyond \
    8 MiB is discarded. To disconnect, press Enter and type ~.\r\n";

/// Returns the I/O options for a command. A TTY is requested if stdin and stdout
/// are both terminals.
pub fn shell_io_options() -> ShellIo {
    let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    ShellIo { size: is_terminal.then(terminal_size), stdin: true }
}

/// Returns the size of the terminal, or 80x24 if it is unknown.
pub fn terminal_size() -> TerminalSize {
    // Serial consoles and some container runtimes report 0x0.
    let size = crossterm::terminal::size().ok().filter(|(columns, rows)| *columns > 0 && *rows > 0);
    let (columns, rows) = size.unwrap_or((80, 24));
    TerminalSize { columns, rows }
}

impl Session {
    /// Starts a shell in a container, sized to fit the terminal.
    pub async fn shell(self, approved: Approved<ShellPlan>) -> Result<ShellHandle, ShellError> {
        self.start_shell(approved, ShellIo { size: Some(terminal_size()), stdin: true }).await
    }

    /// Like [`Self::shell`], on a node's host.
    pub async fn host_shell(
        self,
        approved: Approved<HostShellPlan>,
    ) -> Result<ShellHandle, ShellError> {
        self.start_host_shell(approved, terminal_size()).await
    }
}

/// Relays bytes between a command and skep's standard streams until the command exits.
///
/// Returns how the command ended and the error, if any, that prevented writing its output. On a
/// terminal, Enter followed by `~.` disconnects as in ssh, and job control signals suspend and
/// resume skep.
///
/// # Errors
/// Fails if the terminal can't be read.
pub async fn relay_io(
    connection: &mut ShellHandle,
    mut terminal: Option<&mut RawModeGuard>,
) -> io::Result<(ShellOutcome, Option<io::Error>)> {
    let mut stdin = StdinReader::new()?;
    let writer = OutputWriter::new()?;
    let mut resized = signal(SignalKind::window_change())?;
    // Always read from a terminal so that the escape sequence works.
    // A pipe gets backpressure instead.
    let mut escape = terminal.as_ref().map(|_| Escape::default());
    let mut pending_input = InputBuffer::default();
    let mut pending_output = None;
    let mut is_stdin_open = true;
    let end = loop {
        tokio::select! {
            message = connection.output.recv(), if pending_output.is_none() => match message {
                Some(ShellOutput::Data(output, bytes)) => pending_output = Some((output, bytes)),
                Some(ShellOutput::Ended(end)) => break end,
                None => break ShellOutcome::Lost("the connection was closed".into()),
            },
            permit = writer.reserve(), if pending_output.is_some() => {
                // The writer thread exits when the output is closed.
                let (Some(permit), Some(chunk)) = (permit, pending_output.take()) else {
                    break ShellOutcome::Terminated;
                };
                permit.send(chunk);
            }
            _ = resized.recv(), if terminal.is_some() => {
                connection.size.send_replace(Some(terminal_size()));
            }
            (job, raw) = next_job_signal(&mut terminal) => {
                raw.handle_job_signal(job).await?;
                // Resize signals are not delivered while skep is suspended.
                connection.size.send_replace(Some(terminal_size()));
            }
            permit = connection.input.reserve(), if !pending_input.is_empty() => {
                let (Ok(permit), Some(input)) = (permit, pending_input.pop()) else { continue };
                permit.send(input);
            }
            typed = stdin.next(), if is_stdin_open && (escape.is_some() || pending_input.is_empty()) => {
                let Some(typed) = typed else {
                    is_stdin_open = false;
                    pending_input.push_eof();
                    // End of input on a terminal means that it was closed.
                    if escape.is_some() {
                        break ShellOutcome::Terminated;
                    }
                    continue;
                };
                let bytes = match &mut escape {
                    None => typed,
                    Some(escape) => match escape.filter_input(&typed) {
                        Some(bytes) => bytes,
                        None => break ShellOutcome::Terminated,
                    },
                };
                if pending_input.push(bytes) {
                    writer.print_notice(INPUT_FULL_WARNING);
                }
            }
        }
    };
    if end == ShellOutcome::Terminated {
        let _ = connection.input.try_send(ShellInput::Terminate);
    }
    stdin.stop();
    Ok((end, writer.finish(pending_output).await))
}

/// Waits for the next job control signal. Never completes if there is no terminal.
async fn next_job_signal<'a>(
    terminal: &'a mut Option<&mut RawModeGuard>,
) -> (JobSignal, &'a mut RawModeGuard) {
    match terminal {
        Some(raw) => (raw.next_job_signal().await, raw),
        None => std::future::pending().await,
    }
}
