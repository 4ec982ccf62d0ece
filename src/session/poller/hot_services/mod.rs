//! Selects the "hot" services, whose tasks are likely to have changed and need to be polled.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use skep_base::sort::SharedSort;
use skep_cluster::{Node, NodeId, Service, ServiceId};

use super::lists::{RECENT_FAILURE_WINDOW, ServiceTaskCounts, TaskListSummary};

/// How long a service stays hot after a change.
const HOT_DURATION: Duration = Duration::from_secs(15);
/// The maximum number of services per request. Larger sets are polled round-robin.
const MAX_SERVICES_PER_REQUEST: usize = 60;
/// The minimum number of known services needed to detect a switch to another Swarm. With fewer,
/// all of them could plausibly be replaced between two polls.
const MIN_SERVICES_TO_DETECT_SWITCH: usize = 3;
/// The maximum number of hot services to add to the request for the visible services.
const MAX_MERGED_SERVICES: usize = 8;

/// Above this number of tasks, a manager takes seconds to list the tasks of a service.
const LARGE_SERVICE_TASKS: u64 = 1_000;

/// How long a service's tasks are expected to keep changing after an external change.
const EXTERNAL_CHANGE_WINDOW: Duration = Duration::from_secs(15);
/// The minimum polling interval for a service that has not changed recently or is flapping.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Replaces [`MIN_POLL_INTERVAL`] while the user is idle. A manager retains the failed tasks of a
/// fast crash loop for about 25 s.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(9);
/// The polling interval for a large service whose tasks are not changing, such as one that can't be
/// scheduled. The service list still reveals when a task starts or stops.
const LARGE_SERVICE_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Changes within this window count as one, because a change appears in both the counts and the
/// task list, at different times.
const SAME_CHANGE_WINDOW: Duration = Duration::from_secs(5);
/// A service stops counting as flapping after this long without a change.
const FLAPPING_RESET_AFTER: Duration = Duration::from_secs(60);
/// The number of spontaneous changes after which a service counts as flapping.
const FLAPPING_THRESHOLD: u32 = 3;

/// How unexpected a change is, from 0 to 1.
///
/// A change that recurs on its own, such as a crash loop, is less surprising each time. Otherwise
/// it would keep skep polling at the fastest rate indefinitely.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(crate) struct Surprise(pub f64);

impl Surprise {
    pub const NONE: Self = Self(0.0);
    pub const FULL: Self = Self(1.0);

    fn max(self, other: Self) -> Self {
        if other > self { other } else { self }
    }
}

/// Tracks the state of each service to decide whose tasks to poll.
#[derive(Debug, Default)]
pub(crate) struct HotServices {
    known: HashMap<ServiceId, TrackedService>,
    polled: Vec<ServiceId>,
    batch_offset: usize,
    /// Whether the user pressed a key recently.
    pub is_user_active: bool,
    /// Nodes that are down. Their tasks remain in the last reported state.
    down_nodes: HashSet<NodeId>,
    /// When a task list last showed a new failure or a crash loop.
    last_failure: Option<Instant>,
}

/// The version and task counts of a service in the latest service list.
#[derive(Debug, Default, PartialEq, Eq)]
struct ServiceSnapshot {
    version: u64,
    running: u64,
    desired: u64,
    completed: u64,
    converged: bool,
    updating: bool,
}

impl ServiceSnapshot {
    fn from_service(service: &Service) -> Self {
        let counts = service.counts.unwrap_or_default();
        let converged =
            counts.running == counts.desired || service.mode.is_job() && counts.running == 0;
        let updating = service.is_updating();
        Self {
            version: service.version,
            running: counts.running,
            desired: counts.desired,
            completed: counts.completed,
            converged: converged && !updating,
            updating,
        }
    }
}

