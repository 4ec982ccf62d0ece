//! Decides whether a release that has converged also works, from its tasks, ports and errors.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    fmt,
    ops::RangeInclusive,
    sync::Arc,
    time::Duration,
};

use skep_base::text::pluralize;
use skep_cluster::{
    Service, ServiceId, Store, Task, TaskId, Timestamp,
    history::exited_prematurely,
    logs::Recurrence,
    wiring::{ListenFault, SocketCheck, SocketQuery},
};

use super::ReleaseWatch;
use crate::{
    facts::errors::{
        BaselineGap, LoggedError, Novelty, ServiceErrors, Trigger, query::has_log,
        report::MIN_RECURRENCES,
    },
    problem::{CauseEdge, Family, Problem, ServerFault},
};

/// The interval between reads of the sockets, until every port is open.
const SOCKET_INTERVAL: Duration = Duration::from_secs(3);

/// A reason that a release is bad.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReleaseFault {
    TaskFailed {
        task: TaskId,
        description: String,
    },
    /// The route to `address` led to an open port before the release.
    PortClosed {
        address: String,
        fault: ListenFault,
    },
    NewError(Box<LoggedError>),
}

/// Formats the text that follows the service's name.
impl fmt::Display for ReleaseFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TaskFailed { description, .. } => f.write_str(description),
            Self::PortClosed { address, fault } => {
                write!(f, "{address} is no longer served, because the service {fault}")
            }
            Self::NewError(error) => {
                write!(f, "new error, {} times: {}", error.count, error.stated().line)
            }
        }
    }
}

#[derive(Clone, Debug)]
enum PortState {
    /// The port has been open at some time since the release converged.
    Open,
    Closed(ListenFault),
    Unread(String),
}

/// The verification of one service.
#[derive(Clone, Debug)]
pub struct ReleaseCheck {
    pub name: Arc<str>,
    pub watch: ReleaseWatch,
    /// The addresses and the container ports of the routes that worked before the release.
    served_before: Vec<(String, u32)>,
    /// The container port and its state, by the address of each route.
    ports: BTreeMap<String, (u32, PortState)>,
    sockets_queried_at: Option<Timestamp>,
    is_reading_sockets: bool,
    /// The tasks that had ended when the service converged. The rollout has accepted those.
    ended_tasks: HashSet<TaskId>,
}

impl ReleaseCheck {
    pub fn new(service: &Service, watch: ReleaseWatch) -> Self {
        Self {
            name: service.name.clone(),
            watch,
            served_before: Vec::new(),
            ports: BTreeMap::new(),
            sockets_queried_at: None,
            is_reading_sockets: false,
            ended_tasks: HashSet::new(),
        }
    }

    /// Starts the period. The ports that have been recorded so far are those before the release.
    pub fn start(&mut self, converged: &Store) {
        let open = std::mem::take(&mut self.ports).into_iter();
        let open = open.filter(|(_, (_, state))| matches!(state, PortState::Open));
        self.served_before = open.map(|(address, (port, _))| (address, port)).collect();
        self.sockets_queried_at = None;
        self.is_reading_sockets = false;
        let ended = converged.tasks_of(&self.watch.service).filter(|task| task.state.is_terminal());
        self.ended_tasks = ended.map(|task| task.id.clone()).collect();
    }

    /// Returns the query for the sockets if one is due. The last one is due at `end`.
    pub fn next_socket_query(
        &mut self,
        store: &Store,
        now: Timestamp,
        end: Timestamp,
    ) -> Option<SocketQuery> {
        let is_due = self.sockets_queried_at.is_none_or(|at| {
            at < end && (now >= end || at.age(now) >= SOCKET_INTERVAL) && !self.are_ports_open()
        });
        if self.is_reading_sockets || !is_due {
            return None;
        }
        self.sockets_queried_at = Some(now);
        let query =
            store.route_socket_queries(now, |service| service.id == self.watch.service).pop();
        self.is_reading_sockets = query.is_some();
        query
    }

    pub fn record_sockets(&mut self, check: &SocketCheck, store: &Store) {
        self.is_reading_sockets = false;
        for route in store.wiring().routes_to(&self.watch.service) {
            let Some(port) = route.tcp_port() else { continue };
            let state = match (&check.listeners, check.route_fault(route)) {
                _ if matches!(self.ports.get(&route.address()), Some((_, PortState::Open))) => {
                    continue;
                }
                (Err(reason), _) => PortState::Unread(reason.clone()),
                (Ok(_), Some(fault)) => PortState::Closed(fault),
                (Ok(_), None) => PortState::Open,
            };
            self.ports.insert(route.address(), (port, state));
        }
    }

