//! The gate that every Engine API request passes through. It enforces the allowlist, adds the API
//! version, and limits the size and duration of each response.
//!
//! The HTTP client is private to this module, so nothing can bypass the gate. bollard's requests go
//! through it too (see `lookups.rs`).

mod allow_list;
mod values;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, Response, StatusCode, body::Incoming, upgrade::Upgraded};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};

use self::allow_list::{Access, allowed};
pub use self::allow_list::{READS, SHELL, WRITES};
pub(super) use self::allow_list::{bare, versionless};
pub(super) use self::values::too_many_values;
use super::{
    error::{EngineError, Result, refused},
    transport_error::transport_error,
};
use crate::{
    connect::{Connector, Endpoint},
    grant::{ShellGrant, WriteGrant},
    text::brief,
};

/// Cumulative traffic to one engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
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
    size: u64,
    /// Maximum wait for the next chunk.
    silence: Duration,
    /// Maximum total wait for the body, which ensures that a slow response ends. Time that skep
    /// spends processing the data doesn't count.
    time: Duration,
    /// After this much waiting, a body that averages less than [`TRICKLE`] is abandoned.
    trickles: Duration,
    /// Whether the body may be abandoned when all buffered bodies together use too much memory.
    is_optional: bool,
}

/// The header that carries registry credentials.
pub(super) const REGISTRY_AUTH: &str = "X-Registry-Auth";

/// Maximum total size of the bodies being buffered at once. Above this limit, optional bodies
/// larger than [`LITTLE`] are abandoned.
const MOST_HELD: u64 = 64 << 20;
const LITTLE: usize = 1 << 20;

/// Minimum transfer rate in bytes per second. A slower body may never finish.
const TRICKLE: u64 = 512;

/// Lower bound for the idle timeout, which leaves time to recover from packet loss.
const LEAST_SILENCE: Duration = Duration::from_secs(5);

/// Shortens the header timeout and body limits to fit the time `left`, rounded down to whole
/// seconds. A body that keeps arriving may still take longer.
fn within(left: Duration, deadline: Duration, limits: Limits) -> (Duration, Limits) {
    let left = Duration::from_secs(left.as_secs().max(1));
    let silence = left.max(LEAST_SILENCE);
    let (silence, trickles) = (limits.silence.min(silence), limits.trickles.min(silence));
    (deadline.min(left), Limits { silence, trickles, ..limits })
}

impl Limits {
    /// Limits for a response that is buffered in memory.
    pub const WHOLE: Self = Self::new(64 << 20, 20, 60);
    /// Limits for a streamed task list, sized for a million tasks of 2 KiB each.
    pub const TASKS: Self = Self::new(2 << 30, 20, 300);
    /// Limits for optional lists.
    pub const OPTIONAL: Self = Self { is_optional: true, ..Self::new(64 << 20, 5, 5) };
    /// Limits for the body of an error response.
    const REFUSAL: Self = Self::new(1 << 20, 5, 10);
    /// Limits for event and log streams, which may run or stay idle indefinitely. Their readers
    /// limit the length of each line.
    pub const STREAM: Self = Self {
        size: u64::MAX,
        silence: Duration::MAX,
        time: Duration::MAX,
        trickles: Duration::MAX,
        is_optional: false,
    };

    const fn new(size: u64, silence: u64, time: u64) -> Self {
        let (silence, time) = (Duration::from_secs(silence), Duration::from_secs(time));
        Self { size, silence, time, trickles: Duration::from_secs(15), is_optional: false }
    }
}

#[derive(Debug, Default)]
struct Counters {
    requests: AtomicU64,
    bytes: AtomicU64,
    /// Total size of the bodies that are currently being buffered.
    held: AtomicU64,
}

/// One body's share of [`Counters::held`], released on drop.
struct Held(Arc<Counters>, u64);

