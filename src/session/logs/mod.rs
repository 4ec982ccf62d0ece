//! Reads logs for the command line, without the UI.

pub(super) mod access;
pub(super) mod ends;
pub(super) mod follow;
#[cfg(test)]
mod scripted;
mod silence;

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use tokio::{sync::mpsc, time::MissedTickBehavior};

use crate::session::{
    clock::wall_clock,
    jobs::Jobs,
    logs::{
        access::LogAccess,
        follow::{NODE_NOT_RESPONDING, StartPosition, Tails},
        silence::{Overdue, SilenceTracker},
    },
    outbox::EventSender,
    protocol::{Event, FollowedLog, LogSourceId, SessionEvent, Token},
    watch::{lists::task_list_end_deltas, refusals::catch_rejection},
};
use crate::{
    cluster::{Delta, ListId, ListScope, ServiceId, Since, StatePart, Store, TaskId, Timestamp},
    connect::Connector,
    engine::{Engine, EngineError, LogFrame, Output, ServiceReader},
};

/// Interval between refreshes of the task list.
const TASK_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between checks for unresponsive logs.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const VIEW: Token = Token(1);
const NO_LOG_DRIVER: &str = "the log driver 'none' stores no logs. Choose another with 'docker service update --log-driver'.";

/// Selects the logs to read.
#[derive(Clone, Debug)]
pub struct LogQuery {
    /// Names of services or stacks.
    pub services: Vec<String>,
    /// Skips lines older than this time.
    pub since: Option<Since>,
    /// Number of lines to read from the end of each task's log, or `None` for all lines.
    pub tail: Option<usize>,
    /// Whether to keep streaming new lines.
    pub follow: bool,
}

/// A line and the task that wrote it.
#[derive(Clone, Debug)]
pub struct LogLine {
    /// The timestamp according to the node's clock, if the engine sent one.
    pub at: Option<Timestamp>,
    /// Name of the service.
    pub service: String,
    /// Name of the task.
    pub task: String,
    pub task_id: TaskId,
    /// Hostname of the task's node.
    pub node: String,
    /// Whether the line was written to stderr.
    pub stderr: bool,
    /// The line without its line ending.
    pub text: Vec<u8>,
}

/// An event produced while reading logs.
#[derive(Debug)]
pub enum LogEvent {
    /// The tasks whose logs are being read. Until a task sends a line or finishes, it may still
    /// produce lines older than those of the other tasks.
    Started(Vec<TaskId>),
    /// A task's log has ended or is idle, so other tasks' lines no longer need to wait for it.
    Idle(TaskId),
    /// Lines from one task, in order.
    Lines(Vec<LogLine>),
    /// A warning that a log is unreadable or incomplete.
    Warning(String),
}

/// The reason that no logs can be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadLogsError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// `hint` suggests a similar name, or is empty.
    #[error("no such service or stack: {name}.{hint} Run 'skep snapshot' to list them.")]
    NoSuchService { name: String, hint: String },
}

