//! Opens byte streams to an engine over any transport.

use std::{
    future::Future,
    io,
    os::unix::fs::FileTypeExt,
    pin::Pin,
    sync::{Arc, Mutex, OnceLock},
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use hyper_util::{
    client::legacy::connect::{Connected, Connection},
    rt::TokioIo,
};
use rustix::net::sockopt;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpStream, UnixStream},
    task::JoinHandle,
};
use tokio_rustls::TlsConnector;

use super::{
    Endpoint, NodeRoute, OneTimeKey, PingHeaders, Process, SessionUse, SshError, SshSessions,
    SshTarget, Transport,
    prompts::PendingLogin,
    ssh::{HEARTBEAT, Ssh},
    ssh::{
        error::ssh_error,
        forwarded::SPARE_LIFETIME,
        login::{Destination, lock},
    },
    tls::{ErrorRecordingStream, LastTlsError, TlsError},
};

/// Timeout for connecting to an endpoint.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(2);

/// Opens connections to one endpoint. Clones share the SSH login and the loaded TLS certificates.
#[derive(Clone, Debug)]
pub struct Connector(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    endpoint: Endpoint,
    tls: OnceLock<Result<Arc<rustls::ClientConfig>, TlsError>>,
    last_tls_error: LastTlsError,
    ssh: Option<Ssh>,
    /// The login for commands on the host, if `ssh` reaches only the engine. Its first use starts it.
    host_login: Option<Shared<BoxFuture<'static, Result<Ssh, SshError>>>>,
    /// The connections that are opened ahead of their requests.
    spares: Mutex<Vec<JoinHandle<io::Result<Stream>>>>,
}

impl Inner {
    fn new(endpoint: Endpoint, ssh: Option<Ssh>) -> Self {
        Self {
            endpoint,
            tls: Default::default(),
            last_tls_error: Default::default(),
            ssh,
            host_login: None,
            spares: Mutex::default(),
        }
    }
}

impl Connector {
    /// Creates a connector for `endpoint` without connecting.
    pub fn new(endpoint: Endpoint) -> Self {
        let destination = |target| Destination { target, jump: None, login_of: None };
        let ssh = endpoint.ssh_target().map(|target| Ssh::new(destination(target), false));
        Self::with_ssh(endpoint, ssh)
    }

    /// Creates a connector for a node's engine. If the route says so, SSH tunnels through the
    /// existing connection of `manager`.
    ///
    /// The connector logs in only once, because the node's identity is verified after that login.
    pub fn to_node(route: &NodeRoute, manager: &Self) -> Self {
        let jump = manager.endpoint().ssh_target().filter(|_| route.jump);
        let destination = |target| Destination { target, jump, login_of: route.login_of.clone() };
        let ssh = route.endpoint.ssh_target().map(|target| Ssh::new(destination(target), true));
        Self::with_ssh(route.endpoint.clone(), ssh)
    }

    /// Logs in with `key` to a server that serves one connection. See [`OneTimeKey::log_in`].
    pub(crate) async fn one_time(
        key: OneTimeKey,
        target: SshTarget,
        host_key: &str,
        carry: impl FnOnce(TcpStream),
    ) -> Result<Self, SshError> {
        let ssh = key.log_in(target.clone(), host_key, carry).await?;
        Ok(Self::with_ssh(Endpoint::Ssh(target), Some(ssh)))
    }

    /// Returns a connector to the same engine, whose commands and tunnels use the result of `login`.
    pub(crate) fn with_host(
        &self,
        login: impl Future<Output = Result<Self, String>> + Send + 'static,
    ) -> Self {
        let login = login.map(|host| {
            let host = host.map_err(ssh_error)?;
            host.ssh().cloned().ok_or_else(|| ssh_error("the host doesn't use SSH"))
        });
        let host_login = Some(login.boxed().shared());
        Self(Arc::new(Inner {
            host_login,
            ..Inner::new(self.endpoint().clone(), self.0.ssh.clone())
        }))
    }

    fn with_ssh(endpoint: Endpoint, ssh: Option<Ssh>) -> Self {
        Self(Arc::new(Inner::new(endpoint, ssh)))
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.0.endpoint
    }

    /// Returns the transport in use.
    pub fn transport(&self) -> Transport {
        if self.0.host_login.is_some() {
            return Transport::ViaSwarm;
        }
        match (&self.0.endpoint, &self.0.ssh) {
            (_, Some(ssh)) => ssh.transport(),
            (Endpoint::Unix(_), _) => Transport::Local,
            (Endpoint::Tls { files, .. }, _) if !files.verify => Transport::TlsUnverified,
            (Endpoint::Tls { .. }, _) => Transport::Tls,
            (endpoint, _) if endpoint.is_unencrypted_remote() => Transport::TcpPlain,
            _ => Transport::TcpLocal,
        }
    }

