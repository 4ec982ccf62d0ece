//! A private Unix socket that forwards the Docker CLI's reads and records its writes.

use std::{
    convert::Infallible,
    io,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    HeaderMap, Method, Request, Response, StatusCode, body::Incoming, server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use rustix::process::{Pid, geteuid, getpgid};
use serde_json::{Value, json};
use skep_base::text::{clean, truncate_message};
use skep_engine::{Engine, EngineError, RelayedResponse, connect::create_private_dir};
use tokio::{
    net::{UnixListener, UnixStream, unix::SocketAddr},
    process::Command,
};

use super::{
    CliError,
    cleanup::{PidFile, SOCKET_NAME},
    docker_cli::docker_command,
    request_log::RequestLog,
};
use crate::{
    plan::{Credentials, Recording},
    spec::StackObject,
};

/// Delay before accepting again after a failure, such as running out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Maximum size of a request body. A config is at most 1 MB.
const MAX_BODY_SIZE: usize = 8 << 20;
/// Docker CLIs 29.0 to 29.2 don't negotiate an older API version than this.
const MIN_NEGOTIATED_API: &str = "1.44";

/// The reason why a read could not be forwarded to the engine.
#[derive(Debug, thiserror::Error)]
enum RelayError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("GET {0}: the response is not a list")]
    NotAList(String),
}

/// A socket in a private directory. Both are removed on drop.
pub(super) struct RecordingSocket {
    engine: Engine,
    listener: UnixListener,
    dir: PathBuf,
    pid_file: PidFile,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    log: RequestLog,
    /// The only process group that may connect.
    group: Option<Pid>,
    /// When the CLI sent its last request.
    last_request: Option<Instant>,
    /// True once the CLI has sent a request other than a ping, which it does only after loading the
    /// Compose files.
    has_loaded_files: bool,
    /// The reason why a request could not be forwarded. This is more specific than the CLI's error.
    failure: Option<String>,
    /// Describes a process other than the CLI that tried to connect.
    rejected_peer: Option<String>,
}

impl Drop for RecordingSocket {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

impl RecordingSocket {
    /// Creates the socket in a new private directory and starts listening.
    pub fn bind(engine: Engine) -> io::Result<Self> {
        let dir = create_private_dir()?;
        let bound = PidFile::create(&dir)
            .and_then(|pid_file| Ok((pid_file, UnixListener::bind(dir.join(SOCKET_NAME))?)));
        let (pid_file, listener) = bound.inspect_err(|_| drop(std::fs::remove_dir_all(&dir)))?;
        Ok(Self { engine, listener, dir, pid_file, state: Mutex::default() })
    }

    /// Returns the path of the socket.
    pub fn path(&self) -> PathBuf {
        self.dir.join(SOCKET_NAME)
    }

    /// Returns a `docker` command that connects to this socket.
    pub fn docker_command<'a>(
        &self,
        variables: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) -> Command {
        let mut command = docker_command(&self.path(), variables);
        if self.engine.is_api_before(MIN_NEGOTIATED_API) {
            command.env("DOCKER_API_VERSION", self.engine.api());
        }
        command
    }

    /// Restricts connections to processes in `group`.
    pub fn serve_only(&self, group: Option<Pid>) {
        self.pid_file.write(group);
        self.state().group = group;
    }

    /// Returns the time of the CLI's last request.
    pub fn last_request(&self) -> Option<Instant> {
        self.state().last_request
    }

    /// Returns true if the CLI got past loading the Compose files.
    pub fn has_loaded_files(&self) -> bool {
        self.state().has_loaded_files
    }

    /// Returns true if a request of the CLI could not be served.
    pub fn has_failed(&self) -> bool {
        self.state().failure.is_some()
    }

    /// Returns everything recorded so far.
    pub fn recording(&self, stack: &str, warnings: Vec<String>) -> Recording {
        self.state().log.recording(stack, warnings)
    }