#[derive(Debug, Default)]
struct TrackedService {
    snapshot: ServiceSnapshot,
    changed_at: Option<Instant>,
    /// Whether the tasks have not been fetched since the last change. This keeps the service hot
    /// even if the fetch is delayed beyond [`HOT_DURATION`].
    needs_fetch: bool,
    /// Whether the service list has shown another running count since the tasks were last fetched.
    has_new_count: bool,
    /// When the tasks were last fetched.
    fetched_at: Option<Instant>,
    /// The time of the last external change.
    last_external_change: Option<Instant>,
    /// The fingerprint of the last fetched task list.
    fingerprint: Option<u64>,
    /// The counts from the last fetched task list.
    task_counts: Option<ServiceTaskCounts>,
    /// Whether the task list has disagreed with the engine's counts ever since the last pulse.
    had_count_mismatch: bool,
    /// The nodes on which tasks were still shutting down at the last fetch. Only the task list
    /// shows when they have stopped, which can take the whole stop grace period.
    stopping: Vec<NodeId>,
    /// The number of recent spontaneous changes, and when the last one started.
    spontaneous_changes: (u32, Option<Instant>),
}

impl TrackedService {
    /// Records that the service's tasks were fetched.
    fn record_fetch(&mut self, task_counts: ServiceTaskCounts, now: Instant) {
        if self.fetched_at.is_none() && task_counts.is_crash_looping() {
            // The service was already crash-looping before skep started.
            self.spontaneous_changes = (FLAPPING_THRESHOLD + 1, Some(now));
        }
        self.needs_fetch = false;
        self.fetched_at = Some(now);
        self.task_counts = Some(task_counts);
        self.has_new_count = false;
        self.had_count_mismatch &= self.has_count_mismatch();
        self.stopping.clear();
    }

    /// Returns true if the engine's running count disagrees with the task list, so that one of them
    /// is stale. A task that is replaced between two polls leaves the count unchanged.
    fn has_count_mismatch(&self) -> bool {
        self.task_counts.is_some_and(|task_counts| task_counts.running != self.snapshot.running)
    }

    /// Returns true if the fetched tasks are known to be behind the service list.
    fn is_behind(&self) -> bool {
        self.has_new_count && self.has_count_mismatch()
    }

    fn is_large(&self) -> bool {
        self.snapshot.running.max(self.snapshot.desired) > LARGE_SERVICE_TASKS
    }

    /// Returns true if the tasks are likely to change. `down_nodes` report no changes.
    fn is_hot(&self, down_nodes: &HashSet<NodeId>, now: Instant) -> bool {
        self.changed_at.is_some_and(|at| now.duration_since(at) < HOT_DURATION)
            || self.needs_fetch
            || !self.snapshot.converged
            || self.stopping.iter().any(|node| !down_nodes.contains(node))
            || self.task_counts.is_some_and(ServiceTaskCounts::is_crash_looping)
            || self.has_count_mismatch()
    }

    /// Returns true if the tasks should be included in the next request. Requests are frequent
    /// while the cluster is active, so pending and crash-looping services are only included
    /// periodically, and when their count changes.
    fn is_due(&self, is_user_active: bool, now: Instant) -> bool {
        let recent = |at: Option<Instant>, within| at.is_some_and(|at| now - at < within);
        let is_flapping = self.spontaneous_changes.0 > FLAPPING_THRESHOLD
            && !recent(self.last_external_change, EXTERNAL_CHANGE_WINDOW);
        let has_changed =
            self.needs_fetch || recent(self.changed_at, HOT_DURATION) || self.snapshot.updating;
        let expects_change =
            !is_flapping && (self.has_count_mismatch() || !self.stopping.is_empty());
        let interval = if self.is_large() && !has_changed && !expects_change {
            LARGE_SERVICE_POLL_INTERVAL
        } else if is_user_active || expects_change {
            MIN_POLL_INTERVAL
        } else {
            IDLE_POLL_INTERVAL
        };
        self.is_behind() || has_changed && !is_flapping || !recent(self.fetched_at, interval)
    }

    /// Records an external change to the service or to a node.
    fn record_external_change(&mut self, now: Instant) {
        self.changed_at = Some(now);
        self.last_external_change = Some(now);
        self.needs_fetch = true;
    }

    /// Records an observed change and returns how surprising it is.
    fn record_change(&mut self, now: Instant) -> Surprise {
        self.changed_at = Some(now);
        self.needs_fetch = true;
        let recent = |at: Option<Instant>, within| at.is_some_and(|at| now - at < within);
        if self.snapshot.updating || recent(self.last_external_change, EXTERNAL_CHANGE_WINDOW) {
            self.spontaneous_changes = (0, None);
            return Surprise::FULL;
        }
        if !recent(self.spontaneous_changes.1, SAME_CHANGE_WINDOW) {
            let before = if recent(self.spontaneous_changes.1, FLAPPING_RESET_AFTER) {
                self.spontaneous_changes.0
            } else {
                0
            };
            self.spontaneous_changes = (before + 1, Some(now));
        }
        let before = (self.spontaneous_changes.0 - 1).min(FLAPPING_THRESHOLD);
        Surprise(1.0 - f64::from(before) / f64::from(FLAPPING_THRESHOLD))
    }
}

