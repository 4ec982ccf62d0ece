//! List and inspect requests. Task lists are decoded as they stream in, and all others are
//! buffered.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use serde_json::{Value, json};

use super::{
    client::{Engine, Price},
    error::{EngineError, Result},
    gate::{Answer, Limits, bare},
    json_array::Gaps,
    parallel_lists::ParallelLists,
    wire::{Listed, ServiceReader, decode_configs, decode_networks, decode_nodes, decode_secrets},
};
use crate::{
    cluster::{Config, Network, Node, Scope, Secret, Service, ServiceId, Task},
    text::brief,
};

/// The engine's message when there is no leader.
const NO_LEADER: &str = "does not have a leader";

/// How long to wait for a list before checking `/info` for the cause. Without quorum, a list
/// request hangs for 20 seconds.
const SUSPICION: Duration = Duration::from_millis(2_000);
/// The header timeout for listing all tasks. A small manager takes 3.5 seconds for 100,000 tasks.
const ALL_TASKS: Duration = Duration::from_secs(60);
/// The header timeout for listing the tasks of specific services, and for a one-off snapshot of all
/// tasks. It must not expire before the connection itself would be considered lost.
pub const SOME_TASKS: Duration = Duration::from_secs(20);
/// The header timeout for lists that are fast on a Swarm of any size.
const SHORT: Duration = Duration::from_secs(15);

/// The header timeout for lists that skep can work without.
const OPTIONAL: Duration = Duration::from_secs(5);

/// Chunks that arrive within this window are decoded as one batch.
const AT_ONCE: Duration = Duration::from_millis(2);
/// A batch is decoded as soon as it reaches this many bytes.
const ENOUGH: usize = 1 << 20;

/// More tasks than any real Swarm has. A longer list is rejected.
const MOST_TASKS: u64 = 1_000_000;
/// The maximum total size of the strings stored for one task list.
const MOST_TEXT: usize = 256 << 20;

/// The maximum number of bytes to read without completing a task. No real task is this large.
const IDLE_LIMIT: usize = 32 << 20;

/// A task list that is being streamed from the engine.
pub struct TaskList {
    answer: Answer,
    readers: ParallelLists,
    /// The number of bytes read since the last complete element.
    idle: usize,
    /// The number of tasks decoded so far.
    read: u64,
    price: Price,
}

impl Engine {
    /// Lists all nodes and returns the cost of the request.
    pub async fn nodes(&self) -> Result<(Listed<Node>, Price)> {
        let begun = Instant::now();
        let answer = self.list("/nodes", SHORT, Limits::WHOLE).await?;
        let time = begun.elapsed();
        let body = answer.whole().await?;
        let begun = Instant::now();
        let nodes = decode_nodes(&body).map_err(|why| self.garbage("/nodes", &why))?;
        Ok((nodes, Price { time, bytes: body.len() as u64, decoding: begun.elapsed() }))
    }

    /// Lists all services and returns the cost of the request.
    ///
    /// Set `counted` to include task counts, which are expensive. Counting 100,000 tasks takes the
    /// manager half a second, while listing the services alone takes a millisecond.
    pub async fn services(
        &self,
        reader: &mut ServiceReader,
        counted: bool,
    ) -> Result<(Listed<Arc<Service>>, Price)> {
        let path = if counted { "/services?status=true" } else { "/services" };
        self.read_services(path, |body| reader.read(body)).await
    }

    /// Fetches only the services in `ids`, and fills in the rest from the reader's previous list.
    pub async fn some_services(
        &self,
        reader: &mut ServiceReader,
        ids: &[ServiceId],
    ) -> Result<(Listed<Arc<Service>>, Price)> {
        let ids: Vec<&str> = ids.iter().map(ServiceId::as_str).collect();
        let path = format!("/services?status=true&filters={}", encode(&json!({ "id": ids })));
        self.read_services(&path, |body| reader.read_some(body)).await
    }

    async fn read_services(
        &self,
        path: &str,
        read: impl FnOnce(&[u8]) -> std::result::Result<Listed<Arc<Service>>, String>,
    ) -> Result<(Listed<Arc<Service>>, Price)> {
        let begun = Instant::now();
        let answer = self.list(path, SHORT, Limits::WHOLE).await?;
        let time = begun.elapsed();
        let body = answer.whole().await?;
        let begun = Instant::now();
        let services = read(&body).map_err(|why| self.garbage("/services", &why))?;
        Ok((services, Price { time, bytes: body.len() as u64, decoding: begun.elapsed() }))
    }

