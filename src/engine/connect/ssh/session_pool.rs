//! The sessions of one SSH connection. A caller waits for a session instead of exceeding the limit.
//!
//! hyper's pool can't do this, because it never gives up an idle connection for another user.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request, Response,
    body::Incoming,
    client::conn::http1,
    header::{HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::connect::{
    SshError, Stream,
    ssh::{error::ssh_error, master::Master},
};

/// Idle connections are given up before a proxy closes them. HAProxy's keep-alive is typically 10s.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(8);
const MAX_IDLE_CONNECTIONS: usize = 4;

#[derive(Debug)]
pub(in crate::connect) struct SessionPool {
    /// One permit for each session that is not open.
    free: Arc<Semaphore>,
    /// The lock makes callers wait in order.
    idle: Mutex<mpsc::Receiver<(EngineSession, Instant)>>,
    idle_sender: mpsc::Sender<(EngineSession, Instant)>,
}

/// An HTTP connection to the engine, for one request at a time.
#[derive(Debug)]
pub struct EngineSession {
    sender: http1::SendRequest<Full<Bytes>>,
    /// Completes when the session has ended.
    ended: oneshot::Receiver<()>,
    pool: mpsc::Sender<(Self, Instant)>,
    /// The share of the budget that the current request holds.
    pub(in crate::connect) permit: Option<OwnedSemaphorePermit>,
}

impl SessionPool {
    pub fn new(limit: usize) -> Self {
        let (idle_sender, idle) = mpsc::channel(MAX_IDLE_CONNECTIONS);
        Self { free: Semaphore::new(limit).into(), idle: idle.into(), idle_sender }
    }

    /// Waits for permission to open a session. Closes idle sessions to make room.
    pub async fn reserve(&self) -> OwnedSemaphorePermit {
        let mut idle = self.idle.lock().await;
        loop {
            tokio::select! {
                biased;
                Ok(permit) = Arc::clone(&self.free).acquire_owned() => return permit,
                Some((EngineSession { sender, ended, .. }, _)) = idle.recv() => {
                    drop(sender);
                    let _ = ended.await;
                }
            }
        }
    }

    /// Waits for an idle connection to the engine, or for room to open one over `master`.
    pub async fn connect(&self, master: &Master) -> Result<EngineSession, SshError> {
        let mut idle = self.idle.lock().await;
        let permit = loop {
            tokio::select! {
                biased;
                Some((session, idle_since)) = idle.recv() => {
                    if session.sender.is_ready() && idle_since.elapsed() < IDLE_TIMEOUT {
                        return Ok(session);
                    }
                }
                Ok(permit) = Arc::clone(&self.free).acquire_owned() => break permit,
            }
        };
        let (running, ended) = oneshot::channel();
        let stream = Stream::Process(Box::new(master.dial_stdio()?.holding((permit, running))));
        let handshake = http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = handshake.map_err(|error| ssh_error(error.to_string()))?;
        tokio::spawn(async { drop(connection.with_upgrades().await) });
        Ok(EngineSession { sender, ended, pool: self.idle_sender.clone(), permit: None })
    }
}

impl EngineSession {
    /// Sends `request`. The session returns to its pool when the response has been read.
    ///
    /// # Errors
    /// Fails if the connection ends before the response starts.
    pub async fn send(
        mut self,
        mut request: Request<Full<Bytes>>,
    ) -> hyper::Result<Response<Incoming>> {
        let path = request.uri().path_and_query().cloned();
        *request.uri_mut() = path.map(Into::into).unwrap_or_default();
        request.headers_mut().insert(HOST, HeaderValue::from_static("docker"));
        let response = self.sender.send_request(request).await?;
        tokio::spawn(async move {
            let _permit = self.permit.take();
            match self.sender.ready().await {
                Ok(()) => drop(self.pool.clone().try_send((self, Instant::now()))),
                // An upgraded connection stays open without its sender.
                Err(_) => drop(self.ended.await),
            }
        });
        Ok(response)
    }
}
