//! The transports that carry requests to an engine.

use std::fmt;

/// The transport used to reach an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// A Unix socket on this machine.
    Local,
    /// SSH, before the route to the remote socket has been detected.
    Ssh,
    /// SSH with the engine's socket forwarded by sshd.
    SshSocket,
    /// SSH running `docker system dial-stdio` on the remote host.
    SshStdio,
    /// SSH to a temporary helper, which the manager reaches over an overlay network.
    ViaSwarm,
    /// TCP with TLS.
    Tls,
    /// TLS without verification of the server's certificate.
    TlsUnverified,
    /// Unencrypted TCP to a loopback address.
    TcpLocal,
    /// Unencrypted TCP to another host. Anyone on the network path can read or modify the traffic.
    TcpPlain,
}

impl Transport {
    /// Returns true if the transport protects against eavesdropping and impersonation.
    pub fn is_secure(self) -> bool {
        !matches!(self, Self::TlsUnverified | Self::TcpPlain)
    }

    fn label(self) -> &'static str {
        match self {
            Self::Local => "local socket",
            Self::Ssh => "ssh",
            Self::SshSocket => "ssh, forwarded socket",
            Self::SshStdio => "ssh, dial-stdio",
            Self::ViaSwarm => "through the Swarm",
            Self::Tls => "TLS",
            Self::TlsUnverified => "TLS, not verified",
            Self::TcpLocal => "plain tcp",
            Self::TcpPlain => "plain tcp, readable by anyone in transit",
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.label())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insecure_transport_labels_include_a_warning() {
        for (transport, warning) in [
            (Transport::TlsUnverified, Some("not verified")),
            (Transport::TcpPlain, Some("readable by anyone")),
            (Transport::TcpLocal, None),
            (Transport::SshStdio, None),
            (Transport::Tls, None),
        ] {
            assert_eq!(transport.is_secure(), warning.is_none(), "{transport}");
            assert!(
                warning.is_none_or(|words| transport.to_string().contains(words)),
                "{transport}"
            );
        }
    }
}
