//! Searches the history of logs, each by the fastest route that works for it.
//!
//! The routes are the node's files, the node's engine and the manager, in that order. On the first
//! route, a script on the node drops lines that can't match, and the selector checks the rest. The
//! search tries the next route only if no line has been delivered yet, so no line is sent twice.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use skep_cluster::{
    ContainerId, NodeId, Store, Task, Timestamp,
    logs::{Criteria, RawLine, SelectedLine, Selector},
};
use skep_engine::{EngineError, LogRequest, LogStream, RequiredText, connect::read_timeout};
use skep_triage::facts::errors::TaskLog;
use tokio::{
    sync::Semaphore,
    task::AbortHandle,
    time::{Instant, timeout},
};

use crate::{
    access::panics::catch_panic,
    logs::{
        access::LogAccess,
        follow::{DeliveredLines, NODE_NOT_RESPONDING},
        pace::Pace,
    },
    protocol::{Event, LogSourceId, Token, outbox::EventSender},
};

const MAX_CONCURRENT_LOGS: usize = 64;
/// The maximum number of file searches on one node. sshd allows ten sessions per connection.
const MAX_SEARCHES_PER_NODE: usize = 4;
/// How long to wait for a node's login before reading through the manager.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a log may be silent. An engine sends nothing while it scans for `since`.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Replaces [`IDLE_TIMEOUT`] for a task on a node that is down.
const DOWN_NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// The minimum interval between updates that carry no lines.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// How far before an anchor to start reading, in seconds. A longer period is tried if the previous
/// one has too few lines, and finally the whole log.
const ANCHOR_LOOKBACKS: [i64; 2] = [60, 3_600];

/// A way to read a container's log, from fastest to slowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LogRoute {
    /// Search the log files on the node
    Files,
    /// Read the log from the node's engine
    Engine,
    /// Read the log through the manager
    Manager,
}

/// A request to search logs.
#[derive(Clone, Debug, Default)]
pub struct LogSearch {
    pub logs: Vec<SearchedLog>,
    pub criteria: Criteria,
    /// If set, only this many lines at the end of the period are searched in each log.
    pub tail: Option<usize>,
    /// If set, the engine sends only this many lines from the end of each log. Unlike `tail`, this
    /// saves reading the rest, but ignores the end of the period.
    pub last_lines: Option<usize>,
    /// True for a read that skep repeats by itself. It is usually too short to be worth a shell.
    pub is_routine: bool,
    /// True if no log may run ahead of the others, because the receiver merges all their
    /// lines by time.
    pub is_paced: bool,
    /// If set, no other route is tried.
    pub route: Option<LogRoute>,
}

/// A log to search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchedLog {
    pub source: LogSourceId,
    /// The container that wrote the log. Without it, the log can't be searched on its node.
    container: Option<(NodeId, ContainerId)>,
    is_node_down: bool,
    /// If set, a log whose first line is later is reported as rotated.
    first_line_by: Option<Timestamp>,
}

impl SearchedLog {
    /// Looks up where the log of `source` is stored.
    pub fn new(source: LogSourceId, store: &Store) -> Self {
        let task = source.task().and_then(|id| store.task(id));
        let locate = |task: &Task| Some((task.node.clone()?, task.container.clone()?.into()));
        let container = match &source {
            LogSourceId::Container(node, id) => Some((node.clone(), id.clone())),
            LogSourceId::Task(_) | LogSourceId::Journal(..) => task.and_then(locate),
        };
        let node = task.and_then(|task| store.node(task.node.as_ref()?));
        let first_line_by = task.and_then(|task| store.first_line_expected_by(task));
        Self {
            source,
            container,
            first_line_by,
            is_node_down: node.is_some_and(|node| !node.is_up()),
        }
    }
}

impl From<&TaskLog> for SearchedLog {
    fn from(log: &TaskLog) -> Self {
        let container = log.container.clone().map(|(node, id)| (node, id.into()));
        let source = match container.clone().filter(|_| log.is_standalone) {
            Some((node, id)) => LogSourceId::Container(node, id),
            None => LogSourceId::Task(log.task.clone()),
        };
        Self { source, container, is_node_down: log.is_node_down, first_line_by: None }
    }
}

/// An update on the search of one log.
#[derive(Debug)]
pub enum SearchUpdate {
    /// The next selected lines, if any. `oldest` is the time of the first line that was read, and
    /// later updates have no lines before `position`.
    Progress { lines: Vec<SelectedLine>, oldest: i64, position: i64 },
    /// The log starts at this time, which is in the period and long after the start of its task.
    Rotated(Timestamp),
    /// The log was searched in full, or else the reason why not.
    Finished(Result<(), String>),
}

/// The searches that the UI has asked for. Dropping the value stops them.
#[derive(Debug, Default)]
pub(crate) struct Searches(HashMap<Token, AbortHandle>);

