//! The gate that every Engine API request passes through. It enforces the allowlist, adds the API
//! version, and limits the size and duration of each response.
//!
//! The HTTP client is private to this module, so nothing can bypass the gate. bollard's requests go
//! through it too (see `typed.rs`).

mod allow_list;
mod session_use;
mod values;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Frame, Incoming},
    upgrade::Upgraded,
};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use skep_base::text::truncate_message;
use skep_cluster::grant::{CleanupGrant, ShellGrant, WriteGrant};

pub use self::allow_list::{
    ALLOWED_CLEANUP_REQUESTS, ALLOWED_READS, ALLOWED_SHELL_REQUESTS, ALLOWED_TRANSFER_REQUESTS,
    ALLOWED_WRITES,
};
use self::allow_list::{Access, is_allowed};
pub(super) use self::allow_list::{bare_path, strip_api_version};
use self::session_use::session_use;
pub(super) use self::values::too_many_values;
use super::{
    error::{EngineError, Result, from_response},
    transport_error::{ssh_error, transport_error},
};
use crate::connect::{Connector, Endpoint, IDLE_TIMEOUT, prompts::prompt_time, read_timeout};

/// Cumulative traffic to one engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Requests sent.
    pub requests: u64,
    /// Response bytes read.
    pub bytes: u64,
}

/// Whether a request asks to upgrade the connection to a bidirectional stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IsUpgrade {
    Yes,
    No,
}

/// Size and time limits for a response body.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Maximum body size in bytes.
    max_bytes: u64,
    /// Maximum wait for the next chunk.
    idle_timeout: Duration,
    /// Maximum total wait for the body, which ensures that a slow response ends. Time that skep
    /// spends processing the data doesn't count.
    total_timeout: Duration,
    /// After this much waiting, a body that averages less than
    /// [`MIN_BYTES_PER_SECOND`] is abandoned.
    slow_after: Duration,
    /// Whether the body may be abandoned when all buffered bodies together use too much memory.
    is_optional: bool,
    /// True if `SKEP_EVIDENCE_TIMEOUT` can extend the command's deadline for this body.
    is_log: bool,
}

/// The header that carries registry credentials.
pub(super) const REGISTRY_AUTH: &str = "X-Registry-Auth";

/// Enough connections for the requests of one read, which are sent together.
const MAX_IDLE_CONNECTIONS: usize = 8;
/// Maximum total size of the bodies being buffered at once. Above this limit, optional bodies
/// larger than [`SMALL_BODY_BYTES`] are abandoned.
const MAX_BUFFERED_BYTES: u64 = 64 << 20;
const SMALL_BODY_BYTES: usize = 1 << 20;

/// Minimum transfer rate in bytes per second. A slower body may never finish.
const MIN_BYTES_PER_SECOND: u64 = 512;

/// Lower bound for the idle timeout, which leaves time to recover from packet loss.
const MIN_IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Shortens the header timeout and body limits to fit the time `remaining`, rounded down to whole
/// seconds. A body that keeps arriving may still take longer.
fn clamp_to_remaining(
    remaining: Duration,
    header_timeout: Duration,
    limits: Limits,
) -> (Duration, Limits) {
    let remaining = Duration::from_secs(remaining.as_secs().max(1));
    let idle_timeout = remaining.max(MIN_IDLE_TIMEOUT);
    let (idle_timeout, slow_after) =
        (limits.idle_timeout.min(idle_timeout), limits.slow_after.min(idle_timeout));
    (header_timeout.min(remaining), Limits { idle_timeout, slow_after, ..limits })
}

/// Returns the time on a clock that stands still while ssh prompts the user.
fn clock_without_prompts() -> Instant {
    Instant::now().checked_sub(prompt_time()).unwrap_or_else(Instant::now)
}

impl Limits {
    /// Limits for a response that is buffered in memory.
    pub const BUFFERED: Self = Self::new(64 << 20, 20, 60);
    /// Limits for a streamed task list, sized for a million tasks of 2 KiB each.
    pub const TASKS: Self = Self::new(2 << 30, 20, 300);
    /// Limits for optional lists.
    pub const OPTIONAL: Self = Self { is_optional: true, ..Self::new(64 << 20, 5, 5) };
    /// Limits for the stats of one container, which are about 2 KiB.
    pub const STATS: Self = Self::new(1 << 20, 5, 5);
    /// Limits for the body of an error response.
    const ERROR_BODY: Self = Self::new(1 << 20, 5, 10);
    /// Limits for event and log streams, which may run or stay idle indefinitely. Their readers
    /// limit the length of each line.
    pub const STREAM: Self = Self {
        max_bytes: u64::MAX,
        idle_timeout: Duration::MAX,
        total_timeout: Duration::MAX,
        slow_after: Duration::MAX,
        is_optional: false,
        is_log: false,
    };

