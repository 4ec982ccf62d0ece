//! Runs the programs that take over the terminal from the UI.

use std::{io, time::Duration};

use skep_cluster::grant::ClusterNo;
use skep_session::{
    LoginRequest, PluginProcess, Sessions,
    access::ShellHandle,
    job::Job,
    terminal::signals::{ExitSignals, JobControl, JobSignal, can_be_resumed},
};

use crate::{
    app::message::Msg,
    state::{
        effect::{Effect, PluginRun},
        external_edit::EditRequest,
    },
    terminal::handover::TerminalHandover,
};

/// How long Ctrl-C is still ignored after a local program exits. The signal that ended the program
/// reaches skep too, and skep may notice the exit first.
pub(super) const INTERRUPT_GRACE: Duration = Duration::from_millis(50);

/// A program that needs the terminal until it exits.
pub(super) enum ForegroundProgram {
    Shell(ClusterNo, Box<ShellHandle>),
    Task(ClusterNo, Box<Job>),
    Editor(ClusterNo, EditRequest),
    Plugin(Box<PluginProcess>),
    Login(LoginRequest),
}

impl ForegroundProgram {
    /// Returns the program that `effect` starts in the foreground, if any.
    pub fn of(effect: Effect, sessions: &Sessions) -> Option<Self> {
        Some(match effect {
            Effect::HandOver(cluster, shell) => Self::Shell(cluster, shell),
            Effect::RunTask(cluster, job) => Self::Task(cluster, job),
            Effect::Edit(cluster, request) => Self::Editor(cluster, request),
            Effect::Plugin(approved, PluginRun::Foreground) => {
                Self::Plugin(Box::new(sessions.plugin_process(&approved)))
            }
            Effect::LogIn(request) => Self::Login(request),
            _ => return None,
        })
    }
}

impl TerminalHandover<'_> {
    /// Gives the terminal to `program` until it exits. Returns the message that reports its result,
    /// or `None` if skep received a termination signal.
    ///
    /// `background` is polled concurrently to keep processing session events.
    /// It must never complete.
    ///
    /// # Errors
    /// Fails on a terminal I/O error.
    pub(super) async fn run(
        self,
        program: ForegroundProgram,
        background: impl Future<Output = ()>,
    ) -> io::Result<Option<Msg>> {
        Ok(match program {
            ForegroundProgram::Shell(cluster, shell) => {
                self.run_shell(*shell, background).await?.map(|exit| Msg::ShellExit(cluster, exit))
            }
            ForegroundProgram::Task(cluster, job) => {
                let outcome = self.run_task(*job, background).await?;
                outcome.map(|outcome| Msg::JobExit(cluster, outcome))
            }
            ForegroundProgram::Editor(cluster, request) => {
                let result = self.run_editor(&request, background).await?;
                result.map(|result| Msg::Edited(cluster, result))
            }
            ForegroundProgram::Login(request) => {
                let Self { screen, keys, exit_signals, job_control } = self;
                keys.release();
                screen.restore()?;
                let login = wait_for_program(request.run(), background, exit_signals, job_control);
                let Some(()) = login.await? else { return Ok(None) };
                screen.reacquire()?;
                Some(Msg::LoginFinished)
            }
            ForegroundProgram::Plugin(process) => {
                let report = self.run_plugin(*process, background).await?;
                report.map(|report| Msg::Plugin(Box::new(report), None))
            }
        })
    }
}

/// Waits for a local program that has the terminal, and polls `background` meanwhile. Returns
/// `None` if skep received a termination signal that did not come from the keyboard.
pub(super) async fn wait_for_program<T>(
    program: impl Future<Output = T>,
    background: impl Future<Output = ()>,
    exit_signals: &mut ExitSignals,
    job_control: &mut JobControl,
) -> io::Result<Option<T>> {
    tokio::pin!(program, background);
    loop {
        tokio::select! {
            biased;
            () = exit_signals.next_except_from_keyboard() => return Ok(None),
            result = &mut program => return Ok(Some(result)),
            // The shell regains the terminal only if skep is suspended along with the program.
            job = job_control.next() => {
                if job == JobSignal::Stop && can_be_resumed() {
                    job_control.stop_group().await?;
                }
            }
            () = &mut background => {}
        }
    }
}
