//! Requests the evidence that the rules need from the session, and tracks the responses.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use super::{Watcher, request_limits::RequestLimits};
use crate::{
    cluster::{NodeId, TaskId, Timestamp},
    session::{Collected, Command},
    triage::evidence::{Depth, EvidenceKey, EvidenceRequest, Scope, needed_evidence},
};

/// The time limit for light evidence. Unlike a command, a watcher doesn't wait for the result.
pub(super) const BACKGROUND_TIME_LIMIT: Duration = Duration::from_secs(30);
/// How long a response may take to arrive after its time limit.
const DELIVERY_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Investigation {
    /// True if problems, nodes or evidence have changed since the last requests.
    pub is_outdated: bool,
    limits: RequestLimits,
    /// The requests without a response, each with the time after which none is expected.
    pending: HashMap<EvidenceKey, Timestamp>,
    full: Option<FullInvestigation>,
}

#[derive(Debug)]
struct FullInvestigation {
    scope: Scope,
    deadline: Timestamp,
    requested: HashSet<EvidenceKey>,
}

impl Watcher {
    /// Starts a full investigation. It includes the services of one that is still running.
    pub fn investigate(&mut self, mut scope: Scope) {
        if let Some(running) = self.investigation.full.take() {
            scope.services =
                scope.services.zip(running.scope.services).map(|(new, old)| &new | &old);
        }
        let deadline = self.now.saturating_add(Depth::Full(scope.clone()).time_limit());
        self.investigation.full =
            Some(FullInvestigation { scope, deadline, requested: HashSet::new() });
        self.investigation.is_outdated = true;
        self.request_evidence();
    }

    /// Returns the numbers of finished and of all requests while a full investigation runs.
    pub fn investigation_progress(&self) -> Option<(usize, usize)> {
        let full = self.investigation.full.as_ref();
        let full = full.filter(|full| self.now < full.deadline.saturating_add(DELIVERY_TIME))?;
        let finished = full.requested.iter().filter(|key| !self.is_collecting(key)).count();
        Some((finished, full.requested.len()))
    }

    /// Returns true while a response to the request `key` is expected.
    pub fn is_collecting(&self, key: &EvidenceKey) -> bool {
        self.investigation.pending.get(key).is_some_and(|until| self.now < *until)
    }

    /// Reads the end of the log of a task that a user is looking at, regardless of the rate limits.
    pub fn request_task_output(&mut self, task: &TaskId) {
        let Some(task) = self.store.task(task) else { return };
        let output = self.store.task_output(task).filter(|output| output.task.id == task.id);
        if task.is_live() || output.is_none_or(|output| output.tail.is_err()) {
            self.send_requests(
                vec![EvidenceRequest::TaskOutput(task.clone())],
                BACKGROUND_TIME_LIMIT,
            );
        }
    }

    pub(super) fn record_evidence(&mut self, (key, delta): Collected) {
        self.investigation.pending.remove(&key);
        self.investigation.is_outdated = true;
        if let Some(delta) = delta {
            self.store.apply(delta, self.manager_now());
        }
    }

    /// Requests the evidence that the current problems need.
    pub(super) fn request_evidence(&mut self) {
        if !self.store.is_loaded() || !std::mem::take(&mut self.investigation.is_outdated) {
            return;
        }
        self.investigation.pending.retain(|_, until| self.now < *until);
        self.request_light_evidence();
        self.continue_full_investigation();
    }

    fn request_light_evidence(&mut self) {
        let manager = NodeId::from(&*self.store.info().manager_id);
        let connected = self.node_status.iter().filter(|(_, status)| status.access.is_connected());
        let connected = connected.map(|(node, _)| node).chain([&manager]).collect();
        let is_requested = |key: &EvidenceKey| self.investigation.limits.is_requested(key);
        let mut requests = needed_evidence(
            &self.store,
            self.problems(),
            &Depth::Light,
            self.manager_now(),
            &is_requested,
        );
        self.investigation.limits.apply(&mut requests, &self.store, &connected, self.now);
        self.send_requests(requests, BACKGROUND_TIME_LIMIT);
    }

    fn continue_full_investigation(&mut self) {
        let Some(mut full) = self.investigation.full.take() else { return };
        if self.now < full.deadline {
            let depth = Depth::Full(full.scope.clone());
            // Inspections stay within their limits, because a crash loop keeps offering new tasks.
            let is_requested = |key: &EvidenceKey| {
                full.requested.contains(key) || matches!(key, EvidenceKey::ContainerExit { .. })
            };
            let requests = needed_evidence(
                &self.store,
                self.problems(),
                &depth,
                self.manager_now(),
                &is_requested,
            );
            full.requested.extend(requests.iter().map(EvidenceRequest::key));
            self.send_requests(requests, self.now.age(full.deadline));
        }
        let is_waiting = full.requested.iter().any(|key| self.is_collecting(key));
        self.investigation.full = is_waiting.then_some(full);
    }

    pub(super) fn send_requests(
        &mut self,
        mut requests: Vec<EvidenceRequest>,
        time_limit: Duration,
    ) {
        requests.retain(|request| !self.is_collecting(&request.key()));
        let until = self.now.saturating_add(time_limit + DELIVERY_TIME);
        self.investigation.pending.extend(requests.iter().map(|request| (request.key(), until)));
        if !requests.is_empty() {
            self.commands.push(Command::Collect(requests, time_limit));
        }
    }
}
