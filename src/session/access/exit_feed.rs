//! Follows the exits of task containers on one engine.
//!
//! Exits only make skep notice a crash sooner, and polling still finds every change. A stream that
//! fails or is denied is therefore retried quietly, and never counts as a lost connection.

use std::{
    convert::Infallible,
    time::{Duration, Instant},
};

use skep_base::backoff::Backoff;
use skep_engine::{Engine, EngineError, TaskExit};
use tokio::{sync::mpsc, task::AbortHandle};

/// The maximum number of exits that wait for the session. Further exits are dropped.
pub const MAX_QUEUED_EXITS: usize = 256;
/// A stream that stayed open for this long resets the backoff.
const STABLE_STREAM_AGE: Duration = Duration::from_secs(15);
/// How often a stream that is denied or invalid is requested again.
const UNUSABLE_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// A subscription to the task exits on one engine. Dropping it closes the stream.
#[derive(Debug)]
pub struct ExitFeed(AbortHandle);

impl ExitFeed {
    /// Starts sending the exits on `engine` to `exits`.
    pub fn start(engine: Engine, exits: mpsc::Sender<TaskExit>) -> Self {
        Self(tokio::spawn(follow(engine, exits)).abort_handle())
    }
}

impl Drop for ExitFeed {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Forwards exits, and reopens the stream whenever it ends.
async fn follow(engine: Engine, exits: mpsc::Sender<TaskExit>) -> Infallible {
    let mut backoff = Backoff::default();
    loop {
        let started_at = Instant::now();
        let result = forward(&engine, &exits).await;
        tracing::debug!(endpoint = %engine.endpoint(), ?result, "container event stream ended");
        if started_at.elapsed() > STABLE_STREAM_AGE {
            backoff = Backoff::default();
        }
        let delay = match result {
            Err(EngineError::Forbidden { .. } | EngineError::NotDocker { .. }) => {
                UNUSABLE_RETRY_INTERVAL
            }
            _ => backoff.next_delay(),
        };
        tokio::time::sleep(delay).await;
    }
}

/// Opens one stream and forwards its exits until it ends.
async fn forward(engine: &Engine, exits: &mpsc::Sender<TaskExit>) -> Result<(), EngineError> {
    let mut stream = engine.task_exits().await?;
    while let Some(batch) = stream.next().await? {
        for exit in batch {
            // Waiting for room would make the engine buffer events for a stalled client.
            let _ = exits.try_send(exit);
        }
    }
    Ok(())
}
