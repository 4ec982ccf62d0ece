//! Decides which evidence the rules need beyond the manager's lists.
//!
//! A caller passes the requests to the collector, applies its results to the store, and runs the
//! rules again. The new problems may need more evidence, such as the sockets of a server that a log
//! has named.

mod hosts;

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

pub use self::hosts::{entrance_evidence, host_queries};
use super::{Problem, RuleId, Severity, errors::ErrorQuery, upstream::servers_of};
use crate::{
    cluster::{
        HostQuery, Login, NodeId, Outage, Service, ServiceId, Since, SocketQuery, Store, Subject,
        Task, TaskId, TaskState, Timestamp,
    },
    order::Order,
};

/// The period in which errors are searched by default.
pub const RECENT_PERIOD: Duration = Duration::from_secs(15 * 60);
/// The age up to which the cause of an outage is always looked up.
pub const MAX_OUTAGE_AGE: Duration = Duration::from_secs(3_600);
/// The maximum number of tasks whose last lines are read. The worst problems take priority.
pub const MAX_TASK_OUTPUTS: usize = 40;
/// The maximum number of logs that one investigation searches for errors.
const MAX_SEARCHED_LOGS: usize = 2_000;
const MAX_OUTAGES: usize = 16;
/// In a crash loop, the log of a newer task is read after this time.
const CRASH_REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// How much evidence to collect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Only evidence about the existing problems.
    Light,
    /// Also the sockets and the recent errors of the services in scope.
    Full(Scope),
}

/// What a full investigation covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// The services, or `None` for the whole cluster.
    pub services: Option<BTreeSet<ServiceId>>,
    pub since: Since,
    /// False to leave out the containers and hosts of the nodes.
    pub reads_nodes: bool,
}

impl Default for Scope {
    fn default() -> Self {
        Self { services: None, since: Since::Ago(RECENT_PERIOD), reads_nodes: true }
    }
}

impl Scope {
    pub fn includes(&self, service: &ServiceId) -> bool {
        self.services.as_ref().is_none_or(|services| services.contains(service))
    }

    /// Returns the services in scope that have a running task, in arbitrary order.
    pub(super) fn running_services<'s>(&self, store: &'s Store) -> Vec<&'s Service> {
        let services = store.services().filter(|s| self.includes(&s.id) && !s.is_one_off());
        services.filter(|service| store.tally(&service.id).running > 0).collect()
    }
}

impl Depth {
    /// Returns the time after which the rules run with the evidence that has arrived.
    pub fn time_limit(&self) -> Duration {
        Duration::from_secs(if *self == Self::Light { 3 } else { 15 })
    }
}

/// One piece of evidence to collect.
#[derive(Clone, Debug)]
pub enum EvidenceRequest {
    /// The exit details and the health check output of a task's container.
    ContainerExit(Task),
    /// The end of a task's log.
    TaskOutput(Task),
    OutageCause(Outage),
    Host(Box<HostQuery>),
    /// How far back the manager's events reach at the given time.
    OldestEvent(Timestamp),
    /// The volumes on a node, without their sizes.
    Volumes(NodeId),
    Sockets(SocketQuery),
    RecentErrors(Box<ErrorQuery>),
}

/// Identifies a request, so that it is sent only once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum EvidenceKey {
    ContainerExit { task: TaskId, has_stopped: bool },
    TaskOutput { task: TaskId, has_stopped: bool },
    OutageCause(NodeId, Timestamp),
    Host(NodeId),
    OldestEvent,
    Volumes(NodeId),
    Sockets(ServiceId),
    RecentErrors(ServiceId),
}

impl EvidenceKey {
    pub fn task_output(task: &Task) -> Self {
        Self::TaskOutput { task: task.id.clone(), has_stopped: task.state.is_terminal() }
    }
}

impl EvidenceRequest {
    pub fn key(&self) -> EvidenceKey {
        match self {
            Self::ContainerExit(task) => EvidenceKey::ContainerExit {
                task: task.id.clone(),
                has_stopped: task.state.is_terminal(),
            },
            Self::TaskOutput(task) => EvidenceKey::task_output(task),
            Self::OutageCause(outage) => {
                EvidenceKey::OutageCause(outage.node.clone(), outage.lost_at)
            }
            Self::Volumes(node) => EvidenceKey::Volumes(node.clone()),
            Self::Host(query) => EvidenceKey::Host(query.node.id.clone()),
            Self::OldestEvent(_) => EvidenceKey::OldestEvent,
            Self::Sockets(query) => EvidenceKey::Sockets(query.service.clone()),
            Self::RecentErrors(query) => EvidenceKey::RecentErrors(query.service.clone()),
        }
    }
}

