//! Selects the "hot" services, whose tasks are likely to have changed and need to be polled.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use super::lists::{ListedTasks, Streamed};
use crate::cluster::{Node, NodeId, Service, ServiceId};

/// How long a service stays hot after a change.
const HOT: Duration = Duration::from_secs(15);
/// The maximum number of services per request. Larger sets are polled round-robin.
const BATCH: usize = 60;
/// The minimum number of known services needed to detect a switch to another Swarm. With fewer,
/// all of them could plausibly be replaced between two polls.
const SEVERAL: usize = 3;
/// The maximum number of hot services to add to the request for the visible services.
const FEW: usize = 8;

/// Above this number of tasks, a manager takes seconds to list the tasks of a service.
const LARGE: u64 = 1_000;

/// How long a service's tasks are expected to keep changing after an external change.
const PROMPTED: Duration = Duration::from_secs(15);
/// The minimum polling interval for a service that has not changed recently or is flapping.
const TURN: Duration = Duration::from_secs(5);
/// Replaces [`TURN`] while the user is idle. A manager retains the failed tasks of a fast crash
/// loop for about 25 s.
const SLOW_TURN: Duration = Duration::from_secs(9);
/// Changes within this window count as one, because a change appears in both the counts and the
/// task list, at different times.
const ONE_MOVE: Duration = Duration::from_secs(5);
/// A service stops counting as flapping after this long without a change.
const RESTLESS: Duration = Duration::from_secs(60);
/// The number of spontaneous changes after which a service counts as flapping.
const MOVES: u32 = 3;

/// How unexpected a change is, from 0 to 1.
///
/// A change that recurs on its own, such as a crash loop, is less surprising each time. Otherwise
/// it would keep skep polling at the fastest rate indefinitely.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(in crate::session) struct Surprise(pub f64);

impl Surprise {
    pub const NONE: Self = Self(0.0);
    pub const FULL: Self = Self(1.0);

    fn or(self, other: Self) -> Self {
        if other > self { other } else { self }
    }
}

/// Tracks the state of each service to decide whose tasks to poll.
#[derive(Debug, Default)]
pub(in crate::session) struct HotServices {
    known: HashMap<ServiceId, KnownService>,
    watched: Vec<ServiceId>,
    turn: usize,
    /// Whether the user pressed a key recently.
    pub is_attended: bool,
    /// Nodes that are down. Their tasks remain in the last reported state.
    down: HashSet<NodeId>,
}

/// The version and task counts of a service in the latest service list.
#[derive(Debug, Default, PartialEq, Eq)]
struct ServiceFigures {
    version: u64,
    running: u64,
    desired: u64,
    completed: u64,
    settled: bool,
    updating: bool,
}

impl ServiceFigures {
    fn of(service: &Service) -> Self {
        let counts = service.counts.unwrap_or_default();
        let settled =
            counts.running == counts.desired || service.mode.is_job() && counts.running == 0;
        let updating = service.is_updating();
        Self {
            version: service.version,
            running: counts.running,
            desired: counts.desired,
            completed: counts.completed,
            settled: settled && !updating,
            updating,
        }
    }
}

#[derive(Debug, Default)]
struct KnownService {
    figures: ServiceFigures,
    changed: Option<Instant>,
    /// Whether the tasks have not been fetched since the last change. This keeps the service hot
    /// even if the fetch is delayed beyond [`HOT`].
    is_unread: bool,
    /// When the tasks were last fetched.
    read: Option<Instant>,
    /// The time of the last external change.
    prompted: Option<Instant>,
    /// The fingerprint of the last fetched task list.
    print: Option<u64>,
    /// The counts from the last fetched task list.
    listed: Option<ListedTasks>,
    /// Whether the task list has disagreed with the engine's counts ever since the last pulse.
    was_miscounted: bool,
    /// The nodes on which tasks were still shutting down at the last fetch. Only the task list
    /// shows when they have stopped, which can take the whole stop grace period.
    stopping: Vec<NodeId>,
    /// The number of recent spontaneous changes, and when the last one started.
    moves: (u32, Option<Instant>),
}

impl KnownService {
    /// Records that the service's tasks were fetched.
    fn was_read(&mut self, listed: ListedTasks, now: Instant) {
        if self.read.is_none() && listed.keeps_failing() {
            // The service was already crash-looping before skep started.
            self.moves = (MOVES + 1, Some(now));
        }
        (self.is_unread, self.read, self.listed) = (false, Some(now), Some(listed));
        self.was_miscounted &= self.is_miscounted();
        self.stopping.clear();
    }

