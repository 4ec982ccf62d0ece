//! Drives a running command: forwards input, output and terminal resizes, and detects its exit.

use std::time::Duration;

use skep_action::{audit::Audit, plan::ShellPlan};
use skep_engine::{
    DebugContainer, Engine, EngineError, Exec, ExecState, ShellWriter, TerminalSize,
};
use tokio::sync::{mpsc, watch};

use super::{
    ShellHandle, ShellInput, ShellOutcome, ShellOutput,
    cleanup::ShellCleaner,
    exec_output::ExecOutput,
    open_shells::{ShellWarningKind, TrackedShell},
    start_error::describe_start_error,
};

/// The number of chunks to buffer for a slow terminal or a slow command.
const CHANNEL_CAPACITY: usize = 4;
/// The interval between liveness checks. A dropped network link produces no error on the stream.
const LIVENESS_INTERVAL: Duration = Duration::from_secs(4);
/// The timeout for one request for the command's state.
const STATE_TIMEOUT: Duration = Duration::from_secs(8);
/// How long to wait for the engine to register an exit, or for the final output after an exit.
const EXIT_GRACE_PERIOD: Duration = Duration::from_secs(3);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(40);

/// The engine object that runs the command.
pub(super) enum ExecTarget {
    /// An exec in the task's container.
    Exec(Exec),
    /// A debug container attached to the task's container.
    Debug(DebugContainer),
}

impl ExecTarget {
    async fn resize(&self, engine: &Engine, size: TerminalSize) -> Result<(), EngineError> {
        match self {
            Self::Exec(exec) => engine.resize_exec(exec, size).await,
            Self::Debug(container) => engine.resize_debug(container, size).await,
        }
    }

    async fn state(&self, engine: &Engine) -> Result<ExecState, EngineError> {
        match self {
            Self::Exec(exec) => engine.exec_state(exec.id()).await,
            Self::Debug(container) => engine.debug_state(container).await,
        }
    }
}

/// A running command and the resources needed to clean up after it.
pub(super) struct RunningCommand {
    pub engine: Engine,
    pub target: ExecTarget,
    pub output: ExecOutput,
    pub writer: ShellWriter,
    pub tracked: TrackedShell,
    pub cleaner: ShellCleaner,
    pub audit: Audit,
    pub shell: ShellPlan,
    pub started_at: String,
}

impl RunningCommand {
    /// Spawns a task that forwards I/O until the command exits or the returned handle is dropped.
    pub fn spawn(self, size: Option<TerminalSize>) -> ShellHandle {
        let (input, input_rx) = mpsc::channel(CHANNEL_CAPACITY);
        let (output_tx, output) = mpsc::channel(CHANNEL_CAPACITY);
        let (resize, sizes) = watch::channel(size);
        let name = self.shell.name.clone();
        tokio::spawn(self.run(input_rx, output_tx, sizes));
        ShellHandle { input, output, size: resize, name }
    }

    async fn run(
        mut self,
        input_rx: mpsc::Receiver<ShellInput>,
        output_tx: mpsc::Sender<ShellOutput>,
        sizes: watch::Receiver<Option<TerminalSize>>,
    ) {
        let outcome = tokio::select! {
            biased;
            outcome = forward_output(&mut self.output, &output_tx) => outcome,
            outcome = forward_input(&mut self.writer, input_rx) => outcome,
            () = forward_resizes(&self.target, &self.engine, sizes) => StopReason::Terminated,
            outcome = monitor_liveness(&self.target, &self.engine) => outcome,
        };
        let outcome = match outcome {
            StopReason::Finished => self.finish(&output_tx).await,
            StopReason::Lost(reason) => ShellOutcome::Lost(reason),
            StopReason::Terminated => ShellOutcome::Terminated,
        };
        let swarm = self.tracked.record().swarm.clone();
        let record = outcome.to_record();
        if let Err(reason) =
            self.audit.record_session(&swarm, &self.shell, &self.started_at, Some(&record))
        {
            tracing::error!(%reason, "failed to write the shell's exit to the audit log");
            self.tracked.guard.report(ShellWarningKind::AuditFailed(reason.to_string()));
        }
        let has_exited = matches!(outcome, ShellOutcome::Exited(_) | ShellOutcome::NotStarted(_));
        let is_debug_container = matches!(self.target, ExecTarget::Debug(_));
        let _ = output_tx.send(ShellOutput::Ended(outcome)).await;
        if has_exited && !is_debug_container {
            return self.tracked.forget();
        }
        // Close the connection first, to release any process that is blocked writing output.
        drop((self.writer, self.output, output_tx));
        self.cleaner.clean_up(self.tracked).await;
    }

