//! Explains why an engine can't load its Swarm certificate.

/// What is wrong with a node's Swarm certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateFault {
    /// The node's clock is earlier than the start of the certificate's validity.
    NotYetValid,
    /// The node's clock is later than the end of the certificate's validity.
    Expired,
    /// The engine does not report which. It calls both cases "expired".
    Unknown,
}

impl CertificateFault {
    /// Classifies the error in `/info` (swarmkit `ca/certificates.go`, Go `crypto/x509`).
    pub(super) fn from_message(message: &str) -> Self {
        if message.contains("not valid before") || message.contains(" is before ") {
            Self::NotYetValid
        } else if message.contains("not valid after") || message.contains(" is after ") {
            Self::Expired
        } else {
            Self::Unknown
        }
    }

    pub fn summary(self) -> &'static str {
        match self {
            Self::NotYetValid => {
                "the node's clock is behind, so its Swarm certificate is not valid yet"
            }
            Self::Expired => "the Swarm's certificates have expired",
            Self::Unknown => "the engine can't use its Swarm certificate",
        }
    }

    /// Returns the next step. Leaving the Swarm is never suggested without its consequence.
    pub fn advice(self) -> &'static str {
        match self {
            Self::NotYetValid => "Correct the clock (NTP), then restart Docker on that node.",
            Self::Expired => {
                "Check the node's clock first. If it is right, the node must rejoin. On the only \
                 manager, leaving deletes all services, secrets and configs, so first stop Docker \
                 and copy /var/lib/docker/swarm. See 'skep help certificate'."
            }
            Self::Unknown => {
                "Check the node's clock and the error in 'docker info'. Leaving the Swarm on the \
                 only manager deletes all services, secrets and configs. See 'skep help \
                 certificate'."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CertificateFault::{self, Expired, NotYetValid, Unknown};

    #[test]
    fn certificate_that_is_not_valid_yet_is_not_called_expired() {
        let both = "x509: certificate has expired or is not yet valid";
        for (message, expected) in [
            (
                format!("certificate (1 - n1) not valid before Sun, 27 Dec 2026: {both}"),
                NotYetValid,
            ),
            (format!("certificate (1 - n1) not valid after Sun, 27 Dec 2026: {both}"), Expired),
            (format!("{both}: current time 2026-01-01 is before 2026-12-27"), NotYetValid),
            (format!("{both}: current time 2027-12-27 is after 2026-12-27"), Expired),
            (both.to_owned(), Unknown),
            ("x509: certificate signed by unknown authority".to_owned(), Unknown),
        ] {
            assert_eq!(CertificateFault::from_message(&message), expected, "{message}");
        }
    }
}