    pub const LOG: Self = Self { is_log: true, ..Self::STREAM };

    const fn new(max_bytes: u64, idle_timeout: u64, total_timeout: u64) -> Self {
        let idle_timeout = Duration::from_secs(idle_timeout);
        let total_timeout = Duration::from_secs(total_timeout);
        Self {
            max_bytes,
            idle_timeout,
            total_timeout,
            slow_after: Duration::from_secs(15),
            is_optional: false,
            is_log: false,
        }
    }
}

#[derive(Debug, Default)]
struct Counters {
    requests: AtomicU64,
    bytes: AtomicU64,
    /// Total size of the bodies that are currently being buffered.
    buffered: AtomicU64,
}

/// One body's share of [`Counters::buffered`], released on drop.
struct BufferedBytes(Arc<Counters>, u64);

impl BufferedBytes {
    /// Adds `bytes` and returns the new shared total.
    fn add(&mut self, bytes: usize) -> u64 {
        let bytes = bytes as u64;
        self.1 += bytes;
        self.0.buffered.fetch_add(bytes, Ordering::Relaxed) + bytes
    }
}

impl Drop for BufferedBytes {
    fn drop(&mut self) {
        self.0.buffered.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// The HTTP client for one engine. Clones are cheap and share connections and counters.
#[derive(Clone, Debug)]
pub(super) struct Gate {
    http: Client<Connector, Full<Bytes>>,
    connector: Connector,
    access: Access,
    api: Arc<str>,
    /// The overall deadline for reads, set by commands that must finish in bounded time.
    deadline_at: Option<Instant>,
    counters: Arc<Counters>,
}

impl Gate {
    /// Creates a read-only gate that uses API version `api`. Doesn't connect yet.
    pub fn new(connector: Connector, api: &str) -> Self {
        let http = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
            .build(connector.clone());
        let counters = Arc::default();
        Self {
            http,
            connector,
            access: Access::ReadOnly,
            api: api.into(),
            deadline_at: None,
            counters,
        }
    }

    /// Returns a clone that also allows writes.
    pub fn for_writing(&self, _grant: &WriteGrant) -> Self {
        Self { access: Access::ReadWrite, ..self.clone() }
    }

    /// Returns a clone that also allows shell requests.
    pub fn for_shell(&self, _grant: &ShellGrant) -> Self {
        Self { access: Access::Shell, ..self.clone() }
    }

    /// Returns a clone that also allows removing images and volumes.
    pub fn for_cleanup(&self, _grant: &CleanupGrant) -> Self {
        Self { access: Access::Cleanup, ..self.clone() }
    }

    /// Returns a clone that also allows copying volumes and images.
    pub fn for_transfer(&self, _write: &WriteGrant, _shell: &ShellGrant) -> Self {
        Self { access: Access::Transfer, ..self.clone() }
    }

    pub fn connector(&self) -> &Connector {
        &self.connector
    }

    fn endpoint(&self) -> &Endpoint {
        self.connector.endpoint()
    }

    /// Returns the API version used in request paths.
    pub fn api(&self) -> &str {
        &self.api
    }

    /// Sets an overall deadline for subsequent reads, `timeout` from now.
    ///
    /// Writes, shell requests and relayed requests always get their caller's full timeout. They may
    /// follow a prompt or wait for a registry, and cutting a write short leaves
    /// its outcome unknown.
    pub fn set_overall_timeout(&mut self, timeout: Duration) {
        self.deadline_at = clock_without_prompts().checked_add(timeout);
    }

    /// Sets the API version after negotiation.
    pub fn set_api(&mut self, api: &str) {
        self.api = api.into();
    }

    /// Returns the number of requests sent and bytes received so far.
    pub fn traffic(&self) -> Traffic {
        Traffic {
            requests: self.counters.requests.load(Ordering::Relaxed),
            bytes: self.counters.bytes.load(Ordering::Relaxed),
        }
    }

    /// Sends an unversioned GET request, for use before the API version is negotiated. The response
    /// headers must arrive within `header_timeout`.
    pub async fn get_unversioned(
        &self,
        path: &str,
        header_timeout: Duration,
    ) -> Result<EngineResponse> {
        self.send_checked(Method::GET, path, None, header_timeout, Limits::BUFFERED).await
    }

    /// Sends a request using the negotiated API version. `path` must start with `/` and have no
    /// version prefix. `header_timeout` applies to the response headers and `limits` to the body.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
        header_timeout: Duration,
        limits: Limits,
    ) -> Result<EngineResponse> {
        self.send_checked(method, &format!("/v{}{path}", self.api), body, header_timeout, limits)
            .await
    }

    /// Sends a POST request using the negotiated API version, with optional registry credentials.
    pub async fn post_with_credentials(
        &self,
        path: &str,
        body: Bytes,
        credentials: Option<&str>,
        header_timeout: Duration,
    ) -> Result<EngineResponse> {
        let path = format!("/v{}{path}", self.api);
        let pending = self.send_unchecked(
            Method::POST,
            &path,
            Some(body),
            header_timeout,
            IsUpgrade::No,
            credentials,
        );
        let (response, request_label) = pending.await?;
        self.wrap_response(response, request_label, Limits::BUFFERED).error_for_status().await
    }

    /// Sends a GET request for a `path` that already includes an API version, with optional
    /// registry credentials. Returns the response whatever its status.
    pub async fn relay(
        &self,
        path: &str,
        credentials: Option<&str>,
        header_timeout: Duration,
        limits: Limits,
    ) -> Result<EngineResponse> {
        let pending = self.send_unchecked(
            Method::GET,
            path,
            None,
            header_timeout,
            IsUpgrade::No,
            credentials,
        );
        let (response, request_label) = pending.await?;
        Ok(self.wrap_response(response, request_label, limits))
    }

    /// Sends a POST request that upgrades the connection to a bidirectional stream, which removes
    /// the connection from the pool.
    pub async fn upgrade(
        &self,
        path: &str,
        body: Bytes,
        header_timeout: Duration,
    ) -> Result<Upgraded> {
        let path = format!("/v{}{path}", self.api);
        let (response, request_label) = self
            .send_unchecked(Method::POST, &path, Some(body), header_timeout, IsUpgrade::Yes, None)
            .await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return hyper::upgrade::on(response).await.map_err(|error| {
                EngineError::ConnectionLost {
                    endpoint: self.endpoint().to_string(),
                    reason: error.to_string(),
                }
            });
        }
        let limited = self
            .wrap_response(response, request_label, Limits::ERROR_BODY)
            .error_for_status()
            .await?;
        let message = "connection upgrades are not supported".into();
        Err(EngineError::ProxyResponse {
            endpoint: limited.endpoint,
            request: limited.request_label,
            message,
        })
    }

