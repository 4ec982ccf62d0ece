//! Keeps the terminal in raw mode while its input goes to a command in a container.

use std::io::{self, Write};

use crossterm::terminal::{disable_raw_mode, enable_raw_mode};

use crate::terminal::signals::{JobControl, JobSignal, can_be_resumed};

/// Resets the modes that a command may have left set: alternate screen, hidden cursor, disabled
/// line wrap, mouse reporting, bracketed paste, application keypad and cursor keys, scroll region,
/// colors, and alternate character set.
///
/// The sequence enters the alternate screen first because leaving it moves the cursor to where it
/// was at the last entry.
const RESET_MODES: &str = "\x1b[?1049h\x1b[?1049l\x1b[?25h\x1b[?7h\x1b[?1000;1002;1003;1004;1005;1006;1015l\x1b[?2004l\x1b[?1l\x1b>\x1b7\x1b[r\x1b8\x1b[0m\x0f\x1b(B";

/// A guard that holds the terminal in raw mode and restores it when dropped.
pub struct RawModeGuard {
    job_control: JobControl,
    /// Whether to reset the modes that the command may have left set.
    reset_modes: bool,
}

impl RawModeGuard {
    /// Enables raw mode.
    ///
    /// # Errors
    /// Fails if there is no terminal.
    pub fn enable() -> io::Result<Self> {
        let job_control = JobControl::new()?;
        enable_raw_mode()?;
        Ok(Self { job_control, reset_modes: true })
    }

    /// Disables raw mode without resetting other modes. Use this when the command exited normally.
    pub fn keep_modes(mut self) {
        self.reset_modes = false;
    }

    /// Waits for the next job control signal from the shell that started skep.
    pub(super) async fn next_job_signal(&mut self) -> JobSignal {
        self.job_control.next().await
    }

    /// Handles a job control signal. Restores the terminal before suspending and re-enables raw
    /// mode after resuming.
    pub(super) async fn handle_job_signal(&mut self, signal: JobSignal) -> io::Result<()> {
        if signal == JobSignal::Stop {
            if !can_be_resumed() {
                return Ok(());
            }
            restore_terminal(self.reset_modes);
            self.job_control.stop().await?;
        }
        // Another program may have changed the terminal settings. Disable raw mode first so that
        // the original settings are still the ones restored at exit.
        disable_raw_mode()?;
        enable_raw_mode()
    }
}

impl Drop for RawModeGuard {
    fn drop(&mut self) {
        restore_terminal(self.reset_modes);
    }
}

fn restore_terminal(reset_modes: bool) {
    if reset_modes {
        let mut out = io::stdout();
        let _ = out.write_all(RESET_MODES.as_bytes()).and_then(|()| out.flush());
    }
    let _ = disable_raw_mode();
}