    /// Lists all Swarm-scoped networks and returns the cost of the request.
    pub async fn networks(&self) -> Result<(Listed<Network>, Price)> {
        let query = format!("?filters={}", encode(&json!({ "scope": ["swarm"] })));
        self.objects("/networks", &query, decode_networks).await
    }

    /// Lists all secrets. The engine never includes their contents.
    pub async fn secrets(&self) -> Result<(Listed<Secret>, Price)> {
        self.objects("/secrets", "", decode_secrets).await
    }

    /// Lists all configs. The engine includes their contents, which skep discards.
    pub async fn configs(&self) -> Result<(Listed<Config>, Price)> {
        self.objects("/configs", "", decode_configs).await
    }

    async fn objects<T>(
        &self,
        path: &str,
        query: &str,
        read: fn(&[u8]) -> std::result::Result<Listed<T>, String>,
    ) -> Result<(Listed<T>, Price)> {
        let begun = Instant::now();
        let answer = self.get(&format!("{path}{query}"), OPTIONAL, Limits::OPTIONAL).await?;
        let time = begun.elapsed();
        let body = answer.whole().await?;
        let begun = Instant::now();
        let all = read(&body).map_err(|why| self.garbage(path, &why))?;
        Ok((all, Price { time, bytes: body.len() as u64, decoding: begun.elapsed() }))
    }

    /// Starts streaming the tasks in `scope`.
    pub async fn tasks(&self, scope: &Scope) -> Result<TaskList> {
        self.tasks_within(scope, Duration::MAX).await
    }

    /// Like [`Engine::tasks`], but waits no longer than `at_most` for the response to start.
    /// Listing all tasks of a large Swarm takes too long for some callers.
    pub async fn tasks_within(&self, scope: &Scope, at_most: Duration) -> Result<TaskList> {
        let mut deadline = SOME_TASKS;
        let path = match scope {
            Scope::All => {
                deadline = ALL_TASKS;
                "/tasks".to_owned()
            }
            Scope::Services(ids) => {
                let ids: Vec<&str> = ids.iter().map(ServiceId::as_str).collect();
                format!("/tasks?filters={}", encode(&json!({ "service": ids })))
            }
        };
        let begun = Instant::now();
        let answer = self.list(&path, deadline.min(at_most), Limits::TASKS).await?;
        Ok(TaskList {
            answer,
            readers: ParallelLists::default(),
            idle: 0,
            read: 0,
            price: Price { time: begun.elapsed(), ..Price::default() },
        })
    }

    /// Fetches an object as JSON, including the fields that skep doesn't model.
    pub async fn document_of(&self, kind: &str, id: &str) -> Result<Value> {
        let body = self.document(kind, id).await?;
        let path = format!("/{kind}/{}", encode_text(id));
        serde_json::from_slice(&body).map_err(|e| self.garbage(&path, &e.to_string()))
    }

    /// Fetches the JSON of all objects of type `kind` that have `label`.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn labelled(&self, kind: &str, label: &str) -> Result<Vec<Value>> {
        let path = format!("/{kind}?filters={}", encode(&json!({ "label": [label] })));
        let body = self.list(&path, SHORT, Limits::WHOLE).await?.whole().await?;
        serde_json::from_slice(&body).map_err(|e| self.garbage(&format!("/{kind}"), &e.to_string()))
    }

    /// Fetches an object's raw JSON. `kind` is the API path segment, such as `services`.
    pub async fn document(&self, kind: &str, id: &str) -> Result<Bytes> {
        let path = format!("/{kind}/{}", encode_text(id));
        self.list(&path, SHORT, Limits::WHOLE).await?.whole().await
    }

    /// Sends a GET request. If the response is slow, checks `/info` for a cause such as lost
    /// quorum.
    async fn list(&self, path: &str, deadline: Duration, limits: Limits) -> Result<Answer> {
        let list = self.get(path, deadline, limits);
        tokio::pin!(list);
        loop {
            if let Ok(answer) = tokio::time::timeout(SUSPICION, &mut list).await {
                return self.confirmed(path, answer).await;
            }
            // Keep checking, because a manager takes a few seconds to notice that the leader is
            // gone.
            let why = self.ask_why();
            tokio::pin!(why);
            tokio::select! {
                biased;
                answer = &mut list => {
                    if answer.as_ref().is_err_and(EngineError::is_timeout) {
                        why.await?;
                    }
                    return self.confirmed(path, answer).await;
                }
                why = &mut why => why?,
            }
        }
    }

    /// Verifies an apparent loss of quorum against `/info`.
    ///
    /// A "context deadline exceeded" error alone doesn't prove that there is no leader. `/info`
    /// reports whether there is one and which managers remain.
    async fn confirmed(&self, path: &str, answer: Result<Answer>) -> Result<Answer> {
        match answer {
            Err(EngineError::NoQuorum { said, told: None, .. }) if !said.contains(NO_LEADER) => {
                self.ask_why().await?;
                let what = format!("GET /{}", bare(path));
                Err(EngineError::Refusal { what, status: 500, said })
            }
            answer => answer,
        }
    }

    /// Builds the error for a response to `GET path` that is not valid engine output.
    pub(super) fn garbage(&self, path: &str, why: &str) -> EngineError {
        let why = format!("GET {path}: {}", brief(why));
        EngineError::Garbage { endpoint: self.endpoint().to_string(), why }
    }
}

