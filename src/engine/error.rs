//! Engine errors. Each message is one line that states what failed, quotes the engine's reason and
//! suggests a fix.

use std::time::Duration;

use crate::{
    cluster::Answering,
    text::{brief, quote},
};

pub type Result<T> = std::result::Result<T, EngineError>;

/// An error from a request to a Docker Engine.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum EngineError {
    /// The socket file does not exist.
    #[error(
        "{endpoint}: no such socket. Check that dockerd is running, or choose another host with -H"
    )]
    NoSocket { endpoint: String },
    /// The user is not allowed to open the socket.
    #[error("{endpoint}: permission denied. Join the 'docker' group (newgrp docker) or use sudo")]
    Permission { endpoint: String },
    /// Nothing is listening at the endpoint.
    #[error("{endpoint}: connection refused. Check that dockerd is running")]
    Refused { endpoint: String },
    /// Connecting failed for another reason.
    #[error("{endpoint}: can't connect: {why}. Check the address and the network")]
    Unreachable { endpoint: String, why: String },
    /// The SSH connection failed.
    #[error("{endpoint}: {said}")]
    Ssh { endpoint: String, said: String },
    /// The engine on a node is not accessible.
    #[error("{said}")]
    OutOfReach { said: String },
    /// The TLS connection failed.
    #[error("{endpoint}: TLS: {said}")]
    Tls { endpoint: String, said: String },
    /// The connection was lost during a request.
    #[error("{endpoint}: connection lost: {why}")]
    Broken { endpoint: String, why: String },
    /// The peer closed the connection before the first request.
    #[error("{endpoint}: connection lost: closed by the peer before any request was sent")]
    Unasked { endpoint: String },
    /// The request timed out.
    #[error("{endpoint}: no response to {what} within {}. The engine may be hung or the network down", crate::text::span(*.after))]
    Timeout { endpoint: String, what: String, after: Duration },
    /// The response did not come from a Docker Engine.
    #[error("{endpoint}: this is not a Docker Engine: {why}")]
    Garbage { endpoint: String, why: String },
    /// The engine is not part of a Swarm.
    #[error(
        "{endpoint}: this engine is not part of a Swarm. Run 'docker swarm init' on it, or point skep at a manager with -H ({said})"
    )]
    NotSwarm { endpoint: String, said: String },
    /// The engine was in a Swarm until recently. Engines also report this during a restart.
    #[error("{endpoint}: the engine is stopping, starting, or has left the Swarm ({said})")]
    LeftSwarm { endpoint: String, said: String },
    /// A load balancer or proxy alternates between engines of different Swarms.
    #[error(
        "{endpoint}: this address leads to two different Swarms, {one} and {other}. Pass the address of a manager with -H"
    )]
    TwoSwarms { endpoint: String, one: String, other: String },
    /// The node is a worker.
    #[error("{endpoint}: this node is a worker and can't see the Swarm. Point skep at a manager: {}", managers_line(.managers, .offer))]
    Worker { endpoint: String, managers: Vec<String>, offer: Vec<String> },
    /// The Swarm is autolocked.
    #[error("{endpoint}: the Swarm is locked. Run 'docker swarm unlock' on that node ({said})")]
    Locked { endpoint: String, said: String },
    /// The node's Swarm certificates have expired.
    #[error(
        "{endpoint}: the Swarm's certificates have expired. Leave the Swarm and join again ({said})"
    )]
    CertsExpired { endpoint: String, said: String },
    /// The manager can't reach a majority of the managers.
    #[error(
        "{endpoint}: no quorum: {}. If the other managers have a leader, this one is cut off. Otherwise, bring managers back online",
        .said.trim_end_matches('.')
    )]
    NoQuorum {
        endpoint: String,
        said: String,
        /// The state of the managers, if it was queried.
        told: Option<Box<Answering>>,
    },
    /// The engine supports only older API versions.
    #[error(
        "{endpoint}: engine too old: it supports API {theirs}, but skep needs {ours} (Docker 20.10) or newer"
    )]
    TooOld { endpoint: String, theirs: String, ours: &'static str },
    /// The engine supports only newer API versions.
    #[error(
        "{endpoint}: engine too new: it requires API {theirs} or newer, but skep supports up to {ours}. Update skep"
    )]
    TooNew { endpoint: String, theirs: String, ours: &'static str },
    /// The service changed since it was read.
    #[error("update out of sequence: the object has changed since it was read")]
    OutOfSequence,
    /// The object does not exist.
    #[error("{said}")]
    NotFound { said: String },
    /// skep failed while processing the response, which is a bug.
    #[error(
        "{endpoint}: failed to process the response ({why}). This is a bug in skep. Please report it, and see the log file for details"
    )]
    Internal { endpoint: String, why: String },
    /// A socket proxy or an authorization plugin blocks this request.
    #[error("{endpoint} denied {what} ({said}): blocked by a proxy or an authorization plugin")]
    Forbidden { endpoint: String, what: String, said: String },
    /// A proxy or an authorization plugin blocks every request of the initial probe.
    #[error("{endpoint} denied every request ({said}): {}", refuses_all(.said))]
    RefusesAll { endpoint: String, said: String },
    /// A response below status 500 that did not come from the engine, such as a proxy's redirect.
    #[error("{endpoint}: the response to {what} came from a proxy, not the engine: {said}")]
    Elsewhere { endpoint: String, what: String, said: String },
    /// The response is larger than any real Swarm would produce.
    #[error("{endpoint}: the response to {what} is too large ({has})")]
    TooLarge { endpoint: String, what: String, has: String },
    /// Any other error response, with the engine's message.
    #[error("{}the engine returned {status}: {said}", asked(.what))]
    Refusal { what: String, status: u16, said: String },
    /// A log stream ended with an error message from the engine.
    #[error("{said}")]
    LogBroke { said: String },
    /// The request was blocked because the connection is read-only.
    #[error("read-only: {method} {path} was not sent")]
    ReadOnly { method: String, path: String },
}

