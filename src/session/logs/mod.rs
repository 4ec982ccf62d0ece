//! Reads logs for the command line, without the UI.

pub(super) mod access;
pub(super) mod ends;
pub(super) mod errors;
pub(super) mod follow;
mod outage;
mod pace;
#[cfg(test)]
mod scripted;
pub(super) mod search;
mod silence;
mod throttle;

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use skep_base::text::pluralize;
use skep_cluster::{
    Delta, ListId, ListScope, NamedServices, ServiceId, Since, StatePart, Store, TaskId, Timestamp,
    logs::{Criteria, SelectedLine, Selector, entry_count},
};
use skep_engine::{
    Engine, EngineError, LogRequest, ServiceReader,
    connect::{Connector, NodeSettings, prompts::prompt_for_manager},
};
use tokio::{sync::mpsc, time::MissedTickBehavior};

use crate::{
    access::{clock::wall_clock, panics::WorkSet},
    connection::one_shot::wait_for_replacement,
    logs::{
        access::LogAccess,
        follow::{NODE_NOT_RESPONDING, StartPosition, Tails},
        search::{LogRoute, LogSearch, SearchUpdate, SearchedLog, Searches},
        silence::{Overdue, SilenceTracker},
    },
    outbox::EventSender,
    poller::{lists::task_list_end_deltas, refusals::catch_rejection},
    protocol::{Event, FollowedLog, LogSourceId, SessionEvent, Token},
};

/// Interval between refreshes of the task list.
const TASK_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// The services are listed again with every Nth task list, in case a stack has gained one.
const TASK_LISTS_PER_SERVICE_LIST: u64 = 15;
/// Interval between checks for unresponsive logs.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for checking whether a log has lines before its tail.
const OLDER_LINES_TIMEOUT: Duration = Duration::from_secs(8);
const VIEW: Token = Token(1);

/// Selects the logs to read.
#[derive(Clone, Debug)]
pub struct LogQuery {
    /// Names of services or stacks.
    pub services: Vec<String>,
    pub selection: LogSelection,
    /// If set, only this many lines are read from the end of each task's log.
    pub tail: Option<usize>,
    /// Whether to keep streaming new lines.
    pub follow: bool,
    /// If set, logs are searched by this route only.
    pub route: Option<LogRoute>,
}

/// Selects lines within a log, for a period that may be relative to the manager's clock.
#[derive(Clone, Debug)]
pub struct LogSelection {
    /// The conditions other than the period.
    pub criteria: Criteria,
    pub since: Option<Since>,
    pub until: Option<Since>,
}

impl LogSelection {
    /// Returns the criteria at time `now`.
    ///
    /// # Errors
    /// Fails if the period ends before it starts.
    pub fn resolve(self, now: Timestamp) -> Result<Criteria, ReadLogsError> {
        let [since, until] = [self.since, self.until].map(|at| Some(at?.resolve(now).nanos()));
        if since.zip(until).is_some_and(|(since, until)| since > until) {
            return Err(ReadLogsError::EmptyPeriod);
        }
        Ok(Criteria { since, until, ..self.criteria })
    }
}

/// A line and the task that wrote it.
#[derive(Clone, Debug)]
pub struct LogLine {
    /// Name of the service.
    pub service: String,
    /// Name of the task.
    pub task: String,
    pub task_id: TaskId,
    /// Hostname of the task's node.
    pub node: String,
    pub selected: SelectedLine,
}

/// An event produced while reading logs.
#[derive(Debug)]
pub enum LogEvent {
    /// The tasks whose logs are being read. Until a task sends a line or finishes, it may still
    /// produce lines older than those of the other tasks.
    Started(Vec<TaskId>),
    /// A task's log has ended or is idle, so other tasks' lines no longer need to wait for it.
    Idle(TaskId),
    /// Selected lines from one task, in order, and the time before which it has no further lines.
    Lines(TaskId, Vec<LogLine>, i64),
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
    #[error("--until is earlier than --since")]
    EmptyPeriod,
}