    /// Sends a request whose body is the tar archive that arrives on `chunks`. An upload takes
    /// arbitrarily long, so the caller must detect a stall.
    pub async fn send_archive(
        &self,
        method: Method,
        path: &str,
        mut chunks: tokio::sync::mpsc::Receiver<std::io::Result<Bytes>>,
    ) -> Result<EngineResponse> {
        let path = format!("/v{}{path}", self.api);
        if !is_allowed(self.access, &method, &path) {
            return Err(EngineError::ReadOnly { method: method.to_string(), path });
        }
        let request_label = format!("{method} /{}", bare_path(&path));
        let frames = futures_util::stream::poll_fn(move |context| {
            chunks.poll_recv(context).map_ok(Frame::data)
        });
        let request = Request::builder()
            .method(method)
            .uri(format!("http://docker{path}"))
            .header("Content-Type", "application/x-tar")
            .body(StreamBody::new(frames))
            .map_err(|e| {
                let message = format!("cannot build a request for {path}: {e}");
                EngineError::Api { request: request_label.clone(), status: 0, message }
            })?;
        // The shared client accepts only bodies that are in memory.
        let http = Client::builder(TokioExecutor::new()).build(self.connector.clone());
        self.counters.requests.fetch_add(1, Ordering::Relaxed);
        let _heartbeat = self.connector.start_heartbeat().await;
        let pending = http.request(request);
        drop(http);
        let response = pending.await.map_err(|error| transport_error(&self.connector, &error))?;
        // The body of a load arrives while the engine unpacks the layers.
        let limits = Limits { max_bytes: Limits::BUFFERED.max_bytes, ..Limits::STREAM };
        self.wrap_response(response, request_label, limits).error_for_status().await
    }

