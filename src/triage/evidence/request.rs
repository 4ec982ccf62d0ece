//! The kinds of evidence that can be requested, and the table of their limits and pauses.

use std::time::Duration;

use skep_cluster::{
    NodeId, Period, ServiceId, Task, TaskId, Timestamp,
    evidence::PortAddress,
    hosts::{HostQuery, HostReading, Liveness, Login, Outage},
    sites::{ProxyFileQuery, is_failure},
    wiring::{ProxyFiles, SocketQuery},
};

use super::{PortQuery, SiteQuery, Situation};
use crate::facts::{
    blocked_work::awaits_verdict,
    errors::{ErrorQuery, WatchedService},
    periods::RECOVERY_TIME,
    sites::AccessLogQuery,
};

/// The maximum number of tasks whose last lines are read. The worst problems take priority.
pub const MAX_TASK_OUTPUTS: usize = 40;
/// The age up to which the cause of an outage is always looked up. Requests that are not about a
/// task are forgotten after this time, so their pauses must not be longer.
pub(super) const MAX_OUTAGE_AGE: Duration = Duration::from_secs(3_600);
/// The maximum number of sites that are requested in one round, and by an observer in one minute.
const MAX_SITES: usize = 60;
/// The number of sites with an outage that may be requested every few seconds. More would use up
/// [`MAX_SITES`] early in the minute, and then get no request for the rest of it.
const MAX_CLOSELY_WATCHED_SITES: usize = 3;
/// The time before a failed login is tried again. Hosts ban clients that fail often.
const LOGIN_PAUSE: Duration = Duration::from_secs(15 * 60);
/// The minimum time between two readings of evidence that may confirm or resolve a problem.
const SUSPECT_PAUSE: Duration = Duration::from_secs(30);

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
    /// The errors of a longer period. They replace the recent ones if the whole period can be read.
    EarlierErrors(Box<ErrorQuery>),
    AccessLog(Box<AccessLogQuery>),
    /// The last lines of a service, which show a command whether it serves a site.
    LogActivity(Box<WatchedService>),
    Site(Box<SiteQuery>),
    Port(Box<PortQuery>),
    /// The responses that sites have sent to earlier runs.
    EarlierResponses,
    ProxyFiles(Box<ProxyFileQuery>, Login),
    /// The connections and the limits of a running task.
    Vitals(Task),
    /// The disks and the memory of a node, and its memory kills within the period.
    Resources(NodeId, Period),
}

/// The reason for reading evidence, which decides how logs are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A user has asked. The engines are asked for the whole logs.
    #[default]
    Request,
    /// The reading repeats by itself, so it must leave nothing behind in the leader. It uses the
    /// followed logs if they are complete.
    FollowUp,
    /// Like [`Self::FollowUp`], but the reading never ends, so it accepts the gaps of a busy log.
    Watch,
}

/// Identifies a request and its response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum EvidenceKey {
    ContainerExit {
        task: TaskId,
        has_stopped: bool,
    },
    TaskOutput {
        task: TaskId,
        has_stopped: bool,
    },
    OutageCause(NodeId, Timestamp),
    Host(NodeId),
    OldestEvent,
    Volumes(NodeId),
    Sockets(ServiceId),
    RecentErrors(ServiceId),
    /// A service, and the start of the longer period.
    EarlierErrors(ServiceId, Timestamp),
    AccessLog(ServiceId),
    LogActivity(ServiceId),
    Site(String),
    Port(PortAddress),
    EarlierResponses,
    ProxyFiles(ServiceId),
    Vitals(TaskId),
    Resources(NodeId),
}

impl EvidenceRequest {
    pub fn key(&self) -> EvidenceKey {
        match self {
            Self::ContainerExit(task) => EvidenceKey::container_exit(task),
            Self::TaskOutput(task) => EvidenceKey::task_output(task),
            Self::OutageCause(outage) => {
                EvidenceKey::OutageCause(outage.node.clone(), outage.lost_at)
            }
            Self::Volumes(node) => EvidenceKey::Volumes(node.clone()),
            Self::Host(query) => EvidenceKey::Host(query.node.id.clone()),
            Self::Vitals(task) => EvidenceKey::Vitals(task.id.clone()),
            Self::Resources(node, _) => EvidenceKey::Resources(node.clone()),
            Self::OldestEvent(_) => EvidenceKey::OldestEvent,
            Self::EarlierErrors(query) => {
                EvidenceKey::EarlierErrors(query.service.clone(), *query.period.start())
            }
            Self::AccessLog(reading) => EvidenceKey::AccessLog(reading.query.service.clone()),
            Self::LogActivity(service) => EvidenceKey::LogActivity(service.id.clone()),
            Self::Port(query) => EvidenceKey::Port(query.address.clone()),
            Self::Site(query) => EvidenceKey::Site(query.site.address.clone()),
            Self::EarlierResponses => EvidenceKey::EarlierResponses,
            Self::ProxyFiles(query, _) => EvidenceKey::ProxyFiles(query.service.clone()),
            Self::Sockets(query) => EvidenceKey::Sockets(query.service.clone()),
            Self::RecentErrors(query) => EvidenceKey::RecentErrors(query.service.clone()),
        }
    }
}

