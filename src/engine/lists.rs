//! List and inspect requests. Task lists are decoded as they stream in, and all
//! others are buffered.
//!
//! The lists leave out the helpers of [`super::via_swarm`], which are not part of the workload.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use skep_base::text::truncate_message;
use skep_cluster::{
    Config, ListScope, Network, Node, NodeId, STACK_LABEL, Secret, Service, ServiceFilter,
    ServiceId, Task,
};

use super::{
    client::{Engine, ResponseCost},
    decode_error::DecodeError,
    error::{EngineError, Result},
    gate::{EngineResponse, Limits, bare_path},
    helper_names::{is_helper_name, is_helper_task},
    json_array::DecodeErrors,
    parallel_task_reader::ParallelTaskReader,
    wire::{
        DecodedList, ServiceReader, decode_configs, decode_networks, decode_nodes, decode_secrets,
    },
};

/// The engine's message when there is no leader.
const NO_LEADER: &str = "does not have a leader";

/// How long to wait for a list before checking `/info` for the cause. Without quorum, a list
/// request hangs for 20 seconds.
const QUORUM_CHECK_DELAY: Duration = Duration::from_millis(2_000);
/// The header timeout for listing all tasks. A small manager takes 3.5 seconds for 100,000 tasks.
const ALL_TASKS_TIMEOUT: Duration = Duration::from_secs(60);
/// The header timeout for listing the tasks of specific services, and for a one-off snapshot of all
/// tasks. It must not expire before the connection itself would be considered lost.
pub const FILTERED_TASKS_TIMEOUT: Duration = Duration::from_secs(20);
/// The header timeout for lists that are fast on a Swarm of any size.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);

/// The header timeout for lists that skep can work without.
const OPTIONAL_LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Chunks that arrive within this window are decoded as one batch.
const BATCH_WINDOW: Duration = Duration::from_millis(2);
/// A batch is decoded as soon as it reaches this many bytes.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// More tasks than any real Swarm has. A longer list is rejected.
const MAX_TASKS: u64 = 1_000_000;
/// The maximum total size of the strings stored for one task list.
const MAX_TEXT_BYTES: usize = 256 << 20;

/// The maximum number of bytes to read without completing a task. No real task is this large.
const MAX_BYTES_WITHOUT_TASK: usize = 32 << 20;

/// A task list that is being streamed from the engine.
pub struct TaskList {
    response: EngineResponse,
    readers: ParallelTaskReader,
    /// The number of bytes read since the last complete element.
    bytes_since_task: usize,
    /// The number of tasks decoded so far.
    task_count: u64,
    cost: ResponseCost,
}

impl Engine {
    /// Lists all nodes and returns the cost of the request.
    pub async fn nodes(&self) -> Result<(DecodedList<Node>, ResponseCost)> {
        let started_at = Instant::now();
        let response = self.list("/nodes", LIST_TIMEOUT, Limits::BUFFERED).await?;
        let time = started_at.elapsed();
        let body = response.read_body().await?;
        let started_at = Instant::now();
        let nodes =
            decode_nodes(&body).map_err(|reason| self.invalid_response("/nodes", &reason))?;
        Ok((nodes, ResponseCost { time, bytes: body.len() as u64, decoding: started_at.elapsed() }))
    }

    /// Lists all services and returns the cost of the request.
    ///
    /// Set `with_task_counts` to include task counts, which are expensive. Counting 100,000 tasks
    /// takes the manager half a second, while listing the services alone takes a millisecond.
    pub async fn services(
        &self,
        reader: &mut ServiceReader,
        with_task_counts: bool,
    ) -> Result<(DecodedList<Arc<Service>>, ResponseCost)> {
        let path = if with_task_counts { "/services?status=true" } else { "/services" };
        self.read_services(path, |body| reader.read(body)).await
    }

    /// Lists the tasks of one service.
    pub async fn tasks_of(&self, service: &ServiceId) -> Result<Vec<Task>> {
        let mut list = self.tasks(&ListScope::Services(vec![service.clone()])).await?;
        let mut tasks = Vec::new();
        while let Some(batch) = list.next().await? {
            tasks.extend(batch);
        }
        Ok(tasks)
    }

