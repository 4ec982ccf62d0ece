//! Selects the services whose tasks need to be read now.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use super::lists::{ListedTasks, Streamed};
use crate::cluster::{Node, NodeId, Service, ServiceId};

/// Time for which a service stays hot after a change.
const HOT: Duration = Duration::from_secs(15);
/// Hot services a request may name; more are taken in turns.
const BATCH: usize = 60;
/// A Swarm of fewer services may get new ones for all of them between two lists.
const SEVERAL: usize = 3;
/// At most this many are read together with the services in view.
const FEW: usize = 8;

/// Listing the tasks of a service with more of them than this takes a manager seconds.
const LARGE: u64 = 1_000;

/// A service that someone changed is expected to move for this long.
const PROMPTED: Duration = Duration::from_secs(15);
/// Least time between two reads of a service that has not moved lately, or moves all the time by itself.
const TURN: Duration = Duration::from_secs(5);
/// The same while nobody is at the keys. A manager keeps the failures of a fast loop for some 25 s.
const SLOW_TURN: Duration = Duration::from_secs(9);
/// Counts and task lists show the same move one after the other.
const ONE_MOVE: Duration = Duration::from_secs(5);
/// A move this long after the last one is a surprise again.
const RESTLESS: Duration = Duration::from_secs(60);
/// After this many moves by itself the next one is no surprise.
const MOVES: u32 = 3;

/// Degree of surprise, from none to full. A change that a service makes again and again by itself, such
/// as a crash loop, surprises less each time: otherwise skep would ask for ever as much as it does for a
/// while after an event.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(in crate::session) struct Surprise(pub f64);

impl Surprise {
    pub const NONE: Self = Self(0.0);
    pub const FULL: Self = Self(1.0);

    fn or(self, other: Self) -> Self {
        if other > self { other } else { self }
    }
}

/// Fingerprint of each service in the last list.
#[derive(Debug, Default)]
pub(in crate::session) struct HotServices {
    known: HashMap<ServiceId, KnownService>,
    watched: Vec<ServiceId>,
    turn: usize,
    /// Somebody pressed a key a moment ago.
    pub is_attended: bool,
    /// Nodes that are down: their tasks stay as they were last heard of.
    down: HashSet<NodeId>,
}

/// A service as the last list of services has it.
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
    /// Its tasks were not read since then: that may take longer than it is hot otherwise.
    is_unread: bool,
    /// When they were last read.
    read: Option<Instant>,
    /// When someone last changed it.
    prompted: Option<Instant>,
    /// Fingerprint of its tasks when they were last read.
    print: Option<u64>,
    /// Its tasks when they were last read.
    listed: Option<ListedTasks>,
    /// They have contradicted its counts ever since all services were last counted.
    was_miscounted: bool,
    /// Nodes with tasks of it that were told to stop, and had not when they were last read. Nothing but their list
    /// tells when they have: that may take as long as their stop grace period.
    stopping: Vec<NodeId>,
    /// Number of its recent moves by itself, and the start of the last one.
    moves: (u32, Option<Instant>),
}

impl KnownService {
    /// Notes that its tasks were read.
    fn was_read(&mut self, listed: ListedTasks, now: Instant) {
        if self.read.is_none() && listed.keeps_failing() {
            // It did so before skep came.
            self.moves = (MOVES + 1, Some(now));
        }
        (self.is_unread, self.read, self.listed) = (false, Some(now), Some(listed));
        self.was_miscounted &= self.is_miscounted();
        self.stopping.clear();
    }

    /// Whether the engine counts other running tasks than were listed: one of the two is outdated. A task that is
    /// replaced between two counts changes neither.
    fn is_miscounted(&self) -> bool {
        self.listed.is_some_and(|listed| listed.running != self.figures.running)
    }

    /// Whether to read its tasks at the next occasion. While something else happens there are many: what waits, or
    /// fails over and over, has its turn only now and then.
    fn is_due(&self, is_attended: bool, now: Instant) -> bool {
        let recent = |at: Option<Instant>, within| at.is_some_and(|at| now - at < within);
        let is_restless = self.moves.0 > MOVES && !recent(self.prompted, PROMPTED);
        let has_moved = self.is_unread || recent(self.changed, HOT) || self.figures.updating;
        let is_awaited = !is_restless && (self.is_miscounted() || !self.stopping.is_empty());
        let turn = if is_attended || is_awaited { TURN } else { SLOW_TURN };
        has_moved && !is_restless || !recent(self.read, turn)
    }

    /// Notes that someone changed it, or its nodes.
    fn touched(&mut self, now: Instant) {
        (self.changed, self.prompted, self.is_unread) = (Some(now), Some(now), true);
    }

    /// Notes that it changed.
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
    /// Services that the UI shows or follows.
    pub fn watch(&mut self, services: Vec<ServiceId>) {
        self.watched = services;
    }

    /// Takes a service list in: how much of a surprise what is new in it is.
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

    /// Notes that the last list had fresh counts of all services. Where those contradict the tasks as they were read,
    /// the tasks have moved since, though no count did. Once for each contradiction: one may last for ever.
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

    /// The services whose tasks are read for the first time, and are starting anew just now: the event that told
    /// why came before skep listened.
    pub fn found_starting(&self, read: &Streamed) -> Vec<ServiceId> {
        let is_new = |id: &ServiceId| self.known.get(id).is_some_and(|k| k.read.is_none());
        let starting = read.listed.iter().filter(|(_, l)| l.starts_anew());
        starting.map(|(id, _)| id).filter(|id| is_new(id)).cloned().collect()
    }

    /// Takes in a list of tasks, of all services or of some: how much of a surprise it is.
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

    /// Whether these are the services of another Swarm: several were known, and none of them is there.
    pub fn are_others(&self, services: &[Arc<Service>]) -> bool {
        self.known.len() >= SEVERAL
            && !services.is_empty()
            && services.iter().all(|service| !self.known.contains_key(&service.id))
    }

    /// Whether it is in the last list.
    pub fn knows(&self, service: &ServiceId) -> bool {
        self.known.contains_key(service)
    }

    /// Takes a list of nodes in.
    pub fn take_nodes(&mut self, nodes: &[Node]) {
        self.down = nodes.iter().filter(|node| !node.is_up()).map(|node| node.id.clone()).collect();
    }

    /// An event named this service.
    pub fn touch(&mut self, id: &ServiceId, now: Instant) {
        if let Some(known) = self.known.get_mut(id) {
            known.touched(now);
        }
    }

    /// A node changed: any service may have lost a task.
    pub fn touch_all(&mut self, now: Instant) {
        self.known.values_mut().for_each(|known| known.touched(now));
    }

    /// The services on the screen that exist; while nobody is at the keys, those that are due.
    pub fn in_view(&self, now: Instant) -> Vec<ServiceId> {
        let is_due = |id: &&ServiceId| {
            self.known.get(*id).is_some_and(|k| self.is_attended || k.is_due(false, now))
        };
        self.watched.iter().filter(is_due).take(BATCH).cloned().collect()
    }

    /// Whether its tasks take a manager long to list.
    pub fn is_large(&self, id: &ServiceId) -> bool {
        self.known
            .get(id)
            .is_some_and(|known| known.figures.running.max(known.figures.desired) > LARGE)
    }

    /// The others that are unsettled or just changed, if they are so few that they can be asked for with
    /// those in view.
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

    /// The same, at most a batch, in turns.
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