impl Held {
    /// Adds `bytes` and returns the new shared total.
    fn add(&mut self, bytes: usize) -> u64 {
        let bytes = bytes as u64;
        self.1 += bytes;
        self.0.held.fetch_add(bytes, Ordering::Relaxed) + bytes
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.held.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// The HTTP client for one engine. Clones are cheap and share connections and counters.
#[derive(Clone, Debug)]
pub(super) struct Gate {
    http: Client<Connector, Full<Bytes>>,
    connector: Connector,
    access: Access,
    api: Arc<str>,
    /// The overall deadline for requests, set by commands that must finish in bounded time.
    until: Option<Instant>,
    counters: Arc<Counters>,
}

impl Gate {
    /// Creates a read-only gate that uses API version `api`. Doesn't connect yet.
    pub fn new(connector: Connector, api: &str) -> Self {
        let http = Client::builder(TokioExecutor::new())
            // Close idle connections before a proxy does. HAProxy's keep-alive is typically 10s.
            .pool_idle_timeout(Duration::from_secs(8))
            .pool_max_idle_per_host(4)
            .build(connector.clone());
        let counters = Arc::default();
        Self { http, connector, access: Access::ReadOnly, api: api.into(), until: None, counters }
    }

    /// Returns a clone that also allows writes.
    pub fn for_writing(&self, _grant: &WriteGrant) -> Self {
        Self { access: Access::ReadWrite, ..self.clone() }
    }

    /// Returns a clone that also allows shell requests.
    pub fn for_shell(&self, _grant: &ShellGrant) -> Self {
        Self { access: Access::Shell, ..self.clone() }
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

    /// Sets an overall deadline for subsequent requests, `patience` from now.
    pub fn wait_at_most(&mut self, patience: Duration) {
        self.until = Instant::now().checked_add(patience);
    }

    /// Sets the API version after negotiation.
    pub fn set_api(&mut self, api: &str) {
        self.api = api.into();
    }

    /// Returns the number of requests sent and bytes received so far.
    pub fn cost(&self) -> Cost {
        Cost {
            requests: self.counters.requests.load(Ordering::Relaxed),
            bytes: self.counters.bytes.load(Ordering::Relaxed),
        }
    }

    /// Sends an unversioned GET request, for use before the API version is negotiated. The response
    /// headers must arrive within `deadline`.
    pub async fn greet(&self, path: &str, deadline: Duration) -> Result<Answer> {
        self.pass(Method::GET, path, None, deadline, Limits::WHOLE).await
    }

    /// Sends a request using the negotiated API version. `path` must start with `/` and have no
    /// version prefix. `deadline` applies to the response headers and `limits` to the body.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
        deadline: Duration,
        limits: Limits,
    ) -> Result<Answer> {
        self.pass(method, &format!("/v{}{path}", self.api), body, deadline, limits).await
    }

    /// Sends a POST request using the negotiated API version, with optional registry credentials.
    pub async fn post_with(
        &self,
        path: &str,
        body: Bytes,
        credentials: Option<&str>,
        deadline: Duration,
    ) -> Result<Answer> {
        let path = format!("/v{}{path}", self.api);
        let asked = self.ask(Method::POST, &path, Some(body), deadline, IsUpgrade::No, credentials);
        let (response, what) = asked.await?;
        self.answer(response, what, Limits::WHOLE).checked().await
    }

    /// Sends a GET request for a `path` that already includes an API version, with optional
    /// registry credentials. Returns the response whatever its status.
    pub async fn relay(
        &self,
        path: &str,
        credentials: Option<&str>,
        deadline: Duration,
        limits: Limits,
    ) -> Result<Answer> {
        let asked = self.ask(Method::GET, path, None, deadline, IsUpgrade::No, credentials);
        let (response, what) = asked.await?;
        Ok(self.answer(response, what, limits))
    }

    /// Sends a POST request that upgrades the connection to a bidirectional stream, which removes
    /// the connection from the pool.
    pub async fn upgrade(&self, path: &str, body: Bytes, deadline: Duration) -> Result<Upgraded> {
        let path = format!("/v{}{path}", self.api);
        let (response, what) =
            self.ask(Method::POST, &path, Some(body), deadline, IsUpgrade::Yes, None).await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return hyper::upgrade::on(response).await.map_err(|error| EngineError::Broken {
                endpoint: self.endpoint().to_string(),
                why: error.to_string(),
            });
        }
        let answer = self.answer(response, what, Limits::REFUSAL).checked().await?;
        let said = "connection upgrades are not supported".into();
        Err(EngineError::Elsewhere { endpoint: answer.endpoint, what: answer.what, said })
    }

    async fn pass(
        &self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
        deadline: Duration,
        limits: Limits,
    ) -> Result<Answer> {
        let (deadline, limits) = match self.until {
            Some(until) => {
                within(until.saturating_duration_since(Instant::now()), deadline, limits)
            }
            None => (deadline, limits),
        };
        let (response, what) = self.ask(method, path, body, deadline, IsUpgrade::No, None).await?;
        self.answer(response, what, limits).checked().await
    }

    async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
        deadline: Duration,
        is_upgrade: IsUpgrade,
        credentials: Option<&str>,
    ) -> Result<(Response<Incoming>, String)> {
        if !allowed(self.access, &method, path) {
            return Err(EngineError::ReadOnly { method: method.to_string(), path: path.into() });
        }
        let what = format!("{method} /{}", bare(path));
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
            let said = format!("cannot build a request for {path}: {e}");
            EngineError::Refusal { what: what.clone(), status: 0, said }
        })?;
        let begun = Instant::now();
        let response = match tokio::time::timeout(deadline, self.exchange(request)).await {
            Ok(response) => response?,
            Err(_) => {
                return Err(EngineError::Timeout {
                    endpoint: self.endpoint().to_string(),
                    what,
                    after: deadline,
                });
            }
        };
        tracing::trace!(%what, status = %response.status(), ms = begun.elapsed().as_millis(), "response");
        Ok((response, what))
    }

    /// Sends a request, retrying a GET once if the connection breaks. A proxy may close an idle
    /// connection just as a request is sent on it. Writes are never retried.
    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>> {
        let again = (request.method() == Method::GET).then(|| request.clone());
        let send = |request| async {
            self.counters.requests.fetch_add(1, Ordering::Relaxed);
            self.http
                .request(request)
                .await
                .map_err(|error| transport_error(&self.connector, &error))
        };
        match (send(request).await, again) {
            (Err(EngineError::Broken { .. }), Some(again)) => send(again).await,
            (answer, _) => answer,
        }
    }

    fn answer(&self, response: Response<Incoming>, what: String, limits: Limits) -> Answer {
        Answer {
            response,
            what,
            endpoint: self.endpoint().to_string(),
            limits,
            read: 0,
            waited: Duration::ZERO,
            counters: Arc::clone(&self.counters),
        }
    }
}