    /// Flushes the remaining output and determines how the command ended.
    async fn finish(&mut self, output_tx: &mpsc::Sender<ShellOutput>) -> ShellOutcome {
        // A command's own output can look like an OCI start error, so check the exit code.
        let mut outcome = None;
        if let Some(start_error) = self.output.start_error() {
            match wait_for_exit(&self.target, &self.engine).await {
                ShellOutcome::Exited(Some(126 | 127)) => {
                    return ShellOutcome::NotStarted(describe_start_error(&start_error));
                }
                other => outcome = Some(other),
            }
        }
        for (output, bytes) in self.output.take_buffered() {
            let _ = output_tx.send(ShellOutput::Data(output, bytes)).await;
        }
        match outcome {
            Some(outcome) => outcome,
            None => wait_for_exit(&self.target, &self.engine).await,
        }
    }
}

/// Polls the engine until it reports how the command ended.
async fn wait_for_exit(target: &ExecTarget, engine: &Engine) -> ShellOutcome {
    let deadline = tokio::time::Instant::now() + EXIT_GRACE_PERIOD;
    loop {
        let state = tokio::time::timeout(STATE_TIMEOUT, target.state(engine)).await;
        match state {
            Ok(Ok(ExecState { running: false, exit_code, .. })) => {
                return ShellOutcome::Exited(exit_code);
            }
            // The exec was removed along with its container.
            Ok(Err(error)) if error.is_container_not_found() => return ShellOutcome::Exited(None),
            Ok(Err(error)) => return ShellOutcome::Lost(error.to_string()),
            Err(_) => return ShellOutcome::Lost("the engine stopped responding".into()),
            Ok(Ok(_)) if tokio::time::Instant::now() > deadline => {
                return ShellOutcome::Lost("the connection was closed".into());
            }
            Ok(Ok(_)) => tokio::time::sleep(EXIT_POLL_INTERVAL).await,
        }
    }
}

/// The reason that I/O forwarding stopped.
enum StopReason {
    /// The stream ended.
    Finished,
    Lost(String),
    Terminated,
}

/// Forwards the command's output to `output_tx`.
async fn forward_output(
    reader: &mut ExecOutput,
    output_tx: &mpsc::Sender<ShellOutput>,
) -> StopReason {
    loop {
        let chunks = match reader.next().await {
            Ok(Some(chunks)) => chunks,
            Ok(None) => return StopReason::Finished,
            Err(error) => return StopReason::Lost(error.to_string()),
        };
        for (output, bytes) in chunks {
            if output_tx.send(ShellOutput::Data(output, bytes)).await.is_err() {
                return StopReason::Terminated;
            }
        }
    }
}

/// Forwards input to the command's stdin.
async fn forward_input(
    writer: &mut ShellWriter,
    mut input_rx: mpsc::Receiver<ShellInput>,
) -> StopReason {
    loop {
        match input_rx.recv().await {
            Some(ShellInput::Bytes(bytes)) => {
                if writer.send(&bytes).await.is_err() {
                    // Let the output side report why the stream closed.
                    return std::future::pending().await;
                }
            }
            Some(ShellInput::Eof) => writer.finish().await,
            Some(ShellInput::Terminate) | None => return StopReason::Terminated,
        }
    }
}

/// Forwards terminal resizes until the handle is dropped.
async fn forward_resizes(
    target: &ExecTarget,
    engine: &Engine,
    mut sizes: watch::Receiver<Option<TerminalSize>>,
) {
    while sizes.changed().await.is_ok() {
        let size = *sizes.borrow_and_update();
        if let Some(size) = size
            && let Err(error) = target.resize(engine, size).await
        {
            tracing::debug!(%error, "failed to resize the shell's terminal");
        }
    }
}

/// Returns when the engine stops responding, or when the command has exited but a background
/// process is holding its stream open.
async fn monitor_liveness(target: &ExecTarget, engine: &Engine) -> StopReason {
    loop {
        tokio::time::sleep(LIVENESS_INTERVAL).await;
        match tokio::time::timeout(STATE_TIMEOUT, target.state(engine)).await {
            Ok(Ok(ExecState { running: true, .. })) => {}
            Ok(Err(error)) if error.is_connection_error() => {
                return StopReason::Lost(error.to_string());
            }
            Ok(Err(error)) if !error.is_container_not_found() => {}
            Ok(_) => {
                tokio::time::sleep(EXIT_GRACE_PERIOD).await;
                return StopReason::Finished;
            }
            Err(_) => return StopReason::Lost("the engine stopped responding".into()),
        }
    }
}