/// Reads logs and sends them to `output` until they end or, with `follow`, until the receiver is
/// dropped. Returns the number of tasks whose logs could not be read in full. If the manager behind
/// `connector` is lost while following, another of `managers` takes over.
///
/// # Errors
/// Returns an error if the engine is unusable or a service does not exist.
pub async fn read_logs(
    connector: Connector,
    managers: Vec<Connector>,
    nodes: NodeSettings,
    query: LogQuery,
    output: mpsc::Sender<LogEvent>,
) -> Result<usize, ReadLogsError> {
    let mut engine = Engine::new(connector);
    let probe = engine.probe(wall_clock).await?;
    let mut access = LogAccess::new(engine.clone(), (&*probe.info.manager_id).into(), nodes);
    let swarm = probe.info.id.to_string();
    let mut context =
        LogContext { engine, store: Store::default(), services: NamedServices::default(), list: 0 };
    context.store.apply(Delta::Cluster(probe.info), wall_clock());
    context.resolve_services(&query.services).await?;
    let (out, mut receiver) = EventSender::standalone(256);
    let now = wall_clock().add_nanos(probe.skew);
    let criteria = query.selection.resolve(now)?;
    let since = criteria.since.map(Timestamp::from_nanos);
    let tail = query.tail;
    let searches_history = criteria.until.is_some() || tail.is_none();
    if !query.follow && (searches_history || query.route.is_some()) {
        let is_paced = tail.is_none() && !criteria.filters_content();
        let search =
            LogSearch { criteria, tail, is_paced, route: query.route, ..LogSearch::default() };
        return context.search(&access, search, &output).await;
    }
    let mut tails = Tails::starting_at(StartPosition { tail, since });
    let mut reports_skipped = tail.is_some_and(|lines| lines > 0) && criteria.filters_content();
    let mut older_checks = WorkSet::new(access.endpoint());
    let mut pending_checks = 0;
    let mut silence = SilenceTracker::default();
    let mut unreadable: HashMap<TaskId, String> = HashMap::new();
    // Enforce the limit here, because an engine may ignore it and keep sending.
    let max_lines = tail.filter(|_| !query.follow);
    let mut reads: HashMap<TaskId, TaskRead> = HashMap::new();
    let mut refresh = tokio::time::interval(TASK_REFRESH_INTERVAL);
    refresh.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut lists = WorkSet::new(context.engine.endpoint().to_string());
    let replace =
        |current: Engine| Box::pin(wait_for_replacement(current, managers.clone(), swarm.clone()));
    let mut replacement = replace(context.engine.clone());
    let mut is_listing = false;
    let mut is_first_list = true;
    let mut has_list_failed = false;
    // An incomplete task list counts as one missing log.
    let mut has_gaps = false;
    let missing = |unreadable: &HashMap<_, _>, gaps| unreadable.len() + usize::from(gaps);
    loop {
        let wait_started_at = Instant::now();
        let mut pending: Vec<LogEvent> = Vec::new();
        tokio::select! {
            _ = refresh.tick(), if !is_listing && (is_first_list || query.follow) => {
                is_listing = true;
                // The engine rejects a filter that names a removed service.
                let may_have_other_services = has_list_failed
                    || context.services.has_removed()
                    || (context.list + 1).is_multiple_of(TASK_LISTS_PER_SERVICE_LIST);
                lists.spawn(context.list(may_have_other_services));
            }
            // The list request runs in the background so that logs keep streaming if it hangs.
            Some(result) = lists.next() => {
                is_listing = false;
                let result = result.and_then(|result| result);
                has_list_failed = result.is_err();
                match result {
                    Err(error) if is_first_list => return Err(error.into()),
                    // The list is requested again on the next tick.
                    Err(_) => _ = prompt_for_manager(&[context.engine.connector().clone()]).await,
                    Ok(deltas) => {
                        let tasks = context.tasks(deltas, query.follow, &mut unreadable, &mut pending);
                        if is_first_list {
                            let ids = tasks.iter().filter_map(|log| log.source.task().cloned());
                            let ids: Vec<TaskId> = ids.collect();
                            let warning = context.incomplete_list_warning();
                            has_gaps = warning.is_some();
                            pending.extend(warning);
                            pending.extend(context.pruning_warnings(&criteria));
                            silence.start(ids.iter().cloned());
                            pending.push(LogEvent::Started(ids));
                        }
                        tails.set(&access, &out, VIEW, &tasks);
                        is_first_list = false;
                    }
                }
            }
            manager = &mut replacement, if query.follow => {
                pending.push(LogEvent::Warning(format!(
                    "{} is not responding. Continuing with {}.",
                    access.endpoint(),
                    manager.engine.endpoint()
                )));
                access.use_manager(manager.engine.clone(), (&*manager.probe.info.manager_id).into());
                replacement = replace(manager.engine.clone());
                context.engine = manager.engine;
                // The next task list resumes each log after its last line.
                tails.pause();
                lists = WorkSet::new(access.endpoint());
                is_listing = false;
                refresh.reset_immediately();
            }
            Some(has_older) = older_checks.next() => {
                pending_checks -= 1;
                if has_older.unwrap_or(true) && std::mem::take(&mut reports_skipped) {
                    let lines = pluralize(tail.unwrap_or(0), "line", "lines");
                    pending.push(LogEvent::Warning(format!(
                        "Only the last {lines} of each task were searched. --tail all searches the \
                         rest."
                    )));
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
                        let read = reads.entry(task.clone()).or_insert_with(|| TaskRead {
                            selector: Selector::new(criteria.clone()),
                            oldest: frames.first().and_then(|frame| frame.at),
                            lines: 0,
                            entries: 0,
                        });
                        if let Some(max_lines) = max_lines {
                            frames.truncate(max_lines - read.lines);
                        }
                        let was_full = Some(read.entries) >= tail;
                        read.lines += frames.len();
                        read.entries += frames.iter().map(|frame| entry_count(frame.text.len())).sum::<usize>();
                        if reports_skipped && !was_full && Some(read.entries) >= tail {
                            pending_checks += 1;
                            older_checks.spawn(has_older_lines(context.engine.clone(), task.clone(), since, read.oldest));
                        }
                        let reached_limit = max_lines == Some(read.lines);
                        if query.follow {
                            unreadable.remove(&task);
                        }
                        let mut lines = Vec::new();
                        frames.into_iter().for_each(|frame| read.selector.push(frame.into(), &mut lines));
                        pending.push(context.lines(task.clone(), lines, read.selector.position()));
                        if reached_limit {
                            silence.close(&task);
                            pending.push(LogEvent::Idle(task));
                        }
                    }
                    Event::LogError(_, LogSourceId::Task(task), Some(error)) => {
                        // Without `follow`, do not wait for an unreadable log.
                        silence.close(&task);
                        let reason = context.silence_reason(&task);
                        let reason = reason.unwrap_or_else(|| error.to_string());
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
                        let is_whole_log = |read: &TaskRead| since.is_none() && Some(read.entries) < tail;
                        let start = reads.remove(&task).filter(is_whole_log).and_then(|read| read.oldest);
                        let expected = context.store.task(&task).and_then(|task| context.store.first_line_expected_by(task));
                        let late_start = start.filter(|at| criteria.filters_content() && expected.is_some_and(|by| *at > by));
                        pending.extend(late_start.map(|at| context.rotation_warning(&task, at)));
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
        if !is_first_list && !query.follow && silence.is_empty() && pending_checks == 0 {
            return Ok(missing(&unreadable, has_gaps));
        }
    }
}

/// Returns the services that `names` refer to. Each is a service, a stack or the start of an ID.
///
/// # Errors
/// Fails if a name matches nothing.
pub fn resolve_log_services(
    names: &[String],
    store: &Store,
) -> Result<Vec<ServiceId>, ReadLogsError> {
    let mut ids = Vec::new();
    for name in names {
        let found = store.services_named(name);
        if found.is_empty() {
            let hint = store.full_name_hint(name);
            return Err(ReadLogsError::NoSuchService { name: name.clone(), hint });
        }
        ids.extend(found);
    }
    Ok(ids)
}

/// How much of a task's log has been read.
struct TaskRead {
    selector: Selector,
    oldest: Option<Timestamp>,
    lines: usize,
    /// The number of lines as the engine counts them for `tail`.
    entries: usize,
}

/// Returns false only if the task's log is known to have no line from `since` to before `oldest`.
async fn has_older_lines(
    manager: Engine,
    task: TaskId,
    since: Option<Timestamp>,
    oldest: Option<Timestamp>,
) -> bool {
    let first_line = async {
        let request = LogRequest { follow: false, tail: None, since };
        let mut stream = manager.task_logs(&task, request).await.ok()?;
        loop {
            if let Some(frame) = stream.next().await.ok()??.first() {
                return frame.at;
            }
        }
    };
    let first = tokio::time::timeout(OLDER_LINES_TIMEOUT, first_line).await.ok().flatten();
    first.is_none() || first < oldest
}

struct LogContext {
    engine: Engine,
    store: Store,
    services: NamedServices,
    list: u64,
}

impl LogContext {
    /// Runs `search` on all tasks. Returns the number of logs that could not be searched in full.
    async fn search(
        &mut self,
        access: &LogAccess,
        search: LogSearch,
        output: &mpsc::Sender<LogEvent>,
    ) -> Result<usize, ReadLogsError> {
        let mut unreadable = HashMap::new();
        let mut pending = Vec::new();
        let deltas = self.list(false).await?;
        let tasks = self.tasks(deltas, false, &mut unreadable, &mut pending);
        let list_warning = self.incomplete_list_warning();
        let list_gaps = usize::from(list_warning.is_some());
        pending.extend(list_warning);
        pending.extend(self.pruning_warnings(&search.criteria));
        let ids = tasks.iter().filter_map(|log| log.source.task().cloned());
        pending.push(LogEvent::Started(ids.collect()));
        let mut remaining = tasks.len();
        let logs = tasks.into_iter().map(|log| SearchedLog::new(log.source, &self.store)).collect();
        let (out, mut events) = EventSender::standalone(16);
        let mut searches = Searches::default();
        searches.set(access, &out, vec![(VIEW, LogSearch { logs, ..search })]);
        loop {
            for event in pending.drain(..) {
                if output.send(event).await.is_err() {
                    remaining = 0;
                }
            }
            let event = if remaining > 0 { events.recv().await } else { None };
            let Some(SessionEvent::Cluster(
                _,
                Event::LogSearch(_, LogSourceId::Task(task), update),
            )) = event
            else {
                return Ok(unreadable.len() + list_gaps + remaining);
            };
            match update {
                SearchUpdate::Progress { lines, position, .. } => {
                    pending.push(self.lines(task, lines, position));
                }
                SearchUpdate::Rotated(start) => pending.push(self.rotation_warning(&task, start)),
                SearchUpdate::Finished(result) => {
                    remaining -= 1;
                    pending.push(LogEvent::Idle(task.clone()));
                    if let Err(reason) = result {
                        let reason = self.silence_reason(&task).unwrap_or(reason);
                        pending.extend(self.record_unreadable(&mut unreadable, task, reason));
                    }
                }
            }
        }
    }

    /// Warns about each service that has lost tasks from the period of a search.
    fn pruning_warnings(&self, criteria: &Criteria) -> Vec<LogEvent> {
        let is_search = criteria.filters_content() || criteria.since.or(criteria.until).is_some();
        let warning = |id: &ServiceId| {
            let before = self
                .store
                .pruned_before(self.store.tasks_of(id))
                .filter(|at| Some(at.nanos()) > criteria.since)?;
            let name = &self.store.service(id)?.name;
            let before = before.format_date_time();
            Some(LogEvent::Warning(format!(
                "Logs of {name} before {before} may be missing, because Swarm has pruned older \
                 tasks."
            )))
        };
        self.services.ids().iter().filter(|_| is_search).filter_map(warning).collect()
    }

    fn rotation_warning(&self, task: &TaskId, start: Timestamp) -> LogEvent {
        let name = self.name(task);
        let start = start.format_date_time();
        LogEvent::Warning(format!(
            "The log of {name} starts only at {start}. The engine may have rotated older lines \
             away."
        ))
    }

    fn incomplete_list_warning(&self) -> Option<LogEvent> {
        let reason = self.store.unavailable().reason(StatePart::Tasks)?;
        let message = format!("some logs are missing because tasks cannot be read: {reason}");
        Some(LogEvent::Warning(message))
    }

    async fn resolve_services(&mut self, names: &[String]) -> Result<(), ReadLogsError> {
        let nodes = catch_rejection(self.engine.nodes()).await?;
        let mut reader = ServiceReader::default();
        let (services, _) = self.engine.services(&mut reader, false).await?;
        // If nodes cannot be listed, lines show the node ID instead of the hostname.
        if let Ok((nodes, _)) = nodes {
            self.store.apply(Delta::Nodes(nodes.items), wall_clock());
        }
        self.store.apply(Delta::Services(services.items), wall_clock());
        let ids = match names {
            [] => self.store.services().map(|service| service.id.clone()).collect(),
            _ => resolve_log_services(names, &self.store)?,
        };
        self.services = NamedServices::new(&ids, &self.store);
        self.services.stacks.extend(
            names.iter().filter(|name| self.store.resolve_service(name).is_none()).cloned(),
        );
        Ok(())
    }

    /// Returns a future that fetches the current tasks, and the services if
    /// `with_services` is true.
    fn list(
        &mut self,
        with_services: bool,
    ) -> impl Future<Output = Result<Vec<Delta>, EngineError>> + Send + 'static {
        self.list += 1;
        let list = ListId(self.list);
        // A socket proxy may reject the long URL of a filter with more services.
        const MAX_FILTERED_SERVICES: usize = 100;
        let engine = self.engine.clone();
        let mut ids = self.services.ids();
        async move {
            let mut deltas = Vec::new();
            if with_services {
                let (services, _) = engine.services(&mut ServiceReader::default(), false).await?;
                ids.retain(|id| services.items.iter().any(|service| service.id == *id));
                deltas.push(Delta::Services(services.items));
            }
            let scope = match ids.len() {
                0 => return Ok(deltas),
                1..=MAX_FILTERED_SERVICES => ListScope::Services(ids),
                _ => ListScope::All,
            };
            let mut tasks = engine.tasks(&scope).await?;
            deltas.push(Delta::TasksBegin(list, scope));
            while let Some(chunk) = tasks.next().await? {
                deltas.push(Delta::Tasks(list, chunk));
            }
            deltas.extend(task_list_end_deltas(&tasks, list));
            Ok(deltas)
        }
    }

    /// Applies `deltas` and returns the tasks that have a log. Without `follow`, each log is read
    /// only up to its current end. Tasks that discard their logs are reported in `warnings`.
    fn tasks(
        &mut self,
        deltas: Vec<Delta>,
        follow: bool,
        unreadable: &mut HashMap<TaskId, String>,
        warnings: &mut Vec<LogEvent>,
    ) -> Vec<FollowedLog> {
        for delta in deltas {
            self.store.apply(delta, wall_clock());
        }
        warnings.extend(
            self.services
                .update(&self.store)
                .iter()
                .map(|event| LogEvent::Warning(event.to_string())),
        );
        let ids = self.services.ids();
        let all = ids.iter().flat_map(|id| self.store.tasks_of(id));
        let mut with_log = Vec::new();
        for task in all.filter(|task| task.container.is_some()) {
            let Some(reason) = self.store.reason_for_no_log(task) else {
                with_log.push(task);
                continue;
            };
            let reason =
                format!("{reason}. Choose another with 'docker service update --log-driver'.");
            warnings.extend(self.record_unreadable(unreadable, task.id.clone(), reason));
        }
        let with_log = with_log.into_iter();
        let alive = |t: &skep_cluster::Task| follow && !t.state.is_terminal();
        with_log.map(|t| FollowedLog { source: t.id.clone().into(), alive: alive(t) }).collect()
    }

    /// Records that a log is unreadable. Returns a warning unless the same reason
    /// was already reported.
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

    fn lines(&self, id: TaskId, lines: Vec<SelectedLine>, position: i64) -> LogEvent {
        let service = self.store.task(&id).and_then(|t| self.store.service(&t.service));
        let service = service.map_or_else(String::new, |s| s.name.to_string());
        let name = self.name(&id);
        let node = self.node(&id);
        let line = |selected| LogLine {
            service: service.clone(),
            task: name.clone(),
            task_id: id.clone(),
            node: node.clone(),
            selected,
        };
        let lines = lines.into_iter().map(line).collect();
        LogEvent::Lines(id, lines, position)
    }
}
