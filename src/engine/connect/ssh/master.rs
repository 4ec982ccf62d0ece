//! One SSH connection: a ControlMaster, and the sessions and forwards that use it.
//!
//! A small helper process ([`super::holder`]) supervises the master. It stops the master and
//! removes its directory when skep exits, even if skep crashes or is killed.

use std::{
    collections::VecDeque,
    io::{self, Write as _},
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Stdio,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use skep_base::text::{clean, format_duration_exact, shell_quote};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, ChildStderr, ChildStdin, Command},
    time::timeout,
};

use super::{
    Route,
    attempts::Attempts,
    error::{LoginAdvice, error_from_stderr, is_request_to_user, ssh_error, waiting_error},
    forwarded::{self, SPARE_LIFETIME, Spares},
    holder::{CANCELED, CONTROL_SOCKET, HOLDER_SUBCOMMAND, START_FAILED, read_socket_dir},
    login::lock,
    tunnel,
};
use crate::connect::{
    Process, SshError, SshErrorKind,
    endpoint::{DEFAULT_SOCKET, SshTarget},
    socket_dir::current_executable,
};

/// Timeout for a non-interactive login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);
const PROMPT_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a connection without keepalives has to show that it is alive. With the wait for a late
/// response, that adds up to about the 12 seconds after which keepalives end a connection.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(9);
/// Maximum number of lines captured from ssh's stderr.
const MAX_STDERR_LINES: usize = 30;
/// The name of the local end of the forwarded socket, in the master's directory.
const ENGINE_SOCKET: &str = "engine";

/// Options for a session that uses the ControlMaster and fails if the master is gone. Without
/// `ClearAllForwardings`, each session asks the master to open the forwards in the user's config.
/// The user's own master would also forward the agent and X11 for a session that asks for them.
const MULTIPLEX_OPTIONS: [&str; 8] = [
    "-oClearAllForwardings=yes",
    "-oControlMaster=no",
    "-oProxyCommand=false",
    "-oBatchMode=yes",
    "-oRemoteCommand=none",
    "-oForwardAgent=no",
    "-oForwardX11=no",
    "-oLogLevel=INFO",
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
    pub(super) spares: Arc<Mutex<Spares>>,
    dir: PathBuf,
    holder: Mutex<Child>,
    /// The holder process stops the master when this pipe closes.
    lifeline: Mutex<Option<ChildStdin>>,
    output: Arc<SshOutput>,
    /// Locked during a check of the connection, and holds the time of the last one.
    checked_at: tokio::sync::Mutex<Option<Instant>>,
}

/// The latest lines that an ssh process has printed.
#[derive(Debug, Default)]
pub(in crate::connect) struct SshOutput {
    lines: Mutex<VecDeque<(Instant, String)>>,
    /// True while the user sees each line.
    is_echoed: AtomicBool,
}

impl SshOutput {
    /// Returns true if ssh has asked the user to do something, such as to open a URL.
    pub fn has_request_to_user(&self) -> bool {
        lock(&self.lines).iter().any(|(_, line)| is_request_to_user(line))
    }

    fn lines_since(&self, start: Instant) -> Vec<String> {
        let lines = lock(&self.lines);
        lines.iter().filter(|(at, _)| *at >= start).map(|(_, line)| line.clone()).collect()
    }

    async fn capture(self: Arc<Self>, pipe: ChildStderr) {
        let mut segments = BufReader::new(pipe).split(b'\n');
        while let Ok(Some(line)) = segments.next_segment().await {
            let line = String::from_utf8_lossy(&line).trim_end().to_owned();
            tracing::debug!(line, "ssh");
            if self.is_echoed.load(Ordering::Relaxed) {
                let _ = writeln!(io::stderr(), "{}", clean(&line));
            }
            let mut lines = lock(&self.lines);
            if lines.len() == MAX_STDERR_LINES {
                lines.pop_front();
            }
            lines.push_back((Instant::now(), line));
        }
    }
}

