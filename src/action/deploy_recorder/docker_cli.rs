//! Runs the user's Docker CLI as a child process, with timeouts.

use std::{
    collections::VecDeque,
    ffi::OsString,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process_group};
use skep_base::text::{clean, format_duration_exact, shell_quote, truncate_message};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader},
    process::{Child, Command},
};

use super::{
    input::{BufferedInputs, STDIN},
    query::NO_SOCKET,
    socket::RecordingSocket,
    variables::Variables,
};
use crate::{compose::ATTACHMENT_DIR_VARIABLE, plan::UnsetVariables};

/// The CLI is considered hung if it sends no request for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum total run time of the CLI.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(600);
/// Timeout for `docker --version`.
const VERSION_TIMEOUT: Duration = Duration::from_secs(20);
/// How often the timeouts are checked.
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The oldest supported major version of the Docker CLI.
const MIN_MAJOR_VERSION: u64 = 20;
/// Maximum number of output lines to retain.
const MAX_LINES: usize = 200;
const MAX_LINE_LEN: u64 = 64 << 10;
/// How long to wait for remaining output after the CLI exits.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The arguments of a `docker stack deploy` command.
#[derive(Clone, Debug, Default)]
pub struct DeployOptions {
    pub stack: String,
    /// Compose files, relative to `dir`. `-` is standard input.
    pub files: Vec<PathBuf>,
    /// Files with variables for the Compose files, relative to `dir`.
    pub env_files: Vec<PathBuf>,
    /// Whether to remove services that are not in the files.
    pub prune: bool,
    /// Whether to send registry credentials.
    pub registry_auth: bool,
    /// `always`, `changed` or `never`.
    pub resolve_image: Option<String>,
    /// Whether Docker Compose resolves the files, and the deploy honors `depends_on`.
    pub compose_spec: bool,
    /// The Compose profiles to enable.
    pub profiles: Vec<String>,
    /// The services to leave as they are, with or without the stack's prefix.
    pub excluded: Vec<String>,
    /// The working directory. Defaults to the current directory.
    pub dir: Option<PathBuf>,
    /// The contents of pipes. See [`DeployOptions::buffer_pipes`].
    pub buffered: BufferedInputs,
    /// Files to put in the directory that [`ATTACHMENT_DIR_VARIABLE`] names.
    pub attachments: BufferedInputs,
}

impl DeployOptions {
    /// Returns the arguments to pass to `docker`.
    fn arguments(&self, files: &[PathBuf], detach: bool) -> Vec<OsString> {
        let mut args: Vec<OsString> = vec!["stack".into(), "deploy".into()];
        if detach {
            args.push("--detach=true".into());
        }
        if self.prune {
            args.push("--prune".into());
        }
        if self.registry_auth {
            args.push("--with-registry-auth".into());
        }
        if let Some(when) = &self.resolve_image {
            args.push(format!("--resolve-image={when}").into());
        }
        for file in files {
            // Passing the name as the option's value also works if the name starts with a dash.
            args.extend(["--compose-file".into(), file.clone().into_os_string()]);
        }
        args.extend(["--".into(), self.stack.clone().into()]);
        args
    }

    /// Returns the equivalent shell command.
    pub fn command(&self) -> String {
        let args = self.arguments(&self.files, false);
        let args: Vec<String> =
            args.iter().map(|word| shell_quote(&word.to_string_lossy())).collect();
        let program = if self.compose_spec { "# resolved by Docker Compose:" } else { "docker" };
        let command = format!("{program} {}", args.join(" "));
        let env_files: Vec<_> =
            self.env_files.iter().map(|f| shell_quote(&f.to_string_lossy())).collect();
        if env_files.is_empty() {
            return command;
        }
        format!("{command}   # with the variables from {}", env_files.join(", "))
    }

    /// Starts the Docker CLI against `socket`. If `detach` is set, passes `--detach`, which older
    /// CLIs reject.
    pub(super) fn start(
        &self,
        socket: &RecordingSocket,
        variables: &Variables,
        detach: bool,
    ) -> Result<DeployRun, CliError> {
        // Docker resolves relative paths against the directory of the first file, or against the
        // working directory if that file is standard input. A buffered first file therefore goes to
        // standard input.
        let stdin = self.files.first().and_then(|file| self.buffered.get(file)).cloned();
        let dir = match stdin {
            Some(_) => Some(self.resolve(&Path::new(".").join(self.project_dir()))),
            None => self.dir.clone(),
        };
        let files = self.stage_files(&socket.path(), stdin.is_some());
        let files = files.map_err(|error| CliError::Socket(error.to_string()))?;
        let mut command = socket.docker_command(variables.iter());
        command.args(self.arguments(&files, detach));
        command.env(ATTACHMENT_DIR_VARIABLE, socket.path().with_file_name(""));
        command.stdin(if stdin.is_some() { Stdio::piped() } else { Stdio::null() });
        if let Some(dir) = dir {
            command.current_dir(dir);
        }
        let mut child = command.spawn().map_err(|error| CliError::Missing(error.to_string()))?;
        let group = ProcessGroup::led_by(&child);
        if let (Some(mut pipe), Some(input)) = (child.stdin.take(), stdin) {
            tokio::spawn(async move {
                // The CLI may exit before it has read everything.
                let _ = pipe.write_all(&input).await;
            });
        }
        Ok(DeployRun { child, group })
    }