/// Returns a message prefix that names a read request. Writes need none, because their errors are
/// shown next to the action.
fn asked(what: &str) -> String {
    if what.starts_with("GET ") { format!("{what}: ") } else { String::new() }
}

fn managers_line(managers: &[String], offer: &[String]) -> String {
    if managers.is_empty() {
        return "none reported".into();
    }
    let flags: String = offer.iter().map(|endpoint| format!(" -H {}", quote(endpoint))).collect();
    if flags.is_empty() {
        return managers.join(", ");
    }
    format!("{}; try: skep{flags}", managers.join(", "))
}

/// Returns a hint for an endpoint that denies every request.
fn refuses_all(said: &str) -> &'static str {
    if said.starts_with("401") || said.starts_with("407") {
        "a proxy requires a login, and skep has no credentials. Allow skep's reads in the proxy, or pass the engine's own address with -H"
    } else {
        "blocked by a proxy or an authorization plugin. Allow skep's reads there, or pass the engine's own address with -H"
    }
}

impl EngineError {
    /// Returns true if the problem is with the connection or the manager, so that reconnecting may
    /// help. Other errors affect only one request.
    pub fn is_connection(&self) -> bool {
        !matches!(
            self,
            Self::OutOfSequence
                | Self::NotFound { .. }
                | Self::Forbidden { .. }
                | Self::Elsewhere { .. }
                | Self::TooLarge { .. }
                | Self::Refusal { .. }
                | Self::LogBroke { .. }
                | Self::ReadOnly { .. }
        )
    }

    /// Returns true if a write that failed with this error may still have been applied.
    ///
    /// This holds for anything but a definite rejection, because a proxy, or a manager that
    /// forwards the write to the leader, may lose the response.
    pub fn leaves_unknown(&self) -> bool {
        match self {
            Self::Broken { .. }
            | Self::Unasked { .. }
            | Self::Timeout { .. }
            | Self::NoQuorum { .. }
            | Self::Garbage { .. }
            | Self::TooLarge { .. }
            | Self::Elsewhere { .. }
            | Self::Internal { .. } => true,
            // The connection may have failed after the request was sent.
            Self::Tls { .. } => true,
            // With 408 or 429, a proxy may have given up while forwarding the request, or may have
            // forwarded it twice.
            Self::Refusal { status, said, .. } => match status {
                408 | 429 => true,
                // Status 0 means that the request was never sent.
                0 | 400..500 => false,
                _ => !is_clear_refusal(said),
            },
            // The request was rejected or never sent. There is no wildcard, so that a new variant
            // must be classified explicitly.
            Self::NoSocket { .. }
            | Self::Permission { .. }
            | Self::Refused { .. }
            | Self::Unreachable { .. }
            | Self::Ssh { .. }
            | Self::OutOfReach { .. }
            | Self::NotSwarm { .. }
            | Self::LeftSwarm { .. }
            | Self::TwoSwarms { .. }
            | Self::Worker { .. }
            | Self::Locked { .. }
            | Self::CertsExpired { .. }
            | Self::TooOld { .. }
            | Self::TooNew { .. }
            | Self::NotFound { .. }
            | Self::Forbidden { .. }
            | Self::RefusesAll { .. }
            | Self::LogBroke { .. }
            | Self::ReadOnly { .. }
            | Self::OutOfSequence => false,
        }
    }

