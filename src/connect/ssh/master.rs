//! One SSH connection: a ControlMaster, and the sessions and forwards that use it.
//!
//! A small helper process ([`super::holder`]) supervises the master. It stops the master and
//! removes its directory when skep exits, even if skep crashes or is killed.

use std::{
    io::{self, Write as _},
    path::PathBuf,
    process::Stdio,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, ChildStderr, ChildStdin, Command},
    sync::oneshot,
};

use crate::connect::{
    Process, SshError, SshErrorKind,
    endpoint::{DEFAULT_SOCKET, SshTarget},
    socket_dir::current_executable,
    ssh::Route,
    ssh::attempts::Attempts,
    ssh::error::{error_from_stderr, ssh_error},
    ssh::holder::{CANCELED, CONTROL_SOCKET, HOLDER_SUBCOMMAND, START_FAILED, read_socket_dir},
    ssh::login::lock,
};
use crate::{
    background,
    text::{clean, format_duration_exact, shell_quote},
};

/// Timeout for a non-interactive login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(12);
const PROMPT_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of lines captured from ssh's stderr.
const MAX_STDERR_LINES: usize = 30;

/// Options for a session that uses the ControlMaster and fails if the master is gone. Without
/// `ClearAllForwardings`, each session asks the master to open the forwards in the user's config.
const MULTIPLEX_OPTIONS: [&str; 10] = [
    "-o",
    "ClearAllForwardings=yes",
    "-o",
    "ControlMaster=no",
    "-o",
    "ProxyCommand=false",
    "-o",
    "BatchMode=yes",
    "-o",
    "RemoteCommand=none",
];

/// Whether ssh may prompt the user. Prompts use the terminal, so the UI must release it first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::connect) enum SshPrompts {
    /// Prompt for passphrases, passwords and unknown host keys.
    Terminal,
    /// Fail instead of prompting.
    Never,
}

/// A connection that has logged in. Dropping the value closes it.
#[derive(Debug)]
pub(in crate::connect) struct Master {
    pub target: SshTarget,
    /// The connection that carries this one.
    pub jump: Option<Arc<Self>>,
    pub was_prompted: bool,
    pub route: OnceLock<Route>,
    /// The failures to detect `route`. Locked during a detection.
    pub detections: tokio::sync::Mutex<Attempts>,
    dir: PathBuf,
    holder: Mutex<Child>,
    /// The holder process stops the master when this pipe closes.
    _lifeline: Option<ChildStdin>,
}

impl Master {
    /// Makes one attempt to log in with `options`. An error suggests `login_command` to the user.
    pub async fn start(
        target: &SshTarget,
        jump: Option<Arc<Self>>,
        prompts: SshPrompts,
        options: &[String],
        login_command: &str,
    ) -> Result<Self, SshError> {
        let was_prompted = prompts == SshPrompts::Terminal;
        let executable = current_executable().map_err(|e| ssh_error(e.to_string()))?;
        let mut command = Command::new(executable);
        command.arg0("skep").arg(HOLDER_SUBCOMMAND);
        if was_prompted {
            command.arg("--terminal");
        }
        command.args(["--", "-M", "-N", "-o", "ControlMaster=yes", "-o", "ControlPersist=no"]);
        // These settings detect a dead connection after 4 + 4 + 4 seconds of silence.
        command.args(["-o", "ServerAliveInterval=4", "-o", "ServerAliveCountMax=2"]);
        command.args(["-o", "ClearAllForwardings=yes"]);
        command.args(["-o", "RemoteCommand=none", "-o", "PermitLocalCommand=no"]);
        command.args(["-o", "ForwardAgent=no", "-o", "ForwardX11=no"]);
        if !was_prompted {
            command.args(["-o", "BatchMode=yes"]);
        }
        if let Some(jump) = &jump {
            command.arg("-o").arg(jump.proxy_option());
        }
        command.args(options).args(target.ssh_args());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut holder =
            command.spawn().map_err(|e| ssh_error(format!("cannot start ssh: {e}")))?;
        let lifeline = holder.stdin.take();
        let (Some(stdout), Some(stderr)) = (holder.stdout.take(), holder.stderr.take()) else {
            return Err(ssh_error("cannot open pipes to ssh"));
        };
        let (echo, _login_in_progress) = oneshot::channel();
        let stderr_lines = background::spawn(capture_stderr(stderr, was_prompted.then_some(echo)));
        let timeout = if was_prompted { PROMPT_TIMEOUT } else { LOGIN_TIMEOUT };
        let login = tokio::time::timeout(timeout, read_socket_dir(stdout)).await;
        if let Ok(Some(dir)) = login {
            let (target, holder, _lifeline) = (target.clone(), Mutex::new(holder), lifeline);
            let (route, detections) = Default::default();
            return Ok(Self {
                target,
                jump,
                was_prompted,
                route,
                detections,
                dir,
                holder,
                _lifeline,
            });
        }
        // The terminal is free only when the holder has exited.
        drop(lifeline);
        let code = holder.wait().await.ok().and_then(|status| status.code());
        if login.is_err() {
            return Err(ssh_error(format!(
                "login timed out after {}",
                format_duration_exact(timeout)
            )));
        }
        if code == Some(CANCELED.into()) {
            return Err(SshError::new(SshErrorKind::Canceled, "the login was canceled"));
        }
        let stderr_lines = stderr_lines.await.unwrap_or_default();
        Err(match stderr_lines.last() {
            Some(reason) if code == Some(START_FAILED.into()) => ssh_error(reason),
            _ => error_from_stderr(&stderr_lines, target, login_command),
        })
    }