impl Master {
    /// Makes one attempt to log in with `options`. `output` receives what ssh prints.
    pub async fn start(
        target: &SshTarget,
        jump: Option<Arc<Self>>,
        prompts: SshPrompts,
        options: &[String],
        advice: &LoginAdvice,
        output: Arc<SshOutput>,
    ) -> Result<Self, SshError> {
        let was_prompted = prompts == SshPrompts::Terminal;
        let mut command = holder_command()?;
        if was_prompted {
            command.arg("--terminal");
        }
        command.args(["--", "-M", "-N", "-o", "ControlMaster=yes", "-o", "ControlPersist=no"]);
        command.args(["-o", "ClearAllForwardings=yes"]);
        command.args(["-o", "RemoteCommand=none", "-o", "PermitLocalCommand=no"]);
        command.args(["-o", "ForwardAgent=no", "-o", "ForwardX11=no"]);
        // skep needs ssh's errors, and the user needs the server's banner.
        command.args(["-o", "LogLevel=INFO"]);
        if !was_prompted {
            command.args(["-o", "BatchMode=yes"]);
            // These settings detect a dead connection after 4 + 4 + 4 seconds of silence. They also
            // end a login after 8 seconds, which would be too short for an approval on a phone.
            command.args(["-o", "ServerAliveInterval=4", "-o", "ServerAliveCountMax=2"]);
        }
        if let Some(jump) = &jump {
            command.arg("-o").arg(jump.proxy_option());
        }
        command.args(options).args(target.ssh_args());
        let started_at = Instant::now();
        let mut holder =
            command.spawn().map_err(|e| ssh_error(format!("cannot start ssh: {e}")))?;
        let (Some(stdout), Some(stderr)) = (holder.stdout.take(), holder.stderr.take()) else {
            return Err(ssh_error("cannot open pipes to ssh"));
        };
        output.is_echoed.store(was_prompted, Ordering::Relaxed);
        let capture = tokio::spawn(Arc::clone(&output).capture(stderr));
        let limit = if was_prompted { PROMPT_TIMEOUT } else { LOGIN_TIMEOUT };
        let login = timeout(limit, read_socket_dir(stdout)).await;
        if let Ok(Some(dir)) = login {
            output.is_echoed.store(false, Ordering::Relaxed);
            return Ok(Self { jump, output, ..Self::new(target, was_prompted, dir, holder) });
        }
        // The terminal is free only when the holder has exited. Waiting closes its input.
        let code = holder.wait().await.ok().and_then(|status| status.code());
        if login.is_err() || code == Some(CANCELED.into()) {
            output.is_echoed.store(false, Ordering::Relaxed);
        }
        if login.is_err() && output.has_request_to_user() {
            return Err(waiting_error(advice));
        } else if login.is_err() {
            return Err(ssh_error(format!(
                "login timed out after {}",
                format_duration_exact(limit)
            )));
        } else if code == Some(CANCELED.into()) {
            return Err(SshError::new(SshErrorKind::Canceled, "the login was canceled"));
        }
        let _ = capture.await;
        let mut lines = output.lines_since(started_at);
        if let Some(reason) = lines.last().filter(|_| code == Some(START_FAILED.into())) {
            return Err(ssh_error(reason));
        }
        // Only the connection to the jump host learns why that host could not connect.
        let of_jump = jump.iter().flat_map(|jump| jump.output.lines_since(started_at));
        lines.splice(0..0, of_jump.filter(|line| line.starts_with("channel ")));
        Err(error_from_stderr(&lines, target, advice))
    }

    /// Uses the user's own master, which listens on the socket `control`.
    pub async fn borrow(target: &SshTarget, control: &Path) -> Option<Self> {
        let mut command = holder_command().ok()?;
        command.arg("--borrow").arg(control).arg(remote_socket(target)).stderr(Stdio::null());
        let mut holder = command.spawn().ok()?;
        let dir = read_socket_dir(holder.stdout.take()?).await?;
        // Like a connection that needed a prompt, it can't be reopened without the user.
        Some(Self::new(target, true, dir, holder))
    }

    fn new(target: &SshTarget, was_prompted: bool, dir: PathBuf, mut holder: Child) -> Self {
        Self {
            target: target.clone(),
            jump: None,
            was_prompted,
            route: OnceLock::new(),
            detections: Default::default(),
            spares: Arc::default(),
            dir,
            lifeline: Mutex::new(holder.stdin.take()),
            holder: Mutex::new(holder),
            output: Arc::default(),
            checked_at: Default::default(),
        }
    }

    pub fn is_alive(&self) -> bool {
        lock(&self.lifeline).is_some() && matches!(lock(&self.holder).try_wait(), Ok(None))
    }