    /// Returns true if the peer closed the connection before the first request.
    pub fn is_unasked(&self) -> bool {
        matches!(self, Self::Unasked { .. })
    }

    /// Returns true if the engine reported that no object has this ID or name. The leading space
    /// excludes a gateway's 404, which would mention the ID only as part of a path.
    pub fn misses(&self, id: &str) -> bool {
        matches!(self, Self::NotFound { said } if said.contains(&format!(" {id}")))
    }

    /// Returns true if the engine reported that a container or exec instance does not exist (moby
    /// `daemon/errors.go`).
    pub fn misses_container(&self) -> bool {
        let words = ["No such container", "No such exec instance"];
        matches!(self, Self::NotFound { said } if words.iter().any(|words| said.contains(words)))
    }

    /// Returns true if the request timed out.
    pub fn is_timeout(&self) -> bool {
        matches!(self, Self::Timeout { .. })
    }

    /// Returns true if this request was denied, although others may be allowed.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Forbidden { .. })
    }

    /// Reinterprets the error for an engine that is known to have been a manager.
    #[must_use]
    pub fn of_manager(self) -> Self {
        match self {
            Self::NotSwarm { endpoint, said } => Self::LeftSwarm { endpoint, said },
            other => other,
        }
    }

    /// Returns true if the error makes only one resource list unavailable, because that list is
    /// forbidden or too large.
    pub fn costs_a_part(&self) -> bool {
        self.is_forbidden() || matches!(self, Self::TooLarge { .. })
    }

    /// Returns a short form of the error, such as `GET /nodes is denied (403 Forbidden)`.
    pub fn brief(&self) -> String {
        match self {
            Self::Forbidden { what, said, .. } => format!("{what} is denied ({said})"),
            Self::Timeout { endpoint, what, after } => {
                format!("{endpoint}: no response to {what} within {}", crate::text::span(*after))
            }
            Self::TooLarge { what, has, .. } => {
                format!("the response to {what} is too large ({has})")
            }
            Self::Garbage { why, .. } => why.clone(),
            other => other.to_string(),
        }
    }

    /// Returns true if the Swarm reported that it has no leader.
    pub fn is_leaderless(&self) -> bool {
        matches!(self, Self::NoQuorum { .. })
    }
}

/// Returns true if a server error definitely rejects the request. SwarmKit returns these gRPC codes
/// before it proposes a change (`manager/controlapi`), and the engine reports some of them as 500.
fn is_clear_refusal(said: &str) -> bool {
    const CODES: [&str; 9] = [
        "InvalidArgument",
        "NotFound",
        "AlreadyExists",
        "FailedPrecondition",
        "PermissionDenied",
        "Unauthenticated",
        "Unimplemented",
        "OutOfRange",
        "ResourceExhausted",
    ];
    let code = said.split_once("code = ").map(|(_, rest)| rest);
    let code = code.and_then(|rest| rest.split_whitespace().next());
    code.is_some_and(|code| CODES.contains(&code)) || is_rejected_spec(said)
}

/// Returns true if the message of a 500 response means that the engine rejected the request before
/// proposing it. These messages have no gRPC code, or the code `Unknown` (measured on 20.10).
fn is_rejected_spec(message: &str) -> bool {
    const PREFIXES: [&str; 3] =
        ["invalid subnet ", "invalid network config", "operation not supported"];
    let message = message.to_ascii_lowercase();
    PREFIXES.iter().any(|prefix| message.starts_with(prefix))
        || message.starts_with("network ") && message.ends_with(" not found")
        || message.contains("raft message is too large")
}

/// Converts an HTTP error response to an error. HTML bodies come from proxies and are never shown.
pub(super) fn refused(endpoint: &str, what: String, status: u16, body: &[u8]) -> EngineError {
    #[derive(serde::Deserialize)]
    struct Said {
        message: String,
    }
    let words = serde_json::from_slice::<Said>(body).map(|said| brief(&said.message).into_owned());
    let code = hyper::StatusCode::from_u16(status).ok();
    let reason = code.and_then(|code| code.canonical_reason()).unwrap_or("no reason given");
    let is_page = body.trim_ascii_start().starts_with(b"<");
    // A proxy may hide paths that it doesn't allow. For a write, these statuses could also come
    // from a later hop, so only reads count.
    let is_hidden =
        words.is_err() && what.starts_with("GET ") && matches!(status, 404 | 407 | 410 | 451);
    if matches!(status, 401 | 403 | 405) || is_hidden {
        let said = words.unwrap_or_else(|_| format!("{status} {reason}"));
        return EngineError::Forbidden { endpoint: endpoint.into(), what, said };
    }
    let is_engine = words.is_ok();
    let said = match (words, status) {
        (Ok(words), _) => words,
        (Err(_), 502..=504) if is_page || body.is_empty() => {
            format!("{reason}: the proxy got no response from the engine")
        }
        (Err(_), _) if is_page || body.is_empty() => reason.into(),
        (Err(_), _) => String::from_utf8_lossy(&body[..body.len().min(200)]).trim().to_owned(),
    };
    match from_status(endpoint, &what, status, said) {
        EngineError::Refusal { said, .. } | EngineError::NotFound { said }
            if !is_engine && status < 500 =>
        {
            let said = format!("{status} {said}");
            EngineError::Elsewhere { endpoint: endpoint.into(), what, said }
        }
        error => error,
    }
}

