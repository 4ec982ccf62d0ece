//! Opens TCP connections in the network namespace of an engine's node.

use std::{io, net::SocketAddr, process::Stdio, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
    process::Command,
};

use super::{Connector, Endpoint};

/// The timeout for a command on this machine.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(30);

/// A TCP connection that starts on a node.
pub struct Tunnel {
    pub reader: Box<dyn AsyncRead + Send + Unpin>,
    /// Shutting this down half-closes the connection.
    pub writer: Box<dyn AsyncWrite + Send + Unpin>,
    /// ssh closes the connection when this socket closes.
    pub lifeline: Option<UnixStream>,
}

impl Connector {
    /// Returns true if [`Self::open_tunnel`] provably connects from the network namespace of the
    /// engine that runs `container` as the process `pid`.
    ///
    /// Access to an engine's socket proves nothing, because the socket may be forwarded or mounted
    /// from elsewhere. This checks that the process is visible and belongs to the container, and
    /// that its parent, which the engine started, shares the namespace. The files in
    /// `/proc/PID/net` identify a namespace by their inodes, and unlike `/proc/PID/ns`
    /// need no privileges.
    pub async fn shares_network_with(&self, container: &str, pid: u64) -> bool {
        if container.is_empty() || !container.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return false;
        }
        let script = format!(
            "grep -q {container} /proc/{pid}/cgroup && \
             parent=$(sed -n 's/^PPid:[^0-9]*//p' /proc/{pid}/status) && \
             [ /proc/$parent/net/dev -ef /proc/self/net/dev ] && echo same"
        );
        self.run_sh(&script).await.is_ok_and(|output| output.ends_with("same\n"))
    }

    /// Runs a shell command on the SSH host, or on this machine for a local socket.
    ///
    /// # Errors
    /// Returns the reason that the command could not run.
    pub async fn run_on_host(&self, command: &str) -> Result<String, String> {
        match self.endpoint() {
            Endpoint::Ssh(_) | Endpoint::Unix(_) => self.run_sh(command).await,
            _ => Err("this needs SSH access to the node".into()),
        }
    }

    async fn run_sh(&self, command: &str) -> Result<String, String> {
        if let Some(result) = self.run(command).await {
            return result.map_err(|error| error.to_string());
        }
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).stdin(Stdio::null()).kill_on_drop(true);
        let output = tokio::time::timeout(super::read_timeout(LOCAL_TIMEOUT), shell.output()).await;
        let output = output.map_err(|_| "the command timed out")?;
        let output = output.map_err(|error| format!("can't start sh: {error}"))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Connects to `address` from the SSH host, or from this machine if the endpoint
    /// doesn't use SSH.
    ///
    /// # Errors
    /// Fails if the connection is refused or sshd doesn't allow forwarding.
    pub async fn open_tunnel(&self, address: SocketAddr) -> io::Result<Tunnel> {
        if let Some(ssh) = self.host_ssh().await {
            return super::ssh::tunnel::open(&ssh?.master().await?.control_socket(), address).await;
        }
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (reader, writer) = stream.into_split();
        Ok(Tunnel { reader: Box::new(reader), writer: Box::new(writer), lifeline: None })
    }
}
