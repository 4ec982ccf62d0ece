//! Engine errors. Each message is one line that states what failed, quotes the engine's reason and
//! suggests a fix.

use std::time::Duration;

use skep_base::text::{shell_quote, truncate_message};
use skep_cluster::ManagerReport;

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
    ConnectionRefused { endpoint: String },
    /// Connecting failed for another reason.
    #[error("{endpoint}: can't connect: {reason}. Check the address and the network")]
    Unreachable { endpoint: String, reason: String },
    /// The SSH connection failed.
    #[error("{endpoint}: {message}")]
    Ssh { endpoint: String, message: String },
    /// sshd has no session left for a stream. Other requests still work.
    #[error("{message}")]
    SessionLimit { message: String },
    /// The engine on a node is not accessible.
    #[error("{message}")]
    NodeInaccessible { message: String },
    /// The TLS connection failed.
    #[error("{endpoint}: TLS: {message}")]
    Tls { endpoint: String, message: String },
    /// The connection was lost during a request.
    #[error("{endpoint}: connection lost: {reason}")]
    ConnectionLost { endpoint: String, reason: String },
    /// The peer closed the connection before the first request.
    #[error("{endpoint}: connection lost: closed by the peer before any request was sent")]
    ClosedBeforeRequest { endpoint: String },
    /// The request timed out.
    #[error("{endpoint}: no response to {request} within {}. The engine may be hung or the network \
        down", skep_base::text::format_duration(*.after))]
    Timeout { endpoint: String, request: String, after: Duration },
    /// The response did not come from a Docker Engine.
    #[error("{endpoint}: this is not a Docker Engine: {reason}")]
    NotDocker { endpoint: String, reason: String },
    /// The engine is not part of a Swarm.
    #[error(
        "{endpoint}: this engine is not part of a Swarm. Run 'docker swarm init' on it, or point \
         skep at a manager with -H ({message})"
    )]
    NotSwarm { endpoint: String, message: String },
    /// The engine was in a Swarm until recently. Engines also report this during a restart.
    #[error("{endpoint}: the engine is stopping, starting, or has left the Swarm ({message})")]
    LeftSwarm { endpoint: String, message: String },
    /// A load balancer or proxy alternates between engines of different Swarms.
    #[error(
        "{endpoint}: this address leads to two different Swarms, {first} and {second}. Pass the \
         address of a manager with -H"
    )]
    TwoSwarms { endpoint: String, first: String, second: String },
    /// The node is a worker.
    #[error("{endpoint}: this node is a worker and can't see the Swarm. Connect to a manager: \
        {}", managers_line(.managers, .suggested_endpoints))]
    Worker { endpoint: String, managers: Vec<String>, suggested_endpoints: Vec<String> },
    /// The Swarm is autolocked.
    #[error(
        "{endpoint}: the Swarm is locked. Unlock it with :swarm in skep, or run 'docker swarm \
         unlock' on that node ({message})"
    )]
    Locked { endpoint: String, message: String },
    /// The engine can't load its Swarm certificate.
    #[error("{endpoint}: {}. {} ({message})", .fault.summary(), .fault.advice())]
    SwarmCertificate { endpoint: String, fault: super::CertificateFault, message: String },
    /// The engine's Swarm component has stopped, as after damage to a manager's Raft log.
    #[error("{endpoint}: Swarm has failed on this node: {message}")]
    SwarmFailed { endpoint: String, message: String },
    /// The manager can't reach a majority of the managers.
    #[error(
        "{endpoint}: no quorum: {}. If the other managers have a leader, this one is cut off. \
         Otherwise, bring managers back online",
        .message.trim_end_matches('.')
    )]
    NoQuorum {
        endpoint: String,
        message: String,
        /// The state of the managers, if it was queried.
        managers: Option<Box<ManagerReport>>,
    },
    /// The engine supports only older API versions.
    #[error(
        "{endpoint}: engine too old: it supports API {engine_version}, but skep needs \
         {skep_version} (Docker 20.10) or newer"
    )]
    TooOld { endpoint: String, engine_version: String, skep_version: &'static str },
    /// The engine supports only newer API versions.
    #[error(
        "{endpoint}: engine too new: it requires API {engine_version} or newer, but skep supports \
         up to {skep_version}. Update skep"
    )]
    TooNew { endpoint: String, engine_version: String, skep_version: &'static str },
    /// The service changed since it was read.
    #[error("update out of sequence: the object has changed since it was read")]
    OutOfSequence,
    /// The object does not exist.
    #[error("{message}")]
    NotFound { message: String },
    /// skep failed while processing the response, which is a bug.
    #[error(
        "{endpoint}: failed to process the response ({reason}). This is a bug in skep. Please \
         report it, and see the log file for details"
    )]
    Internal { endpoint: String, reason: String },
    /// A socket proxy or an authorization plugin blocks this request.
    #[error(
        "{endpoint} denied {request} ({message}): blocked by a proxy or an authorization plugin"
    )]
    Forbidden { endpoint: String, request: String, message: String },
    /// A proxy or an authorization plugin blocks every request of the initial probe.
    #[error("{endpoint} denied every request ({message}): {}", all_forbidden_hint(.message))]
    AllForbidden { endpoint: String, message: String },
    /// A response below status 500 that did not come from the engine, such as a proxy's redirect.
    #[error("{endpoint}: the response to {request} came from a proxy, not the engine: {message}")]
    ProxyResponse { endpoint: String, request: String, message: String },
    /// The response is larger than any real Swarm would produce.
    #[error("{endpoint}: the response to {request} is too large ({excess})")]
    TooLarge { endpoint: String, request: String, excess: String },
    /// Any other error response, with the engine's message.
    #[error("{}the engine returned {status}: {message}", request_prefix(.request))]
    Api { request: String, status: u16, message: String },
    /// A log stream ended with an error message from the engine.
    #[error("{message}")]
    LogStream { message: String },
    /// A log is too expensive to follow, or to read repeatedly.
    #[error(
        "the log file was truncated, so Docker can't follow it or find its end. Replace the task \
         to repair it"
    )]
    LogTruncated,
    #[error("the node responds, but takes too long to search the log")]
    LogTooSlow,
    /// The request was blocked because the connection is read-only.
    #[error("read-only: {method} {path} was not sent")]
    ReadOnly { method: String, path: String },
}

