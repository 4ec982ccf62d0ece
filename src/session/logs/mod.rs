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
    clock::wall,
    jobs::Jobs,
    logs::{
        access::LogAccess,
        follow::{Begin, NO_ANSWER, Tails},
        silence::{Overdue, Silence},
    },
    outbox::Out,
    protocol::{Event, FollowedLog, LogWriterId, SessionEvent, Token},
    watch::{lists::ended, refusals::or_refused},
};
use crate::{
    cluster::{Delta, ListId, Part, Scope, ServiceId, Since, Store, TaskId, Timestamp},
    connect::Connector,
    engine::{Engine, EngineError, LogFrame, Output, ServiceReader},
};

/// Interval between refreshes of the task list.
const LOOK: Duration = Duration::from_secs(2);
/// Interval between checks for unresponsive logs.
const TICK: Duration = Duration::from_millis(500);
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
pub enum LogSaid {
    /// The tasks whose logs are being read. Until a task sends a line or finishes, it may still
    /// produce lines older than those of the other tasks.
    Reading(Vec<TaskId>),
    /// A task's log has ended or is idle, so other tasks' lines no longer need to wait for it.
    Quiet(TaskId),
    /// Lines from one task, in order.
    Lines(Vec<LogLine>),
    /// A warning that a log is unreadable or incomplete.
    Trouble(String),
}

/// Reads logs and sends them to `said` until they end or, with `follow`, until the receiver is
/// dropped. Returns the number of tasks whose logs could not be read in full.
///
/// # Errors
/// Returns a one-line message if the engine is unusable or a service does not exist.
pub async fn read_logs(
    connector: Connector,
    query: LogQuery,
    said: mpsc::Sender<LogSaid>,
) -> Result<usize, String> {
    let mut engine = Engine::new(connector);
    let probe = engine.probe(wall).await.map_err(|e| e.to_string())?;
    let mut reading = Reading { engine, store: Store::default(), ids: Vec::new(), list: 0 };
    reading.store.apply(Delta::Cluster(probe.info), wall());
    reading.services(&query.services).await?;
    let (out, mut told) = Out::alone(256);
    let now = wall().shifted(probe.skew);
    let since = query.since.map(|since| since.before(now));
    let mut tails = Tails::beginning(Begin { tail: query.tail, since });
    let access = LogAccess { manager: reading.engine.clone(), nodes: None };
    let mut silence = Silence::default();
    let mut unread: HashMap<TaskId, String> = HashMap::new();
    // Enforce the limit here, because an engine may ignore it and keep sending.
    let most = query.tail.filter(|_| !query.follow);
    let mut read: HashMap<TaskId, usize> = HashMap::new();
    let mut look = tokio::time::interval(LOOK);
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut lists = Jobs::new(reading.engine.endpoint().to_string());
    let mut is_listing = false;
    let mut first = true;
    // An incomplete task list counts as one missing log.
    let mut has_gaps = false;
    let missing = |unread: &HashMap<_, _>, gaps| unread.len() + usize::from(gaps);
    loop {
        let waiting = Instant::now();
        let mut news: Vec<LogSaid> = Vec::new();
        tokio::select! {
            _ = look.tick(), if !is_listing && (first || query.follow) => {
                is_listing = true;
                lists.spawn(reading.list());
            }
            // The list request runs as a job so that logs keep streaming even if it hangs.
            Some(listed) = lists.next() => {
                is_listing = false;
                match listed.and_then(|listed| listed) {
                    Err(error) if first => return Err(error.to_string()),
                    // The list is requested again on the next tick.
                    Err(_) => {}
                    Ok(deltas) => {
                        let mut tasks = reading.tasks(deltas, query.follow);
                        tasks.retain(|log| {
                            let Some(task) = log.of.task().filter(|id| reading.discards_logs(id)) else {
                                return true;
                            };
                            news.extend(reading.unread(&mut unread, task.clone(), NO_LOG_DRIVER.into()));
                            false
                        });
                        if first {
                            let ids = tasks.iter().filter_map(|log| log.of.task().cloned());
                            let ids: Vec<TaskId> = ids.collect();
                            if let Some(why) = reading.store.unread().why(Part::Tasks) {
                                has_gaps = true;
                                let said = format!("some logs are missing because tasks cannot be read: {why}");
                                news.push(LogSaid::Trouble(said));
                            }
                            silence.begin(ids.iter().cloned());
                            news.push(LogSaid::Reading(ids));
                        }
                        tails.set(&access, &out, VIEW, &tasks);
                        first = false;
                    }
                }
            }
            () = tokio::time::sleep(TICK), if !first && !query.follow => {
                silence.wait(waiting.elapsed().min(TICK * 2));
            }
            event = told.recv() => {
                silence.wait(waiting.elapsed().min(TICK));
                let Some(SessionEvent::Cluster(_, event)) = event else {
                    return Ok(missing(&unread, has_gaps));
                };
                match event {
                    Event::Lines(_, LogWriterId::Task(task), mut frames) => {
                        silence.heard(&task);
                        let read = read.entry(task.clone()).or_default();
                        if let Some(most) = most {
                            frames.truncate(most - *read);
                        }
                        *read += frames.len();
                        let is_all = most == Some(*read);
                        if query.follow {
                            unread.remove(&task);
                        }
                        news.push(LogSaid::Lines(reading.lines(&task, frames)));
                        if is_all {
                            silence.close(&task);
                            news.push(LogSaid::Quiet(task));
                        }
                    }
                    Event::LogTrouble(_, LogWriterId::Task(task), Some(why)) => {
                        // Without `follow`, do not wait for an unreadable log.
                        silence.close(&task);
                        let why = reading.why_silent(&task).unwrap_or(why);
                        news.push(LogSaid::Quiet(task.clone()));
                        news.extend(reading.unread(&mut unread, task, why));
                    }
                    Event::LogTrouble(_, LogWriterId::Task(task), None) => {
                        unread.remove(&task);
                    }
                    Event::LogGap(_, LogWriterId::Task(task), from, to) => {
                        let name = reading.name(&task);
                        let secs = from.until(to) as f64 / 1e9;
                        news.push(LogSaid::Trouble(format!("{name}: {secs:.1} s gap in the log")));
                    }
                    Event::LogEnd(_, LogWriterId::Task(task)) => {
                        silence.close(&task);
                        unread.remove(&task);
                        news.push(LogSaid::Quiet(task));
                    }
                    _ => {}
                }
            }
        }
        if !first && !query.follow {
            let explained = |task: &TaskId| reading.why_silent(task).is_some();
            for overdue in silence.overdue(since.is_some(), explained) {
                match overdue {
                    Overdue::Release(task) => news.push(LogSaid::Quiet(task)),
                    Overdue::Unread(task) => {
                        let why = reading.why_silent(&task);
                        let why = why.unwrap_or_else(|| NO_ANSWER.to_owned());
                        news.push(LogSaid::Quiet(task.clone()));
                        news.extend(reading.unread(&mut unread, task, why));
                    }
                }
            }
        }
        for news in news {
            if said.send(news).await.is_err() {
                return Ok(missing(&unread, has_gaps));
            }
        }
        if !first && !query.follow && silence.is_over() {
            return Ok(missing(&unread, has_gaps));
        }
    }
}