impl HotServices {
    /// Sets the services that the UI is showing or tracking.
    pub fn poll_services(&mut self, services: Vec<ServiceId>) {
        self.polled = services;
    }

    /// Processes a service list and returns how surprising its changes are.
    pub fn update_services(&mut self, services: &[Arc<Service>], now: Instant) -> Surprise {
        let is_first_list = self.known.is_empty();
        let present: HashSet<&ServiceId> = services.iter().map(|s| &s.id).collect();
        let before = self.known.len();
        self.known.retain(|id, _| present.contains(id));
        let mut surprise = if self.known.len() == before { Surprise::NONE } else { Surprise::FULL };
        for service in services {
            let snapshot = ServiceSnapshot::from_service(service);
            let Some(known) = self.known.get_mut(&service.id) else {
                let mut known = TrackedService { snapshot, ..TrackedService::default() };
                if !is_first_list {
                    known.record_external_change(now);
                    surprise = Surprise::FULL;
                }
                self.known.insert(service.id.clone(), known);
                continue;
            };
            let before = std::mem::replace(&mut known.snapshot, snapshot);
            if before.version != service.version {
                known.last_external_change = Some(now);
            }
            // Listing a large service takes seconds, so it keeps its regular interval.
            known.has_new_count |= before.running != known.snapshot.running && !known.is_large();
            if before != known.snapshot {
                surprise = surprise.max(known.record_change(now));
            }
        }
        surprise
    }

    /// Compares fresh counts for all services with their last fetched tasks.
    ///
    /// A mismatch means that the tasks have changed, even if the counts have not. Each mismatch
    /// counts as a change only once, because it may persist indefinitely.
    pub fn check_counts(&mut self, now: Instant) -> Surprise {
        let mut surprise = Surprise::NONE;
        for known in self.known.values_mut() {
            let is_miscounted = known.has_count_mismatch();
            let had_count_mismatch =
                std::mem::replace(&mut known.had_count_mismatch, is_miscounted);
            if is_miscounted && !had_count_mismatch {
                surprise = surprise.max(known.record_change(now));
            }
        }
        surprise
    }

    /// Returns true if the service list has shown a count that the fetched tasks don't have yet.
    pub fn has_outdated_tasks(&self) -> bool {
        self.known.values().any(TrackedService::is_behind)
    }

    /// Returns the services that have starting tasks on their first fetch. The event that caused
    /// those tasks was emitted before skep connected.
    pub fn starting_on_first_fetch(&self, summary: &TaskListSummary) -> Vec<ServiceId> {
        let is_new = |id: &ServiceId| self.known.get(id).is_some_and(|k| k.fetched_at.is_none());
        let starting = summary.counts.iter().filter(|(_, l)| l.has_fresh_start());
        starting.map(|(id, _)| id).filter(|id| is_new(id)).cloned().collect()
    }

    /// Processes a task list and returns how surprising its changes are. `is_sweep` is true if the
    /// list covers all services.
    pub fn update_tasks(
        &mut self,
        summary: TaskListSummary,
        is_sweep: bool,
        now: Instant,
    ) -> Surprise {
        let mut surprise = Surprise::NONE;
        let task_counts = |id: &ServiceId| summary.counts.get(id).copied().unwrap_or_default();
        let has_new_failure = summary.counts.iter().any(|(id, counts)| {
            let before = self.known.get(id).and_then(|known| known.task_counts);
            counts.is_crash_looping() || counts.failed > before.map_or(0, |before| before.failed)
        });
        if has_new_failure {
            self.last_failure = Some(now);
        }
        if is_sweep {
            self.known.iter_mut().for_each(|(id, known)| known.record_fetch(task_counts(id), now));
        }
        for (id, fingerprint) in &summary.fingerprints {
            let Some(known) = self.known.get_mut(id) else { continue };
            if known.fingerprint.replace(*fingerprint).is_some_and(|before| before != *fingerprint)
            {
                surprise = surprise.max(known.record_change(now));
            }
            known.record_fetch(task_counts(id), now);
        }
        for (id, node) in summary.stopping {
            if let Some(known) = self.known.get_mut(&id) {
                known.stopping.push(node);
            }
        }
        surprise
    }

