//! Connects the terminal, or piped stdin and stdout, to a command running in a container.

mod escape;
pub(in crate::ui) mod hand_over;
mod raw_keys;
mod unsent;
mod writing;

use std::io::{self, IsTerminal};

use tokio::signal::unix::{SignalKind, signal};

pub use self::raw_keys::RawKeys;
use self::{escape::Escape, unsent::Unsent, writing::Writing};
use super::typing::Typing;
use crate::{
    session::{ShellEnd, ShellInput, ShellLink, ShellMeans, ShellOutput, TerminalSize},
    ui::terminal::signals::JobSignal,
};

/// The warning inserted into the command's output when the input buffer overflows.
const FULL: &str = "\r\nskep: the program is not reading its input, so input beyond 8 MiB is discarded. To disconnect, press Enter and type ~.\r\n";

/// Returns the I/O options for a command. A TTY is requested if stdin and stdout are both
/// terminals.
pub fn shell_means() -> ShellMeans {
    let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    ShellMeans { size: is_terminal.then(terminal_size), stdin: true }
}

/// Returns the size of the terminal, or 80x24 if it is unknown.
pub(in crate::ui) fn terminal_size() -> TerminalSize {
    let (columns, rows) = crossterm::terminal::size().unwrap_or((80, 24));
    TerminalSize { columns, rows }
}

/// Relays bytes between a command and skep's standard streams until the command exits.
///
/// Returns how the command ended and the error, if any, that prevented writing its output. On a
/// terminal, Enter followed by `~.` disconnects as in ssh, and job control signals suspend and
/// resume skep.
///
/// # Errors
/// Fails if the terminal can't be read.
pub async fn carry(
    link: &mut ShellLink,
    mut terminal: Option<&mut RawKeys>,
) -> io::Result<(ShellEnd, Option<io::Error>)> {
    let mut typing = Typing::new()?;
    let writing = Writing::new()?;
    let mut resized = signal(SignalKind::window_change())?;
    // Always read from a terminal so that the escape sequence works. A pipe gets backpressure
    // instead.
    let mut escape = terminal.as_ref().map(|_| Escape::default());
    let mut unsent = Unsent::default();
    let mut unwritten = None;
    let mut is_typing = true;
    let end = loop {
        tokio::select! {
            said = link.output.recv(), if unwritten.is_none() => match said {
                Some(ShellOutput::Said(output, bytes)) => unwritten = Some((output, bytes)),
                Some(ShellOutput::Ended(end)) => break end,
                None => break ShellEnd::Lost("the connection was closed".into()),
            },
            room = writing.room(), if unwritten.is_some() => {
                // The writer thread exits when the output is closed.
                let (Some(room), Some(piece)) = (room, unwritten.take()) else {
                    break ShellEnd::Left;
                };
                room.send(piece);
            }
            _ = resized.recv(), if terminal.is_some() => {
                link.size.send_replace(Some(terminal_size()));
            }
            (job, raw) = job_of(&mut terminal) => {
                raw.obey(job).await?;
                // Resize signals are not delivered while skep is suspended.
                link.size.send_replace(Some(terminal_size()));
            }
            room = link.input.reserve(), if !unsent.is_empty() => {
                let (Ok(room), Some(input)) = (room, unsent.pop()) else { continue };
                room.send(input);
            }
            typed = typing.next(), if is_typing && (escape.is_some() || unsent.is_empty()) => {
                let Some(typed) = typed else {
                    is_typing = false;
                    unsent.end();
                    // End of input on a terminal means that it was closed.
                    if escape.is_some() {
                        break ShellEnd::Left;
                    }
                    continue;
                };
                let bytes = match &mut escape {
                    None => typed,
                    Some(escape) => match escape.take(&typed) {
                        Some(bytes) => bytes,
                        None => break ShellEnd::Left,
                    },
                };
                if unsent.push(bytes) {
                    writing.say(FULL);
                }
            }
        }
    };
    if end == ShellEnd::Left {
        let _ = link.input.try_send(ShellInput::Leave);
    }
    typing.stop();
    Ok((end, writing.finish(unwritten).await))
}

/// Waits for the next job control signal. Never completes if there is no terminal.
async fn job_of<'a>(terminal: &'a mut Option<&mut RawKeys>) -> (JobSignal, &'a mut RawKeys) {
    match terminal {
        Some(raw) => (raw.job().await, raw),
        None => std::future::pending().await,
    }
}