    /// Closes the connection unless sshd responds in time. A slow engine leaves it open.
    pub async fn close_if_dead(self: Arc<Self>) {
        // An unattended login has ssh's own keepalives.
        if !self.was_prompted {
            return;
        }
        let Ok(mut checked_at) = self.checked_at.try_lock() else { return };
        if checked_at.is_some_and(|at| at.elapsed() < LIVENESS_TIMEOUT) {
            return;
        }
        *checked_at = Some(Instant::now());
        // sshd rejects this tunnel by itself, without a session and whatever its settings are.
        let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        if timeout(LIVENESS_TIMEOUT, tunnel::open(&self.control_socket(), nowhere)).await.is_err() {
            tracing::warn!(
                host = self.target.host,
                "closing an ssh connection that doesn't respond"
            );
            lock(&self.lifeline).take();
        }
    }

    pub fn control_socket(&self) -> PathBuf {
        self.dir.join(CONTROL_SOCKET)
    }

    /// Returns the local end of [`Self::forward`].
    pub fn engine_socket(&self) -> PathBuf {
        self.dir.join(ENGINE_SOCKET)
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
        let mut command = forward_request("forward", &self.dir, remote_socket(&self.target));
        command.kill_on_drop(true);
        self.engine_socket().exists() || command.status().await.is_ok_and(|status| status.success())
    }

    /// Returns true if the engine responds through a forwarded socket.
    pub async fn test_forward(&self, opens_spares: bool) -> bool {
        if !self.forward().await {
            return false;
        }
        let Some(spares) = forwarded::test(&self.engine_socket(), opens_spares).await else {
            return false;
        };

        *lock(&self.spares) = spares;
        let spares = Arc::clone(&self.spares);
        tokio::spawn(async move {
            tokio::time::sleep(SPARE_LIFETIME).await;
            *lock(&spares) = Spares::default();
        });
        true
    }

    /// Takes the response to the ping of a recent [`Self::test_forward`].
    pub fn take_ping(&self) -> Option<forwarded::PingHeaders> {
        lock(&self.spares).ping.take()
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

    /// Like [`Self::shell`], but the command gets a terminal on the remote host.
    pub fn terminal(&self, command: &str) -> Result<Process, SshError> {
        let mut ssh =
            multiplexed_session(&self.control_socket(), &self.target, &["-tt", "-e", "none"]);
        Process::spawn(ssh.arg(format!("exec sh -c {}", shell_quote(command))))
    }

    fn session(&self, command: &str) -> Result<Process, SshError> {
        Process::spawn(multiplexed_ssh(&self.control_socket(), &self.target).arg(command))
    }
}

fn holder_command() -> Result<Command, SshError> {
    let executable = current_executable().map_err(|e| ssh_error(e.to_string()))?;
    let mut command = Command::new(executable);
    command.arg0("skep").arg(HOLDER_SUBCOMMAND);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

fn remote_socket(target: &SshTarget) -> &str {
    target.socket.as_deref().unwrap_or(DEFAULT_SOCKET)
}

/// Returns an ssh that opens a session through the master on the socket `control`. The next
/// argument is the remote command.
pub(super) fn multiplexed_ssh(control: &Path, target: &SshTarget) -> Command {
    multiplexed_session(control, target, &["-T"])
}

fn multiplexed_session(control: &Path, target: &SshTarget, terminal_options: &[&str]) -> Command {
    let mut ssh = Command::new("ssh");
    ssh.arg("-S")
        .arg(control)
        .args(MULTIPLEX_OPTIONS)
        .args(terminal_options)
        .args(target.ssh_args());
    // In skep's process group, a Ctrl-c that is meant for an editor would end the session.
    ssh.process_group(0);
    ssh
}

/// Returns an ssh that asks the master in `dir` to `forward` the `remote` socket, or
/// to `cancel` that.
pub(super) fn forward_request(request: &str, dir: &Path, remote: &str) -> Command {
    let forward = format!("{}:{remote}", dir.join(ENGINE_SOCKET).display());
    // `-O forward` also requests every forward in the user's config, and `ClearAllForwardings`
    // would clear our `-L` too. The request only talks to the master, so it needs no config, and
    // its host is a placeholder.
    let mut ssh = Command::new("ssh");
    ssh.args(["-F", "/dev/null", "-S"]).arg(dir.join(CONTROL_SOCKET));
    ssh.args(["-O", request, "-L", &forward, "--", "master.invalid"]);
    ssh.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    ssh
}
