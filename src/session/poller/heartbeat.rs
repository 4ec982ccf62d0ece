//! Distinguishes an idle Swarm from an unresponsive one when no other requests are being sent.
//!
//! The heartbeat requests `/swarm`. A plain ping is not enough, because a manager still responds
//! to it without a leader, when the cluster state is no longer valid.

use std::time::{Duration, Instant};

use skep_engine::Engine;
use tokio::task::JoinSet;

/// How long to go without a response before sending a heartbeat. This is shorter than the time
/// after which the UI reports the manager as unresponsive.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(4);

/// Checks that the manager is still responsive while the connection is idle.
pub(super) struct Heartbeat {
    engine: Engine,
    last_seen: Instant,
    /// The heartbeat request in flight, if any.
    in_flight: JoinSet<bool>,
}

impl Heartbeat {
    /// Creates a heartbeat for a manager that has just responded.
    pub fn new(engine: Engine) -> Self {
        Self { engine, last_seen: Instant::now(), in_flight: JoinSet::new() }
    }

    /// Records a response from the manager, which postpones the next heartbeat.
    pub fn last_seen(&mut self) {
        self.last_seen = Instant::now();
    }

    /// Returns true if a heartbeat request is in flight.
    pub fn is_pending(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Sends heartbeats when they are due and returns once one succeeds.
    /// This method is cancel safe.
    pub async fn next(&mut self) {
        loop {
            if let Some(is_alive) = self.in_flight.join_next().await {
                self.last_seen();
                if is_alive.unwrap_or_default() {
                    return;
                }
            }
            tokio::time::sleep_until((self.last_seen + HEARTBEAT_INTERVAL).into()).await;
            let engine = self.engine.clone();
            self.in_flight.spawn(async move {
                // A 403 response also proves that the manager is alive.
                engine.check_swarm().await.map_or_else(|error| error.is_forbidden(), |()| true)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use skep_engine::connect::{Connector, Endpoint};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::UnixListener,
    };

    use super::*;

    #[tokio::test]
    async fn heartbeat_is_sent_after_idle_interval() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("d.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.unwrap();
            let response = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(response).await.unwrap();
            String::from_utf8_lossy(&request[..length]).into_owned()
        });
        let endpoint = Endpoint::parse(&format!("unix://{}", socket.display()), None).unwrap();
        let mut heartbeat = Heartbeat::new(Engine::new(Connector::new(endpoint)));
        assert_eq!(heartbeat.next().now_or_never(), None, "the manager responded recently");
        assert!(!heartbeat.is_pending());
        heartbeat.last_seen = Instant::now().checked_sub(HEARTBEAT_INTERVAL).unwrap();
        heartbeat.next().await;
        assert!(server.await.unwrap().contains("/swarm"));
        assert!(!heartbeat.is_pending() && heartbeat.last_seen.elapsed() < HEARTBEAT_INTERVAL);
    }
}
