//! Reads a log whose file was truncated from outside, as by `truncate -s 0` or logrotate.
//!
//! Engine 23 and newer count the file's size themselves (moby#45728). A request with `tail` then
//! keeps a core busy for as long as it is open, and a followed log gets no new lines. Only a
//! request for the whole file works.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::time::timeout;

use super::{ApiStream, LogFrame, LogRequest};
use crate::{
    client::Engine,
    error::{EngineError, Result},
};

/// How long a log counts as truncated. The engine's own rotation repairs it.
const RECHECK_INTERVAL: Duration = Duration::from_mins(30);
/// A followed request never ends. It has sent the whole file once it is silent for this long.
const END_OF_FILE_SILENCE: Duration = Duration::from_secs(1);
/// Replaces [`END_OF_FILE_SILENCE`] before the first line, for which the engine may have to search.
const SEARCH_SILENCE: Duration = Duration::from_secs(20);
/// The number of bytes after which a read that skep repeats by itself gives up.
const MAX_ROUTINE_BYTES: usize = 1 << 20;

/// The request paths of the logs that were found truncated, each with the time of the finding.
#[derive(Clone, Debug, Default)]
pub(crate) struct TruncatedLogs(Arc<Mutex<HashMap<String, Instant>>>);

impl TruncatedLogs {
    pub(super) fn insert(&self, path: &str) {
        self.current().insert(path.to_owned(), Instant::now());
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.current().contains_key(path)
    }

    fn current(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        let mut logs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        logs.retain(|_, found_at| found_at.elapsed() < RECHECK_INTERVAL);
        logs
    }
}

/// Serves a request from the whole file.
pub(super) struct TruncatedLog {
    engine: Engine,
    path: String,
    request: LogRequest,
    /// True for a read that skep repeats by itself. It must be cheap, and leave nothing behind.
    is_routine: bool,
    stream: Option<ApiStream>,
    bytes: usize,
    /// The last lines so far, if the request has a tail.
    tail: VecDeque<LogFrame>,
    is_finished: bool,
}

impl TruncatedLog {
    pub fn new(engine: &Engine, path: &str, request: LogRequest) -> Self {
        Self {
            engine: engine.clone(),
            path: path.to_owned(),
            request,
            is_routine: false,
            stream: None,
            bytes: 0,
            tail: VecDeque::new(),
            is_finished: false,
        }
    }

    pub fn routine(self) -> Self {
        Self { is_routine: true, ..self }
    }

    /// Returns the next lines. The batches are empty until the tail is known.
    pub async fn next(&mut self) -> Result<Option<Vec<LogFrame>>> {
        if self.is_finished {
            return Ok(None);
        }
        let Some(mut lines) = self.read().await? else {
            self.is_finished = true;
            self.stream = None;
            return Ok(Some(std::mem::take(&mut self.tail).into()));
        };

        self.bytes += lines.iter().map(|line| line.text.len() + 1).sum::<usize>();
        if self.is_routine && self.bytes > MAX_ROUTINE_BYTES {
            return Err(EngineError::LogTruncated);
        }

        lines.retain(|line| line.at.is_none() || line.at >= self.request.since);
        let Some(count) = self.request.tail else { return Ok(Some(lines)) };
        self.tail.extend(lines);
        self.tail.drain(..self.tail.len().saturating_sub(count));
        Ok(Some(Vec::new()))
    }

    async fn read(&mut self) -> Result<Option<Vec<LogFrame>>> {
        // The leader keeps memory for each request without `follow`.
        let follow = self.request.follow || self.is_routine;
        // The limit of a routine read must count the lines that the engine would skip.
        let since = if self.is_routine { None } else { self.request.since };

        let is_first = self.bytes == 0;
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let request = LogRequest { follow, tail: None, since };
                self.stream.insert(self.engine.open_log(&self.path, request).await?)
            }
        };
        if !follow {
            return stream.next().await;
        }

        let silence = if !is_first {
            END_OF_FILE_SILENCE
        } else if self.is_routine {
            super::FIRST_LINE_TIMEOUT
        } else {
            SEARCH_SILENCE
        };
        timeout(silence, stream.next()).await.unwrap_or(Ok(None))
    }
}