struct Reading {
    engine: Engine,
    store: Store,
    ids: Vec<ServiceId>,
    list: u64,
}

impl Reading {
    async fn services(&mut self, names: &[String]) -> Result<(), String> {
        let nodes = or_refused(self.engine.nodes()).await.map_err(|e| e.to_string())?;
        let mut reader = ServiceReader::default();
        let services = self.engine.services(&mut reader, false).await;
        let (services, _) = services.map_err(|e| e.to_string())?;
        // If nodes cannot be listed, lines show the node ID instead of the hostname.
        if let Ok((nodes, _)) = nodes {
            self.store.apply(Delta::Nodes(nodes.items), wall());
        }
        self.store.apply(Delta::Services(services.items), wall());
        for name in names {
            let found = self.store.service_called(name).into_iter();
            let mut found: Vec<ServiceId> = found.map(|s| s.id.clone()).collect();
            if found.is_empty() {
                let of_stack = self.store.services().filter(|s| s.stack.as_deref() == Some(name));
                found = of_stack.map(|s| s.id.clone()).collect();
            }
            if found.is_empty() {
                return Err(format!(
                    "no such service or stack: {name}. Run 'skep snapshot' to list them."
                ));
            }
            self.ids.append(&mut found);
        }
        Ok(())
    }

    /// Returns a future that fetches the current tasks.
    fn list(&mut self) -> impl Future<Output = Result<Vec<Delta>, EngineError>> + Send + 'static {
        self.list += 1;
        let list = ListId(self.list);
        let scope = Scope::Services(self.ids.clone());
        let engine = self.engine.clone();
        async move {
            let mut tasks = engine.tasks(&scope).await?;
            let mut deltas = vec![Delta::TasksBegin(list, scope)];
            while let Some(piece) = tasks.next().await? {
                deltas.push(Delta::Tasks(list, piece));
            }
            deltas.extend(ended(&tasks, list));
            Ok(deltas)
        }
    }

    /// Applies `deltas` and returns the tasks that have a log. Without `follow`, each log is read
    /// only up to its current end.
    fn tasks(&mut self, deltas: Vec<Delta>, follow: bool) -> Vec<FollowedLog> {
        for delta in deltas {
            self.store.apply(delta, wall());
        }
        let all = self.ids.iter().flat_map(|id| self.store.tasks_of(id));
        let with_log = all.filter(|t| t.container.is_some());
        let alive = |t: &crate::cluster::Task| follow && !t.state.is_terminal();
        with_log.map(|t| FollowedLog { of: t.id.clone().into(), alive: alive(t) }).collect()
    }

    /// Records that a log is unreadable. Returns a warning unless the same reason was already
    /// reported.
    fn unread(
        &self,
        unread: &mut HashMap<TaskId, String>,
        task: TaskId,
        why: String,
    ) -> Option<LogSaid> {
        let node = self.node(&task);
        let place = if node.is_empty() { String::new() } else { format!(" on {node}") };
        let said = format!("cannot read logs of {}{place}: {why}", self.name(&task));
        let before = unread.insert(task, why.clone());
        (before != Some(why)).then_some(LogSaid::Trouble(said))
    }

    fn discards_logs(&self, task: &TaskId) -> bool {
        let Some(task) = self.store.task(task) else { return false };
        self.store.service(&task.service).is_some_and(|service| task.discards_logs(service))
    }

    /// Explains an unresponsive log if the Swarm reports that the task's node is not up.
    fn why_silent(&self, task: &TaskId) -> Option<String> {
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