/// Returns a message prefix that names a read request. Writes need none, because their errors are
/// shown next to the action.
fn request_prefix(request: &str) -> String {
    if request.starts_with("GET ") { format!("{request}: ") } else { String::new() }
}

fn managers_line(managers: &[String], suggested_endpoints: &[String]) -> String {
    if managers.is_empty() {
        return "none reported".into();
    }
    let flags: String = suggested_endpoints
        .iter()
        .map(|endpoint| format!(" -H {}", shell_quote(endpoint)))
        .collect();
    if flags.is_empty() {
        return managers.join(", ");
    }
    format!("{}. For example, run: skep{flags}", managers.join(", "))
}

/// Returns a hint for an endpoint that denies every request.
fn all_forbidden_hint(message: &str) -> &'static str {
    if message.starts_with("401") || message.starts_with("407") {
        "a proxy requires a login, and skep has no credentials. Allow skep's reads in the proxy, \
         or pass the engine's own address with -H"
    } else {
        "blocked by a proxy or an authorization plugin. Allow skep's reads there, or pass the \
         engine's own address with -H"
    }
}

impl EngineError {
    /// Returns true if the problem is with the connection or the manager, so that reconnecting may
    /// help. Other errors affect only one request.
    pub fn is_connection_error(&self) -> bool {
        !matches!(
            self,
            Self::OutOfSequence
                | Self::SessionLimit { .. }
                | Self::NotFound { .. }
                | Self::Forbidden { .. }
                | Self::ProxyResponse { .. }
                | Self::TooLarge { .. }
                | Self::Api { .. }
                | Self::LogStream { .. }
                | Self::LogTruncated
                | Self::LogTooSlow
                | Self::ReadOnly { .. }
        )
    }

