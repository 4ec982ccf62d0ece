//! Runs read-only `docker stack` commands for output that only the Docker CLI can produce, such as
//! Go templates.

use std::{ffi::OsString, path::Path, process::Stdio, time::Duration};

use skep_base::text::{format_duration_exact, truncate_message};
use skep_engine::Engine;
use tokio::{io::AsyncReadExt, process::Command};

use super::{
    CliError,
    docker_cli::{ProcessGroup, docker_command},
    socket::RecordingSocket,
};

const TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum size of the output on each of stdout and stderr.
const MAX_OUTPUT_SIZE: u64 = 256 << 20;
/// An address at which no engine can listen.
pub(super) const NO_SOCKET: &str = "/dev/null/docker.sock";

/// The output of a command. It is not sanitized.
pub struct QueryOutput {
    pub is_success: bool,
    pub stdout: String,
    pub stderr: String,
}

/// Runs `docker stack ARGS` and returns its output.
///
/// The Docker CLI connects to `engine` through the recording socket, so it can't write. If `engine`
/// is `None`, the CLI can't connect to any engine.
///
/// # Errors
/// Fails if the Docker CLI is missing, exits with an error, or exceeds the time or size limit.
pub async fn query(engine: Option<&Engine>, args: &[OsString]) -> Result<QueryOutput, CliError> {
    let socket = engine.map(|engine| RecordingSocket::bind(engine.clone())).transpose();
    let socket = socket.map_err(|error| CliError::Socket(error.to_string()))?;
    let mut command = match &socket {
        Some(socket) => socket.docker_command([]),
        None => docker_command(Path::new(NO_SOCKET), []),
    };
    // `stack config -c -` reads a Compose file from standard input.
    command.arg("stack").args(args).stdin(Stdio::inherit());
    match capture(command, socket.as_ref()).await? {
        output if output.is_success => Ok(output),
        output => Err(CliError::Failed(truncate_message(output.stderr.trim()).into_owned())),
    }
}

/// Runs `command` until it exits, and serves its requests on `socket`.
pub(super) async fn capture(
    mut command: Command,
    socket: Option<&RecordingSocket>,
) -> Result<QueryOutput, CliError> {
    let mut child = command.spawn().map_err(|error| CliError::Missing(error.to_string()))?;
    let group = ProcessGroup::led_by(&child);
    let serve = async {
        match socket {
            Some(socket) => {
                socket.serve_only(group.id());
                socket.serve().await;
            }
            None => std::future::pending().await,
        }
    };
    let stdout = child.stdout.take();
    let stderr = child.stderr.take();
    let run = async {
        let (stdout, stderr) = tokio::try_join!(read_output(stdout), read_output(stderr))?;
        let is_success = child.wait().await?.success();
        Ok::<_, std::io::Error>(QueryOutput { is_success, stdout, stderr })
    };
    let result = tokio::select! {
        biased;
        () = serve => None,
        result = tokio::time::timeout(TIMEOUT, run) => result.ok(),
    };
    match result {
        Some(Ok(output)) => Ok(output),
        Some(Err(error)) => Err(CliError::Failed(error.to_string())),
        None => {
            Err(CliError::Failed(format!("no result after {}", format_duration_exact(TIMEOUT))))
        }
    }
}

async fn read_output(pipe: Option<impl AsyncReadExt + Unpin>) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe
        && pipe.take(MAX_OUTPUT_SIZE + 1).read_to_end(&mut bytes).await? as u64 > MAX_OUTPUT_SIZE
    {
        return Err(std::io::Error::other("the output is too large"));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