/// How often one kind of evidence may be requested.
pub(super) struct Limit {
    /// The maximum number of requests of this kind in one round.
    pub per_round: usize,
    /// The time before an observer repeats the request by itself.
    pub pause: Duration,
    /// The quotas that such a request counts toward, each with its size.
    pub quotas: Vec<(Quota, usize)>,
}

/// A budget that several of an observer's requests share, so that a crash loop causes little load.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Quota {
    Inspections(ServiceId),
    /// The inspections of all services. Each may need a login, so a large incident must
    /// not cause thousands.
    AllInspections,
    LogTails,
    Logins(NodeId),
    Sites,
}

impl EvidenceKey {
    pub fn task_output(task: &Task) -> Self {
        Self::TaskOutput { task: task.id.clone(), has_stopped: task.state.is_terminal() }
    }

    pub(super) fn container_exit(task: &Task) -> Self {
        Self::ContainerExit { task: task.id.clone(), has_stopped: task.state.is_terminal() }
    }

    pub(super) fn task(&self) -> Option<&TaskId> {
        match self {
            Self::ContainerExit { task, .. } | Self::TaskOutput { task, .. } => Some(task),
            _ => None,
        }
    }

    /// Returns the limits of this request. `login` is the login policy for its node.
    pub(super) fn limit(&self, login: Login, cx: &Situation<'_>) -> Limit {
        let task = self.task().and_then(|id| cx.store.task(id));
        let (per_round, pause, quotas) = match self {
            Self::ContainerExit { .. } => {
                (128, Duration::MAX, task.map(|t| inspection_quotas(t, cx)).unwrap_or_default())
            }
            Self::TaskOutput { .. } => {
                // Known crash loops get half of the quota, which leaves room for new ones.
                let is_known = task.is_some_and(|task| cx.store.task_output(task).is_some());
                let size = if is_known { MAX_TASK_OUTPUTS / 2 } else { MAX_TASK_OUTPUTS };
                (usize::MAX, Duration::MAX, vec![(Quota::LogTails, size)])
            }
            Self::OutageCause(..) => (usize::MAX, MAX_OUTAGE_AGE, Vec::new()),
            Self::Host(node) => (usize::MAX, host_pause(node, login, cx), Vec::new()),
            Self::Volumes(node) if login == Login::Always && (cx.is_accessible)(node) => {
                (usize::MAX, SUSPECT_PAUSE, Vec::new())
            }
            Self::Volumes(_) => (usize::MAX, LOGIN_PAUSE, Vec::new()),
            Self::Sockets(_) => (usize::MAX, Duration::from_secs(15), Vec::new()),
            Self::Site(address) => {
                (MAX_SITES, site_pause(address, cx), vec![(Quota::Sites, MAX_SITES)])
            }
            Self::RecentErrors(service) => (usize::MAX, search_pause(service, cx), Vec::new()),
            // The pause depends on all logs, so `traffic` adds to this minimum.
            Self::AccessLog(_) | Self::LogActivity(_) => {
                (MAX_SITES, Duration::from_secs(3), Vec::new())
            }
            Self::Port(_) => (MAX_SITES, SUSPECT_PAUSE, Vec::new()),
            Self::EarlierResponses => (1, Duration::MAX, Vec::new()),
            Self::ProxyFiles(proxy) => {
                let has_failed = cx.store.proxy_files(proxy).is_some_and(ProxyFiles::is_unreadable);
                (16, if has_failed { LOGIN_PAUSE } else { Duration::from_secs(120) }, Vec::new())
            }
            Self::Vitals(_) => (64, SUSPECT_PAUSE, Vec::new()),
            Self::Resources(_) => (usize::MAX, SUSPECT_PAUSE, Vec::new()),
            Self::OldestEvent | Self::EarlierErrors(..) => (usize::MAX, Duration::MAX, Vec::new()),
        };
        Limit { per_round, pause, quotas }
    }
}

