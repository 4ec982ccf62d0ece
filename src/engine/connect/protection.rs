//! Applies the `read_only` and `production` of a configured cluster to a target that was selected in
//! another way, such as with `-H`.

use super::{ClusterTarget, Endpoint};

const SSH_PORT: u16 = 22;

impl ClusterTarget {
    /// Returns true if this cluster has a protection that `other` lacks.
    pub fn is_stricter_than(&self, other: &Self) -> bool {
        self.read_only && !other.read_only || self.production && !other.production
    }

    /// Takes over the protections of `configured`, which is the same Swarm.
    pub fn adopt_protection(&mut self, configured: &Self) {
        if configured.is_stricter_than(self) {
            self.read_only |= configured.read_only;
            self.production |= configured.production;
            self.protected_as.clone_from(&configured.name);
        }
    }

    /// Takes over the protections of each of the `configured` clusters that shares an endpoint.
    pub(super) fn adopt_protections_by_address(&mut self, configured: &[Self]) {
        for other in configured {
            if self.shared_endpoint(other).is_some() {
                self.adopt_protection(other);
            }
        }
    }

    /// Returns an endpoint of this cluster whose address `other` has too.
    pub fn shared_endpoint(&self, other: &Self) -> Option<&Endpoint> {
        let is_shared = |own: &&Endpoint| other.endpoints.iter().any(|e| is_same_engine(own, e));
        self.endpoints.iter().find(is_shared)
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
