//! Limits the evidence that a watcher requests by itself, so that a crash loop causes little load.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use crate::{
    cluster::{NodeId, ServiceId, Store, Task, TaskId, Timestamp},
    triage::evidence::{EvidenceKey, EvidenceRequest, MAX_OUTAGE_AGE, MAX_TASK_OUTPUTS},
};

/// Maximum inspections per service in [`RATE_LIMIT_WINDOW`], because tasks in a crash loop tend to
/// exit the same way. A task that the manager has pruned no longer counts, since its details are gone.
const MAX_INSPECTIONS_PER_WINDOW: usize = 3;
const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(120);
/// The time before a failed login is tried again. Hosts ban clients that fail often.
const LOGIN_INTERVAL: Duration = Duration::from_secs(15 * 60);

/// Deduplicates and rate-limits requests for evidence.
#[derive(Debug, Default)]
pub(super) struct RequestLimits {
    requested: HashMap<EvidenceKey, Timestamp>,
    /// For each service, the inspections that count toward its limit.
    inspections: HashMap<ServiceId, Vec<(TaskId, Timestamp)>>,
    /// The times of the recent requests for the end of a log.
    log_reads: Vec<Timestamp>,
    /// The time of the last login to each node that has not connected since.
    logins: HashMap<NodeId, Timestamp>,
}

impl RequestLimits {
    pub fn is_requested(&self, key: &EvidenceKey) -> bool {
        self.requested.contains_key(key)
    }

    /// Drops the requests that exceed a limit, and records the others.
    pub fn apply(
        &mut self,
        requests: &mut Vec<EvidenceRequest>,
        store: &Store,
        connected: &HashSet<&NodeId>,
        now: Timestamp,
    ) {
        self.expire(store, connected, now);
        requests.retain(|request| match request {
            EvidenceRequest::ContainerExit(task) => self.try_inspection(task, connected, now),
            EvidenceRequest::TaskOutput(task) => {
                self.try_log_read(store.task_output(task).is_some(), now)
            }
            _ => true,
        });
        self.requested.extend(requests.iter().map(|request| (request.key(), now)));
    }

    fn expire(&mut self, store: &Store, connected: &HashSet<&NodeId>, now: Timestamp) {
        self.logins.retain(|node, at| !connected.contains(node) && at.age(now) < LOGIN_INTERVAL);
        self.log_reads.retain(|at| at.age(now) < RATE_LIMIT_WINDOW);
        self.inspections.retain(|_, tasks| {
            tasks.retain(|(id, at)| at.age(now) < RATE_LIMIT_WINDOW && store.task(id).is_some());
            !tasks.is_empty()
        });
        self.requested.retain(|key, at| match key {
            EvidenceKey::ContainerExit { task, .. } | EvidenceKey::TaskOutput { task, .. } => {
                store.task(task).is_some()
            }
            _ => at.age(now) < MAX_OUTAGE_AGE,
        });
    }

    /// Allows an inspection on a connected node, or on another node if the task is worth a login.
    fn try_inspection(
        &mut self,
        task: &Task,
        connected: &HashSet<&NodeId>,
        now: Timestamp,
    ) -> bool {
        let Some(node) = &task.node else { return false };
        let needs_login = !connected.contains(node);
        let is_reachable =
            !needs_login || task.needs_exit_details() && !self.logins.contains_key(node);
        let recent = self.inspections.entry(task.service.clone()).or_default();
        let is_allowed = is_reachable && recent.len() < MAX_INSPECTIONS_PER_WINDOW;
        if is_allowed {
            recent.push((task.id.clone(), now));
            self.logins.extend(needs_login.then(|| (node.clone(), now)));
        }
        is_allowed
    }

    /// Allows a log to be read. Known crash loops get half of the limit, which leaves room for new ones.
    fn try_log_read(&mut self, is_refresh: bool, now: Timestamp) -> bool {
        let limit = if is_refresh { MAX_TASK_OUTPUTS / 2 } else { MAX_TASK_OUTPUTS };
        let is_allowed = self.log_reads.len() < limit;
        self.log_reads.extend(is_allowed.then_some(now));
        is_allowed
    }
}