    /// Takes the TLS error that broke the most recent connection, if any.
    pub fn take_tls_error(&self) -> Option<String> {
        self.0.last_tls_error.take()
    }

    /// Logs in over SSH without prompts. Does nothing for other transports. Returns the sessions
    /// that requests must use if sshd doesn't forward the engine's socket.
    ///
    /// # Errors
    /// Fails if the SSH login fails or the engine doesn't respond.
    pub async fn log_in(&self) -> Result<Option<SshSessions>, SshError> {
        match &self.0.ssh {
            // Boxing keeps the future of every request small.
            Some(ssh) => ssh.connect().boxed().await,
            None => Ok(None),
        }
    }

    /// Takes the response to the ping with which [`Self::log_in`] has just found the engine.
    pub fn take_ping(&self) -> Option<PingHeaders> {
        self.ssh()?.last_master()?.take_ping()
    }

    /// Awaits `response`. If it is late because the SSH connection has died, that is closed.
    pub async fn checking_liveness<T>(&self, response: impl Future<Output = T>) -> T {
        match self.ssh() {
            Some(ssh) => ssh.checking_liveness(response).await,
            None => response.await,
        }
    }

    /// Returns true if the SSH connection is up, or if the endpoint doesn't use SSH.
    pub fn is_logged_in(&self) -> bool {
        self.ssh().is_none_or(|ssh| ssh.last_master().is_some_and(|master| master.is_alive()))
    }

    /// Returns true if the SSH connection is up and can't be reopened without the user.
    pub fn was_prompted(&self) -> bool {
        let master = self.ssh().and_then(Ssh::last_master);
        master.is_some_and(|master| master.was_prompted && master.is_alive())
    }

    /// Returns the login to offer to the user, if the last one failed for lack of a prompt.
    pub fn pending_login(&self) -> Option<PendingLogin> {
        let host = &self.ssh()?.host;
        let name = host.destination.target.authority();
        host.needs_prompt().then(|| PendingLogin { name, connector: self.clone() })
    }

    /// Returns how many more streams fit into the SSH connection, if their number is limited.
    pub fn free_streams(&self) -> Option<usize> {
        let ssh = self.ssh()?;
        Some(SshSessions::of(&ssh.host, &ssh.last_master()?)?.free_streams())
    }

    /// Runs a command on the remote host over the existing SSH connection. Returns `None` if the
    /// endpoint doesn't use SSH.
    ///
    /// The remote shell interprets `command`, so it must not contain unvalidated input.
    ///
    /// # Errors
    /// Fails if ssh fails, or if the command times out or prints nothing.
    pub async fn run(&self, command: &str) -> Option<Result<String, SshError>> {
        let host = self.host_ssh().await?;
        Some(async { host?.run(command).await }.await)
    }

    /// Starts `command` with `sh`: over SSH, or on this machine if the endpoint
    /// is a local socket. Returns `None` for TCP.
    ///
    /// # Errors
    /// Fails if the SSH login fails.
    pub async fn shell(&self, command: &str) -> Option<Result<Process, SshError>> {
        if let Endpoint::Unix(_) = self.0.endpoint {
            let mut shell = tokio::process::Command::new("sh");
            return Some(Process::spawn(shell.args(["-c", command])));
        }
        let host = self.host_ssh().await?;
        Some(async { host?.shell(command, SessionUse::Operation).await }.await)
    }

    /// Starts `command` with `sh` in a terminal on the remote host. Returns `None` without SSH.
    pub(crate) async fn terminal(&self, command: &str) -> Option<Result<Process, SshError>> {
        let host = self.host_ssh().await?;
        Some(async { host?.terminal(command).await }.await)
    }

    /// Lets the remote host detect a lost connection for as long as the result is kept.
    ///
    /// The engine locks a container while it receives an upload. An sshd that has nothing to send
    /// notices only after two hours that its client is gone, and holds the upload open until then.
    /// Other transports need nothing, because the engine enables TCP keepalives.
    pub async fn start_heartbeat(&self) -> impl Send + use<> {
        // With `dial-stdio`, the upload's channel brings its own heartbeat.
        let ssh = self.ssh().filter(|_| self.transport() == Transport::SshSocket)?;
        ssh.shell(HEARTBEAT, SessionUse::Operation).await.ok()
    }

    /// Returns the SSH connection if the endpoint uses SSH.
    pub(super) fn ssh(&self) -> Option<&Ssh> {
        self.0.ssh.as_ref()
    }

    /// Returns the SSH connection for commands on the host, if the endpoint uses SSH.
    pub(super) async fn host_ssh(&self) -> Option<Result<Ssh, SshError>> {
        match &self.0.host_login {
            Some(login) => Some(login.clone().await),
            None => self.0.ssh.clone().map(Ok),
        }
    }

