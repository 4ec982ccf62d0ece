//! Reads logs for the command line, without the UI.

pub(crate) mod context;
pub(crate) mod silence;
pub(crate) mod tail;

use skep_cluster::{
    LookupError, NamedServices, ServiceOrStack, Since, Store, TaskId, Timestamp,
    logs::{Criteria, SelectedLine},
};
use skep_engine::{EngineError, connect::Connector};
use tokio::sync::mpsc;

use crate::{
    access::clock::wall_clock,
    direct::{DirectSession, LoadError},
    logs::{
        command::{context::LogContext, tail::TailReader},
        search::{LogRoute, LogSearch},
    },
    protocol::Token,
};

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
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error("--until is earlier than --since")]
    EmptyPeriod,
}

/// Reads logs and sends them to `output` until they end or, with `follow`, until the receiver is
/// dropped. Returns the number of tasks whose logs could not be read in full. If the session's
/// manager is lost while following, another of `managers` takes over.
///
/// # Errors
/// Returns an error if the engine is unusable or a service does not exist.
pub async fn read_logs(
    mut session: DirectSession,
    managers: Vec<Connector>,
    query: LogQuery,
    output: mpsc::Sender<LogEvent>,
) -> Result<usize, ReadLogsError> {
    let services = session.look_up(|store| find_services(&query.services, store)).await??;
    let skew = session.probe().skew;
    let access = session.logs().clone();
    let swarm = session.store().info().id.to_string();
    let mut context = LogContext::new(session, services);

    // A relative period counts back from the manager's clock.
    let criteria = query.selection.resolve(wall_clock().add_nanos(skew))?;
    let tail = query.tail;

    let searches_history = criteria.until.is_some() || tail.is_none();
    if !query.follow && (searches_history || query.route.is_some()) {
        let is_paced = tail.is_none() && !criteria.filters_content();
        let search =
            LogSearch { criteria, tail, is_paced, route: query.route, ..LogSearch::default() };
        return context.search(&access, search, &output).await;
    }

    let reader = TailReader::new(context, access, criteria, tail, query.follow);
    Ok(reader.run(&managers, &swarm, &output).await)
}

/// Returns the services and the stacks that `names` refer to, or all services if there are no names.
fn find_services(names: &[String], store: &Store) -> Result<NamedServices, LookupError> {
    let mut ids = Vec::new();
    let mut stacks = Vec::new();
    for name in names {
        let found = store.find_service_or_stack(name)?;
        ids.extend(found.services());
        stacks.extend(matches!(found, ServiceOrStack::Stack(_)).then(|| name.clone()));
    }
    if names.is_empty() {
        ids.extend(store.services().map(|service| service.id.clone()));
    }

    // This has the session load the tasks.
    ids.iter().for_each(|id| drop(store.tasks_of(id)));
    let mut services = NamedServices::new(&ids, store);
    services.stacks.extend(stacks);
    Ok(services)
}
