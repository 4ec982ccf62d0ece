//! A mock proxy between skep and an engine. Tests use it to override the engine's responses.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use skep::connect::Endpoint;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
};

/// How the proxy handles a request.
#[derive(Clone)]
pub enum Fate {
    /// Forwards the request to the engine at this socket.
    To(PathBuf),
    /// Sends this raw response and closes the connection.
    Answered(String),
    /// Never responds.
    Hangs,
}

impl Fate {
    /// Responds with `200 OK` and `document` as the body.
    pub fn with(document: &serde_json::Value) -> Self {
        let body = document.to_string();
        let head = format!("200 OK\r\nConnection: close\r\nContent-Length: {}", body.len());
        Self::Answered(format!("HTTP/1.1 {head}\r\n\r\n{body}"))
    }
}

type Choose = Box<dyn FnMut(&str) -> Fate + Send>;

/// A proxy on a Unix socket that handles one request per connection.
pub struct Between {
    engine: PathBuf,
    choose: Arc<Mutex<Choose>>,
    dir: tempfile::TempDir,
}

impl Between {
    /// Starts a proxy that forwards every request to `engine`.
    pub fn new(engine: &Path) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("d.sock")).unwrap();
        let to = engine.to_owned();
        let choose: Choose = Box::new(move |_| Fate::To(to.clone()));
        let choose = Arc::new(Mutex::new(choose));
        tokio::spawn(listen(listener, Arc::clone(&choose)));
        Self { engine: engine.to_owned(), choose, dir }
    }

    pub fn endpoint(&self) -> Endpoint {
        Endpoint::Unix(self.dir.path().join("d.sock"))
    }

    /// Sends a GET request for `path` directly to the engine and returns the response body.
    pub async fn body_of(&self, path: &str) -> String {
        let mut engine = UnixStream::connect(&self.engine).await.unwrap();
        let get = format!("GET {path} HTTP/1.1\r\nHost: d\r\nConnection: close\r\n\r\n");
        engine.write_all(get.as_bytes()).await.unwrap();
        let mut answer = String::new();
        engine.read_to_string(&mut answer).await.unwrap();
        answer.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    /// Sets the function that decides how to handle each request, based on its request line.
    pub fn choose(&self, choose: impl FnMut(&str) -> Fate + Send + 'static) {
        *self.choose.lock().unwrap() = Box::new(choose);
    }

    /// Removes all overrides, so that every request is forwarded to the engine.
    pub fn pass_all(&self) {
        let to = self.engine.clone();
        self.choose(move |_| Fate::To(to.clone()));
    }

    /// Fails requests for `path` with the error that an engine returns when the leader times out.
    pub fn fail(&self, path: &'static str) {
        let said =
            r#"{"message":"rpc error: code = DeadlineExceeded desc = context deadline exceeded"}"#;
        let length = said.len();
        let head = format!("500 Internal Server Error\r\nContent-Length: {length}");
        self.answer(path, format!("{head}\r\n\r\n{said}"));
    }

    /// Sends a raw response to requests for `path`. The response must start with the status code.
    pub fn answer(&self, path: &'static str, answer: String) {
        let to = self.engine.clone();
        let answer = answer.replacen("\r\n", "\r\nConnection: close\r\n", 1);
        self.choose(move |line| match line.contains(path) {
            true => Fate::Answered(format!("HTTP/1.1 {answer}")),
            false => Fate::To(to.clone()),
        });
    }
}

async fn listen(listener: UnixListener, choose: Arc<Mutex<Choose>>) {
    while let Ok((client, _)) = listener.accept().await {
        tokio::spawn(carry(client, Arc::clone(&choose)));
    }
}

/// Handles a single request.
async fn carry(mut client: UnixStream, choose: Arc<Mutex<Choose>>) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.windows(4).any(|end| end == b"\r\n\r\n") {
        if client.read_buf(&mut head).await? == 0 {
            return Ok(());
        }
    }
    let end = head.windows(2).position(|end| end == b"\r\n").unwrap();
    let line = String::from_utf8_lossy(&head[..end]).into_owned();
    let fate = (choose.lock().unwrap())(&line);
    match fate {
        Fate::Answered(answer) => client.write_all(answer.as_bytes()).await,
        Fate::Hangs => tokio::io::copy(&mut client, &mut tokio::io::sink()).await.map(drop),
        Fate::To(engine) => {
            let mut engine = UnixStream::connect(engine).await?;
            engine.write_all(&head[..end]).await?;
            engine.write_all(b"\r\nConnection: close").await?;
            engine.write_all(&head[end..]).await?;
            tokio::io::copy_bidirectional(&mut client, &mut engine).await.map(|_| ())
        }
    }
}