    fn are_ports_open(&self) -> bool {
        !self.ports.is_empty()
            && self.ports.values().all(|(_, state)| matches!(state, PortState::Open))
    }

    /// Returns true while a response for the logs or the sockets is outstanding.
    pub fn is_reading(&self) -> bool {
        self.is_reading_sockets || self.watch.is_reading()
    }

    /// Returns the errors if they were read at or after `end`.
    pub fn final_report(&self, end: Timestamp) -> Option<&ServiceErrors> {
        self.watch.report().filter(|report| *report.period.end() >= end)
    }

    /// Returns true if the sockets show that a port that was open before the release is closed.
    pub(super) fn has_closed_port(&self) -> bool {
        self.ports.iter().any(|(address, (port, state))| {
            matches!(state, PortState::Closed(_)) && self.was_served(address, *port)
        })
    }

    pub(super) fn has_final_ports(&self, end: Timestamp) -> bool {
        self.are_ports_open() || !self.is_reading_sockets && self.sockets_queried_at >= Some(end)
    }

    /// Returns true if everything has been read, or has failed to be read, at or after `end`.
    pub fn is_complete(&self, store: &Store, end: Timestamp) -> bool {
        self.has_final_ports(end) && (self.final_report(end).is_some() || !self.has_new_logs(store))
    }

    fn has_new_logs(&self, store: &Store) -> bool {
        let service = store.service(&self.watch.service);
        service.is_some_and(|service| self.watch.new_tasks(service, store).into_iter().any(has_log))
    }

    /// Returns the faults that are certain so far.
    pub fn faults(&self, store: &Store, period: &RangeInclusive<Timestamp>) -> Vec<ReleaseFault> {
        let mut faults = Vec::from_iter(self.failed_task(store));
        // A port has until the end of the period to open.
        for (address, (port, state)) in
            self.ports.iter().filter(|_| self.has_final_ports(*period.end()))
        {
            if let PortState::Closed(fault) = state
                && self.was_served(address, *port)
            {
                faults.push(ReleaseFault::PortClosed {
                    address: address.clone(),
                    fault: fault.clone(),
                });
            }
        }
        let errors = self.watch.report().into_iter().flat_map(ServiceErrors::new_errors);
        let recurring = errors
            .filter(|error| error.keeps_occurring(period) && error.trigger == Trigger::Unknown);
        faults.extend(recurring.map(|error| ReleaseFault::NewError(error.clone().into())));
        faults
    }

    /// Returns an error that keeps occurring and may be new, because the old logs have been lost.
    pub fn unjudged_error(
        &self,
        period: &RangeInclusive<Timestamp>,
    ) -> Option<(&LoggedError, &BaselineGap)> {
        let report = self.final_report(*period.end())?;
        let gap = report
            .novelty_gap()
            .filter(|gap| !matches!(gap, BaselineGap::NewService | BaselineGap::NeverRan))?;
        let error = report.errors.iter().find(|error| {
            error.novelty == Novelty::Unknown
                && error.keeps_occurring(period)
                && error.trigger == Trigger::Unknown
        })?;
        self.watch.has_old_tasks().then_some((error, gap))
    }

    /// Returns a new server error that keeps occurring on a path that the old tasks never served.
    pub fn failing_unusual_path(&self, period: &RangeInclusive<Timestamp>) -> Option<&LoggedError> {
        let report = self.final_report(*period.end())?;
        // If every request has another path, only the total for the status recurs.
        let totals = report.failed_requests.iter().filter(|total| {
            total.is_new() && total.trigger == Trigger::UnusualPaths && !total.is_harmless()
        });
        report.new_errors().chain(totals).find(|error| error.keeps_occurring(period))
    }

    /// Returns a new error that has stopped, but may only have run out of work. None of the lines
    /// that the old tasks logged steadily has followed it.
    pub fn error_before_silence(&self, end: Timestamp) -> Option<&LoggedError> {
        const MIN_MISSED_LINES: i64 = 3;
        let report = self.final_report(end)?;
        let repeated = report.new_errors().filter(|error| error.count >= MIN_RECURRENCES);
        let error = repeated.max_by_key(|error| error.last)?;
        let usual = &report.baseline.other_lines;
        let silence = error.last.nanos_until(end);
        let is_overdue = |line: &Recurrence| {
            let was_steady =
                line.times().len() >= 5 && !line.has_ceased(report.period.start().nanos());
            was_steady && silence >= MIN_MISSED_LINES * line.usual_interval()
        };
        // The lines about the last failed job can follow its error.
        let after = error.last.saturating_add(Duration::from_secs(1));
        let mut later =
            report.infos.iter().chain(&report.warnings).filter(|line| line.last > after);
        let has_resumed = later.any(|line| usual.get(&*line.pattern).is_some_and(is_overdue))
            || !report.traffic.since(after.nanos()).is_empty();
        (usual.values().any(is_overdue) && !has_resumed).then_some(error)
    }