    /// Lists the tasks of the helper `name`, which other lists leave out.
    pub(crate) async fn helper_tasks(&self, name: &str) -> Result<Vec<Task>> {
        let mut list = self.tasks(&ListScope::Services(vec![name.into()])).await?;
        let mut tasks = Vec::new();
        while let Some(batch) = list.next_with_helpers().await? {
            tasks.extend(batch);
        }
        Ok(tasks)
    }

    /// Fetches only the services in `ids`, and fills in the rest from the reader's previous list.
    pub async fn services_by_id(
        &self,
        reader: &mut ServiceReader,
        ids: &[ServiceId],
    ) -> Result<(DecodedList<Arc<Service>>, ResponseCost)> {
        let ids: Vec<&str> = ids.iter().map(ServiceId::as_str).collect();
        let path = format!("/services?status=true&filters={}", encode_json(&json!({ "id": ids })));
        self.read_services(&path, |body| reader.read_partial(body)).await
    }

    /// Lists the services that match `filter`.
    pub async fn filtered_services(
        &self,
        filter: &ServiceFilter,
        with_task_counts: bool,
    ) -> Result<DecodedList<Arc<Service>>> {
        let filters = match filter {
            ServiceFilter::NamePrefixes(prefixes) => json!({ "name": prefixes }),
            ServiceFilter::Stack(stack) => json!({ "label": [format!("{STACK_LABEL}={stack}")] }),
        };
        let status = if with_task_counts { "status=true&" } else { "" };
        let path = format!("/services?{status}filters={}", encode_json(&filters));
        let (mut services, _) =
            self.read_services(&path, |body| ServiceReader::default().read(body)).await?;
        // The engine ignores the case of a name.
        services.items.retain(|service| service.is_unreadable || filter.matches(service));
        Ok(services)
    }

    async fn read_services(
        &self,
        path: &str,
        decode: impl FnOnce(&[u8]) -> std::result::Result<DecodedList<Arc<Service>>, DecodeError>,
    ) -> Result<(DecodedList<Arc<Service>>, ResponseCost)> {
        let started_at = Instant::now();
        let response = self.list(path, LIST_TIMEOUT, Limits::BUFFERED).await?;
        let time = started_at.elapsed();
        let body = response.read_body().await?;
        let started_at = Instant::now();
        let mut services =
            decode(&body).map_err(|reason| self.invalid_response("/services", &reason))?;
        services.items.retain(|service| !is_helper_name(&service.name));
        Ok((
            services,
            ResponseCost { time, bytes: body.len() as u64, decoding: started_at.elapsed() },
        ))
    }

    /// Lists all Swarm-scoped networks and returns the cost of the request.
    pub async fn networks(&self) -> Result<(DecodedList<Network>, ResponseCost)> {
        let query = format!("?filters={}", encode_json(&json!({ "scope": ["swarm"] })));
        let (mut networks, cost) = self.objects("/networks", &query, decode_networks).await?;
        networks.items.retain(|network| !is_helper_name(&network.name));
        Ok((networks, cost))
    }

    /// Lists all secrets. The engine never includes their contents.
    pub async fn secrets(&self) -> Result<(DecodedList<Secret>, ResponseCost)> {
        self.objects("/secrets", "", decode_secrets).await
    }

    /// Lists all configs. The engine includes their contents, which skep discards.
    pub async fn configs(&self) -> Result<(DecodedList<Config>, ResponseCost)> {
        self.objects("/configs", "", decode_configs).await
    }

    async fn objects<T>(
        &self,
        path: &str,
        query: &str,
        decode: fn(&[u8]) -> std::result::Result<DecodedList<T>, DecodeError>,
    ) -> Result<(DecodedList<T>, ResponseCost)> {
        let started_at = Instant::now();
        let response =
            self.get(&format!("{path}{query}"), OPTIONAL_LIST_TIMEOUT, Limits::OPTIONAL).await?;
        let time = started_at.elapsed();
        let body = response.read_body().await?;
        let started_at = Instant::now();
        let objects = decode(&body).map_err(|reason| self.invalid_response(path, &reason))?;
        Ok((
            objects,
            ResponseCost { time, bytes: body.len() as u64, decoding: started_at.elapsed() },
        ))
    }

    /// Starts streaming the tasks in `scope`.
    pub async fn tasks(&self, scope: &ListScope) -> Result<TaskList> {
        self.tasks_within(scope, Duration::MAX).await
    }

