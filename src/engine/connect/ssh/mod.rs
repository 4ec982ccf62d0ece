//! Reaches an engine and its host through the system's `ssh`.

mod askpass;
mod attempts;
mod borrowed;
mod config;
pub(super) mod error;
mod foreground;
pub(super) mod forwarded;
pub(super) mod holder;
pub(super) mod login;
pub(super) mod master;
pub(super) mod one_time;
pub(super) mod session_pool;
pub(super) mod sessions;
pub(super) mod tunnel;

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use skep_base::text::format_duration_exact;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::UnixStream,
    sync::Semaphore,
    time::timeout,
};

use crate::connect::{
    Process, SessionUse, SshError, SshSessions, Stream, Transport,
    ssh::{
        error::{engine_error, ssh_error},
        login::{Destination, Host, lock},
        master::{Master, SshPrompts},
        sessions::{SessionBudget, count_sessions},
    },
};

/// Timeout for the engine's first response on a new channel.
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a remote command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(6);
/// A response that takes longer is a reason to check the connection.
const LATE_RESPONSE: Duration = Duration::from_secs(2);
/// Maximum number of bytes read from each output stream of a remote command.
const MAX_OUTPUT_BYTES: u64 = 64 << 10;
/// Limits concurrent remote commands. Each costs one local process and several remote ones.
static COMMAND_PERMITS: Semaphore = Semaphore::const_new(8);
/// Makes the remote host send data regularly.
pub(in crate::connect) const HEARTBEAT: &str = "while echo; do sleep 2; done";

/// How a channel reaches the engine on the remote host.
#[derive(Debug)]
pub(in crate::connect) enum Route {
    /// sshd forwards the engine's Unix socket.
    Forward,
    /// Runs `docker system dial-stdio` on the remote host, for when sshd won't forward sockets.
    Stdio(Arc<SessionBudget>),
}

/// One connector's use of the SSH connection to a host.
#[derive(Clone, Debug)]
pub(in crate::connect) struct Ssh {
    pub host: Arc<Host>,
    /// A node's identity is verified after login, so its connection is never replaced.
    is_node: bool,
    master: Arc<Mutex<Option<Arc<Master>>>>,
}

impl Ssh {
    /// Creates the connection state without connecting.
    pub fn new(destination: Destination, is_node: bool) -> Self {
        Self { host: Host::get(destination), is_node, master: Arc::default() }
    }

    /// Returns the connection that was used last, which may have ended.
    pub fn last_master(&self) -> Option<Arc<Master>> {
        lock(&self.master).clone()
    }

    /// Returns the connection, after logging in without prompts if necessary.
    pub async fn master(&self) -> Result<Arc<Master>, SshError> {
        match self.last_master() {
            Some(master) if master.is_alive() => return Ok(master),
            Some(_) if self.is_node => {
                return Err(ssh_error("the ssh connection to the node was lost"));
            }
            _ => {}
        }
        // The attempt finishes even if this caller gives up, so that every rejection is counted.
        let ssh = self.clone();
        let login = tokio::spawn(async move { ssh.log_in(SshPrompts::Never).await });
        login.await.map_err(|error| ssh_error(error.to_string()))?
    }

    /// Switches to the host's current connection, and opens it if necessary.
    pub async fn log_in(&self, prompts: SshPrompts) -> Result<Arc<Master>, SshError> {
        // Only the session logs in to the manager. If each node tried as well, their attempts would
        // queue up in front of it and delay a reconnection.
        let jump = self.host.destination.jump.clone().map(|target| {
            let manager = Host::get(Destination { target, jump: None, login_of: None });
            manager.master().ok_or_else(|| ssh_error("the ssh connection to the manager was lost"))
        });
        let master = self.host.connect(jump.transpose()?, prompts).await?;
        // An engine that is still starting would make a new detection choose the slower route.
        if self.transport() == Transport::SshSocket {
            let _detecting = master.detections.lock().await;
            if master.forward().await {
                let _ = master.route.set(Route::Forward);
            }
        }
        *lock(&self.master) = Some(Arc::clone(&master));
        Ok(master)
    }

    /// Logs in and detects the route if necessary. Returns the sessions if the engine needs them.
    pub async fn connect(&self) -> Result<Option<SshSessions>, SshError> {
        let master = self.master().await?;
        let mut detections = master.detections.lock().await;
        if master.route.get().is_none() {
            detections.check(Instant::now())?;
            let route = detect_route(&master, !self.is_node).await;
            detections.finish(route.as_ref().err());
            let _ = master.route.set(route?);
        }
        Ok(SshSessions::of(&self.host, &master))
    }

    /// Returns the transport, or the generic [`Transport::Ssh`] if the route hasn't
    /// been detected yet.
    pub fn transport(&self) -> Transport {
        match self.last_master().as_ref().and_then(|master| master.route.get()) {
            None => Transport::Ssh,
            Some(Route::Forward) => Transport::SshSocket,
            Some(Route::Stdio(_)) => Transport::SshStdio,
        }
    }

