//! A local shell, or an ssh client that runs a command on a remote host.

use std::{
    any::Any,
    io,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use tokio::{
    process::{Child, ChildStderr, ChildStdin, ChildStdout, Command},
    runtime::Handle,
};

use super::{SshError, ssh::error::ssh_error};

/// How long a remote command has to exit after its pipes have closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A running process and its pipes. Dropping the value ends the process.
#[derive(Debug)]
pub struct Process {
    /// Taken on shutdown, because a pipe can only be half-closed by dropping it.
    pub stdin: Option<ChildStdin>,
    pub stdout: ChildStdout,
    pub stderr: Option<ChildStderr>,
    child: Option<Child>,
    guards: Vec<Box<dyn Any + Send + Sync>>,
}

impl Process {
    pub(super) fn spawn(command: &mut Command) -> Result<Self, SshError> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.kill_on_drop(true).spawn();
        let program = command.as_std().get_program().display();
        let mut child = child.map_err(|e| ssh_error(format!("cannot start {program}: {e}")))?;
        let stdin = child.stdin.take();
        let stderr = child.stderr.take();
        let stdout = child.stdout.take().ok_or_else(|| ssh_error("cannot open a pipe"))?;
        Ok(Self { stdin, stdout, stderr, child: Some(child), guards: Vec::new() })
    }

    /// Keeps `guard` until the process has exited, even if this value is dropped earlier.
    pub(super) fn holding(mut self, guard: impl Any + Send + Sync) -> Self {
        self.guards.push(Box::new(guard));
        self
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    /// Fails if the exit status is unavailable.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.as_mut().ok_or(io::ErrorKind::NotFound)?.wait().await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // sshd counts a session until its command exits. Killing ssh would only hide that moment.
        let guards = std::mem::take(&mut self.guards);
        let child = self.child.take().filter(|_| !guards.is_empty());
        if let (Some(mut child), Ok(runtime)) = (child, Handle::try_current()) {
            runtime.spawn(async move {
                let _ = tokio::time::timeout(EXIT_TIMEOUT, child.wait()).await;
                drop(guards);
            });
        }
    }
}