    /// Like [`Engine::tasks`], but waits no longer than `max_timeout` for the response to start.
    /// Listing all tasks of a large Swarm takes too long for some callers.
    pub async fn tasks_within(&self, scope: &ListScope, max_timeout: Duration) -> Result<TaskList> {
        let mut timeout = FILTERED_TASKS_TIMEOUT;
        let path = match scope {
            ListScope::All => {
                timeout = ALL_TASKS_TIMEOUT;
                "/tasks".to_owned()
            }
            ListScope::Services(ids) => {
                let ids: Vec<&str> = ids.iter().map(ServiceId::as_str).collect();
                format!("/tasks?filters={}", encode_json(&json!({ "service": ids })))
            }
            ListScope::Nodes(ids) => {
                let ids: Vec<&str> = ids.iter().map(NodeId::as_str).collect();
                format!("/tasks?filters={}", encode_json(&json!({ "node": ids })))
            }
        };
        let started_at = Instant::now();
        let response = self.list(&path, timeout.min(max_timeout), Limits::TASKS).await?;
        Ok(TaskList {
            response,
            readers: ParallelTaskReader::default(),
            bytes_since_task: 0,
            task_count: 0,
            cost: ResponseCost { time: started_at.elapsed(), ..ResponseCost::default() },
        })
    }

    /// Fetches an object as JSON, including the fields that skep doesn't model.
    pub async fn inspect_json(&self, kind: &str, id: &str) -> Result<Value> {
        let body = self.inspect_raw(kind, id).await?;
        let path = format!("/{kind}/{}", percent_encode(id));
        serde_json::from_slice(&body).map_err(|e| self.invalid_response(&path, &e.to_string()))
    }

    /// Fetches the JSON of all objects of type `kind`.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn list_json(&self, kind: &str) -> Result<Vec<Value>> {
        let path = format!("/{kind}");
        let body = self.list(&path, LIST_TIMEOUT, Limits::BUFFERED).await?.read_body().await?;
        serde_json::from_slice(&body).map_err(|e| self.invalid_response(&path, &e.to_string()))
    }

    /// Fetches the JSON of all objects of type `kind` that have `label`.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn list_by_label(&self, kind: &str, label: &str) -> Result<Vec<Value>> {
        let path = format!("/{kind}?filters={}", encode_json(&json!({ "label": [label] })));
        let body = self.list(&path, LIST_TIMEOUT, Limits::BUFFERED).await?.read_body().await?;
        serde_json::from_slice(&body)
            .map_err(|e| self.invalid_response(&format!("/{kind}"), &e.to_string()))
    }

    /// Fetches an object's raw JSON. `kind` is the API path segment, such as `services`.
    pub async fn inspect_raw(&self, kind: &str, id: &str) -> Result<Bytes> {
        let path = format!("/{kind}/{}", percent_encode(id));
        match self.list(&path, LIST_TIMEOUT, Limits::BUFFERED).await {
            Err(error @ (EngineError::NotFound { .. } | EngineError::Api { .. }))
                if kind == "networks" =>
            {
                self.uninspectable_network(id).await.ok_or(error)
            }
            response => response?.read_body().await,
        }
    }

    /// Sends a GET request. If the response is slow, checks `/info` for a cause such
    /// as lost quorum.
    async fn list(&self, path: &str, timeout: Duration, limits: Limits) -> Result<EngineResponse> {
        let list = self.get(path, timeout, limits);
        tokio::pin!(list);
        loop {
            if let Ok(response) = tokio::time::timeout(QUORUM_CHECK_DELAY, &mut list).await {
                return self.verify_quorum_error(path, response).await;
            }
            // Keep checking, because a manager takes a few seconds to notice that the
            // leader is gone.
            let quorum_check = self.diagnose_stall();
            tokio::pin!(quorum_check);
            tokio::select! {
                biased;
                response = &mut list => {
                    if response.as_ref().is_err_and(EngineError::is_timeout) {
                        quorum_check.await?;
                    }
                    return self.verify_quorum_error(path, response).await;
                }
                quorum_check = &mut quorum_check => quorum_check?,
            }
        }
    }

    /// Verifies an apparent loss of quorum against `/info`.
    ///
    /// A "context deadline exceeded" error alone doesn't prove that there is no leader. `/info`
    /// reports whether there is one and which managers remain.
    async fn verify_quorum_error(
        &self,
        path: &str,
        response: Result<EngineResponse>,
    ) -> Result<EngineResponse> {
        match response {
            Err(EngineError::NoQuorum { message, managers: None, .. })
                if !message.contains(NO_LEADER) =>
            {
                self.diagnose_stall().await?;
                let request = format!("GET /{}", bare_path(path));
                Err(EngineError::Api { request, status: 500, message })
            }
            response => response,
        }
    }

    /// Builds the error for a response to `GET path` that is not valid engine output.
    pub(super) fn invalid_response(
        &self,
        path: &str,
        reason: &(impl ToString + ?Sized),
    ) -> EngineError {
        let reason = format!("GET {path}: {}", truncate_message(&reason.to_string()));
        EngineError::NotDocker { endpoint: self.endpoint().to_string(), reason }
    }
}