    /// Returns true if the engine's running count disagrees with the task list, so that one of them
    /// is stale. A task that is replaced between two polls leaves the count unchanged.
    fn is_miscounted(&self) -> bool {
        self.listed.is_some_and(|listed| listed.running != self.figures.running)
    }

    /// Returns true if the tasks should be included in the next request. Requests are frequent
    /// while the cluster is active, so pending and crash-looping services are only included
    /// periodically.
    fn is_due(&self, is_attended: bool, now: Instant) -> bool {
        let recent = |at: Option<Instant>, within| at.is_some_and(|at| now - at < within);
        let is_restless = self.moves.0 > MOVES && !recent(self.prompted, PROMPTED);
        let has_moved = self.is_unread || recent(self.changed, HOT) || self.figures.updating;
        let is_awaited = !is_restless && (self.is_miscounted() || !self.stopping.is_empty());
        let turn = if is_attended || is_awaited { TURN } else { SLOW_TURN };
        has_moved && !is_restless || !recent(self.read, turn)
    }

    /// Records an external change to the service or to a node.
    fn touched(&mut self, now: Instant) {
        (self.changed, self.prompted, self.is_unread) = (Some(now), Some(now), true);
    }

    /// Records an observed change and returns how surprising it is.
    fn moved(&mut self, now: Instant) -> Surprise {
        (self.changed, self.is_unread) = (Some(now), true);
        let recent = |at: Option<Instant>, within| at.is_some_and(|at| now - at < within);
        if self.figures.updating || recent(self.prompted, PROMPTED) {
            self.moves = (0, None);
            return Surprise::FULL;
        }
        if !recent(self.moves.1, ONE_MOVE) {
            let before = if recent(self.moves.1, RESTLESS) { self.moves.0 } else { 0 };
            self.moves = (before + 1, Some(now));
        }
        let before = (self.moves.0 - 1).min(MOVES);
        Surprise(1.0 - f64::from(before) / f64::from(MOVES))
    }
}

impl HotServices {
    /// Sets the services that the UI is showing or tracking.
    pub fn watch(&mut self, services: Vec<ServiceId>) {
        self.watched = services;
    }

    /// Processes a service list and returns how surprising its changes are.
    pub fn take(&mut self, services: &[Arc<Service>], now: Instant) -> Surprise {
        let first = self.known.is_empty();
        let present: HashSet<&ServiceId> = services.iter().map(|s| &s.id).collect();
        let before = self.known.len();
        self.known.retain(|id, _| present.contains(id));
        let mut surprise = if self.known.len() == before { Surprise::NONE } else { Surprise::FULL };
        for service in services {
            let figures = ServiceFigures::of(service);
            let Some(known) = self.known.get_mut(&service.id) else {
                let mut known = KnownService { figures, ..KnownService::default() };
                if !first {
                    known.touched(now);
                    surprise = Surprise::FULL;
                }
                self.known.insert(service.id.clone(), known);
                continue;
            };
            let before = std::mem::replace(&mut known.figures, figures);
            if before.version != service.version {
                known.prompted = Some(now);
            }
            if before != known.figures {
                surprise = surprise.or(known.moved(now));
            }
        }
        surprise
    }

    /// Compares fresh counts for all services with their last fetched tasks.
    ///
    /// A mismatch means that the tasks have changed, even if the counts have not. Each mismatch
    /// counts as a change only once, because it may persist indefinitely.
    pub fn recounted(&mut self, now: Instant) -> Surprise {
        let mut surprise = Surprise::NONE;
        for known in self.known.values_mut() {
            let is_miscounted = known.is_miscounted();
            let was_miscounted = std::mem::replace(&mut known.was_miscounted, is_miscounted);
            if is_miscounted && !was_miscounted {
                surprise = surprise.or(known.moved(now));
            }
        }
        surprise
    }

    /// Returns the services that have starting tasks on their first fetch. The event that caused
    /// those tasks was emitted before skep connected.
    pub fn found_starting(&self, read: &Streamed) -> Vec<ServiceId> {
        let is_new = |id: &ServiceId| self.known.get(id).is_some_and(|k| k.read.is_none());
        let starting = read.listed.iter().filter(|(_, l)| l.starts_anew());
        starting.map(|(id, _)| id).filter(|id| is_new(id)).cloned().collect()
    }