impl Searches {
    /// Starts the searches that are new, and stops those that are missing from `desired`.
    pub fn set(&mut self, access: &LogAccess, out: &EventSender, desired: Vec<(Token, LogSearch)>) {
        let mut previous = Self(std::mem::take(&mut self.0));
        for (token, search) in desired {
            let start = || tokio::spawn(run(access.clone(), out.clone(), token, search));
            let handle = previous.0.remove(&token).unwrap_or_else(|| start().abort_handle());
            self.0.insert(token, handle);
        }
    }
}

impl Drop for Searches {
    fn drop(&mut self) {
        self.0.values().for_each(AbortHandle::abort);
    }
}

/// Searches the logs, and sends the updates to `out`.
pub(super) async fn run(access: LogAccess, out: EventSender, token: Token, search: LogSearch) {
    let nodes = search.logs.iter().filter_map(|log| Some(log.container.as_ref()?.0.clone()));
    let file_permits = nodes.map(|node| (node, Semaphore::new(MAX_SEARCHES_PER_NODE))).collect();
    let searcher = Searcher { access, out, token, search, file_permits, pace: Pace::default() };
    let logs = stream::iter(0..searcher.search.logs.len());
    logs.for_each_concurrent(MAX_CONCURRENT_LOGS, async |index| {
        let log = &searcher.search.logs[index];
        let result = catch_panic(&searcher.access.endpoint(), searcher.search_log(log)).await;
        let result = result.and_then(|result| result).map_err(|error| error.to_string());
        searcher.send(log, SearchUpdate::Finished(result)).await;
    })
    .await;
}

/// Runs one [`LogSearch`] over all of its logs.
struct Searcher {
    access: LogAccess,
    out: EventSender,
    token: Token,
    search: LogSearch,
    file_permits: HashMap<NodeId, Semaphore>,
    pace: Pace,
}

impl Searcher {
    async fn send(&self, log: &SearchedLog, update: SearchUpdate) {
        // If the receiver is gone, the search is about to be stopped.
        let _ = self.out.send(Event::LogSearch(self.token, log.source.clone(), update)).await;
    }

    async fn search_log(&self, log: &SearchedLog) -> Result<(), EngineError> {
        let mut routes = Vec::new();
        if let Some(route) = self.search.route {
            routes.push(route);
        } else if let Some((node, _)) = &log.container
            && !log.is_node_down
            && self.access.expects_access(node).await
            && matches!(timeout(LOGIN_TIMEOUT, self.access.engine(node)).await, Ok(Ok(_)))
        {
            let is_short = self.search.is_routine
                || self.search.last_lines.is_some()
                || self.search.criteria.anchor.is_some();
            routes.extend((!is_short).then_some(LogRoute::Files));
            routes.push(LogRoute::Engine);
        }
        if self.search.route.is_none() {
            routes.push(LogRoute::Manager);
        }
        let mut result = Ok(());
        let mut has_sent_lines = false;
        for route in routes {
            result = self.search_by(route, log, &mut has_sent_lines).await;
            tracing::debug!(log = log.source.short(), ?route, ?result, "searched a log");
            // If the log driver can't be read, the manager responds with an empty log.
            let is_unreadable = result.as_ref().is_err_and(EngineError::is_unreadable_log_driver);
            // Another route would send the same lines again.
            if result.is_ok() || has_sent_lines || is_unreadable {
                break;
            }
        }
        result
    }

    async fn search_by(
        &self,
        route: LogRoute,
        log: &SearchedLog,
        has_sent_lines: &mut bool,
    ) -> Result<(), EngineError> {
        let LogSearch { criteria, tail, .. } = &self.search;
        let permits = log.container.as_ref().and_then(|(node, _)| self.file_permits.get(node));
        let _permit = match permits.filter(|_| route == LogRoute::Files) {
            // The merge can't start without this log, so a slower route is better than a wait.
            Some(permits) if self.search.is_paced && self.search.route.is_none() => {
                Some(permits.try_acquire().map_err(|_| node_error("too many file searches"))?)
            }
            Some(permits) => permits.acquire().await.ok(),
            None => None,
        };
        if let Some(anchor) = criteria.anchor {
            return self.read_around(anchor, route, log).await;
        }
        let mut reader = self.open(route, log, criteria.since).await?;
        if let Some(tail) = *tail {
            reader.skip_to_tail(tail, criteria).await?;
        }
        let mut selector = Selector::new(criteria.clone());
        let mut delivered = DeliveredLines::default();
        let paced = self.search.is_paced.then(|| self.pace.join(&log.source));
        let mut oldest = None;
        let mut updated_at = Instant::now();
        loop {
            let batch = if selector.is_done() { None } else { reader.next().await? };
            let is_last = batch.is_none();
            let mut lines = Vec::new();
            for line in batch.into_iter().flatten() {
                oldest = oldest.or((line.at != 0).then_some(line.at));
                selector.push(line, &mut lines);
            }
            if route == LogRoute::Manager {
                delivered.drop_resent(&mut lines);
            }
            if is_last || !lines.is_empty() || updated_at.elapsed() >= PROGRESS_INTERVAL {
                *has_sent_lines |= !lines.is_empty();
                let oldest = oldest.unwrap_or(0);
                let position = selector.position();
                self.send(log, SearchUpdate::Progress { lines, oldest, position }).await;
                updated_at = Instant::now();
                if let Some(paced) = paced.as_ref().filter(|_| !is_last) {
                    paced.advance_to(position).await;
                }
            }
            if is_last {
                if let Some(start) = self.late_start(route, log, oldest).await {
                    self.send(log, SearchUpdate::Rotated(start)).await;
                }
                return Ok(());
            }
        }
    }

