//! Finds the configured cluster whose `read_only` and `production` also cover an endpoint that was
//! selected in another way, such as with `-H`.

use std::fmt;

use super::{ClusterTarget, Endpoint};

const SSH_PORT: u16 = 22;

/// The protections of a configured cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protection {
    /// The name of the cluster in the config file.
    pub cluster: String,
    pub read_only: bool,
    pub production: bool,
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let marks = match (self.read_only, self.production) {
            (true, true) => "read-only and as production",
            (true, false) => "read-only",
            (false, _) => "production",
        };
        write!(f, "the config file marks this cluster ({}) as {marks}", self.cluster)
    }
}

impl ClusterTarget {
    /// Records the protections that this target lacks, but that one of the `configured` clusters
    /// has for the same engine.
    pub(super) fn find_protection(&mut self, configured: &[Self]) {
        let shares_engine = |other: &&Self| {
            self.endpoints.iter().any(|own| other.endpoints.iter().any(|e| is_same_engine(own, e)))
        };
        let adds_protection = |other: &&Self| {
            other.read_only && !self.read_only || other.production && !self.production
        };
        let matches =
            Vec::from_iter(configured.iter().filter(shares_engine).filter(adds_protection));

        self.protection = matches.first().map(|first| Protection {
            cluster: first.name.clone().unwrap_or_default(),
            read_only: matches.iter().any(|other| other.read_only),
            production: matches.iter().any(|other| other.production),
        });
    }

    /// Applies the configured cluster's protections. Returns a notice that names that cluster.
    pub fn adopt_protection(&mut self) -> Option<String> {
        let protection = self.protection.take()?;
        self.read_only |= protection.read_only;
        self.production |= protection.production;
        Some(format!("Note: {protection}."))
    }
}

/// Returns true if both endpoints have the same address, whoever logs in and with whatever keys.
fn is_same_engine(a: &Endpoint, b: &Endpoint) -> bool {
    use Endpoint::{Ssh, Tcp, Tls, Unix};
    match (a, b) {
        (Unix(a), Unix(b)) => {
            // `/var/run` is usually a link to `/run`.
            a == b || a.canonicalize().is_ok_and(|a| b.canonicalize().is_ok_and(|b| a == b))
        }
        (
            Tcp { host, port } | Tls { host, port, .. },
            Tcp { host: other_host, port: other_port }
            | Tls { host: other_host, port: other_port, .. },
        ) => host.eq_ignore_ascii_case(other_host) && port == other_port,
        (Ssh(a), Ssh(b)) => {
            a.host.eq_ignore_ascii_case(&b.host)
                && a.port.unwrap_or(SSH_PORT) == b.port.unwrap_or(SSH_PORT)
                && a.socket == b.socket
        }
        _ => false,
    }
}
