//! Shows a task operation's output on the normal screen, and restores the UI afterward.

use std::io::{self, Write};

use crossterm::{event::Event, terminal::enable_raw_mode};
use rustix::termios::{OptionalActions, OutputModes, tcgetattr, tcsetattr};
use skep_base::text::clean;
use skep_session::{
    job::{Job, JobOutcome},
    terminal::{
        job_relay::relay_job,
        signals::{ExitSignals, JobControl},
    },
};

use super::keyboard::Keyboard;
use crate::{popup::is_ctrl_c, terminal::handover::TerminalHandover};

impl TerminalHandover<'_> {
    /// Gives the terminal to `job`, and then waits for a key so that the user can read the output.
    /// Returns the job's outcome, or `None` if skep must exit. The job cleans up in either case.
    ///
    /// `background` is polled concurrently to keep processing session events.
    /// It must never complete.
    ///
    /// # Errors
    /// Fails on a terminal I/O error.
    pub async fn run_task(
        self,
        job: Job,
        background: impl Future<Output = ()>,
    ) -> io::Result<Option<JobOutcome>> {
        let Self { screen, keys, exit_signals, job_control } = self;
        keys.release();
        screen.restore()?;
        read_keys_unbuffered()?;
        print(&format!("skep: {}. Press Ctrl-c to stop.\n", clean(&job.plan().title)))?;
        let foreground = async {
            let mut must_exit = false;
            let interrupted = async || {
                // A closed terminal would report itself again and cut the cleanup short.
                if must_exit {
                    std::future::pending::<()>().await;
                }
                must_exit = !wait_for_key(keys, exit_signals, true).await;
            };
            let outcome = relay_job(job, interrupted).await.outcome;
            let message =
                format!("skep: {}\nPress any key to return.\n", clean(&outcome.to_string()));
            must_exit = must_exit || print(&message).is_err();
            (!must_exit && wait_for_key(keys, exit_signals, false).await).then_some(outcome)
        };
        let outcome = tokio::select! {
            outcome = foreground => outcome,
            () = background => None,
        };
        // Discard the job control signals that arrived in the meantime.
        *job_control = JobControl::new()?;
        if outcome.is_some() {
            screen.reacquire()?;
        }
        Ok(outcome)
    }
}

/// Enters raw mode but keeps the translation of newlines. Ctrl-c is then a key instead of a signal,
/// which would also end the SSH connections that share the terminal.
fn read_keys_unbuffered() -> io::Result<()> {
    enable_raw_mode()?;
    let mut settings = tcgetattr(io::stdout())?;
    settings.output_modes |= OutputModes::OPOST | OutputModes::ONLCR;
    Ok(tcsetattr(io::stdout(), OptionalActions::Now, &settings)?)
}

/// Waits for a key. Returns false if the terminal is closed or a termination signal arrives first.
async fn wait_for_key(keys: &mut Keyboard, signals: &mut ExitSignals, only_ctrl_c: bool) -> bool {
    loop {
        tokio::select! {
            _ = signals.next() => return false,
            event = keys.next() => match event {
                Ok(Some(Event::Key(key))) if !only_ctrl_c || is_ctrl_c(&key) => return true,
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => return false,
            },
        }
    }
}

fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout();
    out.write_all(text.as_bytes())?;
    out.flush()
}
