//! The evidence that is collected on demand from logs and nodes, and how long it stays valid.

mod log_activity;
mod log_retention;
mod observation;
mod vitals;

pub use log_activity::{LogActivity, SeenError};
pub use observation::{Confinement, Fact, Observation, QuotedLine, Slowdown};
pub use vitals::{
    Connections, LimitUsage, MountSpace, ReachedLimit, SocketTable, TaskVitals, VITALS_VALIDITY,
    Vitals,
};

use std::{sync::Arc, time::Duration};

use hashbrown::HashMap;

use super::{
    ContainerExit, DataKind, NodeId, Service, ServiceId, SpecSecrets, Store, Task, TaskId,
    Timestamp,
    hosts::{HostReading, Machine, OutageCause},
    sites::{EarlierResponse, ForwardedRequests, RequestError, RequestResult},
    volumes::VolumeCopy,
    wiring::{ProxyFiles, SocketCheck},
};
use crate::logs::{LabeledObject, Quote, Recurrence, StatedError, crash_reason, mask_credentials};

/// How long evidence about something that runs is used if it is not read again.
pub const EVIDENCE_VALIDITY: Duration = Duration::from_secs(10 * 60);
/// The number of OOM kills at which the memory limit counts as reached. A single kill can come from
/// one oversized request.
const MIN_MEMORY_KILLS: usize = 3;

const QUOTED_LINES: usize = 10;
const MAX_TAILS_PER_SERVICE: usize = 4;

/// One piece of evidence.
#[derive(Clone, Debug)]
pub enum Reading {
    /// Exit details of a task's container, fetched from its node.
    ContainerExited(TaskId, ContainerExit),
    /// What a node's own logs show about one of its outages.
    OutageExplained(NodeId, OutageCause),
    /// The end of a task's log.
    TaskOutput(Box<TaskOutput>),
    /// The volumes on a node.
    Volumes(NodeId, Vec<VolumeCopy>),
    /// What a node shows about its containers and its host.
    Host(NodeId, Box<HostReading>),
    /// The time of the oldest event that the manager has stored.
    OldestEvent(Timestamp),
    /// The listening sockets of a service.
    Sockets(Box<SocketCheck>),
    /// The errors that a service has logged recently.
    RecentErrors(RecentErrors),
    AccessLog(Arc<super::sites::AccessLog>),
    LogActivity(Box<LogActivity>),
    /// The response of the site with this address.
    Site(String, RequestResult),
    /// A site has responded, but has failed the request for a path that the user has asked about.
    FailedPath {
        site: String,
        path: String,
        result: RequestResult,
    },
    EarlierResponses(Vec<EarlierResponse>),
    /// The result of opening a connection to a published port.
    Port(PortAddress, Result<(), RequestError>),
    ProxyFiles(ServiceId, Box<ProxyFiles>),
    /// The connections and the limits of a running task.
    Vitals(TaskId, Result<Box<Vitals>, String>),
    /// A node's disks and memory, and the times at which it has killed a process in each task.
    Resources(NodeId, Option<Arc<Machine>>, Vec<(TaskId, Timestamp)>),
}

/// A published TCP port of a service, on one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PortAddress {
    pub service: ServiceId,
    pub node: NodeId,
    pub port: u16,
}

/// The latest result of opening a connection to a published port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortCheck {
    pub result: Result<(), RequestError>,
    pub at: Timestamp,
}

/// The end of a task's log, with its credentials masked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogTail {
    /// The last lines, preceded by the line that states the reason if that is further back.
    pub lines: Vec<(Timestamp, Quote)>,
    /// The error that would explain an exit, and its index in `lines`.
    pub reason: Option<(usize, Arc<StatedError>)>,
}

impl LogTail {
    /// Finds the reason for an exit in the last lines of a log, and keeps the lines to quote.
    pub fn new(log: &[(Timestamp, String)]) -> Self {
        let reason = crash_reason(&Vec::from_iter(log.iter().map(|(_, line)| line.as_str())));
        let mut quoted = Vec::from_iter(log.len().saturating_sub(QUOTED_LINES)..log.len());
        let reason = reason.map(|(index, error)| {
            let position = index.saturating_sub(quoted[0]);
            quoted[position] = index;
            (position, Arc::new(error))
        });
        let lines = quoted.into_iter().map(|index| (log[index].0, mask_credentials(&log[index].1)));
        Self { lines: lines.collect(), reason }
    }

    pub fn quotes_mut(&mut self) -> impl Iterator<Item = &mut Quote> {
        let reason = self.reason.as_mut().map(|(_, error)| &mut Arc::make_mut(error).line);
        self.lines.iter_mut().map(|(_, line)| line).chain(reason)
    }
}

