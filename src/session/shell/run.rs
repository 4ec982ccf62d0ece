//! Drives a running command: forwards input, output and terminal resizes, and detects its exit.

use std::time::Duration;

use tokio::sync::{mpsc, watch};

use super::{
    ShellEnd, ShellInput, ShellLink, ShellOutput,
    open_shells::{ShellFact, Tracked},
    refused::in_stream,
    saying::Saying,
    sweep::Sweeper,
};
use crate::cluster::AuditResult;
use crate::{
    action::{
        audit::{Audit, ShellRecord},
        plan::ShellPlan,
    },
    engine::{DebugContainer, Engine, EngineError, Exec, ExecState, ShellWriter, TerminalSize},
};

/// The number of chunks to buffer for a slow terminal or a slow command.
const ROOM: usize = 4;
/// The interval between liveness checks. A dropped network link produces no error on the stream.
const PULSE: Duration = Duration::from_secs(4);
/// The timeout for one request for the command's state.
const PATIENCE: Duration = Duration::from_secs(8);
/// How long to wait for the engine to register an exit, or for the final output after an exit.
const SETTLES: Duration = Duration::from_secs(3);
const AGAIN: Duration = Duration::from_millis(40);

/// The engine object that runs the command.
pub(super) enum Started {
    /// An exec in the task's container.
    Exec(Exec),
    /// A debug container attached to the task's container.
    Debug(DebugContainer),
}

impl Started {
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
pub(super) struct Running {
    pub engine: Engine,
    pub started: Started,
    pub saying: Saying,
    pub writer: ShellWriter,
    pub tracked: Tracked,
    pub sweeper: Sweeper,
    pub audit: Audit,
    pub shell: ShellPlan,
    pub began: String,
}

impl Running {
    /// Spawns a task that forwards I/O until the command exits or the returned handle is dropped.
    pub fn link(self, size: Option<TerminalSize>) -> ShellLink {
        let (input, told) = mpsc::channel(ROOM);
        let (say, output) = mpsc::channel(ROOM);
        let (resize, sizes) = watch::channel(size);
        let name = self.shell.name.clone();
        tokio::spawn(self.run(told, say, sizes));
        ShellLink { input, output, size: resize, name }
    }

    async fn run(
        mut self,
        told: mpsc::Receiver<ShellInput>,
        say: mpsc::Sender<ShellOutput>,
        sizes: watch::Receiver<Option<TerminalSize>>,
    ) {
        let end = tokio::select! {
            biased;
            end = saying(&mut self.saying, &say) => end,
            end = telling(&mut self.writer, told) => end,
            () = sizing(&self.started, &self.engine, sizes) => Stopped::Left,
            end = silence(&self.started, &self.engine) => end,
        };
        let end = match end {
            Stopped::Over => self.over(&say).await,
            Stopped::Lost(why) => ShellEnd::Lost(why),
            Stopped::Left => ShellEnd::Left,
        };
        let swarm = self.tracked.note().swarm.clone();
        let record = match &end {
            ShellEnd::Exited(exit) => (AuditResult::Exited, *exit, String::new()),
            ShellEnd::NotStarted(why) => (AuditResult::Rejected, None, why.clone()),
            ShellEnd::Lost(why) => (AuditResult::Disconnected, None, why.clone()),
            ShellEnd::Left => (AuditResult::Detached, None, String::new()),
        };
        let (result, exit, detail) = record;
        let record = ShellRecord { result, exit, detail };
        if let Err(why) = self.audit.record_shell(&swarm, &self.shell, &self.began, Some(&record)) {
            tracing::error!(why, "failed to write the shell's exit to the audit log");
            self.tracked.open.tell(ShellFact::Unrecorded(why));
        }
        let is_over = matches!(end, ShellEnd::Exited(_) | ShellEnd::NotStarted(_));
        let is_beside = matches!(self.started, Started::Debug(_));
        let _ = say.send(ShellOutput::Ended(end)).await;
        if is_over && !is_beside {
            return self.tracked.forget();
        }
        // Close the connection first, to release any process that is blocked writing output.
        drop((self.writer, self.saying, say));
        self.sweeper.end(self.tracked).await;
    }