/// Reads logs and sends them to `output` until they end or, with `follow`, until the receiver is
/// dropped. Returns the number of tasks whose logs could not be read in full.
///
/// # Errors
/// Returns an error if the engine is unusable or a service does not exist.
pub async fn read_logs(
    connector: Connector,
    query: LogQuery,
    output: mpsc::Sender<LogEvent>,
) -> Result<usize, ReadLogsError> {
    let mut engine = Engine::new(connector);
    let probe = engine.probe(wall_clock).await?;
    let mut context = LogContext { engine, store: Store::default(), ids: Vec::new(), list: 0 };
    context.store.apply(Delta::Cluster(probe.info), wall_clock());
    context.resolve_services(&query.services).await?;
    let (out, mut receiver) = EventSender::standalone(256);
    let now = wall_clock().add_nanos(probe.skew);
    let since = query.since.map(|since| since.resolve(now));
    let mut tails = Tails::starting_at(StartPosition { tail: query.tail, since });
    let access = LogAccess { manager: context.engine.clone(), nodes: None };
    let mut silence = SilenceTracker::default();
    let mut unreadable: HashMap<TaskId, String> = HashMap::new();
    // Enforce the limit here, because an engine may ignore it and keep sending.
    let max_lines = query.tail.filter(|_| !query.follow);
    let mut line_count: HashMap<TaskId, usize> = HashMap::new();
    let mut refresh = tokio::time::interval(TASK_REFRESH_INTERVAL);
    refresh.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut lists = Jobs::new(context.engine.endpoint().to_string());
    let mut is_listing = false;
    let mut is_first_list = true;
    // An incomplete task list counts as one missing log.
    let mut has_gaps = false;
    let missing = |unreadable: &HashMap<_, _>, gaps| unreadable.len() + usize::from(gaps);
    loop {
        let wait_started_at = Instant::now();
        let mut pending: Vec<LogEvent> = Vec::new();
        tokio::select! {
            _ = refresh.tick(), if !is_listing && (is_first_list || query.follow) => {
                is_listing = true;
                lists.spawn(context.list());
            }
            // The list request runs as a job so that logs keep streaming even if it hangs.
            Some(result) = lists.next() => {
                is_listing = false;
                match result.and_then(|result| result) {
                    Err(error) if is_first_list => return Err(error.into()),
                    // The list is requested again on the next tick.
                    Err(_) => {}
                    Ok(deltas) => {
                        let mut tasks = context.tasks(deltas, query.follow);
                        tasks.retain(|log| {
                            let Some(task) = log.source.task().filter(|id| context.discards_logs(id)) else {
                                return true;
                            };
                            pending.extend(context.record_unreadable(&mut unreadable, task.clone(), NO_LOG_DRIVER.into()));
                            false
                        });
                        if is_first_list {
                            let ids = tasks.iter().filter_map(|log| log.source.task().cloned());
                            let ids: Vec<TaskId> = ids.collect();
                            if let Some(reason) = context.store.unavailable().reason(StatePart::Tasks) {
                                has_gaps = true;
                                let output = format!("some logs are missing because tasks cannot be read: {reason}");
                                pending.push(LogEvent::Warning(output));
                            }
                            silence.start(ids.iter().cloned());
                            pending.push(LogEvent::Started(ids));
                        }
                        tails.set(&access, &out, VIEW, &tasks);
                        is_first_list = false;
                    }
                }
            }
            () = tokio::time::sleep(SILENCE_CHECK_INTERVAL), if !is_first_list && !query.follow => {
                silence.add_wait_time(wait_started_at.elapsed().min(SILENCE_CHECK_INTERVAL * 2));
            }
            event = receiver.recv() => {
                silence.add_wait_time(wait_started_at.elapsed().min(SILENCE_CHECK_INTERVAL));
                let Some(SessionEvent::Cluster(_, event)) = event else {
                    return Ok(missing(&unreadable, has_gaps));
                };
                match event {
                    Event::Lines(_, LogSourceId::Task(task), mut frames) => {
                        silence.record_activity(&task);
                        let line_count = line_count.entry(task.clone()).or_default();
                        if let Some(max_lines) = max_lines {
                            frames.truncate(max_lines - *line_count);
                        }
                        *line_count += frames.len();
                        let reached_limit = max_lines == Some(*line_count);
                        if query.follow {
                            unreadable.remove(&task);
                        }
                        pending.push(LogEvent::Lines(context.lines(&task, frames)));
                        if reached_limit {
                            silence.close(&task);
                            pending.push(LogEvent::Idle(task));
                        }
                    }
                    Event::LogError(_, LogSourceId::Task(task), Some(reason)) => {
                        // Without `follow`, do not wait for an unreadable log.
                        silence.close(&task);
                        let reason = context.silence_reason(&task).unwrap_or(reason);
                        pending.push(LogEvent::Idle(task.clone()));
                        pending.extend(context.record_unreadable(&mut unreadable, task, reason));
                    }
                    Event::LogError(_, LogSourceId::Task(task), None) => {
                        unreadable.remove(&task);
                    }
                    Event::LogGap(_, LogSourceId::Task(task), from, to) => {
                        let name = context.name(&task);
                        let secs = from.nanos_until(to) as f64 / 1e9;
                        pending.push(LogEvent::Warning(format!("{name}: {secs:.1} s gap in the log")));
                    }
                    Event::LogEnd(_, LogSourceId::Task(task)) => {
                        silence.close(&task);
                        unreadable.remove(&task);
                        pending.push(LogEvent::Idle(task));
                    }
                    _ => {}
                }
            }
        }
        if !is_first_list && !query.follow {
            let has_known_cause = |task: &TaskId| context.silence_reason(task).is_some();
            for overdue in silence.overdue(since.is_some(), has_known_cause) {
                match overdue {
                    Overdue::Release(task) => pending.push(LogEvent::Idle(task)),
                    Overdue::Unreadable(task) => {
                        let reason = context.silence_reason(&task);
                        let reason = reason.unwrap_or_else(|| NODE_NOT_RESPONDING.to_owned());
                        pending.push(LogEvent::Idle(task.clone()));
                        pending.extend(context.record_unreadable(&mut unreadable, task, reason));
                    }
                }
            }
        }
        for pending in pending {
            if output.send(pending).await.is_err() {
                return Ok(missing(&unreadable, has_gaps));
            }
        }
        if !is_first_list && !query.follow && silence.is_empty() {
            return Ok(missing(&unreadable, has_gaps));
        }
    }
}

