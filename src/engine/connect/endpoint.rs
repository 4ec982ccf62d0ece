//! Parses and formats engine addresses.

use std::{fmt, path::PathBuf, str::FromStr};

use skep_base::text::{is_valid_host, is_valid_user};

use super::tls::TlsFiles;

/// The socket that dockerd listens on by default.
pub(super) const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// The default host, matching the Docker CLI.
const DEFAULT_HOST: &str = "localhost";
/// The default port. The Docker CLI uses it even when TLS is enabled.
const DEFAULT_PORT: u16 = 2375;
/// The default port for `https://`, which the Docker CLI doesn't support, and for an empty endpoint
/// with TLS.
const TLS_PORT: u16 = 2376;

/// An engine's address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Endpoint {
    /// A local socket.
    Unix(PathBuf),
    /// Plain TCP: no encryption, no authentication.
    Tcp {
        /// Hostname or IP address.
        host: String,
        port: u16,
    },
    /// TCP with TLS.
    Tls {
        /// Hostname or IP address.
        host: String,
        port: u16,
        files: TlsFiles,
    },
    /// SSH, using the system's `ssh` program.
    Ssh(SshTarget),
}

/// The destination of an `ssh://` endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SshTarget {
    /// The login user. If `None`, ssh uses its own default.
    pub user: Option<String>,
    /// A hostname, an IP address or a `Host` alias from the SSH config.
    pub host: String,
    /// The SSH port. If `None`, ssh uses its own default.
    pub port: Option<u16>,
    /// The path of the engine's socket on the remote host, if it isn't the default.
    pub socket: Option<String>,
    /// Whether the remote `docker` runs with `sudo -n`.
    pub sudo: bool,
}

impl SshTarget {
    /// Returns the arguments that name this host to ssh. They end with `--` and the host.
    pub(super) fn ssh_args(&self) -> Vec<String> {
        let mut args = Vec::new();
        if let Some(user) = &self.user {
            args.extend(["-l".into(), user.clone()]);
        }
        if let Some(port) = self.port {
            args.extend(["-p".into(), port.to_string()]);
        }
        args.extend(["--".into(), self.host.clone()]);
        args
    }

    /// Returns `[USER@]HOST[:PORT]`, as `ssh -J` takes it.
    pub(super) fn authority(&self) -> String {
        let user = self.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        format!("{user}{}{port}", Bracketed(&self.host))
    }
}

/// An error from parsing an endpoint.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum EndpointError {
    /// The text is not in a format that the Docker CLI accepts.
    #[error(
        "'{0}' is not a valid endpoint. Use unix:///path/to/docker.sock, tcp://host:port, \
         host:port or ssh://user@host"
    )]
    Malformed(String),
    /// An `fd://` address, which refers to a socket that systemd passes to dockerd.
    #[error("'{0}': only dockerd can use fd://. Use the socket it listens on, as unix:///path")]
    FileDescriptor(String),
    /// A TCP address with a path prefix.
    #[error("'{0}': a path after the port is not supported. Use tcp://host:port")]
    PathPrefix(String),
    /// A Windows named pipe.
    #[error("'{0}': named pipes are not supported; use unix://, tcp:// or ssh://")]
    NamedPipe(String),
    /// The port is not a number from 1 to 65535.
    #[error(
        "'{0}': the port must be a number from 1 to 65535. Put IPv6 addresses in brackets, as in \
         tcp://[::1]:2375"
    )]
    Port(String),
    /// The address contains a password.
    #[error(
        "'{0}': an endpoint cannot contain a password. Use ssh:// with a key, or let ssh prompt \
         for it"
    )]
    Password(String),
    /// The SSH user or host contains characters that a shell could interpret.
    #[error(
        "'{0}': an ssh user or host may contain only letters, digits and . _ - + @ : % (for other \
         names, add an alias to ~/.ssh/config)"
    )]
    InvalidUserOrHost(String),
    /// The socket path contains characters that ssh or the remote shell could interpret.
    #[error("'{0}': the socket path may contain only letters, digits and . _ - + @ /")]
    Path(String),
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        Self::parse(text, None)
    }
}