/// Returns true if any service has just been changed. During an outage, the user is then probably
/// waiting to see whether the change has ended it. The fix is often made to a database or a cache,
/// and not to the service that fails.
pub(super) fn follows_a_change(cx: &Situation<'_>) -> bool {
    let mut changes = cx.store.services().filter_map(|service| cx.store.spec_changed_at(service));
    changes.any(|at| at.age(cx.now) < RECOVERY_TIME)
}

/// Returns the pause between two searches of a log.
fn search_pause(service: &ServiceId, cx: &Situation<'_>) -> Duration {
    let is_urgent = cx.store.recent_errors(service).is_some_and(|recent| {
        let awaits_recovery = recent.has_failing_requests() && follows_a_change(cx);
        awaits_recovery || recent.errors.iter().any(|logged| awaits_verdict(logged, cx.now))
    });
    Duration::from_secs(if is_urgent { 5 } else { 20 })
}

/// The tasks of a crash loop tend to exit in the same way, so a few inspections are enough.
fn inspection_quotas(task: &Task, cx: &Situation<'_>) -> Vec<(Quota, usize)> {
    let unconnected = task.node.clone().filter(|node| !(cx.is_accessible)(node));
    let logins = unconnected.map(|node| (Quota::Logins(node), task.needs_exit_details().into()));
    [(Quota::Inspections(task.service.clone()), 3), (Quota::AllInspections, 256)]
        .into_iter()
        .chain(logins)
        .collect()
}

fn host_pause(id: &NodeId, login: Login, cx: &Situation<'_>) -> Duration {
    let changed_at = cx.store.node(id).and_then(|node| node.updated);
    let host = cx.store.host(id).filter(|host| Some(host.read_at) >= changed_at);
    match host.map(|host| &host.reading) {
        // The node has gone down or come back since it was read.
        None => Duration::from_secs(5),
        Some(HostReading::Unreadable(_) | HostReading::Lost(Liveness::HostResponds))
            if !(cx.is_accessible)(id) =>
        {
            LOGIN_PAUSE
        }
        Some(HostReading::Contents(_)) if login > Login::IfConfigured => SUSPECT_PAUSE,
        Some(_) => Duration::from_secs(60),
    }
}

fn site_pause(address: &str, cx: &Situation<'_>) -> Duration {
    let store = cx.store;
    let Some(site) = store.wiring().site(address) else { return Duration::from_secs(60) };
    let has_outage = store.has_tracked_outage(site);
    let are_outages_few = || {
        let mut outages =
            store.wiring().sites().iter().filter(|site| store.has_tracked_outage(site));
        outages.nth(MAX_CLOSELY_WATCHED_SITES).is_none()
    };
    let route = store.wiring().route_of(site);
    let has_logged_failures = route
        .and_then(|route| store.route_failures(route))
        .is_some_and(|failures| failures.status >= skep_cluster::logs::ABANDONED);
    let is_settling = || store.is_settling(site, cx.now);
    Duration::from_secs(match store.site_check(site) {
        // A user is probably waiting to see whether a change has ended the outage.
        _ if has_outage && are_outages_few() && follows_a_change(cx) => 3,
        _ if has_outage && is_settling() => 5,
        // A request in the middle of a rollout would only show that tasks are being replaced.
        Some(check) if store.have_tasks_changed(site, check) && !is_settling() => 5,
        Some(check) if has_outage || has_logged_failures || is_failure(&check.result) => 15,
        // Such a request proves little, and may add an error to the application's log.
        Some(check) if check.is_always_declined => 300,
        _ => 60,
    })
}

impl Quota {
    /// Returns true if the request `key`, which was sent `age` ago, still counts toward the quota.
    pub(super) fn counts(&self, key: &EvidenceKey, age: Duration, cx: &Situation<'_>) -> bool {
        const WINDOW: Duration = Duration::from_secs(120);
        match self {
            // The details of a task are gone once the manager has pruned it.
            Self::Inspections(_) | Self::AllInspections => {
                age < WINDOW && key.task().is_some_and(|task| cx.store.task(task).is_some())
            }
            Self::Sites => age < Duration::from_secs(60),
            Self::LogTails => age < WINDOW,
            Self::Logins(node) => age < LOGIN_PAUSE && !(cx.is_accessible)(node),
        }
    }
}
