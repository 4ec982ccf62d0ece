//! Reads the engine's event stream, which is newline-delimited JSON.

use std::time::Duration;

use serde_json::json;
use skep_cluster::{EngineEvent, Period, ServiceId, TaskId, Timestamp};

use super::{
    client::Engine,
    decode_error::DecodeError,
    error::Result,
    gate::{EngineResponse, Limits},
    helper_names::is_helper_name,
    lists::encode_json,
    wire::decode_event,
};

/// The timeout for the response headers, which the engine sends before any event occurs.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for reading the stored events.
const PAST_EVENTS_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of events that an engine stores, including those of its own containers.
const MAX_PAST_EVENTS: usize = 256;
/// The maximum size of one event. A longer line means that the stream is invalid.
const MAX_EVENT_BYTES: usize = 4 << 20;
/// The maximum length of an ID in a container event. Swarm IDs have 25 characters.
const MAX_ID_BYTES: usize = 64;
/// The labels that Swarm sets on a task's container. Container events have them as attributes.
const SERVICE_ID_LABEL: &str = "com.docker.swarm.service.id";
const TASK_ID_LABEL: &str = "com.docker.swarm.task.id";

/// An open stream of engine events.
pub struct EventStream {
    response: Box<EngineResponse>,
    reader: EventReader,
}

/// An open stream of the task exits on one node.
pub struct TaskExitStream(EventStream);

/// An engine's report that the container of a task has exited. Any container can carry Swarm's
/// labels, so only the manager's task list proves that the task has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskExit {
    pub service: ServiceId,
    pub task: TaskId,
}

/// An incremental parser for newline-delimited events.
#[derive(Debug, Default)]
pub struct EventReader(Vec<u8>);

impl Engine {
    /// Opens the stream of Swarm events, starting at `since`.
    ///
    /// The stream has no idle timeout because long silences are normal. The regular list requests
    /// detect an unresponsive engine.
    pub async fn events(&self, since: Timestamp) -> Result<EventStream> {
        let filters = encode_json(&json!({ "scope": ["swarm"] }));
        let (secs, nanos) = since.secs_and_nanos();
        self.open_events(&format!("/events?since={secs}.{nanos:09}&filters={filters}")).await
    }

    /// Returns the Swarm events of `period` that the engine still has in memory. They are optional,
    /// so an error or a timeout only shortens the list.
    pub async fn past_events(&self, period: Period) -> Vec<EngineEvent> {
        self.stored_events(period, &encode_json(&json!({ "scope": ["swarm"] }))).await
    }

    /// Returns the time of the oldest stored event. The events of containers push out all others.
    pub async fn oldest_event(&self, now: Timestamp) -> Option<Timestamp> {
        let period = Period { from: Timestamp::from_secs(1), to: now };
        self.stored_events(period, &encode_json(&json!({})))
            .await
            .iter()
            .map(|event| event.at)
            .min()
    }

    /// Returns the tasks on this node in which a process was killed for lack of memory, and when.
    pub async fn memory_kills(&self, period: Period) -> Vec<(TaskId, Timestamp)> {
        let filters = json!({ "type": ["container"], "event": ["oom"], "label": [TASK_ID_LABEL] });
        let events = self.stored_events(period, &encode_json(&filters)).await;
        let kills = events.iter().filter(|event| &*event.action == "oom");
        kills.map(|event| (event.attribute(TASK_ID_LABEL).into(), event.at)).collect()
    }

    async fn stored_events(&self, period: Period, filters: &str) -> Vec<EngineEvent> {
        let [since, until] = [period.from, period.to].map(|at| {
            let (secs, nanos) = at.max(Timestamp::from_secs(1)).secs_and_nanos();
            format!("{secs}.{nanos:09}")
        });
        let path = format!("/events?until={until}&since={since}&filters={filters}");
        let mut events = Vec::new();
        let read = async {
            let mut stream = self.open_events(&path).await?;
            while events.len() < MAX_PAST_EVENTS
                && let Some(batch) = stream.next().await?
            {
                events.extend(batch);
            }
            Result::<()>::Ok(())
        };
        if let Ok(Err(error)) = tokio::time::timeout(PAST_EVENTS_TIMEOUT, read).await {
            tracing::debug!(%error, "failed to read the stored events");
        }
        events.retain(|event| period.contains(event.at));
        events.truncate(MAX_PAST_EVENTS);
        events
    }

