//! Converts the failure of a request that got no response into an [`EngineError`].

use super::error::EngineError;
use crate::connect::{
    Connector, SshError, SshErrorKind, TlsError, describe_tls_error, prompts::ui_login_hint,
};

/// Describes why a connection was lost.
pub(super) fn describe_disconnect(error: &std::io::Error) -> String {
    match error.kind() {
        // The TLS library's message for this is verbose and includes a documentation URL.
        std::io::ErrorKind::UnexpectedEof => "closed by the remote host".into(),
        _ => error.to_string(),
    }
}

pub(super) fn ssh_error(connector: &Connector, error: &SshError) -> EngineError {
    let message = match ui_login_hint() {
        Some(hint) if error.needs_prompt() => format!("{hint}. {error}"),
        _ => error.to_string(),
    };
    match error.kind {
        SshErrorKind::SessionLimit => EngineError::SessionLimit { message },
        _ => EngineError::Ssh { endpoint: connector.endpoint().to_string(), message },
    }
}

/// Classifies an HTTP client error by inspecting its chain of causes.
pub(super) fn transport_error(
    connector: &Connector,
    error: &(dyn std::error::Error + 'static),
) -> EngineError {
    let endpoint = connector.endpoint().to_string();
    let mut io = None;
    let mut source: Option<&(dyn std::error::Error + 'static)> = Some(error);
    let mut root_cause = error.to_string();
    let mut is_parse_error = false;
    let mut tls = None;
    let mut ssh = None;
    while let Some(e) = source {
        if let Some(found) = e.downcast_ref::<std::io::Error>() {
            io = Some(found);
            tls = describe_tls_error(found).or(tls);
            let inner = found.get_ref();
            if let Some(inner) = inner.and_then(|e| e.downcast_ref::<TlsError>()) {
                tls = Some(inner.to_string());
            }
            if let Some(inner) = inner.and_then(|e| e.downcast_ref::<SshError>()) {
                ssh = Some(ssh_error(connector, inner));
            }
        }
        if let Some(found) = e.downcast_ref::<hyper::Error>() {
            // A peer that sends data before any request is not an HTTP server. hyper has no
            // predicate for this error, so match on its message.
            let is_unsolicited = found.to_string().contains("unexpected message");
            is_parse_error |= found.is_parse() || found.is_parse_too_large() || is_unsolicited;
        }
        root_cause =
            e.downcast_ref::<std::io::Error>().map_or_else(|| e.to_string(), describe_disconnect);
        source = e.source();
    }
    if is_parse_error {
        return EngineError::NotDocker {
            endpoint,
            reason: format!("the response is not HTTP ({root_cause})"),
        };
    }
    // The engine's TLS rejection may have arrived before any request was sent.
    let tls_rejection = connector.take_tls_error();
    if let Some(message) = tls.or(tls_rejection) {
        return EngineError::Tls { endpoint, message };
    }
    if !error.downcast_ref().is_some_and(hyper_util::client::legacy::Error::is_connect) {
        // hyper uses this message when the connection closed before the request was sent.
        return if root_cause.contains("connection was not ready") {
            EngineError::ClosedBeforeRequest { endpoint }
        } else {
            EngineError::ConnectionLost { endpoint, reason: root_cause }
        };
    }
    if let Some(error) = ssh {
        return error;
    }
    match io.map(std::io::Error::kind) {
        Some(std::io::ErrorKind::NotFound) => EngineError::NoSocket { endpoint },
        Some(std::io::ErrorKind::PermissionDenied) => EngineError::Permission { endpoint },
        Some(std::io::ErrorKind::ConnectionRefused) => EngineError::ConnectionRefused { endpoint },
        _ => EngineError::Unreachable { endpoint, reason: root_cause },
    }
}