    /// Processes a task list and returns how surprising its changes are. `is_whole` is true if the
    /// list covers all services.
    pub fn told(&mut self, read: Streamed, is_whole: bool, now: Instant) -> Surprise {
        let mut surprise = Surprise::NONE;
        let listed = |id: &ServiceId| read.listed.get(id).copied().unwrap_or_default();
        if is_whole {
            self.known.iter_mut().for_each(|(id, known)| known.was_read(listed(id), now));
        }
        for (id, print) in &read.prints {
            let Some(known) = self.known.get_mut(id) else { continue };
            if known.print.replace(*print).is_some_and(|before| before != *print) {
                surprise = surprise.or(known.moved(now));
            }
            known.was_read(listed(id), now);
        }
        for (id, node) in read.stopping {
            if let Some(known) = self.known.get_mut(&id) {
                known.stopping.push(node);
            }
        }
        surprise
    }

    /// Returns true if `services` appears to come from another Swarm, because it contains none of
    /// the known services.
    pub fn are_others(&self, services: &[Arc<Service>]) -> bool {
        self.known.len() >= SEVERAL
            && !services.is_empty()
            && services.iter().all(|service| !self.known.contains_key(&service.id))
    }

    /// Returns true if `service` is in the latest service list.
    pub fn knows(&self, service: &ServiceId) -> bool {
        self.known.contains_key(service)
    }

    /// Records which nodes are down.
    pub fn take_nodes(&mut self, nodes: &[Node]) {
        self.down = nodes.iter().filter(|node| !node.is_up()).map(|node| node.id.clone()).collect();
    }

    /// Marks a service as changed after an event that names it.
    pub fn touch(&mut self, id: &ServiceId, now: Instant) {
        if let Some(known) = self.known.get_mut(id) {
            known.touched(now);
        }
    }

    /// Marks all services as changed after a node event, since any of them may have lost a task.
    pub fn touch_all(&mut self, now: Instant) {
        self.known.values_mut().for_each(|known| known.touched(now));
    }

    /// Returns the visible services that still exist. While the user is idle, returns only those
    /// that are due.
    pub fn in_view(&self, now: Instant) -> Vec<ServiceId> {
        let is_due = |id: &&ServiceId| {
            self.known.get(*id).is_some_and(|k| self.is_attended || k.is_due(false, now))
        };
        self.watched.iter().filter(is_due).take(BATCH).cloned().collect()
    }

    /// Returns true if the service has so many tasks that listing them is slow.
    pub fn is_large(&self, id: &ServiceId) -> bool {
        self.known
            .get(id)
            .is_some_and(|known| known.figures.running.max(known.figures.desired) > LARGE)
    }

    /// Returns the off-screen hot services if there are few enough to add to the request for the
    /// visible services.
    pub fn few_hot(&self, now: Instant) -> Option<Vec<ServiceId>> {
        let hot = self.all_hot(now);
        (hot.len() <= FEW).then(|| hot.into_iter().cloned().collect())
    }

    fn all_hot(&self, now: Instant) -> Vec<&ServiceId> {
        let is_hot = |id: &ServiceId, k: &KnownService| {
            let recent = k.changed.is_some_and(|at| now.duration_since(at) < HOT);
            let stops = k.stopping.iter().any(|node| !self.down.contains(node));
            let fails = k.listed.is_some_and(ListedTasks::keeps_failing);
            (recent || k.is_unread || !k.figures.settled || stops || fails || k.is_miscounted())
                && k.is_due(self.is_attended, now)
                && !self.watched.contains(id)
        };
        self.known.iter().filter(|(id, k)| is_hot(id, k)).map(|(id, _)| id).collect()
    }

    /// Returns the next batch of off-screen hot services, in round-robin order.
    pub fn hot(&mut self, now: Instant) -> Vec<ServiceId> {
        let mut hot = self.all_hot(now);
        if hot.len() <= BATCH {
            return hot.into_iter().cloned().collect();
        }
        hot.sort();
        let begin = self.turn % hot.len();
        let batch = hot.iter().cycle().skip(begin).take(BATCH).map(|id| (*id).clone()).collect();
        self.turn = begin + BATCH;
        batch
    }
}

#[cfg(test)]
mod tests;
