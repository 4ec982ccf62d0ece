//! Delivers messages to a receiver, over HTTP or by running a command.

use std::{io::Read, path::Path, sync::Arc, time::Duration};

use skep_cluster::Timestamp;
use skep_config::{Destination, NotifyConfig, SecretUrl, TargetKind, trim_pasted};
use skep_session::https::{NoCertificates, basic_authorization, proxy, tls_config};
use ureq::{
    Agent,
    http::{HeaderValue, StatusCode},
};

use super::{hook, outbox::DeliveryError, payload::Message};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_SECRET_FILE_BYTES: u64 = 8 << 10;
const ALERTMANAGER_PATH: &str = "/api/v2/alerts";

/// The reason that a target can't be used. It never contains the URL or the token.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    #[error("{setting}: {reason}")]
    File { setting: &'static str, reason: String },
    #[error("{0}. Install them, or set SSL_CERT_FILE")]
    NoCertificates(#[from] NoCertificates),
}

/// A receiver whose secrets have been loaded.
#[derive(Clone)]
pub struct Target(Transport);

#[derive(Clone)]
enum Transport {
    Http(Arc<HttpReceiver>),
    Command(Vec<String>),
}

struct HttpReceiver {
    kind: TargetKind,
    agent: Agent,
    url: SecretUrl,
    authorization: Option<HeaderValue>,
}

impl Target {
    /// Prepares a configured target.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid, or if HTTPS is impossible.
    pub fn load(config: &NotifyConfig) -> Result<Self, TargetError> {
        let url = match &config.destination {
            Destination::Command(command) => return Ok(Self(Transport::Command(command.clone()))),
            Destination::Url(url) => url.clone(),
            Destination::UrlFile(path) => read_secret("url_file", path, SecretUrl::try_from)?,
        };
        let bearer = |token: String| {
            HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| "expected a single line")
        };
        let token_file = config.token_file.as_deref();
        let token = token_file.map(|path| read_secret("token_file", path, bearer)).transpose()?;
        let authorization = token.or_else(|| basic_authorization(url.expose()));
        let receiver = HttpReceiver { kind: config.kind, agent: agent(&url)?, url, authorization };
        Ok(Self(Transport::Http(Arc::new(receiver))))
    }

    /// Makes one attempt to deliver `message`.
    ///
    /// # Errors
    /// Fails if the receiver did not accept the message.
    pub async fn send(self, message: Message) -> Result<(), DeliveryError> {
        match self.0 {
            Transport::Command(command) => {
                let env = message.environment();
                let input = format!("{}\n", message.webhook_json());
                hook::run(&command, &env, input.as_bytes()).await.map_err(DeliveryError::temporary)
            }
            Transport::Http(receiver) => {
                let request = tokio::task::spawn_blocking(move || receiver.post(&message));
                request.await.map_err(DeliveryError::temporary)?
            }
        }
    }
}

impl HttpReceiver {
    /// Sends a message and blocks until the receiver responds.
    fn post(&self, message: &Message) -> Result<(), DeliveryError> {
        let url = self.url.expose();
        let json = |url: &str, document: serde_json::Value| {
            (self.agent.post(url).content_type("application/json"), document.to_string())
        };
        let (mut request, body) = match self.kind {
            TargetKind::Webhook | TargetKind::Command => json(url, message.webhook_json()),
            TargetKind::Slack => json(url, message.slack_json()),
            TargetKind::Alertmanager => json(&alertmanager_url(url), message.alertmanager_json()),
            TargetKind::Ntfy => {
                let request = self.agent.post(url).query_pairs(message.ntfy_parameters());
                (request.content_type("text/plain; charset=utf-8"), message.body())
            }
        };
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization.clone());
        }
        let response = request.send(body).map_err(request_error)?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        // The response body is not quoted, because error pages often repeat the URL.
        let reason = format!("the receiver responded with {status}");
        let is_busy = matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS);
        if !is_busy && !status.is_server_error() {
            return Err(DeliveryError::Rejected(reason));
        }
        let header = response.headers().get("retry-after").and_then(|value| value.to_str().ok());
        let retry_after = header.and_then(|text| parse_retry_after(text, message.sent_at));
        Err(DeliveryError::Temporary { reason, retry_after })
    }
}

/// Appends the API path to Alertmanager's base URL, unless it is already there.
fn alertmanager_url(url: &str) -> String {
    let (base, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    let base = base.trim_end_matches('/').trim_end_matches(ALERTMANAGER_PATH);
    format!("{base}{ALERTMANAGER_PATH}{query}")
}

/// Parses a `Retry-After` header, which is a number of seconds or an HTTP date.
fn parse_retry_after(text: &str, now: Timestamp) -> Option<Duration> {
    text.parse().map(Duration::from_secs).ok().or_else(|| {
        let at = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        Some(now.age(at.into()))
    })
}

/// Describes an error, quoting only the kinds that can't contain the URL.
fn request_error(error: ureq::Error) -> DeliveryError {
    use ureq::Error::{ConnectProxyFailed, ConnectionFailed, HostNotFound, Io, Rustls, Timeout};
    match error {
        Io(error) => DeliveryError::temporary(error),
        Timeout(_) | HostNotFound | ConnectionFailed | Rustls(_) | ConnectProxyFailed(_) => {
            DeliveryError::temporary(error)
        }
        _ => DeliveryError::temporary("the request or its response is not valid HTTP"),
    }
}

fn agent(url: &SecretUrl) -> Result<Agent, TargetError> {
    let config = Agent::config_builder()
        .tls_config(tls_config(url.expose())?)
        .timeout_global(Some(REQUEST_TIMEOUT))
        .http_status_as_error(false)
        .max_redirects(0)
        .user_agent(concat!("skep/", env!("CARGO_PKG_VERSION")))
        .proxy(proxy(url.expose()));
    Ok(config.build().new_agent())
}

/// Reads and parses a file that holds one secret value. Errors omit the path, in case the secret
/// itself was given in its place.
fn read_secret<T>(
    setting: &'static str,
    path: &Path,
    parse: impl FnOnce(String) -> Result<T, &'static str>,
) -> Result<T, TargetError> {
    let error = |reason: String| TargetError::File { setting, reason };
    let mut text = String::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_SECRET_FILE_BYTES + 1).read_to_string(&mut text))
        .map_err(|reason| error(reason.to_string()))?;
    if text.len() as u64 > MAX_SECRET_FILE_BYTES {
        return Err(error("the file is larger than 8 KiB".into()));
    }
    match trim_pasted(&text) {
        "" => Err(error("the file is empty".into())),
        value => parse(value.to_owned()).map_err(|reason| error(reason.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_accepts_seconds_and_dates() {
        let now = Timestamp::parse("2026-11-21T14:03:12Z").unwrap();
        let parse = |text| parse_retry_after(text, now).map(|wait| wait.as_secs());
        assert_eq!(parse("120"), Some(120));
        assert_eq!(parse("Sat, 21 Nov 2026 14:04:12 GMT"), Some(60));
        assert_eq!(parse("soon"), None);
    }
}