    /// Returns the paths to pass to the Docker CLI.
    ///
    /// Attachments, and buffered files after the first, are written to the socket's private
    /// directory and are removed with it.
    fn stage_files(&self, socket: &Path, changes_dir: bool) -> std::io::Result<Vec<PathBuf>> {
        for (name, contents) in self.attachments.iter() {
            std::fs::write(socket.with_file_name(name), contents)?;
        }
        let stage = |(index, file): (usize, &PathBuf)| match self.buffered.get(file) {
            Some(_) if index == 0 => Ok(STDIN.into()),
            Some(contents) => {
                let path = staged_path(socket, index);
                std::fs::write(&path, contents).map(|()| path)
            }
            None if changes_dir => std::path::absolute(self.resolve(file)),
            None => Ok(file.clone()),
        };
        self.files.iter().enumerate().map(stage).collect()
    }
}

/// Returns where the copy of a buffered Compose file is stored while Docker reads it.
pub(super) fn staged_path(socket: &Path, index: usize) -> PathBuf {
    socket.with_file_name(format!("compose-{index}.yml"))
}

/// Returns a `docker` command that runs in its own process group and connects only to `socket`.
pub(super) fn docker_command<'a>(
    socket: &Path,
    variables: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> Command {
    let mut host = OsString::from("unix://");
    host.push(socket);
    let mut command = Command::new("docker");
    // The variables come first so that they can't redirect the CLI to a real engine.
    command.envs(variables).env("DOCKER_HOST", host);
    for name in ["DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"] {
        command.env_remove(name);
    }
    command.process_group(0).kill_on_drop(true).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// An error from running the Docker CLI.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum CliError {
    /// The Docker CLI is missing or unusable.
    #[error(
        "docker: {0}. skep needs the Docker CLI to read Compose files. Install it (docker-cli or \
         docker-ce-cli) or add it to PATH"
    )]
    Missing(String),
    /// The Docker CLI is older than the oldest supported version.
    #[error("docker: {0} is too old; skep needs the docker CLI 20.10 or newer")]
    TooOld(String),
    /// The Docker CLI rejected the files or the arguments.
    #[error("docker: {0}")]
    Failed(String),
    /// The Docker CLI failed while loading the Compose files.
    #[error("{}: docker: {message}", files.join(", "))]
    InvalidFiles {
        /// The file that causes the error, or all files if it depends on their combination.
        files: Vec<String>,
        /// Docker's error message.
        message: String,
    },
    /// The Docker CLI rejected files that use settings of the Compose Specification.
    #[error("{}. Add --compose-spec to use {}", error.to_string().trim_end_matches('.'), keys.join(", "))]
    NeedsComposeSpec {
        error: Box<CliError>,
        /// The settings that only Docker Compose reads.
        keys: Vec<&'static str>,
    },
    /// The Docker CLI rejected files that refer to unset variables.
    #[error("{}. {}", error.to_string().trim_end_matches('.'), unset.as_cause())]
    UnsetVariables { error: Box<CliError>, unset: UnsetVariables },
    /// The Docker CLI failed because a request did not reach the engine.
    #[error("docker: {0}")]
    Connection(String),
    /// The Docker CLI has no Compose plugin.
    #[error(
        "--compose-spec needs Docker Compose 2 or newer. Install the plugin \
         (docker-compose-plugin), so that `docker compose version` works"
    )]
    ComposeMissing,
    /// The installed Compose prints a setting in a form that would be deployed incorrectly.
    #[error("Docker Compose {version} doesn't resolve {setting}. Upgrade it to 2.26 or newer")]
    ComposeUnresolved {
        version: String,
        /// The path of the setting, such as `services.web.env_file`.
        setting: String,
    },
    /// skep can't read a Compose file or an env file.
    #[error("{file}: {reason}")]
    Input {
        /// The file's name.
        file: String,
        /// The cause, without any text from the file.
        reason: String,
    },
    /// The Docker CLI timed out.
    #[error("docker stack deploy {0} and was stopped. Nothing was changed")]
    TimedOut(String),
    /// The recording socket can't be created.
    #[error("cannot create a socket for the Docker CLI: {0}")]
    Socket(String),
}