impl Endpoint {
    /// Parses an endpoint in any format that the Docker CLI accepts (docker/cli `opts/hosts.go`).
    ///
    /// An empty string means the default socket, a bare path is a Unix socket, and anything else
    /// without a scheme is TCP. TCP endpoints use TLS if `tls` is set.
    ///
    /// # Errors
    /// Fails if the endpoint is malformed or unsupported.
    pub fn parse(text: &str, tls: Option<&TlsFiles>) -> Result<Self, EndpointError> {
        let text = text.trim();
        if let Some(redacted) = redact_password(text) {
            return Err(EndpointError::Password(redacted));
        }
        let is_path = text.starts_with('/') || text.starts_with("./");
        let (scheme, rest) = match text.split_once("://") {
            Some(split) => split,
            None if text.is_empty() && tls.is_none() => ("unix", ""),
            None if is_path => ("unix", text),
            None => ("tcp", text),
        };
        let malformed = || EndpointError::Malformed(text.into());
        match scheme {
            _ if rest.contains("://") => Err(malformed()),
            "unix" if rest.is_empty() => Ok(Self::default_socket()),
            "unix" => Ok(Self::Unix(rest.into())),
            "tcp" | "http" | "https" => {
                let (host, port) = tcp_address(rest, text)?;
                let files = tls.cloned().or_else(|| (scheme == "https").then(TlsFiles::system));
                let secure = scheme == "https" || text.is_empty();
                let port = port.unwrap_or(if secure { TLS_PORT } else { DEFAULT_PORT });
                Ok(match files {
                    Some(files) => Self::Tls { host, port, files },
                    None => Self::Tcp { host, port },
                })
            }
            "ssh" => ssh_target(rest, text).map(Self::Ssh),
            "npipe" => Err(EndpointError::NamedPipe(text.into())),
            "fd" => Err(EndpointError::FileDescriptor(text.into())),
            _ => Err(malformed()),
        }
    }

    /// Returns the endpoint of the local engine's default socket.
    pub fn default_socket() -> Self {
        Self::Unix(DEFAULT_SOCKET.into())
    }

    pub(super) fn ssh_target(&self) -> Option<SshTarget> {
        if let Self::Ssh(target) = self { Some(target.clone()) } else { None }
    }

    /// Applies the `sudo` setting, which affects only SSH.
    #[must_use]
    pub fn with_sudo(&self, sudo: Option<bool>) -> Self {
        let with_sudo = |target| Self::Ssh(SshTarget { sudo: sudo == Some(true), ..target });
        self.ssh_target().map_or_else(|| self.clone(), with_sudo)
    }

    /// Returns true if the endpoint uses unencrypted TCP to another host.
    pub fn is_unencrypted_remote(&self) -> bool {
        matches!(self, Self::Tcp { host, .. } if !is_loopback(host))
    }

    /// Returns a similar endpoint on `host` to suggest to the user, or `None` if `host` is invalid.
    pub fn on_host(&self, host: &str) -> Option<Self> {
        let host = Some(host).filter(|h| is_valid_host(h))?.to_owned();
        Some(match self {
            Self::Unix(_) => {
                Self::Ssh(SshTarget { user: None, host, port: None, socket: None, sudo: false })
            }
            Self::Tcp { port, .. } => Self::Tcp { host, port: *port },
            Self::Tls { port, files, .. } => Self::Tls { host, port: *port, files: files.clone() },
            Self::Ssh(target) => Self::Ssh(SshTarget { host, socket: None, ..target.clone() }),
        })
    }
}

