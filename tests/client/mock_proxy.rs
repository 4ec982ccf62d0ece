//! A mock proxy between skep and an engine. Tests use it to override the engine's responses.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use skep::engine::connect::Endpoint;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    sync::watch,
};

/// How the proxy handles a request.
#[derive(Clone)]
pub enum ProxyAction {
    /// Forwards the request to the engine at this socket.
    Forward(PathBuf),
    /// Sends this raw response, with `Connection: close` added, and closes the connection.
    Respond(String),
    /// Forwards the request once the sender of this channel has been dropped.
    Hold(watch::Receiver<()>, PathBuf),
    /// Like [`Self::Hold`], but passes on the head of the response at once.
    HoldBody(watch::Receiver<()>, PathBuf),
    /// Closes the connection without forwarding the request.
    LoseRequest,
    /// Forwards the request, and closes the connection instead of passing on the response.
    LoseReply(PathBuf),
    /// Never responds.
    Hang,
}

impl ProxyAction {
    /// Responds with `200 OK` and `document` as the body.
    pub fn json(document: &serde_json::Value) -> Self {
        let body = document.to_string();
        let head = format!("200 OK\r\nContent-Length: {}", body.len());
        Self::Respond(format!("HTTP/1.1 {head}\r\n\r\n{body}"))
    }
}

/// Holds requests back until it is dropped.
pub struct HeldRequests {
    _sender: watch::Sender<()>,
}

type Handler = Box<dyn FnMut(&str) -> ProxyAction + Send>;

/// A proxy on a Unix socket that handles one request per connection.
pub struct MockProxy {
    engine: PathBuf,
    handler: Arc<Mutex<Handler>>,
    dir: tempfile::TempDir,
}

impl MockProxy {
    /// Starts a proxy that forwards every request to `engine`.
    pub fn new(engine: &Path) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("d.sock")).unwrap();
        let upstream = engine.to_owned();
        let handler: Handler = Box::new(move |_| ProxyAction::Forward(upstream.clone()));
        let handler = Arc::new(Mutex::new(handler));
        tokio::spawn(listen(listener, Arc::clone(&handler)));
        Self { engine: engine.to_owned(), handler, dir }
    }

    pub fn endpoint(&self) -> Endpoint {
        Endpoint::Unix(self.dir.path().join("d.sock"))
    }

    /// Sends a GET request for `path` directly to the engine and returns the response body.
    pub async fn get_body(&self, path: &str) -> String {
        let mut engine = UnixStream::connect(&self.engine).await.unwrap();
        let get = format!("GET {path} HTTP/1.1\r\nHost: d\r\nConnection: close\r\n\r\n");
        engine.write_all(get.as_bytes()).await.unwrap();
        let mut response = String::new();
        engine.read_to_string(&mut response).await.unwrap();
        response.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    /// Sets the function that decides how to handle each request, based on its request line.
    pub fn handler(&self, handler: impl FnMut(&str) -> ProxyAction + Send + 'static) {
        *self.handler.lock().unwrap() = Box::new(handler);
    }

    /// Removes all overrides, so that every request is forwarded to the engine.
    pub fn forward_all(&self) {
        let upstream = self.engine.clone();
        self.handler(move |_| ProxyAction::Forward(upstream.clone()));
    }

    /// Holds back the requests for `path` until the result is dropped. Unlike a delay, this fixes
    /// the order of responses on a machine of any speed.
    #[must_use]
    pub fn hold(&self, path: &'static str) -> HeldRequests {
        let upstream = self.engine.clone();
        let (sender, released) = watch::channel(());
        self.handler(move |line| {
            if line.contains(path) {
                ProxyAction::Hold(released.clone(), upstream.clone())
            } else {
                ProxyAction::Forward(upstream.clone())
            }
        });
        HeldRequests { _sender: sender }
    }

    /// Denies the requests for `paths`, as a socket proxy does.
    pub fn deny(&self, paths: &'static [&'static str]) {
        let upstream = self.engine.clone();
        let denied = "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n";
        self.handler(move |line| {
            if paths.iter().any(|path| line.contains(path)) {
                ProxyAction::Respond(denied.into())
            } else {
                ProxyAction::Forward(upstream.clone())
            }
        });
    }

    /// Fails requests for `path` with the error that an engine returns when the leader times out.
    pub fn fail(&self, path: &'static str) {
        let body =
            r#"{"message":"rpc error: code = DeadlineExceeded desc = context deadline exceeded"}"#;
        let length = body.len();
        let head = format!("500 Internal Server Error\r\nContent-Length: {length}");
        self.respond(path, format!("{head}\r\n\r\n{body}"));
    }

    /// Sends a raw response to requests for `path`. The response must start with the status code.
    pub fn respond(&self, path: &'static str, response: String) {
        let upstream = self.engine.clone();
        self.handler(move |line| {
            if line.contains(path) {
                ProxyAction::Respond(format!("HTTP/1.1 {response}"))
            } else {
                ProxyAction::Forward(upstream.clone())
            }
        });
    }
}

async fn listen(listener: UnixListener, handler: Arc<Mutex<Handler>>) {
    while let Ok((client, _)) = listener.accept().await {
        tokio::spawn(handle_request(client, Arc::clone(&handler)));
    }
}

/// Handles a single request.
async fn handle_request(
    mut client: UnixStream,
    handler: Arc<Mutex<Handler>>,
) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.windows(4).any(|end| end == b"\r\n\r\n") {
        if client.read_buf(&mut head).await? == 0 {
            return Ok(());
        }
    }
    let end = head.windows(2).position(|end| end == b"\r\n").unwrap();
    let line = String::from_utf8_lossy(&head[..end]).into_owned();
    let action = (handler.lock().unwrap())(&line);
    if let ProxyAction::Hold(mut released, _) = action.clone() {
        let _ = released.changed().await;
    }
    let send_head = async |engine: PathBuf| {
        let mut engine = UnixStream::connect(engine).await?;
        engine.write_all(&[&head[..end], b"\r\nConnection: close", &head[end..]].concat()).await?;
        std::io::Result::Ok(engine)
    };
    match action {
        ProxyAction::Respond(response) => {
            // Without this header, a fast client sends its next request on the closing connection.
            let response = response.replacen("\r\n", "\r\nConnection: close\r\n", 1);
            client.write_all(response.as_bytes()).await
        }
        ProxyAction::Hang => tokio::io::copy(&mut client, &mut tokio::io::sink()).await.map(drop),
        ProxyAction::LoseRequest => Ok(()),
        ProxyAction::LoseReply(engine) => {
            let (mut response, mut request) = send_head(engine).await?.into_split();
            tokio::select! {
                copied = tokio::io::copy(&mut client, &mut request) => copied.map(drop),
                first_byte = response.read_u8() => first_byte.map(drop),
            }
        }
        ProxyAction::HoldBody(mut released, engine) => {
            let mut engine = send_head(engine).await?;
            let mut response_head = Vec::new();
            while !response_head.ends_with(b"\r\n\r\n") {
                response_head.push(engine.read_u8().await?);
            }
            client.write_all(&response_head).await?;
            let _ = released.changed().await;
            tokio::io::copy_bidirectional(&mut client, &mut engine).await.map(drop)
        }
        ProxyAction::Forward(engine) | ProxyAction::Hold(_, engine) => {
            let mut engine = send_head(engine).await?;
            tokio::io::copy_bidirectional(&mut client, &mut engine).await.map(|_| ())
        }
    }
}