/// The result of reading the end of a task's log. It outlives the task, because the manager prunes
/// the tasks of a crash loop within seconds.
#[derive(Clone, Debug)]
pub struct TaskOutput {
    /// The task at the time when its log was read.
    pub task: Task,
    pub tail: Result<LogTail, String>,
}

/// One distinct error in the logs of a service's running tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningError {
    pub error: Arc<StatedError>,
    /// The task that logged the last occurrence.
    pub task: TaskId,
    pub count: u64,
    pub first: Timestamp,
    pub last: Timestamp,
    /// True if the error recurs, has not ceased, and is not caused by scanners.
    pub keeps_occurring: bool,
    /// True if skep, a scanner or a bot causes the error.
    pub is_triggered: bool,
    /// True if the logs show a time before the error's current episode in which it didn't occur.
    pub has_onset: bool,
    /// True if a line that the service used to log steadily stopped when the error began.
    pub has_displaced_work: bool,
    /// True if the service used to log continuously, and has logged nothing since this error.
    pub has_ended_work: bool,
    /// The time of the release that introduced the error, if one did.
    pub new_since: Option<Timestamp>,
    /// The only node that logs the error, although replicas on other nodes were read.
    pub only_on: Option<String>,
    /// What the last occurrence was about, if it is an error of Traefik.
    pub proxy_object: Option<LabeledObject>,
    /// The host that the last occurrence mentions, whatever the kind of error.
    pub peer: Option<String>,
    /// The package that defines the exception. A client library is often named after its server.
    pub package: Option<String>,
    pub recurrence: Recurrence,
    pub is_warning: bool,
    /// True for a line of an access log, which shows that a request has failed, but not why.
    pub is_request: bool,
}

impl RunningError {
    /// Returns the start of the error's latest episode.
    pub fn recurring_since(&self) -> Timestamp {
        self.recurrence.resumed_at().map_or(self.first, Timestamp::from_nanos)
    }
}

/// The current episode of failures in the access logs of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailingRequests {
    pub failed: usize,
    /// The number of requests since the first failure.
    pub total: usize,
    /// The most frequent status of the failures.
    pub status: u16,
    pub first: Timestamp,
    /// The last success before `first`, if the log shows the onset. The onset lies between the two.
    pub last_success: Option<Timestamp>,
}

impl FailingRequests {
    pub fn is_majority(&self) -> bool {
        self.failed * 2 >= self.total
    }
}

/// The errors that a service has logged recently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentErrors {
    pub service: ServiceId,
    /// The start of the period that was read.
    pub since: Timestamp,
    pub read_at: Timestamp,
    /// The start of the part that was read, if a log was too busy to be read in full.
    pub sampled_since: Option<Timestamp>,
    /// The time around which a busy log was sampled, in addition to its end.
    pub moment: Option<Timestamp>,
    /// The time from which the logs show enough of the past to call a line new.
    pub comparable_since: Option<Timestamp>,
    /// The lines and statuses that have appeared in the logs or disappeared from them.
    pub observations: Vec<Observation>,
    /// The most notable line that only the tasks of the current spec have logged.
    pub release_line: Option<QuotedLine>,
    /// The failures in the whole log. [`Store::failing_requests`] also knows those in
    /// a proxy's log.
    pub failing_requests: Option<FailingRequests>,
    /// The requests for each host or router, busiest first.
    pub forwarded: Vec<ForwardedRequests>,
    /// When the access log last shows a success.
    pub served_at: Option<Timestamp>,
    /// When the access log last shows a success for `GET /`.
    pub home_served_at: Option<Timestamp>,
    /// True if failing requests or a new error reach back to the start of the period.
    pub may_have_failed_earlier: bool,
    /// The errors, most important first.
    pub errors: Vec<RunningError>,
    pub warnings: Vec<RunningError>,
    /// The tasks whose logs could not be read, each with the reason.
    pub unread: Vec<(TaskId, String)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ServiceEvidence {
    /// The results in the order of their arrival.
    outputs: Vec<TaskOutput>,
    sockets: Option<(SocketCheck, Timestamp)>,
    errors: Option<RecentErrors>,
    activity: Option<LogActivity>,
    ports: HashMap<PortAddress, PortCheck>,
    vitals: Vec<TaskVitals>,
    memory_kills: Vec<(TaskId, Timestamp)>,
}

impl RecentErrors {
    /// Returns the time before which the logs were not read.
    pub fn read_from(&self) -> Timestamp {
        self.sampled_since.unwrap_or(self.since)
    }