impl TaskList {
    /// Returns the cost of the request so far.
    pub fn cost(&self) -> ResponseCost {
        self.cost
    }

    /// Returns a summary of the elements that have failed to decode.
    pub fn decode_errors(&self) -> &DecodeErrors {
        self.readers.gaps()
    }

    /// Returns the number of tasks decoded so far.
    pub fn count(&self) -> u64 {
        self.task_count
    }

    /// Returns the next batch of tasks, or `None` once the list is complete. This method is not
    /// cancel safe.
    ///
    /// # Errors
    /// Fails if the response is truncated, malformed, stalled, or too large. The tasks returned so
    /// far are then incomplete.
    pub async fn next(&mut self) -> Result<Option<Vec<Task>>> {
        let Some(mut tasks) = self.next_with_helpers().await? else { return Ok(None) };
        tasks.retain(|task| !is_helper_task(task));
        Ok(Some(tasks))
    }

    async fn next_with_helpers(&mut self) -> Result<Option<Vec<Task>>> {
        let pieces = self.next_chunks().await?;
        if pieces.is_empty() {
            return match self.readers.finish() {
                Ok(()) => Ok(None),
                Err(reason) => Err(self.response.invalid_response_error(reason.to_string())),
            };
        }
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        let errors_before = self.decode_errors().count;
        let tasks = self
            .readers
            .feed(pieces)
            .await
            .map_err(|reason| self.response.invalid_response_error(reason.to_string()))?;
        self.cost.decoding = self.readers.decode_time;
        self.cost.bytes += bytes as u64;
        self.task_count += tasks.len() as u64;
        if self.task_count + self.decode_errors().count > MAX_TASKS {
            return Err(self.response.too_large_error(format!("more than {MAX_TASKS} tasks")));
        }
        if self.readers.text_bytes() > MAX_TEXT_BYTES {
            let max_mib = MAX_TEXT_BYTES >> 20;
            return Err(self.response.too_large_error(format!("more than {max_mib} MiB of text")));
        }
        let made_no_progress = tasks.is_empty() && self.decode_errors().count == errors_before;
        self.bytes_since_task = if made_no_progress { self.bytes_since_task + bytes } else { 0 };
        if self.bytes_since_task > MAX_BYTES_WITHOUT_TASK {
            return Err(self
                .response
                .invalid_response_error("too much data without a complete task".into()));
        }
        Ok(Some(tasks))
    }

    /// Reads the next batch of chunks. The batch is empty at the end of the response.
    async fn next_chunks(&mut self) -> Result<Vec<Bytes>> {
        let mut pieces = Vec::new();
        let mut bytes = 0;
        let Some(first) = self.response.next_chunk().await? else { return Ok(pieces) };
        let deadline = tokio::time::Instant::now() + BATCH_WINDOW;
        let mut next = Some(first);
        while let Some(chunk) = next {
            bytes += chunk.len();
            pieces.push(chunk);
            if bytes >= MAX_BATCH_BYTES {
                break;
            }
            next = match tokio::time::timeout_at(deadline, self.response.next_chunk()).await {
                Ok(chunk) => chunk?,
                Err(_) => None,
            };
        }
        Ok(pieces)
    }
}

/// Serializes JSON and percent-encodes it for use in a query string.
pub(super) fn encode_json(value: &Value) -> String {
    percent_encode(&value.to_string())
}

/// Percent-encodes every byte except ASCII letters, digits, and `-._~`.
pub(super) fn percent_encode(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