impl TaskList {
    /// Returns the cost of the request so far.
    pub fn price(&self) -> Price {
        self.price
    }

    /// Returns a summary of the elements that have failed to decode.
    pub fn gaps(&self) -> &Gaps {
        self.readers.gaps()
    }

    /// Returns the number of tasks decoded so far.
    pub fn count(&self) -> u64 {
        self.read
    }

    /// Returns the next batch of tasks, or `None` once the list is complete. This method is not
    /// cancel safe.
    ///
    /// # Errors
    /// Fails if the response is truncated, malformed, stalled, or too large. The tasks returned so
    /// far are then incomplete.
    pub async fn next(&mut self) -> Result<Option<Vec<Task>>> {
        let pieces = self.pieces().await?;
        if pieces.is_empty() {
            return match self.readers.finish() {
                Ok(()) => Ok(None),
                Err(why) => Err(self.answer.garbage(why)),
            };
        }
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        let unread = self.gaps().count;
        let tasks = self.readers.feed(pieces).await.map_err(|why| self.answer.garbage(why))?;
        self.price.decoding = self.readers.took;
        self.price.bytes += bytes as u64;
        self.read += tasks.len() as u64;
        if self.read + self.gaps().count > MOST_TASKS {
            return Err(self.answer.too_large(format!("more than {MOST_TASKS} tasks")));
        }
        if self.readers.text_bytes() > MOST_TEXT {
            let most = MOST_TEXT >> 20;
            return Err(self.answer.too_large(format!("more than {most} MiB of text")));
        }
        let is_idle = tasks.is_empty() && self.gaps().count == unread;
        self.idle = if is_idle { self.idle + bytes } else { 0 };
        if self.idle > IDLE_LIMIT {
            return Err(self.answer.garbage("too much data without a complete task".into()));
        }
        Ok(Some(tasks))
    }

    /// Reads the next batch of chunks. The batch is empty at the end of the response.
    async fn pieces(&mut self) -> Result<Vec<Bytes>> {
        let mut pieces = Vec::new();
        let mut bytes = 0;
        let Some(first) = self.answer.piece().await? else { return Ok(pieces) };
        let until = tokio::time::Instant::now() + AT_ONCE;
        let mut next = Some(first);
        while let Some(piece) = next {
            bytes += piece.len();
            pieces.push(piece);
            if bytes >= ENOUGH {
                break;
            }
            next = match tokio::time::timeout_at(until, self.answer.piece()).await {
                Ok(piece) => piece?,
                Err(_) => None,
            };
        }
        Ok(pieces)
    }
}

/// Serializes JSON and percent-encodes it for use in a query string.
pub(super) fn encode(value: &Value) -> String {
    encode_text(&value.to_string())
}

/// Percent-encodes every byte except ASCII letters, digits, and `-._~`.
pub(super) fn encode_text(text: &str) -> String {
    use std::fmt::Write;
    text.bytes().fold(String::with_capacity(text.len() * 2), |mut out, byte| {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(byte as char);
        } else {
            let _ = write!(out, "%{byte:02X}");
        }
        out
    })
}
