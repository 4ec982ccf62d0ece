//! The engine's exec API: creates, starts, resizes, and inspects commands in containers.

use std::time::Duration;

use bollard::Docker;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::stream::ShellStream;
use crate::{client::Engine, error::Result, gate::Limits, lists::percent_encode};

/// The timeout for exec requests. A healthy engine responds to them immediately.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A detach sequence that users are unlikely to type. The engine delays each key of the sequence
/// until the next key arrives, so the default (Ctrl-P, Ctrl-Q) would break
/// shell history navigation.
const DETACH_KEYS: &str = "ctrl-^,ctrl-^,q";

/// The size of a terminal in character cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TerminalSize {
    pub columns: u16,
    pub rows: u16,
}

/// The options for running a command in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecSpec {
    pub container: String,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Environment variables in `NAME=value` form.
    pub env: Vec<String>,
    /// The initial TTY size, or `None` to run without a TTY.
    pub size: Option<TerminalSize>,
    /// Whether to attach stdin.
    pub stdin: bool,
}

/// An exec instance created by the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exec {
    id: String,
    size: Option<TerminalSize>,
}

/// The state of an exec instance or debug container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExecState {
    pub running: bool,
    /// The exit code, once the command has exited.
    pub exit_code: Option<i64>,
    /// The PID on the node, or 0 if the engine doesn't report it.
    pub pid: u64,
}

impl ExecState {
    /// Builds the state from the fields that the engine reports, any of which may be missing.
    pub(super) fn new(running: Option<bool>, exit_code: Option<i64>, pid: Option<i64>) -> Self {
        let pid = pid.and_then(|pid| pid.try_into().ok()).unwrap_or(0);
        Self { running: running.unwrap_or_default(), exit_code, pid }
    }
}

impl Exec {
    pub fn id(&self) -> &str {
        &self.id
    }
}

/// The engine's response to a create request.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct CreateResponse {
    pub id: String,
}

impl Engine {
    /// Creates an exec instance without starting it.
    ///
    /// # Errors
    /// Fails if the container doesn't exist (404) or is paused or stopped (409).
    pub async fn create_exec(&self, spec: &ExecSpec) -> Result<Exec> {
        let path = format!("/containers/{}/exec", percent_encode(&spec.container));
        let tty = spec.size.is_some();
        let body = json!({
            "AttachStdin": spec.stdin,
            "AttachStdout": true,
            "AttachStderr": true,
            "Tty": tty,
            "DetachKeys": DETACH_KEYS,
            "Env": spec.env,
            "Cmd": spec.command,
        });
        let response = self.post(&path, Bytes::from(body.to_string()), REQUEST_TIMEOUT).await?;
        let CreateResponse { id } = serde_json::from_slice(&response)
            .map_err(|e| self.invalid_response(&path, &e.to_string()))?;
        Ok(Exec { id, size: spec.size })
    }

    /// Starts an exec instance. A missing program is reported on the stream, not as an error.
    ///
    /// # Errors
    /// Fails if the engine rejects the request or a proxy blocks the connection upgrade.
    pub async fn start_exec(&self, exec: &Exec) -> Result<ShellStream> {
        let path = format!("/exec/{}/start", percent_encode(&exec.id));
        let mut body = json!({ "Detach": false, "Tty": exec.size.is_some() });
        if let Some(TerminalSize { columns, rows }) = exec.size {
            body["ConsoleSize"] = json!([rows, columns]);
        }
        let upgraded =
            self.gate.upgrade(&path, Bytes::from(body.to_string()), REQUEST_TIMEOUT).await?;
        let stream = ShellStream::new(upgraded, exec.size.is_some(), self.endpoint().to_string());
        if let Some(size) = exec.size.filter(|_| !self.supports_console_size()) {
            // The TTY has no size yet. Ignore errors because the command may already have exited.
            let _ = self.resize_exec(exec, size).await;
        }
        Ok(stream)
    }

    /// Resizes the TTY of an exec instance.
    ///
    /// # Errors
    /// Fails if the engine rejects the request.
    pub async fn resize_exec(&self, exec: &Exec, size: TerminalSize) -> Result<()> {
        let TerminalSize { columns, rows } = size;
        let path = format!("/exec/{}/resize?h={rows}&w={columns}", percent_encode(&exec.id));
        self.post(&path, Bytes::new(), REQUEST_TIMEOUT).await.map(drop)
    }

    /// Fetches the state of an exec instance.
    ///
    /// # Errors
    /// Fails if the request fails. The engine forgets an exec instance when its
    /// container is removed.
    pub async fn exec_state(&self, exec: &str) -> Result<ExecState> {
        let inspect = |docker: Docker| async move { docker.inspect_exec(exec).await };
        let exec = self.call(REQUEST_TIMEOUT, Limits::OPTIONAL, inspect).await?;
        Ok(ExecState::new(exec.running, exec.exit_code, exec.pid))
    }

    /// Returns true if the engine accepts `ConsoleSize` when starting an exec (API 1.42 and later).
    /// Older engines ignore it and need a separate resize request.
    fn supports_console_size(&self) -> bool {
        let (major, minor) = self.api().split_once('.').unwrap_or_default();
        let number = |text: &str| text.parse::<u32>().unwrap_or(0);
        (number(major), number(minor)) >= (1, 42)
    }
}
