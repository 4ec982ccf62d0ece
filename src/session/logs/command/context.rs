//! The services and tasks whose logs a command reads, and the warnings about them.

use std::collections::HashMap;

use skep_cluster::{
    Delta, ListId, ListScope, NamedServices, ServiceId, StatePart, Store, TaskId, Timestamp,
    logs::{Criteria, SelectedLine},
};
use skep_engine::{Engine, EngineError, ServiceReader};
use tokio::sync::mpsc;

use crate::{
    access::clock::wall_clock,
    direct::DirectSession,
    logs::{
        access::LogAccess,
        command::{LogEvent, LogLine, ReadLogsError, VIEW},
        search::{LogSearch, SearchUpdate, SearchedLog, Searches},
    },
    poller::lists::task_list_end_deltas,
    protocol::{Event, FollowedLog, LogSourceId, SessionEvent, outbox::EventSender},
};

pub(super) struct LogContext {
    pub engine: Engine,
    pub store: Store,
    pub services: NamedServices,
    pub list: u64,
}

impl LogContext {
    /// Takes over the store of `session`, which has the tasks of `services`.
    pub(super) fn new(mut session: DirectSession, services: NamedServices) -> Self {
        let engine = session.manager_without_timeout();
        let list = session.last_list_id();
        Self { engine, store: std::mem::take(session.store_mut()), services, list }
    }

    /// Runs `search` on all tasks. Returns the number of logs that could not be searched in full.
    pub(super) async fn search(
        &mut self,
        access: &LogAccess,
        search: LogSearch,
        output: &mpsc::Sender<LogEvent>,
    ) -> Result<usize, ReadLogsError> {
        let mut unreadable = HashMap::new();
        let mut pending = Vec::new();
        let tasks = self.tasks(Vec::new(), false, &mut unreadable, &mut pending);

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
    pub(super) fn pruning_warnings(&self, criteria: &Criteria) -> Vec<LogEvent> {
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

    pub(super) fn rotation_warning(&self, task: &TaskId, start: Timestamp) -> LogEvent {
        let name = self.name(task);
        let start = start.format_date_time();
        LogEvent::Warning(format!(
            "The log of {name} starts only at {start}. The engine may have rotated older lines \
             away."
        ))
    }

    pub(super) fn incomplete_list_warning(&self) -> Option<LogEvent> {
        let reason = self.store.unavailable().reason(StatePart::Tasks)?;
        let message = format!("some logs are missing because tasks cannot be read: {reason}");
        Some(LogEvent::Warning(message))
    }

    /// Returns a future that fetches the current tasks, and the services if
    /// `with_services` is true.
    pub(super) fn list(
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
    pub(super) fn tasks(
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
    pub(super) fn record_unreadable(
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
    pub(super) fn silence_reason(&self, task: &TaskId) -> Option<String> {
        let task = self.store.task(task)?;
        let node = self.store.node(task.node.as_ref()?).filter(|n| !n.is_up())?;
        Some(format!("{} is {}", node.hostname, node.state))
    }

    pub(super) fn name(&self, task: &TaskId) -> String {
        self.store.task(task).map_or_else(|| task.to_string(), |t| self.store.task_name(t))
    }

    fn node(&self, task: &TaskId) -> String {
        let node = self.store.task(task).and_then(|t| t.node.as_ref());
        node.map_or_else(String::new, |n| self.store.hostname(n).to_owned())
    }

    pub(super) fn lines(&self, id: TaskId, lines: Vec<SelectedLine>, position: i64) -> LogEvent {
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