    /// Returns the time of the log's first line, if earlier lines of the period seem to be gone.
    async fn late_start(
        &self,
        route: LogRoute,
        log: &SearchedLog,
        oldest_read: Option<i64>,
    ) -> Option<Timestamp> {
        let since = self.search.criteria.since;
        let expected = log.first_line_by?.nanos().max(since.unwrap_or(0));
        let mut start = oldest_read.filter(|at| *at > expected && self.search.tail.is_none())?;
        // An engine skips the lines before the period, whereas a file search includes
        // the first one.
        if since.is_some() && route != LogRoute::Files {
            let mut reader = self.open(route, log, None).await.ok()?;
            start = loop {
                if let Some(line) = reader.next().await.ok()??.first() {
                    break line.at;
                }
            };
        }
        (start > expected).then(|| Timestamp::from_nanos(start))
    }

    /// Sends the lines around `anchor` in one update.
    async fn read_around(
        &self,
        anchor: i64,
        route: LogRoute,
        log: &SearchedLog,
    ) -> Result<(), EngineError> {
        let criteria = &self.search.criteria;
        let starts = ANCHOR_LOOKBACKS.map(|secs| Some(anchor.saturating_sub(secs * 1_000_000_000)));
        let mut lines = Vec::new();
        for since in starts.into_iter().chain([None]) {
            let mut reader = self.open(route, log, since).await?;
            let mut selector = Selector::new(criteria.clone());
            lines.clear();
            while !selector.is_done()
                && let Some(batch) = reader.next().await?
            {
                batch.into_iter().for_each(|line| selector.push(line, &mut lines));
            }
            selector.finish(&mut lines);
            if lines.iter().take_while(|line| !line.is_match).count() >= criteria.before {
                break;
            }
        }
        let oldest = lines.first().map_or(0, |first| first.line.at);
        self.send(log, SearchUpdate::Progress { lines, oldest, position: anchor }).await;
        Ok(())
    }

    async fn open(
        &self,
        route: LogRoute,
        log: &SearchedLog,
        since: Option<i64>,
    ) -> Result<Reader, EngineError> {
        let LogSearch { criteria, tail, .. } = &self.search;
        let since = since.filter(|since| *since > 0).map(Timestamp::from_nanos);
        // `until` is not sent, because managers ignore it and engines apply it after `tail`.
        let request = LogRequest { follow: false, tail: self.search.last_lines, since };
        let stream = match (route, &log.container) {
            (LogRoute::Files, Some((node, container))) => {
                let text = RequiredText::of(&criteria.text, criteria.is_raw)
                    .filter(|_| !criteria.needs_every_line() && tail.is_none())
                    .unwrap_or_default();
                self.access.engine(node).await?.search_log_files(container, &text, since).await?
            }
            (LogRoute::Engine, Some((node, container))) => {
                self.access.engine(node).await?.container_logs(container, request).await?
            }
            _ => self.access.open(&log.source, request).await?,
        };
        let timeout = if log.is_node_down { DOWN_NODE_TIMEOUT } else { read_timeout(IDLE_TIMEOUT) };
        Ok(Reader { stream: Some(stream), timeout, tail: None })
    }
}

fn node_error(message: &str) -> EngineError {
    EngineError::NodeInaccessible { message: message.to_owned() }
}

/// Reads a log, and fails if it falls silent.
struct Reader {
    stream: Option<LogStream>,
    timeout: Duration,
    /// The remaining lines after [`Self::skip_to_tail`].
    tail: Option<Vec<RawLine>>,
}

impl Reader {
    async fn next(&mut self) -> Result<Option<Vec<RawLine>>, EngineError> {
        let Some(stream) = &mut self.stream else { return Ok(self.tail.take()) };
        let frames = timeout(self.timeout, stream.next()).await;
        let frames = frames.map_err(|_| node_error(NODE_NOT_RESPONDING))??;
        Ok(frames.map(|frames| frames.into_iter().map(RawLine::from).collect()))
    }

    /// Discards all but the last `count` lines of the period.
    async fn skip_to_tail(&mut self, count: usize, period: &Criteria) -> Result<(), EngineError> {
        let mut tail = VecDeque::new();
        while let Some(batch) = self.next().await? {
            let is_past_end = batch.last().is_some_and(|line| period.ends_before(line.at));
            tail.extend(batch.into_iter().filter(|line| period.includes_time(line.at)));
            tail.drain(..tail.len().saturating_sub(count));
            if is_past_end {
                break;
            }
        }
        self.stream = None;
        self.tail = Some(tail.into());
        Ok(())
    }
}
