//! Samples containers through the engine of their node.

use std::{collections::HashMap, time::Duration};

use futures_util::{StreamExt, stream};
use skep_cluster::{
    NodeId, TaskId,
    usage::{SAMPLE_STALE_AFTER, SampleError, SampleTarget},
};
use skep_engine::{ContainerCounters, EngineError};
use tokio::time::Instant;

use super::{RoundError, RoundResult, SAMPLE_INTERVAL};
use crate::access::{NodeAccessError, NodeEngines};

/// The retry delay after a failed login.
const LOGIN_RETRY_DELAY: Duration = Duration::from_secs(20);
/// The retry delay after a failure that needs an interactive login. The delay is long because sshd
/// counts failed attempts.
const PROMPT_RETRY_DELAY: Duration = Duration::from_secs(300);
/// The retry delay after a socket proxy has rejected the request.
const FORBIDDEN_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The last reading of one container.
struct Reading {
    counters: Option<ContainerCounters>,
    at: Instant,
    /// Whether no recent reading came before this one.
    is_first: bool,
}

impl Reading {
    /// Returns false if rates since this reading would be averaged over too long a time.
    fn is_recent(&self) -> bool {
        self.at.elapsed() < SAMPLE_STALE_AFTER
    }
}

pub(super) struct NodeSampler {
    engines: NodeEngines,
    node: NodeId,
    readings: HashMap<TaskId, Reading>,
}

impl NodeSampler {
    pub fn new(engines: NodeEngines, node: NodeId) -> Self {
        Self { engines, node, readings: HashMap::new() }
    }

    /// Returns true if the task has not been read twice recently, so that it has no rates yet.
    pub fn is_new(&self, task: &TaskId) -> bool {
        self.readings.get(task).is_none_or(|reading| reading.is_first || !reading.is_recent())
    }

    pub async fn read(&mut self, targets: &[SampleTarget]) -> RoundResult {
        self.readings.retain(|_, reading| reading.is_recent());
        let engine = &self.engines.engine(&self.node).await.map_err(login_error)?;
        let request = |index: usize| async move {
            (&targets[index].task, engine.container_counters(&targets[index].container).await)
        };
        let mut responses = stream::iter(0..targets.len())
            .map(request)
            .buffer_unordered(engine.stats_concurrency());
        let mut samples = Vec::with_capacity(targets.len());
        let mut last_error = None;
        while let Some((task, response)) = responses.next().await {
            let counters = match response {
                Ok(counters) => counters,
                // The remaining requests would fail the same way.
                Err(error) if error.is_forbidden() || error.is_connection_error() => {
                    return Err(request_error(&error));
                }
                Err(error) => {
                    last_error = Some(error);
                    None
                }
            };
            let previous = self.readings.get(task);
            if let Some(counters) = counters {
                let earlier = previous.and_then(|reading| reading.counters.as_ref());
                samples.push((task.clone(), counters.sample_since(earlier)));
            }
            let reading = Reading { counters, at: Instant::now(), is_first: previous.is_none() };
            self.readings.insert(task.clone(), reading);
        }
        match last_error {
            Some(error) if samples.is_empty() => Err(request_error(&error)),
            _ => Ok(samples),
        }
    }
}

fn login_error(error: NodeAccessError) -> RoundError {
    let retry_in = if error.needs_prompt() { PROMPT_RETRY_DELAY } else { LOGIN_RETRY_DELAY };
    RoundError { error: SampleError { reason: error.reason, hint: error.hint }, retry_in }
}

fn request_error(error: &EngineError) -> RoundError {
    let (hint, retry_in) = if error.is_forbidden() {
        ("allow GET /containers/{id}/stats in the socket proxy", FORBIDDEN_RETRY_DELAY)
    } else {
        ("skep will retry automatically", SAMPLE_INTERVAL)
    };
    RoundError { error: SampleError { reason: error.to_string(), hint: hint.into() }, retry_in }
}