    /// Returns true if a write that failed with this error may still have been applied.
    ///
    /// This holds for anything but a definite rejection, because a proxy, or a manager that
    /// forwards the write to the leader, may lose the response.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::ConnectionLost { .. }
            | Self::ClosedBeforeRequest { .. }
            | Self::Timeout { .. }
            | Self::NoQuorum { .. }
            | Self::NotDocker { .. }
            | Self::TooLarge { .. }
            | Self::ProxyResponse { .. }
            | Self::Internal { .. } => true,
            // The connection may have failed after the request was sent.
            Self::Tls { .. } => true,
            // With 408 or 429, a proxy may have given up while forwarding the request, or may have
            // forwarded it twice.
            Self::Api { status, message, .. } => match status {
                408 | 429 => true,
                // Status 0 means that the request was never sent.
                0 | 400..500 => false,
                _ => !is_definite_rejection(message),
            },
            // The request was rejected or never sent.
            Self::NoSocket { .. }
            | Self::Permission { .. }
            | Self::ConnectionRefused { .. }
            | Self::Unreachable { .. }
            | Self::Ssh { .. }
            | Self::SessionLimit { .. }
            | Self::NodeInaccessible { .. }
            | Self::NotSwarm { .. }
            | Self::LeftSwarm { .. }
            | Self::TwoSwarms { .. }
            | Self::Worker { .. }
            | Self::Locked { .. }
            | Self::SwarmCertificate { .. }
            | Self::SwarmFailed { .. }
            | Self::TooOld { .. }
            | Self::TooNew { .. }
            | Self::NotFound { .. }
            | Self::Forbidden { .. }
            | Self::AllForbidden { .. }
            | Self::LogStream { .. }
            | Self::LogTruncated
            | Self::LogTooSlow
            | Self::ReadOnly { .. }
            | Self::OutOfSequence => false,
        }
    }

    /// Returns true if the peer closed the connection before the first request.
    pub fn is_closed_before_request(&self) -> bool {
        matches!(self, Self::ClosedBeforeRequest { .. })
    }

    /// Returns true if the engine reported that no object has this ID or name. The leading space
    /// excludes a gateway's 404, which would mention the ID only as part of a path.
    pub fn is_not_found(&self, id: &str) -> bool {
        matches!(self, Self::NotFound { message } if message.contains(&format!(" {id}")))
    }

    /// Returns true if the engine reported that a container or exec instance does not
    /// exist (moby `daemon/errors.go`).
    pub fn is_container_not_found(&self) -> bool {
        let patterns = ["No such container", "No such exec instance"];
        matches!(self, Self::NotFound { message } if patterns.iter().any(|patterns| message.contains(patterns)))
    }

    /// Returns true if an engine has rejected a read from a log driver that only sends.
    pub fn is_unreadable_log_driver(&self) -> bool {
        matches!(self, Self::Api { status: 501, .. })
    }

    /// Returns true if a log can't be read because the engine does not know its task or container.
    /// Within a stream or a 500 response, only the engine's message shows this.
    pub fn is_log_not_found(&self) -> bool {
        match self {
            Self::Api { message, .. } | Self::LogStream { message } => {
                message.ends_with("not found")
            }
            other => matches!(other, Self::NotFound { .. }),
        }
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
    pub fn for_former_manager(self) -> Self {
        match self {
            Self::NotSwarm { endpoint, message } => Self::LeftSwarm { endpoint, message },
            other => other,
        }
    }

    /// Returns true if the error makes only one resource list unavailable, because that list is
    /// forbidden or too large.
    pub fn affects_one_list(&self) -> bool {
        self.is_forbidden() || matches!(self, Self::TooLarge { .. })
    }

    /// Returns a short form of the error, such as `GET /nodes is denied (403 Forbidden)`.
    pub fn brief(&self) -> String {
        match self {
            Self::Forbidden { request, message, .. } => format!("{request} is denied ({message})"),
            Self::Timeout { endpoint, request, after } => {
                format!(
                    "{endpoint}: no response to {request} within {}",
                    skep_base::text::format_duration(*after)
                )
            }
            Self::TooLarge { request, excess, .. } => {
                format!("the response to {request} is too large ({excess})")
            }
            Self::NotDocker { reason, .. } => reason.clone(),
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
fn is_definite_rejection(message: &str) -> bool {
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
    let code = message.split_once("code = ").map(|(_, rest)| rest);
    let code = code.and_then(|rest| rest.split_whitespace().next());
    code.is_some_and(|code| CODES.contains(&code)) || is_rejected_spec(message)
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
pub(super) fn from_response(
    endpoint: &str,
    request: String,
    status: u16,
    body: &[u8],
) -> EngineError {
    #[derive(serde::Deserialize)]
    struct ErrorBody {
        message: String,
    }
    let parsed = serde_json::from_slice::<ErrorBody>(body)
        .map(|message| truncate_message(&message.message).into_owned());
    let code = hyper::StatusCode::from_u16(status).ok();
    let reason = code.and_then(|code| code.canonical_reason()).unwrap_or("no reason given");
    let is_html = body.trim_ascii_start().starts_with(b"<");
    // A proxy may hide paths that it doesn't allow. For a write, these statuses could also come
    // from a later hop, so only reads count.
    let is_hidden =
        parsed.is_err() && request.starts_with("GET ") && matches!(status, 404 | 407 | 410 | 451);
    if matches!(status, 401 | 403 | 405) || is_hidden {
        let message = parsed.unwrap_or_else(|_| format!("{status} {reason}"));
        return EngineError::Forbidden { endpoint: endpoint.into(), request, message };
    }
    let is_from_engine = parsed.is_ok();
    let message = match (parsed, status) {
        (Ok(parsed), _) => parsed,
        (Err(_), 502..=504) if is_html || body.is_empty() => {
            format!("{reason}: the proxy got no response from the engine")
        }
        (Err(_), _) if is_html || body.is_empty() => reason.into(),
        (Err(_), _) => String::from_utf8_lossy(&body[..body.len().min(200)]).trim().to_owned(),
    };
    match from_status(endpoint, &request, status, message) {
        EngineError::Api { message, .. } | EngineError::NotFound { message }
            if !is_from_engine && status < 500 =>
        {
            let message = format!("{status} {message}");
            EngineError::ProxyResponse { endpoint: endpoint.into(), request, message }
        }
        error => error,
    }
}

/// Classifies an HTTP error by the engine's message (see moby `daemon/cluster/errors.go`).
pub(super) fn from_status(
    endpoint: &str,
    request: &str,
    status: u16,
    message: String,
) -> EngineError {
    let endpoint = endpoint.to_owned();
    let contains = |needle: &str| message.contains(needle);
    if contains("update out of sequence") {
        EngineError::OutOfSequence
    } else if contains("is encrypted and needs to be unlocked") {
        EngineError::Locked { endpoint, message }
    } else if contains("certificates have expired") {
        // The engine's second sentence advises leaving the Swarm, even if only the clock is wrong.
        let message = message.split(". ").next().unwrap_or_default().to_owned();
        EngineError::SwarmCertificate { endpoint, fault: super::CertificateFault::Unknown, message }
    } else if contains("HTTP request to an HTTPS server") {
        let message = "the engine requires TLS. Set DOCKER_TLS_VERIFY=1 or use https://".into();
        EngineError::Tls { endpoint, message }
    } else if contains("does not have a leader") || (contains("DeadlineExceeded") && status == 500)
    {
        EngineError::NoQuorum { endpoint, message, managers: None }
    } else if contains("Worker nodes can't be used") {
        EngineError::Worker { endpoint, managers: Vec::new(), suggested_endpoints: Vec::new() }
    } else if contains("This node is not a swarm manager")
        || contains("This node is not part of a swarm")
    {
        EngineError::NotSwarm { endpoint, message }
    } else if status == 404 {
        EngineError::NotFound { message }
    } else {
        EngineError::Api { request: request.into(), status, message }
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
            suggested_endpoints: vec!["tcp://10.0.0.1:2375".into(), "ssh://m/a b".into()],
        };
        let message = worker.to_string();
        assert!(
            message.ends_with("run: skep -H tcp://10.0.0.1:2375 -H 'ssh://m/a b'"),
            "{message}"
        );
    }

    #[test]
    fn timeout_is_shown_in_whole_seconds() {
        let timeout = EngineError::Timeout {
            endpoint: "unix:///x".into(),
            request: "GET /nodes (response body)".into(),
            after: Duration::from_nanos(14_113_872_919),
        };
        let message = "unix:///x: no response to GET /nodes (response body) within 14s";
        assert_eq!(timeout.brief(), message);
        assert!(timeout.to_string().starts_with(&format!("{message}.")), "{timeout}");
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
        for (status, message) in unknown {
            let error = from_status("unix:///x", "POST /x", status, message.into());
            assert!(error.is_outcome_unknown(), "{status} {message}: {error:?}");
        }
        let rejected = [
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
        for (status, message) in rejected {
            let error = from_status("unix:///x", "POST /x", status, message.into());
            assert!(!error.is_outcome_unknown(), "{status} {message}: {error:?}");
        }
    }
}