    /// Shortens the timeouts of a read-only gate to fit its overall deadline.
    fn apply_deadline(&self, header_timeout: Duration, limits: Limits) -> (Duration, Limits) {
        let Some(deadline_at) = self.deadline_at.filter(|_| self.access == Access::ReadOnly) else {
            return (header_timeout, limits);
        };
        let remaining = deadline_at.saturating_duration_since(clock_without_prompts());
        clamp_to_remaining(
            if limits.is_log { read_timeout(remaining) } else { remaining },
            header_timeout,
            limits,
        )
    }

    async fn send_checked(
        &self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
        header_timeout: Duration,
        limits: Limits,
    ) -> Result<EngineResponse> {
        let (header_timeout, limits) = self.apply_deadline(header_timeout, limits);
        let (response, request_label) =
            self.send_unchecked(method, path, body, header_timeout, IsUpgrade::No, None).await?;
        self.wrap_response(response, request_label, limits).error_for_status().await
    }

    async fn send_unchecked(
        &self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
        header_timeout: Duration,
        is_upgrade: IsUpgrade,
        credentials: Option<&str>,
    ) -> Result<(Response<Incoming>, String)> {
        if !is_allowed(self.access, &method, path) {
            return Err(EngineError::ReadOnly { method: method.to_string(), path: path.into() });
        }
        let request_label = format!("{method} /{}", bare_path(path));
        let mut request = Request::builder().method(method).uri(format!("http://docker{path}"));
        if body.is_some() {
            request = request.header("Content-Type", "application/json");
        }
        if is_upgrade == IsUpgrade::Yes {
            request = request.header("Connection", "Upgrade").header("Upgrade", "tcp");
        }
        if let Some(credentials) = credentials {
            request = request.header(REGISTRY_AUTH, credentials);
        }
        let request = request.body(Full::new(body.unwrap_or_default())).map_err(|e| {
            let message = format!("cannot build a request for {path}: {e}");
            EngineError::Api { request: request_label.clone(), status: 0, message }
        })?;
        let started_at = Instant::now();
        let response =
            match tokio::time::timeout(header_timeout, self.send_with_retry(request)).await {
                Ok(response) => response?,
                Err(_) => {
                    return Err(EngineError::Timeout {
                        endpoint: self.endpoint().to_string(),
                        request: request_label,
                        after: header_timeout,
                    });
                }
            };
        tracing::trace!(%request_label, status = %response.status(), ms = started_at.elapsed().as_millis(), "response");
        Ok((response, request_label))
    }

    /// Sends a request, retrying a GET once if the connection breaks. A proxy may close an idle
    /// connection just as a request is sent on it. Writes are never retried.
    async fn send_with_retry(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>> {
        let retry = (request.method() == Method::GET).then(|| request.clone());
        let send =
            |request| self.connector.checking_liveness(self.send_once(request).boxed()).boxed();
        match (send(request).await, retry) {
            (Err(EngineError::ConnectionLost { .. }), Some(retry)) => send(retry).await,
            (result, _) => result,
        }
    }

    async fn send_once(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>> {
        self.counters.requests.fetch_add(1, Ordering::Relaxed);
        let connector = &self.connector;
        let not_sent = |error| ssh_error(connector, &error);
        let Some(sessions) = connector.log_in().await.map_err(not_sent)? else {
            return self.http.request(request).await.map_err(|e| transport_error(connector, &e));
        };
        let session = sessions.connect(session_use(&request)).await.map_err(not_sent)?;
        session.send(request).await.map_err(|e| transport_error(connector, &e))
    }

    fn wrap_response(
        &self,
        response: Response<Incoming>,
        request_label: String,
        limits: Limits,
    ) -> EngineResponse {
        EngineResponse {
            response,
            request_label,
            endpoint: self.endpoint().to_string(),
            limits,
            bytes_read: 0,
            waited: Duration::ZERO,
            counters: Arc::clone(&self.counters),
        }
    }
}

/// A response whose body is read on demand, subject to its [`Limits`].
pub(super) struct EngineResponse {
    response: Response<Incoming>,
    /// A description of the request, such as `GET /nodes`.
    request_label: String,
    endpoint: String,
    limits: Limits,
    bytes_read: u64,
    waited: Duration,
    counters: Arc<Counters>,
}

impl EngineResponse {
    /// Converts an unsuccessful status into the corresponding error.
    async fn error_for_status(mut self) -> Result<Self> {
        let status = self.response.status();
        // skep never requests a range, so partial content is an error.
        if status.is_success() && status != StatusCode::PARTIAL_CONTENT {
            return Ok(self);
        }
        self.limits = Limits::ERROR_BODY;
        let endpoint = self.endpoint.clone();
        let request_label = self.request_label.clone();
        let body = self.read_body().await?;
        Err(from_response(&endpoint, request_label, status.as_u16(), &body))
    }

    /// Returns the next chunk of the body, or `None` at the end. This method is cancel safe.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        loop {
            let remaining = self.limits.total_timeout.saturating_sub(self.waited);
            if self.is_too_slow() {
                return Err(self.body_timeout_error(self.waited));
            }
            let timeout = remaining.min(self.limits.idle_timeout);
            let started_at = Instant::now();
            let next = tokio::time::timeout(timeout, self.response.body_mut().frame()).await;
            // Cap the measured wait, because the process may have been suspended in the meantime.
            self.waited = self.waited.saturating_add(started_at.elapsed().min(timeout));
            let Ok(frame) = next else {
                let total_expired = remaining < self.limits.idle_timeout;
                let after = if total_expired {
                    self.limits.total_timeout
                } else {
                    self.limits.idle_timeout
                };
                return Err(self.body_timeout_error(after));
            };
            match frame {
                None => return Ok(None),
                Some(Err(error)) => {
                    return Err(EngineError::ConnectionLost {
                        endpoint: self.endpoint.clone(),
                        reason: format!("the response was cut off ({error})"),
                    });
                }
                Some(Ok(frame)) => {
                    let Ok(data) = frame.into_data() else { continue };
                    self.bytes_read += data.len() as u64;
                    self.counters.bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
                    if self.bytes_read > self.limits.max_bytes {
                        let max_mib = self.limits.max_bytes >> 20;
                        return Err(self.too_large_error(format!("more than {max_mib} MiB")));
                    }
                    return Ok(Some(data));
                }
            }
        }
    }