struct LogContext {
    engine: Engine,
    store: Store,
    ids: Vec<ServiceId>,
    list: u64,
}

impl LogContext {
    async fn resolve_services(&mut self, names: &[String]) -> Result<(), ReadLogsError> {
        let nodes = catch_rejection(self.engine.nodes()).await?;
        let mut reader = ServiceReader::default();
        let (services, _) = self.engine.services(&mut reader, false).await?;
        // If nodes cannot be listed, lines show the node ID instead of the hostname.
        if let Ok((nodes, _)) = nodes {
            self.store.apply(Delta::Nodes(nodes.items), wall_clock());
        }
        self.store.apply(Delta::Services(services.items), wall_clock());
        for name in names {
            let found = self.store.resolve_service(name).into_iter();
            let mut found: Vec<ServiceId> = found.map(|s| s.id.clone()).collect();
            if found.is_empty() {
                let stack_services =
                    self.store.services().filter(|s| s.stack.as_deref() == Some(name));
                found = stack_services.map(|s| s.id.clone()).collect();
            }
            if found.is_empty() {
                let hint = self.store.full_name_hint(name);
                return Err(ReadLogsError::NoSuchService { name: name.clone(), hint });
            }
            self.ids.append(&mut found);
        }
        Ok(())
    }

    /// Returns a future that fetches the current tasks.
    fn list(&mut self) -> impl Future<Output = Result<Vec<Delta>, EngineError>> + Send + 'static {
        self.list += 1;
        let list = ListId(self.list);
        let scope = ListScope::Services(self.ids.clone());
        let engine = self.engine.clone();
        async move {
            let mut tasks = engine.tasks(&scope).await?;
            let mut deltas = vec![Delta::TasksBegin(list, scope)];
            while let Some(chunk) = tasks.next().await? {
                deltas.push(Delta::Tasks(list, chunk));
            }
            deltas.extend(task_list_end_deltas(&tasks, list));
            Ok(deltas)
        }
    }

    /// Applies `deltas` and returns the tasks that have a log. Without `follow`, each log is read
    /// only up to its current end.
    fn tasks(&mut self, deltas: Vec<Delta>, follow: bool) -> Vec<FollowedLog> {
        for delta in deltas {
            self.store.apply(delta, wall_clock());
        }
        let all = self.ids.iter().flat_map(|id| self.store.tasks_of(id));
        let with_log = all.filter(|t| t.container.is_some());
        let alive = |t: &crate::cluster::Task| follow && !t.state.is_terminal();
        with_log.map(|t| FollowedLog { source: t.id.clone().into(), alive: alive(t) }).collect()
    }

    /// Records that a log is unreadable. Returns a warning unless the same reason was already
    /// reported.
    fn record_unreadable(
        &self,
        unreadable: &mut HashMap<TaskId, String>,
        task: TaskId,
        reason: String,
    ) -> Option<LogEvent> {
        let node = self.node(&task);
        let location = if node.is_empty() { String::new() } else { format!(" on {node}") };
        let message = format!("cannot read logs of {}{location}: {reason}", self.name(&task));
        let previous = unreadable.insert(task, reason.clone());
        (previous != Some(reason)).then_some(LogEvent::Warning(message))
    }

    fn discards_logs(&self, task: &TaskId) -> bool {
        let Some(task) = self.store.task(task) else { return false };
        self.store.service(&task.service).is_some_and(|service| task.discards_logs(service))
    }

    /// Explains an unresponsive log if the Swarm reports that the task's node is not up.
    fn silence_reason(&self, task: &TaskId) -> Option<String> {
        let task = self.store.task(task)?;
        let node = self.store.node(task.node.as_ref()?).filter(|n| !n.is_up())?;
        Some(format!("{} is {}", node.hostname, node.state))
    }

    fn name(&self, task: &TaskId) -> String {
        self.store.task(task).map_or_else(|| task.to_string(), |t| self.store.task_name(t))
    }

    fn node(&self, task: &TaskId) -> String {
        let node = self.store.task(task).and_then(|t| t.node.as_ref());
        node.map_or_else(String::new, |n| self.store.hostname(n).to_owned())
    }

    fn lines(&self, id: &TaskId, frames: Vec<LogFrame>) -> Vec<LogLine> {
        let task = self.store.task(id);
        let name = self.name(id);
        let service = task.and_then(|t| self.store.service(&t.service));
        let service = service.map_or_else(String::new, |s| s.name.to_string());
        let node = self.node(id);
        frames
            .into_iter()
            .map(|f| LogLine {
                at: f.at,
                service: service.clone(),
                task: name.clone(),
                task_id: id.clone(),
                node: node.clone(),
                stderr: f.output == Output::Stderr,
                text: f.text,
            })
            .collect()
    }
}