    /// Returns true if `services` appears to come from another Swarm, because it contains none of
    /// the known services.
    pub fn are_foreign_services(&self, services: &[Arc<Service>]) -> bool {
        self.known.len() >= MIN_SERVICES_TO_DETECT_SWITCH
            && !services.is_empty()
            && services.iter().all(|service| !self.known.contains_key(&service.id))
    }

    /// Returns true if `service` is in the latest service list.
    pub fn contains(&self, service: &ServiceId) -> bool {
        self.known.contains_key(service)
    }

    /// Records which nodes are down.
    pub fn update_nodes(&mut self, nodes: &[Node]) {
        self.down_nodes =
            nodes.iter().filter(|node| !node.is_up()).map(|node| node.id.clone()).collect();
    }

    /// Marks a service as changed after an event that names it.
    pub fn mark_changed(&mut self, id: &ServiceId, now: Instant) {
        if let Some(known) = self.known.get_mut(id) {
            known.record_external_change(now);
        }
    }

    /// Records that a task of the service has exited, so that its replacement is followed. Returns
    /// how surprising the exit is.
    pub fn record_exit(&mut self, id: &ServiceId, now: Instant) -> Surprise {
        self.known.get_mut(id).map_or(Surprise::NONE, |known| known.record_change(now))
    }

    /// Returns true if no service is hot, whether on screen or not.
    pub fn is_quiet(&self, now: Instant) -> bool {
        !self.known.values().any(|known| known.is_hot(&self.down_nodes, now))
    }

    /// Returns true if a task of any service has failed recently.
    pub fn has_recent_failure(&self, now: Instant) -> bool {
        self.last_failure.is_some_and(|at| now.duration_since(at) < RECENT_FAILURE_WINDOW)
    }

    /// Marks all services as changed after a node event, since any of them may have lost a task.
    pub fn mark_all_changed(&mut self, now: Instant) {
        self.known.values_mut().for_each(|known| known.record_external_change(now));
    }

    /// Returns the visible services that still exist. While the user is idle, returns only those
    /// that are due.
    pub fn in_view(&self, now: Instant) -> Vec<ServiceId> {
        let is_due = |id: &&ServiceId| {
            self.known.get(*id).is_some_and(|k| self.is_user_active || k.is_due(false, now))
        };
        self.polled.iter().filter(is_due).take(MAX_SERVICES_PER_REQUEST).cloned().collect()
    }

    /// Returns true if the service has so many tasks that listing them is slow.
    pub fn is_large(&self, id: &ServiceId) -> bool {
        self.known.get(id).is_some_and(TrackedService::is_large)
    }

    /// Returns the off-screen hot services if there are few enough to add to the request for the
    /// visible services.
    pub fn mergeable_hot(&self, now: Instant) -> Option<Vec<ServiceId>> {
        let hot = self.all_hot(now);
        (hot.len() <= MAX_MERGED_SERVICES).then(|| hot.into_iter().cloned().collect())
    }

    fn all_hot(&self, now: Instant) -> Vec<&ServiceId> {
        let is_hot = |id: &ServiceId, k: &TrackedService| {
            k.is_hot(&self.down_nodes, now)
                && k.is_due(self.is_user_active, now)
                && !self.polled.contains(id)
        };
        self.known.iter().filter(|(id, k)| is_hot(id, k)).map(|(id, _)| id).collect()
    }

    /// Returns the next batch of off-screen hot services, in round-robin order.
    pub fn hot(&mut self, now: Instant) -> Vec<ServiceId> {
        let mut hot = self.all_hot(now);
        if hot.len() <= MAX_SERVICES_PER_REQUEST {
            return hot.into_iter().cloned().collect();
        }
        hot.shared_sort();
        let start = self.batch_offset % hot.len();
        let batch = hot
            .iter()
            .cycle()
            .skip(start)
            .take(MAX_SERVICES_PER_REQUEST)
            .map(|id| (*id).clone())
            .collect();
        self.batch_offset = start + MAX_SERVICES_PER_REQUEST;
        batch
    }
}

#[cfg(test)]
mod tests;