    /// Opens the stream of task exits on this engine's node, which may be a worker.
    ///
    /// `oom` events are not requested. A `die` event follows if the kill ends the container, and
    /// the task is unaffected otherwise.
    pub async fn task_exits(&self) -> Result<TaskExitStream> {
        let filters = json!({ "type": ["container"], "event": ["die"], "label": [TASK_ID_LABEL] });
        let path = format!("/events?filters={}", encode_json(&filters));
        self.open_events(&path).await.map(TaskExitStream)
    }

    async fn open_events(&self, path: &str) -> Result<EventStream> {
        let response = Box::new(self.get(path, HEADER_TIMEOUT, Limits::STREAM).await?);
        Ok(EventStream { response, reader: EventReader::default() })
    }
}

impl TaskExitStream {
    /// Returns the next batch of exits, which may be empty, or `None` if the engine closed the
    /// stream. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Option<Vec<TaskExit>>> {
        let Some(events) = self.0.next().await? else { return Ok(None) };
        Ok(Some(events.iter().filter_map(TaskExit::from_event).collect()))
    }

    /// Like [`Self::next`], but returns the services of the tasks that SIGKILL has ended.
    pub async fn next_killed(&mut self) -> Result<Option<Vec<ServiceId>>> {
        let Some(events) = self.0.next().await? else { return Ok(None) };
        let killed = events.iter().filter(|event| event.attribute("exitCode") == "137");
        Ok(Some(killed.filter_map(TaskExit::from_event).map(|exit| exit.service).collect()))
    }
}

impl TaskExit {
    /// Returns `None` for any other event, since a proxy may ignore the filters.
    fn from_event(event: &EngineEvent) -> Option<Self> {
        let service = event.attribute(SERVICE_ID_LABEL);
        let task = event.attribute(TASK_ID_LABEL);
        let is_exit = &*event.kind == "container" && &*event.action == "die";
        let has_ids = [service, task].iter().all(|id| (1..=MAX_ID_BYTES).contains(&id.len()));
        (is_exit && has_ids).then(|| Self { service: service.into(), task: task.into() })
    }
}

impl EventStream {
    /// Returns the next batch of events, or `None` if the engine closed the stream. This method is
    /// cancel safe.
    pub async fn next(&mut self) -> Result<Option<Vec<EngineEvent>>> {
        let Some(bytes) = self.response.next_chunk().await? else { return Ok(None) };
        self.reader
            .feed(&bytes)
            .map(Some)
            .map_err(|reason| self.response.invalid_response_error(reason.to_string()))
    }
}

impl EventReader {
    /// Consumes `bytes` and returns the events that they complete.
    ///
    /// # Errors
    /// Fails if an event exceeds `MAX_EVENT_BYTES`.
    pub fn feed(&mut self, bytes: &[u8]) -> std::result::Result<Vec<EngineEvent>, DecodeError> {
        let Self(buffer) = self;
        let mut scanned = buffer.len();
        buffer.extend_from_slice(bytes);
        let mut events = Vec::new();
        let mut consumed = 0;
        while let Some(end) = buffer[scanned..].iter().position(|b| *b == b'\n') {
            let line = &buffer[consumed..scanned + end];
            consumed = scanned + end + 1;
            scanned = consumed;
            if line.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            match decode_event(line) {
                Ok(event) if is_helper_name(event.attribute("name")) => {}
                Ok(event) => events.push(event),
                Err(error) => tracing::warn!(%error, "failed to decode an event"),
            }
        }
        buffer.drain(..consumed);
        if buffer.len() > MAX_EVENT_BYTES { Err(DecodeError::EventTooLarge) } else { Ok(events) }
    }
}