    fn was_served(&self, address: &str, port: u32) -> bool {
        self.served_before.iter().any(|before| before.0 == address || before.1 == port)
    }

    fn failed_task(&self, store: &Store) -> Option<ReleaseFault> {
        let service = store.service(&self.watch.service)?;
        // A task that was lost with its node or its engine says nothing about the release.
        let has_failed = |task: &&Task| {
            let is_lost = task.was_orphaned_by_node_removal() || !store.is_up(task.node.as_ref());
            !self.ended_tasks.contains(&task.id)
                && !is_lost
                && (task.failed() || exited_prematurely(task, service))
        };
        let task = self.watch.new_tasks(service, store).into_iter().find(has_failed)?;
        let reason = if task.err.is_empty() { "exited with code 0" } else { &task.err };
        let description = format!("{} failed: {reason}", store.task_name(task));
        Some(ReleaseFault::TaskFailed { task: task.id.clone(), description })
    }

    /// Returns the numbers of logs and of ports that were read for the period that ends at `end`.
    pub fn read_counts(&self, end: Timestamp) -> (usize, usize) {
        let logs = self.final_report(end).map_or(0, |report| report.logs - report.unread.len());
        let is_read = |(_, state): &&(u32, PortState)| !matches!(state, PortState::Unread(_));
        (logs, self.ports.values().filter(is_read).count())
    }

    /// Returns true if the service has a new task's log or a port that could be checked.
    pub fn has_anything_to_read(&self, store: &Store) -> bool {
        self.has_new_logs(store) || !self.ports.is_empty() || self.is_reading_sockets
    }

    /// Describes what could not be checked. The text is untrusted.
    pub fn gaps(&self, store: &Store, end: Timestamp) -> Vec<String> {
        let mut gaps = Vec::new();
        match self.final_report(end) {
            Some(report) => {
                let logs = report.unread.iter();
                gaps.extend(logs.map(|log| format!("the log of {}: {}", log.name, log.reason)));
                gaps.extend(
                    report.novelty_gap().map(|gap| format!("whether its errors are new: {gap}")),
                );
                if report.ungrouped > 0 {
                    let errors = pluralize(report.ungrouped, "error", "errors");
                    gaps.push(format!("{errors}: there are too many different ones"));
                }
            }
            None if self.has_new_logs(store) => {
                gaps.push("its logs: reading them took too long".into())
            }
            None => {}
        }
        for (address, (port, state)) in &self.ports {
            match state {
                PortState::Unread(reason) => gaps.push(format!("{address}: {reason}")),
                PortState::Closed(_) if !self.was_served(address, *port) => {
                    gaps.push(format!("{address}: it is closed, and was not seen open before"));
                }
                PortState::Open | PortState::Closed(_) => {}
            }
        }
        gaps
    }
}

/// Returns true if `problems` trace the trouble of `service` to something other than the `changed`
/// services. A rollback would not help then.
pub fn has_outside_cause(
    problems: &[Arc<Problem>],
    service: &ServiceId,
    changed: &BTreeSet<ServiceId>,
) -> bool {
    let is_effect = |problem: &Problem| {
        problem.subject.service() == Some(service)
            && (problem.caused_by.is_some()
                || problem.is_about_requests()
                || problem.family() == Family::Log)
    };
    let is_outside = |root: &Problem| {
        let is_unchanged = root.subject.service().is_none_or(|id| !changed.contains(id));
        let mut suspects = root.trace.iter().flat_map(|trace| &trace.hops).chain(&root.leads);
        let has_impaired_server =
            suspects.any(|hop| hop.is_impaired && !changed.contains(&hop.service));
        match (&root.trace, &root.caused_by) {
            _ if root.outside_cause.is_some() || has_impaired_server => true,
            // A server's error clears nothing, because the release may have sent a bad query.
            (Some(_), _) => is_unchanged && root.preceding_change.is_some(),
            (None, Some(CauseEdge::Server(_, ServerFault::NotListening(_)))) => false,
            (None, Some(CauseEdge::Server(server, _))) => !changed.contains(server),
            // Either side can have broken a route or a connection.
            (None, _) => {
                is_unchanged
                    && !matches!(root.family(), Family::Log | Family::Request | Family::Wiring)
            }
        }
    };
    let open = problems.iter().filter(|root| root.resolved_at.is_none());
    open.filter(|root| root.with_related().any(is_effect)).any(|root| is_outside(root))
}