    /// Returns the observation about `error`, unless the error is a usual one.
    pub fn observation_of(&self, error: &RunningError) -> Option<&Observation> {
        let is_its_quote = |line: &QuotedLine| line.text == error.error.line;
        self.observations.iter().find(|o| o.line.as_ref().is_some_and(is_its_quote))
    }

    /// Keeps what the `earlier` search has shown about the errors that have continued since. The
    /// onset of a lasting error moves out of the part of the log that is read.
    fn inherit_onsets(&mut self, earlier: &Self) {
        if earlier.read_at.age(self.read_at) >= EVIDENCE_VALIDITY {
            return;
        }
        for logged in self.errors.iter_mut().filter(|logged| logged.error.kind.is_some()) {
            let ongoing = earlier.errors.iter().filter(|known| known.keeps_occurring);
            for known in ongoing.filter(|known| known.error.is_like(&logged.error)) {
                logged.has_onset |= known.has_onset;
                logged.has_displaced_work |= known.has_displaced_work;
            }
        }
    }

    /// Returns the time of the first failure, among the requests that are failing now.
    pub fn first_failure(&self) -> Option<Timestamp> {
        let forwarded = self.forwarded.iter().filter_map(|requests| requests.failing);
        forwarded.chain(self.failing_requests).map(|failures| failures.first).min()
    }

    /// Returns true if any requests fail or are slow.
    pub fn has_request_trouble(&self) -> bool {
        let forwarded = self.forwarded.iter().flat_map(|requests| &requests.observations);
        self.has_failing_requests()
            || self.observations.iter().chain(forwarded).any(|o| o.slowdown().is_some())
    }

    /// Returns true if the requests fail as a whole, or for any site of a proxy.
    pub fn has_failing_requests(&self) -> bool {
        self.failing_requests.is_some()
            || self.forwarded.iter().any(|requests| requests.failing.is_some())
    }
}

pub(super) type EvidenceByService = HashMap<ServiceId, ServiceEvidence>;

impl Task {
    /// Returns true if the process chose to exit with an error. The log of a process that was
    /// killed from outside may end with an old, harmless error.
    pub fn exited_with_error(&self) -> bool {
        self.err.starts_with("task: non-zero exit")
            && !self.err.contains("unhealthy container")
            && !matches!(self.exit_code, Some(137 | 143))
    }
}

impl Store {
    pub(super) fn record_reading(&mut self, reading: Reading, at: Timestamp) {
        self.evidence_revision += 1;
        match reading {
            Reading::Vitals(task, vitals) => self.record_vitals(TaskVitals {
                task,
                read_at: at,
                vitals: vitals.map(|vitals| *vitals),
            }),
            Reading::Resources(node, machine, kills) => {
                machine
                    .into_iter()
                    .for_each(|machine| self.record_machine(node.clone(), machine, at));
                kills.into_iter().for_each(|kill| self.record_memory_kill(kill));
            }
            Reading::ContainerExited(task, exit) => self.set_container_exit(task, exit),
            Reading::OutageExplained(node, cause) => self.record_outage_cause(node, cause),
            Reading::TaskOutput(output) => self.record_task_output(*output),
            Reading::Volumes(node, volumes) => self.record_volumes(node, volumes, at),
            Reading::Host(node, reading) => self.record_host(node, *reading, at),
            Reading::OldestEvent(at) => self.observations.oldest_event = Some(at),
            Reading::Sockets(check) => self.record_sockets(*check, at),
            Reading::Site(address, result) => self.record_site(address, result, None, at),
            Reading::FailedPath { site, path, result } => {
                self.record_site(site, result, Some(path), at)
            }
            Reading::Port(address, result) => {
                if let Some(evidence) = self.evidence_to_update(&address.service) {
                    evidence.ports.retain(|_, known| known.at.age(at) < EVIDENCE_VALIDITY);
                    evidence.ports.insert(address, PortCheck { result, at });
                }
            }
            Reading::EarlierResponses(responses) => {
                self.earlier_responses = responses;
                self.dirty.swarm = true;
            }
            Reading::ProxyFiles(proxy, files) => {
                self.record_proxy_files(proxy.clone(), *files);
                // The log may have been read before the file that shows its filter.
                if self.logging_of(&proxy) == Some(super::wiring::Logging::Filtered) {
                    let regular = self.access_log(&proxy).cloned().map(Reading::AccessLog);
                    let investigated =
                        self.recent_errors(&proxy).cloned().map(Reading::RecentErrors);
                    regular
                        .into_iter()
                        .chain(investigated)
                        .for_each(|log| self.record_reading(log, at));
                }
            }
            Reading::AccessLog(log) => self.record_access_log(self.without_filtered_requests(log)),
            Reading::LogActivity(activity) => self.record_log_activity(*activity, at),
            Reading::RecentErrors(errors) => {
                self.record_recent_errors(self.without_filtered_shares(errors))
            }
        }
    }

