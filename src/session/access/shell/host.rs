//! Runs a shell on a node's host, and attaches it like a shell in a container.

use bytes::{Bytes, BytesMut};
use skep_action::{
    audit::ShellRecord,
    plan::{ApprovalError, Approved, HostShellPlan},
};
use skep_engine::{HostShell, HostTerminal, Output, TerminalSize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{ChildStdin, ChildStdout},
    sync::{mpsc, watch},
};

use super::{
    ShellError, ShellHandle, ShellInput, ShellOutcome, ShellOutput, ShellStarter, ShellWarningKind,
};

const CHANNEL_CAPACITY: usize = 16;
const READ_BUFFER_SIZE: usize = 32 << 10;
/// The exit code with which ssh reports its own failure.
const SSH_FAILED: i32 = 255;

impl ShellStarter {
    /// Starts an approved shell on a node.
    ///
    /// # Errors
    /// Fails if the node is unreachable, or if skep doesn't reach it over SSH.
    pub async fn start_on_host(
        &self,
        approved: &Approved<HostShellPlan>,
        size: TerminalSize,
    ) -> Result<ShellHandle, ShellError> {
        let plan = approved.plan().clone();
        if plan.cluster() != self.grant.cluster() {
            return Err(ShellError::NotStarted(ApprovalError::WrongCluster.to_string()));
        }
        let name = plan.host.clone();
        let engine = self.nodes.engine(&plan.node).await.map_err(|error| {
            ShellError::Unreachable(format!(
                "{name} can't be reached: {}; {}",
                error.reason, error.hint
            ))
        })?;
        let guard = self.open_shells.open(plan.cluster(), &name);
        let guard = guard.ok_or_else(|| ShellError::NotStarted("skep is shutting down".into()))?;

        let audit = self.audit.clone();
        let swarm = self.swarm.clone();
        let started_at = jiff::Timestamp::now().to_string();
        let record = move |end: Option<ShellRecord>| {
            if let Err(error) = audit.record_session(&swarm, &plan, &started_at, end.as_ref()) {
                guard.report(ShellWarningKind::AuditFailed(error.to_string()));
            }
        };
        record(None);
        let shell = match engine.open_host_shell(&self.grant, size).await {
            Ok(shell) => shell,
            Err(error) => {
                record(Some(ShellOutcome::NotStarted(error.to_string()).to_record()));
                return Err(ShellError::NotStarted(format!("No shell on {name}: {error}.")));
            }
        };

        let (input, input_rx) = mpsc::channel(CHANNEL_CAPACITY);
        let (output_tx, output) = mpsc::channel(CHANNEL_CAPACITY);
        let (resize, sizes) = watch::channel(Some(size));
        tokio::spawn(async move {
            let outcome = relay(shell, input_rx, &output_tx, sizes).await;
            record(Some(outcome.to_record()));
            let _ = output_tx.send(ShellOutput::Ended(outcome)).await;
        });
        Ok(ShellHandle { input, output, size: resize, name })
    }
}

/// Forwards the input, the output and the size until the shell exits or its handle is dropped.
async fn relay(
    HostShell { mut process, first_output, terminal }: HostShell,
    input: mpsc::Receiver<ShellInput>,
    output: &mpsc::Sender<ShellOutput>,
    sizes: watch::Receiver<Option<TerminalSize>>,
) -> ShellOutcome {
    let stdin = process.stdin.take();
    tokio::select! {
        () = forward_output(first_output.into(), &mut process.stdout, output) => {}
        () = forward_input(stdin, input) => return ShellOutcome::Terminated,
        () = forward_resizes(&terminal, sizes) => return ShellOutcome::Terminated,
    }
    if output.is_closed() {
        return ShellOutcome::Terminated;
    }
    match process.wait().await.ok().and_then(|status| status.code()) {
        Some(SSH_FAILED) | None => ShellOutcome::Lost("ssh has ended".into()),
        Some(code) => ShellOutcome::Exited(Some(code.into())),
    }
}

async fn forward_output(
    mut bytes: Bytes,
    stdout: &mut ChildStdout,
    output: &mpsc::Sender<ShellOutput>,
) {
    while output.send(ShellOutput::Data(Output::Stdout, bytes)).await.is_ok() {
        let mut buffer = BytesMut::with_capacity(READ_BUFFER_SIZE);
        if !matches!(stdout.read_buf(&mut buffer).await, Ok(1..)) {
            return;
        }
        bytes = buffer.freeze();
    }
}

/// Returns when the user disconnects. If a write fails, the end of the output follows by itself.
async fn forward_input(mut stdin: Option<ChildStdin>, mut input: mpsc::Receiver<ShellInput>) {
    loop {
        match (input.recv().await, &mut stdin) {
            (Some(ShellInput::Bytes(bytes)), Some(stdin)) => _ = stdin.write_all(&bytes).await,
            (Some(ShellInput::Bytes(_) | ShellInput::Eof), _) => stdin = None,
            (Some(ShellInput::Terminate) | None, _) => return,
        }
    }
}

async fn forward_resizes(
    terminal: &HostTerminal,
    mut sizes: watch::Receiver<Option<TerminalSize>>,
) {
    while sizes.changed().await.is_ok() {
        let size = *sizes.borrow_and_update();
        if let Some(size) = size {
            terminal.resize(size).await;
        }
    }
}