    /// Starts to open connections for `count` requests that will follow a ping, so that they don't
    /// wait for their handshakes. SSH does this by itself.
    pub fn open_spare_connections(&self, count: usize) {
        if self.0.ssh.is_some() {
            return;
        }
        let open = |_| {
            let connector = self.clone();
            tokio::spawn(async move { connector.open_in_time().await })
        };
        lock(&self.0.spares).extend((0..count).map(open));

        let inner = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            tokio::time::sleep(SPARE_LIFETIME).await;
            inner.upgrade().inspect(|inner| lock(&inner.spares).clear());
        });
    }

    async fn dial(self) -> io::Result<TokioIo<Stream>> {
        if let Some(ssh) = &self.0.ssh {
            // SSH applies its own timeouts.
            return Ok(TokioIo::new(ssh.dial().await?));
        }
        let spare = lock(&self.0.spares).pop();
        match spare {
            Some(opening) => opening.await?.map(TokioIo::new),
            None => self.open_in_time().await.map(TokioIo::new),
        }
    }

    async fn open_in_time(&self) -> io::Result<Stream> {
        match tokio::time::timeout(CONNECT_TIMEOUT, self.open()).await {
            Ok(stream) => stream,
            Err(_) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!(
                    "timed out after {}",
                    skep_base::text::format_duration_exact(CONNECT_TIMEOUT)
                ),
            )),
        }
    }

    async fn open(&self) -> io::Result<Stream> {
        match &self.0.endpoint {
            Endpoint::Unix(path) => match UnixStream::connect(path).await {
                Ok(stream) => Ok(Stream::Unix(stream)),
                Err(_) if path.metadata().is_ok_and(|m| !m.file_type().is_socket()) => {
                    Err(io::Error::new(io::ErrorKind::InvalidInput, "the path is not a socket"))
                }
                Err(error) => Err(error),
            },
            Endpoint::Tcp { host, port } => connect_tcp(host, *port).await.map(Stream::Tcp),
            Endpoint::Tls { host, port, files } => {
                let config = self.0.tls.get_or_init(|| files.load()).clone();
                let config = config.map_err(io::Error::other)?;
                let name = ServerName::try_from(host.clone())
                    .map_err(|_| io::Error::other(TlsError::InvalidHost(host.clone())))?;
                self.0.last_tls_error.take();
                let stream = connect_tcp(host, *port).await?;
                let stream = TlsConnector::from(config).connect(name, stream).await?;
                Ok(Stream::Tls(Box::new(ErrorRecordingStream::new(
                    stream,
                    self.0.last_tls_error.clone(),
                ))))
            }
            Endpoint::Ssh(_) => Err(io::Error::other("SSH endpoints cannot be opened directly")),
        }
    }
}

async fn connect_tcp(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    // An idle Swarm gets few requests, so rely on TCP keepalive to detect a dead connection.
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(&stream, Duration::from_secs(1))?;
    sockopt::set_tcp_keepcnt(&stream, 3)?;
    Ok(stream)
}

impl tower_service::Service<hyper::Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Stream>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: hyper::Uri) -> Self::Future {
        Box::pin(self.clone().dial())
    }
}

/// An open connection over any transport.
#[derive(Debug)]
pub enum Stream {
    /// A local socket.
    Unix(UnixStream),
    /// Plain TCP.
    Tcp(TcpStream),
    /// TCP with TLS.
    Tls(Box<ErrorRecordingStream>),
    /// The stdin and stdout of an ssh process.
    Process(Box<Process>),
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Unix(s) => Pin::new(s).poll_read(cx, buf),
            Self::Tcp(s) => Pin::new(s).poll_read(cx, buf),
            Self::Tls(s) => s.poll_read(cx, buf),
            Self::Process(p) => Pin::new(&mut p.stdout).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Unix(s) => Pin::new(s).poll_write(cx, buf),
            Self::Tcp(s) => Pin::new(s).poll_write(cx, buf),
            Self::Tls(s) => Pin::new(&mut s.stream).poll_write(cx, buf),
            Self::Process(p) => match &mut p.stdin {
                Some(stdin) => Pin::new(stdin).poll_write(cx, buf),
                None => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
            },
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Unix(s) => Pin::new(s).poll_flush(cx),
            Self::Tcp(s) => Pin::new(s).poll_flush(cx),
            Self::Tls(s) => Pin::new(&mut s.stream).poll_flush(cx),
            // A pipe has no buffer to flush.
            Self::Process(_) => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Unix(s) => Pin::new(s).poll_shutdown(cx),
            Self::Tcp(s) => Pin::new(s).poll_shutdown(cx),
            Self::Tls(s) => Pin::new(&mut s.stream).poll_shutdown(cx),
            Self::Process(p) => {
                p.stdin = None;
                Poll::Ready(Ok(()))
            }
        }
    }
}