    /// Adds the underlying cause to a CLI error, if the socket observed one.
    pub fn explain(&self, error: CliError) -> CliError {
        let state = self.state();
        let cause = state.failure.as_ref().or(state.rejected_peer.as_ref());
        match (error, cause) {
            // The CLI may already have repeated the cause in its own message.
            (CliError::Failed(message), Some(reason)) if !message.contains(reason.as_str()) => {
                CliError::Failed(format!("{message} ({reason})"))
            }
            (error, _) => error,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves connections until the future is dropped.
    pub async fn serve(&self) {
        let mut connections = futures_util::stream::FuturesUnordered::new();
        let mut retry_at = tokio::time::Instant::now();
        loop {
            tokio::select! {
                accepted = accept(&self.listener, retry_at) => match accepted {
                    Ok((stream, _)) => match self.unauthorized_peer(&stream) {
                        Some(peer) => self.state().rejected_peer = Some(peer),
                        None => connections.push(self.serve_connection(stream)),
                    },
                    // Keep serving the open connections. One may close and free a descriptor.
                    Err(error) => {
                        retry_at = tokio::time::Instant::now() + ACCEPT_RETRY_DELAY;
                        let reason = format!("skep can't accept a connection from the Docker CLI: \
                            {error}");
                        if self.state().failure.replace(reason).is_none() {
                            tracing::warn!(%error, "cannot accept a connection on the recording socket");
                        }
                    }
                },
                Some(()) = futures_util::StreamExt::next(&mut connections), if !connections.is_empty() => {}
            }
        }
    }

    /// Describes the peer if it is neither the CLI nor one of the CLI's child processes.
    fn unauthorized_peer(&self, stream: &UnixStream) -> Option<String> {
        let Ok(peer) = stream.peer_cred() else {
            return Some("an unknown process connected".into());
        };
        let group = peer.pid().and_then(Pid::from_raw).map(|pid| getpgid(Some(pid)));
        let is_allowed = peer.uid() == geteuid().as_raw()
            && matches!((group, self.state().group), (Some(Ok(peer_group)), Some(allowed_group)) if peer_group == allowed_group);
        let pid = peer.pid().unwrap_or_default();
        (!is_allowed)
            .then(|| format!("unexpected connection from process {pid} of user {}", peer.uid()))
    }

    async fn serve_connection(&self, stream: UnixStream) {
        let handler =
            service_fn(|request| async { Ok::<_, Infallible>(self.handle_request(request).await) });
        let served = http1::Builder::new().serve_connection(TokioIo::new(stream), handler).await;
        if let Err(error) = served {
            tracing::debug!(%error, "connection to the recording socket failed");
        }
    }

    async fn handle_request(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        self.state().last_request = Some(Instant::now());
        let (parts, body) = request.into_parts();
        let target = parts.uri.path_and_query().map_or("/", |path| path.as_str()).to_owned();
        self.state().has_loaded_files |= path_segments(&target) != ["_ping"];
        let credentials = header(&parts.headers, Engine::REGISTRY_AUTH);
        let result = match parts.method {
            Method::GET => self.read(&target, credentials).await,
            Method::HEAD => self.read(&target, credentials).await.map(without_body),
            method => match Limited::new(body, MAX_BODY_SIZE).collect().await {
                Ok(body) => Ok(self.write(&method, &target, &body.to_bytes(), credentials)),
                Err(error) => Ok(error_response(StatusCode::PAYLOAD_TOO_LARGE, &error.to_string())),
            },
        };
        result.unwrap_or_else(|error| {
            let reason = error.to_string();
            let response = error_response(StatusCode::BAD_GATEWAY, &reason);
            self.state().failure.get_or_insert(reason);
            response
        })
    }

    /// Forwards a read request to the engine.
    async fn read(
        &self,
        target: &str,
        credentials: Option<String>,
    ) -> Result<Response<Full<Bytes>>, RelayError> {
        let path = path_segments(target);
        let kind = path.first().and_then(|part| StackObject::from_path(part));
        if let (Some(kind), [_, id_or_name]) = (kind, path.as_slice())
            && let Some(created) = self.state().log.find_created(kind, id_or_name)
        {
            return Ok(json_response(StatusCode::OK, &created));
        }
        // The CLI only checks that the engine is a manager, which the probe has shown.
        if path == ["info"]
            && let Some(info) = self.engine.probed_info()
        {
            return Ok(json_response(StatusCode::OK, &info));
        }
        let relayed = self.engine.relay(target, credentials.as_deref()).await;
        let mut relayed = match (relayed, path.as_slice()) {
            (Ok(relayed), _) => relayed,
            // The CLI continues without a digest.
            (Err(error), ["distribution", name @ .., "json"]) => {
                self.state().log.unresolved(name.join("/"), error.brief());
                return Ok(error_response(StatusCode::GATEWAY_TIMEOUT, &error.to_string()));
            }
            (Err(error), _) => return Err(error.into()),
        };
        if let (Some(StackObject::Network), [_, id_or_name]) = (kind, path.as_slice())
            && relayed.status != 200
            && let Some(network) = self.engine.uninspectable_network(id_or_name).await
        {
            relayed.status = 200;
            relayed.body = network;
        }
        let is_found = relayed.status == 200;
        match (kind, path.as_slice()) {
            (Some(kind), [_]) if is_found => {
                let listed = self.state().log.list(kind, &relayed.body);
                relayed.body = listed.ok_or_else(|| RelayError::NotAList(target.to_owned()))?;
            }
            (Some(kind), [_, _]) if is_found => self.state().log.object(kind, &relayed.body),
            (None, ["distribution", name @ .., "json"]) if !is_found => {
                self.state().log.unresolved(name.join("/"), error_message(&relayed));
            }
            _ => {}
        }
        Ok(relayed_response(relayed))
    }

    /// Records a write request and returns a simulated response.
    fn write(
        &self,
        method: &Method,
        target: &str,
        body: &Bytes,
        credentials: Option<String>,
    ) -> Response<Full<Bytes>> {
        let body = if body.is_empty() {
            Value::Null
        } else {
            match serde_json::from_slice(body) {
                Ok(body) => body,
                Err(error) => return error_response(StatusCode::BAD_REQUEST, &error.to_string()),
            }
        };
        let version = target.split_once('?').and_then(|(_, query)| {
            let version = query.split('&').find_map(|pair| pair.strip_prefix("version="));
            version.and_then(|version| version.parse().ok())
        });
        let credentials = credentials.filter(|value| !value.is_empty()).map(Credentials);
        let path = path_segments(target);
        let recorded = self.state().log.write(method.as_str(), &path, version, body, credentials);
        match recorded {
            Ok((status, response_body)) => {
                let status = StatusCode::from_u16(status).unwrap_or(StatusCode::OK);
                json_response(status, &response_body)
            }
            Err(_) => {
                let reason =
                    format!("skep rejected {method} {target} because it is not part of a deploy");
                error_response(StatusCode::FORBIDDEN, &reason)
            }
        }
    }
}

/// Waits until `not_before`, then accepts a connection.
async fn accept(
    listener: &UnixListener,
    not_before: tokio::time::Instant,
) -> io::Result<(UnixStream, SocketAddr)> {
    tokio::time::sleep_until(not_before).await;
    listener.accept().await
}

/// Splits a request target into path segments, dropping the API version and the query string.
fn path_segments(target: &str) -> Vec<&str> {
    let path = target.split('?').next().unwrap_or(target);
    let mut parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let is_version = |part: &str| {
        part.strip_prefix('v').is_some_and(|n| n.starts_with(|c: char| c.is_ascii_digit()))
    };
    if parts.first().is_some_and(|part| is_version(part)) {
        parts.remove(0);
    }
    parts
}

fn header(headers: &HeaderMap, name: &str) -> Option<String> {
    headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
}

/// Extracts the message from an engine's error response.
fn error_message(relayed: &RelayedResponse) -> String {
    let body: Value = serde_json::from_slice(&relayed.body).unwrap_or_default();
    let message = body["message"].as_str().unwrap_or("no reason given");
    clean(truncate_message(message).as_ref()).into_owned()
}

fn relayed_response(relayed: RelayedResponse) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(relayed.body));
    *response.status_mut() =
        StatusCode::from_u16(relayed.status).unwrap_or(StatusCode::BAD_GATEWAY);
    for (name, value) in relayed.headers {
        if let Ok(value) = value.parse() {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

fn without_body(response: Response<Full<Bytes>>) -> Response<Full<Bytes>> {
    response.map(|_| Full::default())
}

fn json_response(status: StatusCode, body: &Value) -> Response<Full<Bytes>> {
    let text = if body.is_null() { String::new() } else { body.to_string() };
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    let json = hyper::header::HeaderValue::from_static("application/json");
    response.headers_mut().insert(hyper::header::CONTENT_TYPE, json);
    response
}

fn error_response(status: StatusCode, reason: &str) -> Response<Full<Bytes>> {
    json_response(status, &json!({ "message": reason }))
}