/// A response whose body is read on demand, subject to its [`Limits`].
pub(super) struct Answer {
    response: Response<Incoming>,
    /// A description of the request, such as `GET /nodes`.
    what: String,
    endpoint: String,
    limits: Limits,
    read: u64,
    waited: Duration,
    counters: Arc<Counters>,
}

impl Answer {
    /// Converts an unsuccessful status into the corresponding error.
    async fn checked(mut self) -> Result<Self> {
        let status = self.response.status();
        // skep never requests a range, so partial content is an error.
        if status.is_success() && status != StatusCode::PARTIAL_CONTENT {
            return Ok(self);
        }
        self.limits = Limits::REFUSAL;
        let (endpoint, what) = (self.endpoint.clone(), self.what.clone());
        let body = self.whole().await?;
        Err(refused(&endpoint, what, status.as_u16(), &body))
    }

    /// Returns the next chunk of the body, or `None` at the end. This method is cancel safe.
    pub async fn piece(&mut self) -> Result<Option<Bytes>> {
        loop {
            let left = self.limits.time.saturating_sub(self.waited);
            if self.trickles() {
                return Err(self.unfinished(self.waited));
            }
            let patience = left.min(self.limits.silence);
            let begun = Instant::now();
            let next = tokio::time::timeout(patience, self.response.body_mut().frame()).await;
            // Cap the measured wait, because the process may have been suspended in the meantime.
            self.waited = self.waited.saturating_add(begun.elapsed().min(patience));
            let Ok(frame) = next else {
                let is_over = left < self.limits.silence;
                let after = if is_over { self.limits.time } else { self.limits.silence };
                return Err(self.unfinished(after));
            };
            match frame {
                None => return Ok(None),
                Some(Err(error)) => {
                    return Err(EngineError::Broken {
                        endpoint: self.endpoint.clone(),
                        why: format!("the response was cut off ({error})"),
                    });
                }
                Some(Ok(frame)) => {
                    let Ok(data) = frame.into_data() else { continue };
                    self.read += data.len() as u64;
                    self.counters.bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
                    if self.read > self.limits.size {
                        let most = self.limits.size >> 20;
                        return Err(self.too_large(format!("more than {most} MiB")));
                    }
                    return Ok(Some(data));
                }
            }
        }
    }

    /// Returns true if the body is arriving too slowly to ever finish. Always false for streams.
    fn trickles(&self) -> bool {
        self.waited >= self.limits.trickles && self.read < TRICKLE * self.waited.as_secs()
    }

    fn unfinished(&self, after: Duration) -> EngineError {
        let what = format!("{} (the rest of it)", self.what);
        EngineError::Timeout { endpoint: self.endpoint.clone(), what, after }
    }

    /// Reads the entire body into memory.
    pub async fn whole(mut self) -> Result<Bytes> {
        let mut whole = bytes::BytesMut::new();
        let mut held = Held(Arc::clone(&self.counters), 0);
        while let Some(piece) = self.piece().await? {
            whole.extend_from_slice(&piece);
            let is_too_much = held.add(piece.len()) > MOST_HELD && whole.len() > LITTLE;
            if self.limits.is_optional && is_too_much {
                let most = MOST_HELD >> 20;
                return Err(
                    self.too_large(format!("more than {most} MiB combined with other responses"))
                );
            }
        }
        too_many_values(&whole).map_or_else(|| Ok(whole.freeze()), |has| Err(self.too_large(has)))
    }

    pub fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    /// Returns the value of a response header, or an empty string if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.response.headers().get(name).and_then(|v| v.to_str().ok()).unwrap_or("")
    }

    /// Builds the error for a response that can't have come from a Docker Engine.
    pub fn garbage(&self, why: String) -> EngineError {
        let why = format!("{}: {}", self.what, brief(&why));
        EngineError::Garbage { endpoint: self.endpoint.clone(), why }
    }

    /// Builds the error for a response that exceeds a limit. `has` describes the excess, such as
    /// "more than 64 MiB".
    pub fn too_large(&self, has: String) -> EngineError {
        EngineError::TooLarge { endpoint: self.endpoint.clone(), what: self.what.clone(), has }
    }
}