    /// Opens a channel to the engine, logging in first if necessary.
    pub async fn dial(&self) -> Result<Stream, SshError> {
        if let Some(sessions) = self.connect().await? {
            return Ok(Stream::Process(Box::new(sessions.dial_for_upload().await?)));
        }
        let master = self.master().await?;
        if let Some(spare) = lock(&master.spares).channels.pop() {
            return Ok(Stream::Unix(spare));
        }
        let stream = UnixStream::connect(master.engine_socket()).await;
        stream
            .map(Stream::Unix)
            .map_err(|e| ssh_error(format!("cannot connect to the forwarded socket: {e}")))
    }

    /// Starts `command` on the remote host, whose engine need not be running.
    pub async fn shell(&self, command: &str, usage: SessionUse) -> Result<Process, SshError> {
        self.start(|master| master.shell(command), usage).await
    }

    /// Like [`Self::shell`], but the command gets a terminal.
    pub async fn terminal(&self, command: &str) -> Result<Process, SshError> {
        self.start(|master| master.terminal(command), SessionUse::Operation).await
    }

    async fn start(
        &self,
        open: impl FnOnce(&Master) -> Result<Process, SshError>,
        usage: SessionUse,
    ) -> Result<Process, SshError> {
        let master = self.master().await?;
        match SshSessions::of(&self.host, &master) {
            Some(sessions) => sessions.start(open, usage).await,
            None => open(&master),
        }
    }

    /// Runs a command on the remote host and returns its stdout, regardless of its exit status.
    pub async fn run(&self, command: &str) -> Result<String, SshError> {
        // A slow login must not hold a permit.
        self.master().await?;
        let _turn = COMMAND_PERMITS.acquire().await;
        self.checking_liveness(read_output(self.shell(command, SessionUse::Request))).await
    }

    /// Awaits `response`. If it is late, checks whether the connection has died.
    pub async fn checking_liveness<T>(&self, response: impl Future<Output = T>) -> T {
        let check = async {
            tokio::time::sleep(LATE_RESPONSE).await;
            if let Some(master) = self.last_master() {
                tokio::spawn(master.close_if_dead());
            }
            std::future::pending().await
        };
        tokio::select! {
            response = response => response,
            never = check => never,
        }
    }
}

/// Returns the stdout of the command that `start` starts.
pub(in crate::connect) async fn read_output(
    start: impl Future<Output = Result<Process, SshError>>,
) -> Result<String, SshError> {
    let read = async {
        let mut process = start.await?;
        process.stdin = None;
        Ok(tokio::join!(read_text(Some(&mut process.stdout)), read_text(process.stderr.as_mut())))
    };
    let limit = crate::connect::read_timeout(COMMAND_TIMEOUT);
    let (output, errors) = timeout(limit, read).await.unwrap_or_else(|_| {
        Err(ssh_error(format!("the command timed out after {}", format_duration_exact(limit))))
    })?;
    if !output.is_empty() {
        return Ok(output);
    }
    // Use the first line. Later lines come from ssh's failed attempt to connect without the master.
    let reason = errors.trim().lines().next().unwrap_or("no output");
    Err(ssh_error(format!("cannot run a command over ssh: {reason}")))
}

async fn read_text(pipe: Option<impl AsyncRead + Unpin>) -> String {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        let _ = pipe.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).await;
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Detects which route the remote host allows. A forwarded socket is cheaper, but `dial-stdio` only
/// needs the Docker CLI on the remote host.
async fn detect_route(master: &Master, opens_spares: bool) -> Result<Route, SshError> {
    if timeout(PING_TIMEOUT, master.test_forward(opens_spares)).await == Ok(true) {
        return Ok(Route::Forward);
    }
    let mut channel = master.dial_stdio()?;
    let response = ping_process(&mut channel).await;
    if response.starts_with("HTTP/") {
        let limit = count_sessions(master, channel).await;
        return Ok(Route::Stdio(SessionBudget::new(limit)));
    }
    channel.stdin = None;
    let errors = timeout(Duration::from_millis(500), read_text(channel.stderr.take())).await;
    Err(engine_error(&master.target, &response, &errors.unwrap_or_default()))
}

pub(in crate::connect) async fn ping_process(process: &mut Process) -> String {
    let Some(stdin) = &mut process.stdin else { return String::new() };
    ping(tokio::io::join(&mut process.stdout, stdin)).await
}

/// Sends a ping over `stream`, and returns the start of whatever arrives in time.
async fn ping(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> String {
    let mut start = Vec::with_capacity(80);
    let exchange = async {
        let _ = stream.write_all(b"GET /_ping HTTP/1.1\r\nHost: docker\r\n\r\n").await;
        while start.len() < "HTTP/".len() && matches!(stream.read_buf(&mut start).await, Ok(1..)) {}
    };
    let _ = timeout(PING_TIMEOUT, exchange).await;
    String::from_utf8_lossy(&start).into_owned()
}