/// The error message of a Docker CLI that doesn't support `--detach`.
const UNKNOWN_DETACH_FLAG: &str = "unknown flag: --detach";

impl CliError {
    /// Adds the `unset` variables to an error that the content of the files may have caused.
    pub(super) fn with_unset(self, unset: UnsetVariables) -> Self {
        if unset.is_empty() || !matches!(self, Self::Failed(_) | Self::InvalidFiles { .. }) {
            return self;
        }
        Self::UnsetVariables { error: Box::new(self), unset }
    }

    /// Returns true if the CLI rejected `--detach`. CLIs before version 26 always detach.
    pub(super) fn is_detach_unsupported(&self) -> bool {
        matches!(self, Self::InvalidFiles { message, .. } if message.contains(UNKNOWN_DETACH_FLAG))
    }
}

/// Returns the version of the installed Docker CLI, such as `28.2.2`.
///
/// # Errors
/// Fails if the CLI is missing or too old.
pub async fn docker_cli_version() -> Result<String, CliError> {
    // Docker 20.10 rejects an unknown `DOCKER_CONTEXT` even for `--version`.
    let mut command = docker_command(Path::new(NO_SOCKET), []);
    command.arg("--version").stdin(Stdio::null());
    let child = command.spawn().map_err(|error| CliError::Missing(error.to_string()))?;
    // Dropping the group also kills the CLI's child processes.
    let _group = ProcessGroup::led_by(&child);
    let output = match tokio::time::timeout(VERSION_TIMEOUT, child.wait_with_output()).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) => return Err(CliError::Missing(error.to_string())),
        Err(_) => {
            let reason =
                format!("no version reported within {}", format_duration_exact(VERSION_TIMEOUT));
            return Err(CliError::Missing(reason));
        }
    };
    let version = String::from_utf8_lossy(&output.stdout);
    // Example output: `Docker version 28.2.2, build e6534b4`
    let parsed = version.split_whitespace().find_map(|word| {
        let (major, _) = word.split_once('.')?;
        Some((major.parse::<u64>().ok()?, word.trim_end_matches(',').to_owned()))
    });
    let version = clean(truncate_message(version.trim()).as_ref()).into_owned();
    match parsed {
        None => Err(CliError::Missing(format!("unrecognized version ({version})"))),
        Some((major, _)) if major < MIN_MAJOR_VERSION => Err(CliError::TooOld(version)),
        Some((_, number)) => Ok(number),
    }
}

/// A process group whose remaining processes are killed on drop.
pub(super) struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    /// Returns the group that `child` leads.
    pub fn led_by(child: &Child) -> Self {
        Self(child.id().and_then(|id| Pid::from_raw(id.cast_signed())))
    }

    pub fn id(&self) -> Option<Pid> {
        self.0
    }
}

/// A running `docker stack deploy` process.
pub(super) struct DeployRun {
    child: Child,
    group: ProcessGroup,
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // This usually fails because all of the processes have already exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

impl DeployRun {
    /// Returns the process group ID of the CLI.
    pub fn group(&self) -> Option<Pid> {
        self.group.0
    }