/// Classifies an HTTP error by the engine's message (see moby `daemon/cluster/errors.go`).
pub(super) fn from_status(endpoint: &str, what: &str, status: u16, said: String) -> EngineError {
    let endpoint = endpoint.to_owned();
    let has = |needle: &str| said.contains(needle);
    if has("update out of sequence") {
        EngineError::OutOfSequence
    } else if has("is encrypted and needs to be unlocked") {
        EngineError::Locked { endpoint, said }
    } else if has("certificates have expired") {
        EngineError::CertsExpired { endpoint, said }
    } else if has("HTTP request to an HTTPS server") {
        let said = "the engine requires TLS. Set DOCKER_TLS_VERIFY=1 or use https://".into();
        EngineError::Tls { endpoint, said }
    } else if has("does not have a leader") || (has("DeadlineExceeded") && status == 500) {
        EngineError::NoQuorum { endpoint, said, told: None }
    } else if has("Worker nodes can't be used") {
        EngineError::Worker { endpoint, managers: Vec::new(), offer: Vec::new() }
    } else if has("This node is not a swarm manager") || has("This node is not part of a swarm") {
        EngineError::NotSwarm { endpoint, said }
    } else if status == 404 {
        EngineError::NotFound { said }
    } else {
        EngineError::Refusal { what: what.into(), status, said }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggested_command_quotes_endpoints() {
        let worker = EngineError::Worker {
            endpoint: "tcp://w".into(),
            managers: vec!["10.0.0.1:2377".into()],
            offer: vec!["tcp://10.0.0.1:2375".into(), "ssh://m/a b".into()],
        };
        let said = worker.to_string();
        assert!(said.ends_with("try: skep -H tcp://10.0.0.1:2375 -H 'ssh://m/a b'"), "{said}");
    }

    #[test]
    fn timeout_is_shown_in_whole_seconds() {
        let late = EngineError::Timeout {
            endpoint: "unix:///x".into(),
            what: "GET /nodes (the rest of it)".into(),
            after: Duration::from_nanos(14_113_872_919),
        };
        let said = "unix:///x: no response to GET /nodes (the rest of it) within 14s";
        assert_eq!(late.brief(), said);
        assert!(late.to_string().starts_with(&format!("{said}.")), "{late}");
    }

    #[test]
    fn outcome_is_unknown_unless_request_was_definitely_rejected() {
        let unknown = [
            (500, "rpc error: code = Unknown desc = lost leader status"),
            (500, "rpc error: code = Unavailable desc = transport is closing"),
            (500, "rpc error: code = Canceled desc = context canceled"),
            (500, "rpc error: code = Aborted desc = x"),
            (500, "rpc error: code = DeadlineExceeded desc = context deadline exceeded"),
            (500, "something broke"),
            (502, "<html>Bad Gateway</html>"),
            (503, "<html>No server is available</html>"),
            (504, ""),
            (301, "Moved Permanently"),
            (408, "Request Time-out"),
            (429, "Too Many Requests"),
        ];
        for (status, said) in unknown {
            let error = from_status("unix:///x", "POST /x", status, said.into());
            assert!(error.leaves_unknown(), "{status} {said}: {error:?}");
        }
        let clear = [
            (500, "rpc error: code = Unknown desc = raft: raft message is too large"),
            (500, "network back not found"),
            (500, "Invalid subnet x : invalid CIDR address: x"),
            (500, "rpc error: code = Unknown desc = update out of sequence"),
            (500, "rpc error: code = InvalidArgument desc = no"),
            (500, "rpc error: code = FailedPrecondition desc = no"),
            (400, "invalid reference format"),
            (403, "Forbidden"),
            (404, "node x not found"),
            (409, "rpc error: code = AlreadyExists desc = no"),
            (503, "This node is not a swarm manager. …"),
        ];
        for (status, said) in clear {
            let error = from_status("unix:///x", "POST /x", status, said.into());
            assert!(!error.leaves_unknown(), "{status} {said}: {error:?}");
        }
    }
}