/// Returns `text` with its credentials redacted, or `None` if it has no password. A password can
/// contain any character, so everything between the scheme and the last `@` is removed.
fn redact_password(text: &str) -> Option<String> {
    let is_scheme = |index: &usize| text[..*index].chars().all(|c| c.is_ascii_alphanumeric());
    let (scheme, rest) =
        text.split_at(text.find("://").filter(is_scheme).map_or(0, |index| index + 3));
    let host = rest.rsplit_once('@')?.1;
    let authority = rest.split('/').next().unwrap_or(rest);
    let has_password = match authority.rsplit_once('@') {
        Some((user, _)) => user.contains(':'),
        // The `@` may be part of a socket path, which follows either a valid host or no host.
        None => authority.contains(':') && host_and_port(authority, "").is_err(),
    };
    has_password.then(|| format!("{scheme}…@{host}"))
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Parses `[host][:port][/]`. As in the Docker CLI, both the host and the port are optional.
fn tcp_address(rest: &str, text: &str) -> Result<(String, Option<u16>), EndpointError> {
    let address = rest.trim_end_matches('/');
    if address.contains('/') {
        return Err(EndpointError::PathPrefix(text.into()));
    }
    let address = address.strip_suffix(':').filter(|a| !a.ends_with(':')).unwrap_or(address);
    match address.strip_prefix(':') {
        _ if address.is_empty() => Ok((DEFAULT_HOST.into(), None)),
        Some(port) if !port.contains(':') => host_and_port(&format!("{DEFAULT_HOST}:{port}"), text),
        _ => host_and_port(address, text),
    }
}

/// Parses `[user@]host[:port][/path]`, rejecting anything that ssh could mistake for an option.
fn ssh_target(rest: &str, text: &str) -> Result<SshTarget, EndpointError> {
    let (authority, socket) = match rest.find('/') {
        Some(index) => (&rest[..index], Some(&rest[index..]).filter(|p| *p != "/")),
        None => (rest, None),
    };
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-+@/".contains(c);
    if socket.is_some_and(|path| !path.chars().all(is_allowed)) {
        return Err(EndpointError::Path(text.into()));
    }
    let (user, address) = match authority.rsplit_once('@') {
        Some((user, address)) => (Some(user), address),
        None => (None, authority),
    };
    let (host, port) = host_and_port(address, text)?;
    if !is_valid_host(&host) || user.is_some_and(|user| !is_valid_user(user)) {
        return Err(EndpointError::InvalidUserOrHost(text.into()));
    }
    let user = user.map(str::to_owned);
    let socket = socket.map(str::to_owned);
    Ok(SshTarget { user, host, port, socket, sudo: false })
}

/// Parses `host`, `host:port`, `[::1]` or `[::1]:port`. Rejects the ambiguous `::1:2375`.
fn host_and_port(part: &str, text: &str) -> Result<(String, Option<u16>), EndpointError> {
    let (host, port) = match part.strip_prefix('[') {
        Some(inner) => {
            let (host, rest) =
                inner.split_once(']').ok_or_else(|| EndpointError::Malformed(text.into()))?;
            match rest.strip_prefix(':') {
                Some(port) => (host, Some(port)),
                None if rest.is_empty() => (host, None),
                None => return Err(EndpointError::Malformed(text.into())),
            }
        }
        None if part.matches(':').count() > 1 => return Err(EndpointError::Port(text.into())),
        None => match part.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (part, None),
        },
    };
    let is_forbidden = |c: char| c.is_whitespace() || c.is_control() || "[]@/?#\\".contains(c);
    // The `%` before the zone of a link-local address is URL-encoded.
    let host = host.replace("%25", "%");
    if host.is_empty() || host.contains(is_forbidden) {
        return Err(EndpointError::Malformed(text.into()));
    }
    let parse_port = |p: &str| p.parse().ok().filter(|p| *p != 0);
    let port = match port {
        None => None,
        Some(p) => Some(parse_port(p).ok_or_else(|| EndpointError::Port(text.into()))?),
    };
    Ok((host, port))
}

struct Bracketed<'h>(&'h str);

