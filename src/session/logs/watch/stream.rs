//! Reads one followed log, from its node's engine if skep is connected to it.

use std::{sync::Arc, time::Duration};

use skep_cluster::{TaskId, evidence::LogActivity, logs::RawLine};
use skep_engine::{Engine, EngineError, LogRequest, LogStream};
use skep_triage::{
    evidence::Purpose,
    facts::errors::{WatchedLog, WatchedService},
};
use tokio::sync::{Semaphore, mpsc};

use super::{
    allowance::Route,
    recording::FIRST_TAIL,
    schedule::{Opening, StreamEvent, StreamId},
};
use crate::{access::panics::catch_panic, logs::access::LogAccess, protocol::LogSourceId};

/// The leader queues the lines of a stream without a limit, so a stream that can't pass on its
/// lines for this long is closed.
const MAX_DELIVERY_TIME: Duration = Duration::from_secs(1);
/// The pause between two readings over scarce SSH sessions. Each may start a process on the host.
const SCARCE_SESSION_PAUSE: Duration = Duration::from_secs(2);

pub(super) type StreamUpdate = (TaskId, StreamId, StreamEvent);

/// One stream of a log.
pub(super) struct Stream {
    pub access: LogAccess,
    pub opening: Opening,
    pub updates: mpsc::Sender<StreamUpdate>,
    /// The single permit for reading over an SSH connection whose sessions are limited.
    pub scarce_session: Arc<Semaphore>,
}

impl Stream {
    /// Passes on the lines until the stream ends or the task is aborted.
    pub async fn run(self) {
        let result = catch_panic(&self.access.endpoint(), self.read()).await;
        let end = result.and_then(|end| end).unwrap_or_else(|error| {
            tracing::debug!(task = self.opening.log.task.as_str(), %error, "can't follow a log");
            StreamEvent::Failed
        });
        let _ = self.updates.send(self.update(end)).await;
    }

    fn update(&self, event: StreamEvent) -> StreamUpdate {
        (self.opening.log.task.clone(), self.opening.id, event)
    }

    async fn read(&self) -> Result<StreamEvent, EngineError> {
        let Opening { log, tail, since, .. } = &self.opening;
        let node = connected_engine(&self.access, log).await;

        // A lasting stream would take a session that the user needs for a shell or a log.
        let engine = node.as_ref().unwrap_or(&self.access.manager);
        let follow = engine.connector().free_streams().is_none();
        let mut permit = None;
        if !follow {
            permit = self.scarce_session.acquire().await.ok();
            tokio::time::sleep(SCARCE_SESSION_PAUSE).await;
        }

        let request = LogRequest { follow, tail: Some(*tail), since: *since };
        let (mut stream, route) = open(&self.access, node, log, request).await?;
        let mut event = StreamEvent::Opened(route);
        while self.updates.send_timeout(self.update(event), MAX_DELIVERY_TIME).await.is_ok() {
            // The lines would cost a read of the whole file at every attempt.
            if stream.is_truncated() {
                return Err(EngineError::LogTruncated);
            }
            let Some(frames) = stream.next().await? else {
                return Ok(StreamEvent::Ended);
            };
            event = StreamEvent::Lines(frames.into_iter().map(RawLine::from).collect());
        }
        drop(permit);
        Ok(StreamEvent::Failed)
    }
}

async fn connected_engine(access: &LogAccess, log: &WatchedLog) -> Option<Engine> {
    let (node, _) = log.container.as_ref()?;
    access.nodes.connected_engine(node).await
}

/// Opens `log` on the engine of its `node`, or else through the manager.
async fn open(
    access: &LogAccess,
    node: Option<Engine>,
    log: &WatchedLog,
    request: LogRequest,
) -> Result<(LogStream, Route), EngineError> {
    let access = access.with_purpose(Purpose::Watch);
    if let Some((node_id, container)) = &log.container {
        let container = container.clone().into();
        if log.is_standalone {
            let source = LogSourceId::Container(node_id.clone(), container);
            return Ok((access.open(&source, request).await?, Route::Node));
        }
        if let Some(engine) = node {
            match engine.container_logs(&container, request).await {
                Ok(stream) => return Ok((stream, Route::Node)),
                Err(error) if error.is_unreadable_log_driver() => return Err(error),
                // A proxy in front of the socket may allow only the Swarm's endpoints.
                Err(_) => {}
            }
        }
    }
    Ok((access.open(&LogSourceId::Task(log.task.clone()), request).await?, Route::Manager))
}

/// Summarizes the last lines of `log`, without following it.
pub(crate) async fn read_activity(
    access: &LogAccess,
    service: &WatchedService,
    log: &WatchedLog,
) -> Option<LogActivity> {
    let request = LogRequest { follow: false, tail: Some(FIRST_TAIL), since: None };
    let node = connected_engine(access, log).await;
    let (mut stream, _) = open(access, node, log, request).await.ok()?;
    let mut lines = Vec::new();
    while !stream.is_truncated()
        && let Some(frames) = stream.next().await.ok()?
    {
        lines.extend(frames.into_iter().map(RawLine::from));
        // Enforce the limit even if the engine ignores it.
        lines.drain(..lines.len().saturating_sub(FIRST_TAIL));
    }
    (!stream.is_truncated()).then(|| service.activity_in(&lines))
}