    pub fn is_alive(&self) -> bool {
        matches!(lock(&self.holder).try_wait(), Ok(None))
    }

    pub fn control_socket(&self) -> PathBuf {
        self.dir.join(CONTROL_SOCKET)
    }

    /// Returns the local end of [`Self::forward`].
    pub fn engine_socket(&self) -> PathBuf {
        self.dir.join("engine")
    }

    /// Returns the `ProxyCommand` option that tunnels through this connection. ssh prefixes the
    /// command with `exec`, so no shell stays running.
    fn proxy_option(&self) -> String {
        let control = self.control_socket().display().to_string();
        let mut args = vec!["ssh".to_owned(), "-S".into(), control];
        args.extend(MULTIPLEX_OPTIONS.map(str::to_owned));
        args.extend(self.target.ssh_args());
        let line: Vec<String> = args.iter().map(|w| shell_quote(w).replace('%', "%%")).collect();
        // `-W` is an option, so it must come before the host.
        let (options, host) = line.split_at(line.len() - 2);
        format!("ProxyCommand={} -W '[%h]:%p' {}", options.join(" "), host.join(" "))
    }

    /// Asks the master to forward a local socket to the engine's socket. Returns true on success.
    pub async fn forward(&self) -> bool {
        let remote = self.target.socket.as_deref().unwrap_or(DEFAULT_SOCKET);
        let forward = format!("{}:{remote}", self.engine_socket().display());
        // `-O forward` also requests every forward in the user's config, and `ClearAllForwardings`
        // would clear our `-L` too. The request only talks to the master, so it needs no config.
        let mut command = Command::new("ssh");
        command.args(["-F", "/dev/null", "-S"]).arg(self.control_socket());
        command.args(["-O", "forward", "-L", &forward]).args(self.target.ssh_args());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.engine_socket().exists() || command.status().await.is_ok_and(|status| status.success())
    }

    /// Opens a session that is connected to the engine.
    pub fn dial_stdio(&self) -> Result<Process, SshError> {
        let sudo = if self.target.sudo { "sudo -n " } else { "" };
        // The remote shell interprets this path. Its characters were validated during parsing.
        let host = self.target.socket.as_ref().map(|socket| format!(" -H unix://{socket}"));
        self.session(&format!("{sudo}docker{} system dial-stdio", host.unwrap_or_default()))
    }

    /// Opens a session that runs `command` with `sh`.
    pub fn shell(&self, command: &str) -> Result<Process, SshError> {
        // Quote the command so that any login shell passes it to `sh` as a single argument.
        self.session(&format!("exec sh -c {}", shell_quote(command)))
    }

    fn session(&self, command: &str) -> Result<Process, SshError> {
        let mut ssh = Command::new("ssh");
        ssh.arg("-S").arg(self.control_socket()).args(MULTIPLEX_OPTIONS);
        // In skep's process group, a Ctrl-c that is meant for an editor would end the session.
        Process::spawn(ssh.arg("-T").args(self.target.ssh_args()).arg(command).process_group(0))
    }
}

/// Returns the last lines of ssh's stderr. Also shows each line to the user while `echo` is open.
async fn capture_stderr(pipe: ChildStderr, echo: Option<oneshot::Sender<()>>) -> Vec<String> {
    let mut lines = BufReader::new(pipe).split(b'\n');
    let mut stderr_lines = Vec::new();
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line).trim_end().to_owned();
        tracing::debug!(line, "ssh");
        if echo.as_ref().is_some_and(|echo| !echo.is_closed()) {
            let _ = writeln!(io::stderr(), "{}", clean(&line));
        }
        if stderr_lines.len() == MAX_STDERR_LINES {
            stderr_lines.remove(0);
        }
        stderr_lines.push(line);
    }
    stderr_lines
}
