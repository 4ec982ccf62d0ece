//! Converts the failure of a request that got no response into an [`EngineError`].

use super::error::EngineError;
use crate::connect::{Connector, SshError, TlsError, tls_trouble};

/// Describes why a connection was lost.
pub(super) fn why_broken(error: &std::io::Error) -> String {
    match error.kind() {
        // The TLS library's message for this is verbose and includes a documentation URL.
        std::io::ErrorKind::UnexpectedEof => "closed by the remote host".into(),
        _ => error.to_string(),
    }
}

/// Classifies an HTTP client error by inspecting its chain of causes.
pub(super) fn transport_error(
    connector: &Connector,
    error: &hyper_util::client::legacy::Error,
) -> EngineError {
    let endpoint = connector.endpoint().to_string();
    let mut io = None;
    let mut source: Option<&(dyn std::error::Error + 'static)> = Some(error);
    let mut last = error.to_string();
    let mut parse = false;
    let (mut tls, mut ssh) = (None, None);
    while let Some(e) = source {
        if let Some(found) = e.downcast_ref::<std::io::Error>() {
            io = Some(found);
            tls = tls_trouble(found).or(tls);
            let inner = found.get_ref();
            if let Some(inner) = inner.and_then(|e| e.downcast_ref::<TlsError>()) {
                tls = Some(inner.to_string());
            }
            if let Some(inner) = inner.and_then(|e| e.downcast_ref::<SshError>()) {
                ssh = Some(inner.to_string());
            }
        }
        if let Some(found) = e.downcast_ref::<hyper::Error>() {
            // A peer that sends data before any request is not an HTTP server. hyper has no
            // predicate for this error, so match on its message.
            let talks_first = found.to_string().contains("unexpected message");
            parse |= found.is_parse() || found.is_parse_too_large() || talks_first;
        }
        last = e.downcast_ref::<std::io::Error>().map_or_else(|| e.to_string(), why_broken);
        source = e.source();
    }
    if parse {
        return EngineError::Garbage {
            endpoint,
            why: format!("the response is not HTTP ({last})"),
        };
    }
    // The engine's TLS rejection may have arrived before any request was sent.
    let verdict = connector.verdict();
    if let Some(said) = tls.or(verdict) {
        return EngineError::Tls { endpoint, said };
    }
    if !error.is_connect() {
        // hyper uses this message when the connection closed before the request was sent.
        return match last.contains("connection was not ready") {
            true => EngineError::Unasked { endpoint },
            false => EngineError::Broken { endpoint, why: last },
        };
    }
    if let Some(said) = ssh {
        return EngineError::Ssh { endpoint, said };
    }
    match io.map(std::io::Error::kind) {
        Some(std::io::ErrorKind::NotFound) => EngineError::NoSocket { endpoint },
        Some(std::io::ErrorKind::PermissionDenied) => EngineError::Permission { endpoint },
        Some(std::io::ErrorKind::ConnectionRefused) => EngineError::Refused { endpoint },
        _ => EngineError::Unreachable { endpoint, why: last },
    }
}