/// Returns the evidence that `problems` need at `depth`, most important first. Evidence for which
/// `is_requested` holds is left out.
pub fn needed_evidence(
    store: &Store,
    problems: &[Arc<Problem>],
    depth: &Depth,
    now: Timestamp,
    is_requested: &dyn Fn(&EvidenceKey) -> bool,
) -> Vec<EvidenceRequest> {
    let open = problems.iter().filter(|problem| problem.resolved_at.is_none());
    let open: Vec<&Problem> = open.flat_map(|problem| problem.with_related()).collect();

    let mut requests = task_outputs(store, &open, depth);
    let failed = open.iter().flat_map(|problem| failed_tasks(store, problem));
    requests.extend(failed.cloned().map(EvidenceRequest::ContainerExit));
    requests.extend(outages(store, depth, now).map(EvidenceRequest::OutageCause));
    if let Depth::Full(scope) = depth {
        if scope.reads_nodes && !is_requested(&EvidenceKey::OldestEvent) {
            requests.push(EvidenceRequest::OldestEvent(now));
            requests.extend(
                host_queries(store, problems, Login::Always, now)
                    .into_iter()
                    .map(EvidenceRequest::from),
            );
        }
        let services = by_priority(scope.running_services(store), &open);
        let servers = servers_to_check(store, &services, &open).into_iter();
        let servers = servers.filter(|s| !is_requested(&EvidenceKey::Sockets(s.id.clone())));
        requests.extend(
            servers.filter_map(|s| store.socket_query(s, now)).map(EvidenceRequest::Sockets),
        );

        let mut logs = 0;
        for service in services {
            logs += store.tally(&service.id).running as usize;
            if logs <= MAX_SEARCHED_LOGS
                && !is_requested(&EvidenceKey::RecentErrors(service.id.clone()))
            {
                let query = ErrorQuery::recent(service, store, scope.since.resolve(now), now);
                requests.push(EvidenceRequest::RecentErrors(query.into()));
            }
        }
    }
    let mut seen = HashSet::new();
    requests.retain(|request| !is_requested(&request.key()) && seen.insert(request.key()));
    requests
}

/// Returns the first task whose log is evidence for `problem`. Skips pruned tasks, whose logs are
/// gone, and node problems, whose tasks were healthy until the node was lost.
pub fn evidence_task<'s>(store: &'s Store, problem: &Problem) -> Option<&'s Task> {
    cited_tasks(store, problem).next().filter(|_| !matches!(problem.subject, Subject::Node(_)))
}

fn cited_tasks<'s>(store: &'s Store, problem: &Problem) -> impl Iterator<Item = &'s Task> {
    problem.evidence.iter().filter_map(|evidence| store.task(evidence.task.as_ref()?))
}

/// Returns the cited tasks that have failed, have exited unexpectedly or are stuck in their health
/// check, as far as their nodes are up.
fn failed_tasks<'s>(store: &'s Store, problem: &Problem) -> impl Iterator<Item = &'s Task> {
    let is_stuck = problem.cause == Some(RuleId::StuckStarting);
    cited_tasks(store, problem).filter(|task| store.is_up(task.node.as_ref())).filter(move |task| {
        task.state.is_failure()
            || task.completed_unexpectedly()
            || is_stuck && task.state == TaskState::Starting
    })
}

/// Requests the log of one task for each service that has a problem.
fn task_outputs(store: &Store, problems: &[&Problem], depth: &Depth) -> Vec<EvidenceRequest> {
    let problems = problems.iter().filter(|problem| problem.severity > Severity::Advice);
    let tasks = problems.filter_map(|problem| match depth {
        Depth::Light => failed_tasks(store, problem).next(),
        Depth::Full(_) => evidence_task(store, problem).filter(|t| store.is_up(t.node.as_ref())),
    });
    let is_known = |task: &Task| {
        store.task_output(task).is_some_and(|output| match depth {
            Depth::Light => {
                output.task.since.map(|at| at.saturating_add(CRASH_REFRESH_INTERVAL)) >= task.since
            }
            Depth::Full(_) => output.task.id == task.id && output.tail.is_ok() && !task.is_live(),
        })
    };
    let mut services = HashSet::new();
    let tasks = tasks.filter(|task| services.insert(&task.service)).take(MAX_TASK_OUTPUTS);
    tasks.filter(|task| !is_known(task)).cloned().map(EvidenceRequest::TaskOutput).collect()
}

/// Returns the outages that have ended and have no cause yet, newest first.
fn outages(store: &Store, depth: &Depth, now: Timestamp) -> impl Iterator<Item = Outage> {
    let mut since = Since::Ago(MAX_OUTAGE_AGE).resolve(now);
    if let Depth::Full(scope) = depth {
        since = since.min(scope.since.resolve(now));
    }
    let mut outages = store.unexplained_outages(since);
    outages.order_by_key(|outage| Reverse(outage.lost_at));
    outages.into_iter().take(MAX_OUTAGES)
}

/// Puts the services with problems first, and then those that have changed last.
fn by_priority<'s>(mut services: Vec<&'s Service>, problems: &[&Problem]) -> Vec<&'s Service> {
    let problems = problems.iter().filter(|problem| problem.severity > Severity::Advice);
    let troubled: HashSet<&ServiceId> = problems.filter_map(|p| p.subject.service()).collect();
    services.order_by_key(|s| (!troubled.contains(&s.id), Reverse(s.updated), &s.name));
    services
}

/// Returns the servers to which a client has failed to connect, and the services that have routes.
fn servers_to_check<'s>(
    store: &'s Store,
    services: &[&'s Service],
    problems: &[&Problem],
) -> Vec<&'s Service> {
    let crashes = problems.iter().filter_map(|problem| {
        Some((store.service(problem.subject.service()?)?, problem.logged_error.as_ref()?))
    });
    let running = services.iter().flat_map(|service| {
        let errors = store.running_errors(&service.id).filter(|logged| logged.keeps_occurring);
        errors.map(|logged| (*service, &logged.error))
    });
    let failures = crashes.chain(running).filter(|(_, error)| error.is_connection_failure());
    let named = failures.flat_map(|(client, error)| servers_of(store, client, error));
    let routed = services.iter().copied().filter(|service| has_tcp_route(store, service));
    named.map(|server| server.service).chain(routed).collect()
}

pub(super) fn has_tcp_route(store: &Store, service: &Service) -> bool {
    store.wiring().routes_to(&service.id).any(|route| route.tcp_port().is_some())
}