    /// Waits for the CLI to exit and returns its warnings.
    pub async fn wait(
        mut self,
        last_request: impl Fn() -> Option<Instant>,
    ) -> Result<Vec<String>, CliError> {
        let started_at = Instant::now();
        let output = OutputTail::default();
        let out = self.child.stdout.take();
        let err = self.child.stderr.take();
        let stderr_lines = output.clone();
        let reading =
            async move { tokio::join!(OutputTail::default().read(out), stderr_lines.read(err)) };
        tokio::pin!(reading);
        let mut is_read = false;
        let mut ticker = tokio::time::interval(TIMEOUT_CHECK_INTERVAL);
        let status = loop {
            tokio::select! {
                status = self.child.wait() => break status,
                _ = &mut reading, if !is_read => is_read = true,
                _ = ticker.tick() => {
                    let last = last_request().unwrap_or(started_at);
                    if last.elapsed() >= IDLE_TIMEOUT {
                        let output = format!("was idle for {}", format_duration_exact(IDLE_TIMEOUT));
                        return Err(CliError::TimedOut(output));
                    }
                    if started_at.elapsed() >= TOTAL_TIMEOUT {
                        let output = format!("did not finish within {}", format_duration_exact(TOTAL_TIMEOUT));
                        return Err(CliError::TimedOut(output));
                    }
                }
            }
        };
        if !is_read {
            // A helper process may outlive the CLI and keep its output pipes open.
            let _ = tokio::time::timeout(OUTPUT_DRAIN_TIMEOUT, reading).await;
        }
        let status = status.map_err(|error| CliError::Failed(error.to_string()))?;
        let output: Vec<String> =
            output.take().into_iter().filter(|line| !is_boilerplate(line)).collect();
        if status.success() {
            return Ok(warnings(&output));
        }
        // Omit the warnings about missing digests. They aren't the cause and can fill a page.
        let message = warnings(&output).join(" ");
        let message = if message.is_empty() { status.to_string() } else { message };
        Err(CliError::Failed(truncate_message(&message).into_owned()))
    }
}

/// Returns true for notices that the CLI prints on every deploy.
fn is_boilerplate(line: &str) -> bool {
    line.starts_with("Since --detach=false was not specified")
        || line.starts_with("In a future release, --detach=false")
}

/// Joins the CLI's output into one line per warning. Warnings about missing image digests are
/// dropped, because the plan reports those for each service.
pub(super) fn warnings(lines: &[String]) -> Vec<String> {
    let mut out: Vec<String> = Vec::new();
    // A warning about a missing digest spans four lines.
    let mut starts_paragraph = true;
    let mut digest_lines_left = 0;
    for line in lines {
        if line.starts_with("image ") && line.contains(" could not be accessed on a registry") {
            digest_lines_left = 4;
        }
        if digest_lines_left > 0 {
            digest_lines_left =
                if line == "versions of the image." { 0 } else { digest_lines_left - 1 };
            starts_paragraph = true;
            continue;
        }
        // A structured log line: time="…" level=warning msg="…"
        let logged = line.split_once(" msg=\"").filter(|_| line.starts_with("time="));
        match (logged, out.last_mut()) {
            (Some((_, text)), _) => {
                out.push(text.trim_end_matches('"').replace("\\\"", "\""));
                starts_paragraph = true;
                continue;
            }
            // Join continuation lines, and text that follows a heading after a blank line.
            (None, Some(last))
                if !line.is_empty() && (!starts_paragraph || last.ends_with(':')) =>
            {
                last.push(' ');
                last.push_str(line);
            }
            (None, _) if !line.is_empty() => out.push(line.clone()),
            _ => {}
        }
        starts_paragraph = line.is_empty();
    }
    out
}

/// A shared buffer that holds the most recent lines of the CLI's output.
#[derive(Clone, Default)]
struct OutputTail(Arc<Mutex<VecDeque<String>>>);

impl OutputTail {
    fn take(&self) -> VecDeque<String> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reads lines into the buffer until end of file.
    async fn read(self, pipe: Option<impl AsyncRead + Unpin>) {
        let Some(pipe) = pipe else { return };
        let mut reader = BufReader::new(pipe);
        let mut line = Vec::new();
        loop {
            let bytes_read = (&mut reader).take(MAX_LINE_LEN).read_until(b'\n', &mut line).await;
            if !bytes_read.is_ok_and(|n| n > 0) {
                return;
            }
            let text = String::from_utf8_lossy(&line);
            let text = clean(truncate_message(text.trim()).as_ref()).into_owned();
            let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            lines.push_back(text);
            if lines.len() > MAX_LINES {
                lines.pop_front();
            }
            drop(lines);
            line.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_joined_into_one_line_each() {
        let output = [
            "image a:1 could not be accessed on a registry to record",
            "its digest. Each node will access a:1 independently,",
            "possibly leading to different nodes running different",
            "versions of the image.",
            "",
            "Ignoring unsupported options: build, privileged",
            "",
            "Ignoring deprecated options:",
            "",
            "container_name: Setting the container name is not supported.",
            "",
            "expose: Exposing ports is unnecessary.",
            r#"time="2026-11-29T01:00:00Z" level=warning msg="ignoring IP-address (127.0.0.1:80:80/tcp) service will listen on '0.0.0.0'""#,
        ];
        let output: Vec<String> = output.into_iter().map(Into::into).collect();
        assert_eq!(
            warnings(&output),
            [
                "Ignoring unsupported options: build, privileged",
                "Ignoring deprecated options: container_name: Setting the container name is not \
                 supported.",
                "expose: Exposing ports is unnecessary.",
                "ignoring IP-address (127.0.0.1:80:80/tcp) service will listen on '0.0.0.0'",
            ]
        );
    }
}