    /// Returns true if the body is arriving too slowly to ever finish. Always false for streams.
    fn is_too_slow(&self) -> bool {
        self.waited >= self.limits.slow_after
            && self.bytes_read < MIN_BYTES_PER_SECOND * self.waited.as_secs()
    }

    fn body_timeout_error(&self, after: Duration) -> EngineError {
        let request_label = format!("{} (response body)", self.request_label);
        EngineError::Timeout { endpoint: self.endpoint.clone(), request: request_label, after }
    }

    /// Reads the entire body into memory.
    pub async fn read_body(mut self) -> Result<Bytes> {
        let mut body = bytes::BytesMut::new();
        let mut buffered = BufferedBytes(Arc::clone(&self.counters), 0);
        while let Some(chunk) = self.next_chunk().await? {
            body.extend_from_slice(&chunk);
            let over_budget =
                buffered.add(chunk.len()) > MAX_BUFFERED_BYTES && body.len() > SMALL_BODY_BYTES;
            if self.limits.is_optional && over_budget {
                let max_mib = MAX_BUFFERED_BYTES >> 20;
                return Err(self.too_large_error(format!(
                    "more than {max_mib} MiB combined with other responses"
                )));
            }
        }
        too_many_values(&body)
            .map_or_else(|| Ok(body.freeze()), |excess| Err(self.too_large_error(excess)))
    }

    pub fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    /// Returns the value of a response header, or an empty string if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.response.headers().get(name).and_then(|v| v.to_str().ok()).unwrap_or("")
    }

    /// Builds the error for a response that can't have come from a Docker Engine.
    pub fn invalid_response_error(&self, reason: String) -> EngineError {
        let reason = format!("{}: {}", self.request_label, truncate_message(&reason));
        EngineError::NotDocker { endpoint: self.endpoint.clone(), reason }
    }

    /// Builds the error for a response that exceeds a limit. `excess` describes the excess, such as
    /// "more than 64 MiB".
    pub fn too_large_error(&self, excess: String) -> EngineError {
        EngineError::TooLarge {
            endpoint: self.endpoint.clone(),
            request: self.request_label.clone(),
            excess,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn expired_deadline_shortens_reads_but_not_writes_or_shell_requests() {
        let connector = Connector::new(Endpoint::Unix("/nonexistent/docker.sock".into()));
        let mut gate = Gate::new(connector, "1.41");
        gate.set_overall_timeout(Duration::ZERO);
        let timeout_secs = |access| {
            let gate = Gate { access, ..gate.clone() };
            gate.apply_deadline(Duration::from_secs(30), Limits::BUFFERED).0.as_secs()
        };
        let accesses = [Access::ReadOnly, Access::ReadWrite, Access::Shell];
        assert_eq!(accesses.map(timeout_secs), [1, 30, 30]);
    }
}
