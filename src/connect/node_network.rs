//! Opens TCP connections in the network namespace of an engine's node.

use std::{io, net::SocketAddr, process::Stdio};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
    process::Command,
};

use super::Connector;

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
    /// that its parent, which the engine started, shares the namespace. The files in `/proc/PID/net`
    /// identify a namespace by their inodes, and unlike `/proc/PID/ns` need no privileges.
    pub async fn shares_network_with(&self, container: &str, pid: u64) -> bool {
        if container.is_empty() || !container.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return false;
        }
        let script = format!(
            "grep -q {container} /proc/{pid}/cgroup && \
             parent=$(sed -n 's/^PPid:[^0-9]*//p' /proc/{pid}/status) && \
             [ /proc/$parent/net/dev -ef /proc/self/net/dev ] && echo same"
        );
        let output = match self.run(&script).await {
            Some(output) => output.unwrap_or_default().into_bytes(),
            None => {
                let mut shell = Command::new("sh");
                shell.args(["-c", &script]).stdin(Stdio::null()).kill_on_drop(true);
                shell.output().await.map(|output| output.stdout).unwrap_or_default()
            }
        };
        output.ends_with(b"same\n")
    }

    /// Connects to `address` from the SSH host, or from this machine if the endpoint doesn't use SSH.
    ///
    /// # Errors
    /// Fails if the connection is refused or sshd doesn't allow forwarding.
    pub async fn open_tunnel(&self, address: SocketAddr) -> io::Result<Tunnel> {
        if let Some(ssh) = self.ssh() {
            return super::ssh_tunnel::open(&ssh.control_socket().await?, address).await;
        }
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (reader, writer) = stream.into_split();
        Ok(Tunnel { reader: Box::new(reader), writer: Box::new(writer), lifeline: None })
    }
}
