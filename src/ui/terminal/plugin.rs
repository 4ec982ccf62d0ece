//! Hands the terminal over to a plugin that runs in the foreground.

use std::io::{self, Write};

use crossterm::event::Event;
use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};
use skep_session::{PluginOutcome, PluginProcess, PluginReport, terminal::signals::JobControl};
use tokio::sync::oneshot;

use super::foreground::{INTERRUPT_GRACE, wait_for_program};
use crate::terminal::handover::TerminalHandover;

impl TerminalHandover<'_> {
    /// Gives the terminal to the plugin until it exits. Returns `None` if skep received a
    /// termination signal.
    ///
    /// `background` is polled concurrently to keep processing session events.
    /// It must never complete.
    ///
    /// # Errors
    /// Fails on a terminal I/O error.
    pub async fn run_plugin(
        self,
        process: PluginProcess,
        background: impl Future<Output = ()>,
    ) -> io::Result<Option<PluginReport>> {
        let Self { screen, keys, exit_signals, job_control } = self;
        keys.release();
        screen.restore()?;
        let settings = tcgetattr(io::stdin())?;
        let (stop, stopped) = oneshot::channel::<()>();
        let run = process.run_in_foreground(stopped);
        tokio::pin!(run, background);
        let report = wait_for_program(&mut run, &mut background, exit_signals, job_control).await?;
        drop(stop);
        if report.is_none() {
            run.await;
        }
        // A program that crashed may have left echo or line editing turned off.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &settings);
        let Some(report) = report else { return Ok(None) };
        // The UI would cover the program's error message at once.
        let has_failed = matches!(
            report.outcome,
            PluginOutcome::Exited(status) if status.code().is_some_and(|code| code != 0)
        );
        if has_failed {
            let mut out = io::stdout();
            writeln!(out, "skep: {} {}. Press Enter to return.", report.plan.name, report.outcome)?;
            out.flush()?;
        }
        let acknowledged = async {
            tokio::time::sleep(INTERRUPT_GRACE).await;
            while has_failed && matches!(keys.next().await, Ok(Some(Event::Resize(..)))) {}
        };
        tokio::select! {
            biased;
            () = exit_signals.next_except_from_keyboard() => return Ok(None),
            () = acknowledged => {}
            () = &mut background => {}
        }
        keys.release();
        *job_control = JobControl::new()?;
        screen.reacquire()?;
        Ok(Some(report))
    }
}