    /// Flushes the remaining output and determines how the command ended.
    async fn over(&mut self, say: &mpsc::Sender<ShellOutput>) -> ShellEnd {
        // A command's own output can look like an OCI start error, so check the exit code.
        let mut end = None;
        if let Some(words) = self.saying.words() {
            match ended(&self.started, &self.engine).await {
                ShellEnd::Exited(Some(126 | 127)) => {
                    return ShellEnd::NotStarted(in_stream(&words));
                }
                other => end = Some(other),
            }
        }
        for (output, bytes) in self.saying.rest() {
            let _ = say.send(ShellOutput::Said(output, bytes)).await;
        }
        match end {
            Some(end) => end,
            None => ended(&self.started, &self.engine).await,
        }
    }
}

/// Polls the engine until it reports how the command ended.
async fn ended(started: &Started, engine: &Engine) -> ShellEnd {
    let until = tokio::time::Instant::now() + SETTLES;
    loop {
        let state = tokio::time::timeout(PATIENCE, started.state(engine)).await;
        match state {
            Ok(Ok(ExecState { running: false, exit_code, .. })) => {
                return ShellEnd::Exited(exit_code);
            }
            // The exec was removed along with its container.
            Ok(Err(error)) if error.misses_container() => return ShellEnd::Exited(None),
            Ok(Err(error)) => return ShellEnd::Lost(error.to_string()),
            Err(_) => return ShellEnd::Lost("the engine stopped responding".into()),
            Ok(Ok(_)) if tokio::time::Instant::now() > until => {
                return ShellEnd::Lost("the connection was closed".into());
            }
            Ok(Ok(_)) => tokio::time::sleep(AGAIN).await,
        }
    }
}

/// The reason that I/O forwarding stopped.
enum Stopped {
    /// The stream ended.
    Over,
    Lost(String),
    Left,
}

/// Forwards the command's output to `say`.
async fn saying(saying: &mut Saying, say: &mpsc::Sender<ShellOutput>) -> Stopped {
    loop {
        let pieces = match saying.next().await {
            Ok(Some(pieces)) => pieces,
            Ok(None) => return Stopped::Over,
            Err(error) => return Stopped::Lost(error.to_string()),
        };
        for (output, bytes) in pieces {
            if say.send(ShellOutput::Said(output, bytes)).await.is_err() {
                return Stopped::Left;
            }
        }
    }
}

/// Forwards input to the command's stdin.
async fn telling(writer: &mut ShellWriter, mut told: mpsc::Receiver<ShellInput>) -> Stopped {
    loop {
        match told.recv().await {
            Some(ShellInput::Bytes(bytes)) => {
                if writer.send(&bytes).await.is_err() {
                    // Let the output side report why the stream closed.
                    return std::future::pending().await;
                }
            }
            Some(ShellInput::End) => writer.finish().await,
            Some(ShellInput::Leave) | None => return Stopped::Left,
        }
    }
}

/// Forwards terminal resizes until the handle is dropped.
async fn sizing(
    started: &Started,
    engine: &Engine,
    mut sizes: watch::Receiver<Option<TerminalSize>>,
) {
    while sizes.changed().await.is_ok() {
        let size = *sizes.borrow_and_update();
        if let Some(size) = size
            && let Err(error) = started.resize(engine, size).await
        {
            tracing::debug!(%error, "failed to resize the shell's terminal");
        }
    }
}

/// Returns when the engine stops responding, or when the command has exited but a background
/// process is holding its stream open.
async fn silence(started: &Started, engine: &Engine) -> Stopped {
    loop {
        tokio::time::sleep(PULSE).await;
        match tokio::time::timeout(PATIENCE, started.state(engine)).await {
            Ok(Ok(ExecState { running: true, .. })) => {}
            Ok(Err(error)) if error.is_connection() => return Stopped::Lost(error.to_string()),
            Ok(Err(error)) if !error.misses_container() => {}
            Ok(_) => {
                tokio::time::sleep(SETTLES).await;
                return Stopped::Over;
            }
            Err(_) => return Stopped::Lost("the engine stopped responding".into()),
        }
    }
}