impl fmt::Display for Bracketed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.contains(':') { write!(f, "[{}]", self.0) } else { f.write_str(self.0) }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp { host, port } | Self::Tls { host, port, .. } => {
                write!(f, "tcp://{}:{port}", Bracketed(host))
            }
            Self::Ssh(target) => {
                write!(f, "ssh://{}", target.authority())?;
                f.write_str(target.socket.as_deref().unwrap_or(""))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_docker_host_formats_and_rejects_invalid_ones() {
        for (text, expected) in [
            ("unix:///var/run/docker.sock", "unix:///var/run/docker.sock"),
            ("", "unix:///var/run/docker.sock"),
            ("unix://", "unix:///var/run/docker.sock"),
            ("unix://here/docker.sock", "unix://here/docker.sock"),
            ("/run/docker.sock", "unix:///run/docker.sock"),
            ("./docker.sock", "unix://./docker.sock"),
            ("manager-1", "tcp://manager-1:2375"),
            ("10.0.0.7:2376", "tcp://10.0.0.7:2376"),
            (":4243", "tcp://localhost:4243"),
            ("tcp://", "tcp://localhost:2375"),
            ("tcp://:4243", "tcp://localhost:4243"),
            ("tcp://manager-1", "tcp://manager-1:2375"),
            ("tcp://manager-1:", "tcp://manager-1:2375"),
            ("tcp://10.0.0.7:2376/", "tcp://10.0.0.7:2376"),
            (" tcp://10.0.0.7:2376\n", "tcp://10.0.0.7:2376"),
            ("tcp://[::1]:99", "tcp://[::1]:99"),
            ("tcp://[::1]", "tcp://[::1]:2375"),
            ("tcp://[::1]:", "tcp://[::1]:2375"),
            ("[fe80::1%25eth0]:2376", "tcp://[fe80::1%eth0]:2376"),
            ("https://m", "tcp://m:2376"),
            ("ssh://m", "ssh://m"),
            ("ssh://root@m/", "ssh://root@m"),
            (
                "ssh://root@[fe80::1]:2222/run/docker.sock",
                "ssh://root@[fe80::1]:2222/run/docker.sock",
            ),
        ] {
            assert_eq!(
                text.parse::<Endpoint>().map(|e| e.to_string()),
                Ok(expected.into()),
                "{text:?}"
            );
        }
        let tls = TlsFiles::system();
        for (text, expected) in [("", "tcp://localhost:2376"), ("tcp://m", "tcp://m:2375")] {
            let parsed = Endpoint::parse(text, Some(&tls)).unwrap();
            assert!(
                matches!(parsed, Endpoint::Tls { .. }) && parsed.to_string() == expected,
                "{parsed}"
            );
        }
        for text in [
            "tcp://h:0",
            "tcp://h:70000",
            "tcp://h::",
            "tcp://::",
            "tcp://a/b",
            "tcp://tcp://a",
            "tcp://::1:2375",
            "::1:2375",
            "tcp://[::1",
            "tcp://[::1]2375",
            "TCP://h",
            "a b",
            "ssh://",
            "ssh://@h",
            "ssh://-oProxyCommand=x",
            "ssh://-l@h",
            "ssh://u:secret@h",
            "ssh://m;reboot",
            "ssh://$(reboot)@m",
            "ssh://a`id`@m",
            "ssh://m|sh",
            "ssh://m&",
            "ssh://m'x",
            "ssh://m<x",
            "ssh://~@m",
            "ssh://u\\x@m",
            "ssh://h/a b",
            "ssh://h/$(x)",
            "ssh://h/a:b",
            "npipe:////./pipe/x",
            "fd://",
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn password_is_rejected_and_redacted() {
        for (text, expected) in [
            ("ssh://u:secret@h", "ssh://…@h"),
            ("ssh://u:secret/secret@h:22/run/docker.sock", "ssh://…@h:22/run/docker.sock"),
            ("tcp://u:secret@127.0.0.1:1", "tcp://…@127.0.0.1:1"),
            ("tcp://u:secret@secret@h", "tcp://…@h"),
            ("https://u:secret@h/v1", "https://…@h/v1"),
            ("u:secret@h:2375", "…@h:2375"),
            ("u:secret://secret@h", "…@h"),
            ("tcp://tcp://u:secret@h", "tcp://…@h"),
            ("unix://u:secret@h", "unix://…@h"),
            ("npipe://u:secret@h", "npipe://…@h"),
            ("other://u:secret@h", "other://…@h"),
        ] {
            let error = text.parse::<Endpoint>().unwrap_err();
            assert_eq!(error, EndpointError::Password(expected.into()), "{text}");
        }
        for text in ["unix:///run/a:b@c.sock", "ssh://u@h:22/run/a@b.sock", "ssh://[::1]:22/a@b"] {
            assert_eq!(text.parse::<Endpoint>().map(|e| e.to_string()), Ok(text.into()));
        }
    }

    #[test]
    fn on_host_suggests_similar_endpoint_for_valid_hosts_only() {
        let suggest = |text: &str| {
            let endpoint = text.parse::<Endpoint>().unwrap();
            assert_eq!(endpoint.on_host("m;reboot"), None);
            assert_eq!(endpoint.on_host("-oProxyCommand=x"), None);
            endpoint.on_host("10.0.0.1").unwrap().to_string()
        };
        assert_eq!(suggest("ssh://root@w:22/x.sock"), "ssh://root@10.0.0.1:22");
        assert_eq!(suggest("unix:///x.sock"), "ssh://10.0.0.1");
        assert_eq!(suggest("tcp://w:99"), "tcp://10.0.0.1:99");
    }
}