    /// Returns the end of the log of `task`, or else that of a task that recently failed in the
    /// same way. A log that could be read takes precedence.
    pub fn task_output(&self, task: &Task) -> Option<&TaskOutput> {
        let is_alike = |output: &&TaskOutput| {
            let other = &output.task;
            let ends = other.since.zip(task.since).filter(|_| task.state.is_terminal());
            let is_near = ends.is_some_and(|(earlier, end)| earlier.age(end) < EVIDENCE_VALIDITY);
            (other.id == task.id || is_near)
                && (&other.state, &other.err, other.spec.template)
                    == (&task.state, &task.err, task.spec.template)
        };
        let outputs = self.evidence.get(&task.service)?.outputs.iter().filter(is_alike);
        outputs.max_by_key(|output| {
            (output.tail.is_ok(), output.task.id == task.id, output.task.since)
        })
    }

    /// Returns the logged error that explains the exit of `task`.
    pub fn crash_reason(&self, task: &Task) -> Option<&Arc<StatedError>> {
        let tail =
            self.task_output(task).filter(|_| task.exited_with_error())?.tail.as_ref().ok()?;
        tail.reason.as_ref().map(|(_, error)| error)
    }

    /// Returns the sockets of `service` and when they were read, unless their task
    /// has been replaced.
    pub fn sockets(&self, service: &Service) -> Option<(&SocketCheck, Timestamp)> {
        let (check, read_at) = self.evidence.get(&service.id)?.sockets.as_ref()?;
        let container = self.representative_task(service)?.container.as_ref()?;
        (check.query.container == *container).then_some((check, *read_at))
    }

    pub fn port_check(&self, address: &PortAddress) -> Option<&PortCheck> {
        self.evidence.get(&address.service)?.ports.get(address)
    }

    pub fn recent_errors(&self, service: &ServiceId) -> Option<&RecentErrors> {
        self.evidence.get(service)?.errors.as_ref()
    }

    /// Returns the recent errors of `service` whose tasks are still running.
    pub fn running_errors(&self, service: &ServiceId) -> impl Iterator<Item = &RunningError> {
        let errors = self.recent_errors(service).into_iter().flat_map(|recent| &recent.errors);
        errors.filter(|error| match self.task(&error.task) {
            Some(task) => self.is_serving(task),
            None => self.standalone_proxy(&error.task.as_str().into()).is_some(),
        })
    }

    /// Returns a counter that increases with each piece of evidence.
    pub fn evidence_revision(&self) -> u64 {
        self.evidence_revision
    }

    pub fn has_searched_logs(&self) -> bool {
        self.evidence.values().any(|evidence| evidence.errors.is_some())
    }

    /// Returns the current results of reading the vitals of a service's tasks.
    pub fn vitals_readings<'s>(
        &'s self,
        service: &ServiceId,
        now: Timestamp,
    ) -> impl Iterator<Item = &'s TaskVitals> + use<'s> {
        let all = self.evidence.get(service).into_iter().flat_map(|evidence| &evidence.vitals);
        all.filter(move |reading| reading.read_at.age(now) < VITALS_VALIDITY)
    }

    /// Returns the live tasks of `service` whose vitals have just been read.
    pub fn vitals<'s>(
        &'s self,
        service: &ServiceId,
        now: Timestamp,
    ) -> impl Iterator<Item = (&'s Task, &'s Vitals)> + use<'s> {
        self.vitals_readings(service, now).filter_map(|reading| {
            self.task(&reading.task).filter(|task| task.is_live()).zip(reading.vitals.as_ref().ok())
        })
    }

    /// Returns the times at which a process was killed for lack of memory in a task
    /// that still runs.
    pub fn memory_kills<'s>(
        &'s self,
        service: &ServiceId,
    ) -> impl Iterator<Item = (&'s Task, Timestamp)> + use<'s> {
        let all =
            self.evidence.get(service).into_iter().flat_map(|evidence| &evidence.memory_kills);
        all.filter_map(|(task, at)| {
            Some((self.task(task).filter(|task| self.is_serving(task))?, *at))
        })
    }

    /// Returns the limits that the tasks of `service` are known to have reached.
    pub fn reached_limits(
        &self,
        service: &ServiceId,
        now: Timestamp,
    ) -> Vec<(&Task, ReachedLimit)> {
        let mut limits = Vec::new();
        let times = Recurrence::from_iter(self.memory_kills(service).map(|(_, at)| at.nanos()));
        if let Some((task, _)) = self.memory_kills(service).max_by_key(|(_, at)| *at)
            && times.times().len() >= MIN_MEMORY_KILLS
            && !times.has_ceased(now.nanos())
        {
            let kills = self.memory_kills(service).count();
            limits.push((task, ReachedLimit::Memory { kills, limit: task.spec.limits.memory }));
        }
        for (task, vitals) in self.vitals(service, now) {
            limits.extend(vitals.reached_limits(task).into_iter().map(|limit| (task, limit)));
        }
        limits
    }

    fn record_vitals(&mut self, reading: TaskVitals) {
        let Some(evidence) = self.evidence_of_task(&reading.task) else { return };
        evidence.vitals.retain(|known| {
            known.task != reading.task && known.read_at.age(reading.read_at) < VITALS_VALIDITY
        });
        evidence.vitals.push(reading);
    }

    fn record_memory_kill(&mut self, kill: (TaskId, Timestamp)) {
        let Some(evidence) = self.evidence_of_task(&kill.0) else { return };
        // One kill can cause several events.
        let is_same_kill = |(task, at): &(TaskId, Timestamp)| {
            *task == kill.0 && at.age(kill.1).max(kill.1.age(*at)) < Duration::from_secs(1)
        };
        evidence
            .memory_kills
            .retain(|known| !is_same_kill(known) && known.1.age(kill.1) < EVIDENCE_VALIDITY);
        evidence.memory_kills.push(kill);
    }

    fn evidence_of_task(&mut self, task: &TaskId) -> Option<&mut ServiceEvidence> {
        self.evidence_to_update(&self.task(task)?.service.clone())
    }

    fn record_task_output(&mut self, mut output: TaskOutput) {
        if let Ok(tail) = &mut output.tail {
            self.secrets_of(&output.task.service).hide_in(tail.quotes_mut());
        }
        let Some(evidence) = self.evidence_to_update(&output.task.service) else { return };
        let outputs = &mut evidence.outputs;
        outputs.retain(|known| known.task.id != output.task.id);
        outputs.push(output);
        outputs.drain(..outputs.len().saturating_sub(MAX_TAILS_PER_SERVICE));
    }

    fn record_sockets(&mut self, check: SocketCheck, at: Timestamp) {
        let known = self.evidence.get_mut(&check.query.service).and_then(|e| e.sockets.as_mut());
        if let Some((known, read_at)) = known
            && *known == check
            && read_at.age(at) < EVIDENCE_VALIDITY
        {
            return *read_at = at;
        }
        // Sockets also decide about the routes to the service, and about its clients.
        self.dirty.swarm = true;
        let with_errors = self.evidence.iter().filter(|(_, evidence)| {
            evidence.errors.as_ref().is_some_and(|recent| !recent.errors.is_empty())
        });
        self.dirty.services.extend(with_errors.map(|(id, _)| id.clone()));
        if let Some(evidence) = self.evidence_to_update(&check.query.service) {
            evidence.sockets = Some((check, at));
        }
    }

    fn record_recent_errors(&mut self, mut errors: RecentErrors) {
        let lines = errors
            .errors
            .iter_mut()
            .chain(&mut errors.warnings)
            .map(|logged| &mut Arc::make_mut(&mut logged.error).line);
        self.secrets_of(&errors.service).hide_in(lines);
        if let Some(earlier) = self.recent_errors(&errors.service) {
            errors.inherit_onsets(earlier);
        }
        // The rule for failing requests is cluster-wide, because it also covers standalone proxies.
        let was_failing =
            self.logged_requests(&errors.service).is_some_and(RecentErrors::has_request_trouble);
        self.dirty.swarm |= was_failing
            || errors.has_request_trouble()
            || errors.errors.iter().any(|error| error.proxy_object.is_some());
        self.record_logged_hosts(&errors);
        if let Some(evidence) = self.evidence_to_update(&errors.service) {
            evidence.errors = Some(errors);
        }
    }

    /// Returns the secrets of `service`, or none if it has been removed.
    pub fn secrets_of(&self, service: &ServiceId) -> SpecSecrets {
        self.service(service).map(SpecSecrets::of).unwrap_or_default()
    }

    /// Returns the evidence of a service that still exists, and has its rules run again.
    fn evidence_to_update(&mut self, service: &ServiceId) -> Option<&mut ServiceEvidence> {
        self.service_or_proxy(service)?;
        self.bump_revision(DataKind::Tasks);
        self.dirty.services.insert(service.clone());
        Some(self.evidence.entry(service.clone()).or_default())
    }
}
