//! Tracks the configured managers of one cluster and the connection state of each.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use skep_base::sort::SharedSort;
use skep_engine::{Engine, EngineError, Probe, connect::Connector};

use crate::protocol::{ManagerStatus, Reachability};

/// The number of round-trip times to store per manager.
const ROUND_TRIP_SAMPLES: usize = 3;
/// The minimum round-trip improvement that justifies switching managers. The other manager must
/// also be more than three times as fast.
const MIN_ROUND_TRIP_GAIN: Duration = Duration::from_millis(30);
/// How long a manager is deprioritized after its lists could not be read.
const AVOID_DURATION: Duration = Duration::from_secs(900);

/// The reason that none of a session's managers is usable.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum ConnectFailure {
    #[error("there is no manager to try")]
    NoManagers,
    #[error(
        "the Swarm has no leader; {responding} of {tried} configured managers {}",
        if *.responding == 1 { "responds" } else { "respond" }
    )]
    Leaderless { responding: usize, tried: usize },
    #[error(transparent)]
    OnlyManager(EngineError),
    /// `error` is the most informative of the errors.
    #[error("none of {tried} managers can be used; {error}")]
    AllManagers { tried: usize, error: EngineError },
}

/// A configured manager and its connection state.
#[derive(Debug)]
pub(crate) struct KnownManager {
    /// The API client. Clones share its connection pool.
    pub engine: Engine,
    node: Option<Arc<str>>,
    status: Reachability,
    round_trips: VecDeque<Duration>,
    /// When the manager last returned lists that could not be read.
    unreadable_at: Option<Instant>,
    /// Whether the manager was handed to another session because it belongs to another Swarm.
    detached: bool,
}

impl KnownManager {
    fn new(connector: Connector) -> Self {
        Self {
            engine: Engine::new(connector),
            node: None,
            status: Reachability::Untried,
            round_trips: VecDeque::new(),
            unreadable_at: None,
            detached: false,
        }
    }

    fn is_avoided(&self) -> bool {
        self.unreadable_at.is_some_and(|failed_at| failed_at.elapsed() < AVOID_DURATION)
    }

    fn round_trip(&self) -> Option<Duration> {
        let mut sorted: Vec<_> = self.round_trips.iter().copied().collect();
        sorted.shared_sort();
        (sorted.len() == ROUND_TRIP_SAMPLES).then(|| sorted[ROUND_TRIP_SAMPLES / 2])
    }
}

/// All managers of one cluster.
#[derive(Debug)]
pub(crate) struct Managers {
    managers: Vec<KnownManager>,
    in_use: Option<usize>,
    last_reported: Vec<ManagerStatus>,
}

impl Managers {
    /// Creates the list with every manager marked as untried.
    pub fn new(connectors: Vec<Connector>) -> Self {
        let managers = connectors.into_iter().map(KnownManager::new).collect();
        Self { managers, in_use: None, last_reported: Vec::new() }
    }

    /// Returns the number of managers, excluding those handed to another session.
    pub fn len(&self) -> usize {
        self.managers.iter().filter(|m| !m.detached).count()
    }

    /// Detaches a manager so that another session can use it. Its index is not reused.
    pub fn detach(&mut self, index: usize) -> Option<KnownManager> {
        let manager = self.managers.get_mut(index).filter(|m| !m.detached)?;
        manager.detached = true;
        Some(KnownManager {
            engine: manager.engine.clone(),
            node: manager.node.clone(),
            status: Reachability::Untried,
            round_trips: VecDeque::new(),
            unreadable_at: None,
            detached: false,
        })
    }

    /// Removes and returns all managers so that another session can use them.
    pub fn take_all(&mut self) -> Vec<KnownManager> {
        std::mem::take(&mut self.managers)
    }

    /// Adds managers from another session, preserving their state.
    pub fn join(&mut self, managers: Vec<KnownManager>) {
        for mut manager in managers {
            let endpoint = manager.engine.endpoint();
            let known = self.managers.iter().position(|m| m.engine.endpoint() == endpoint);
            if let Some(index) = known {
                self.managers[index].detached = false;
            } else if !manager.detached {
                if let Reachability::InUse { round_trip } = manager.status {
                    manager.status = Reachability::Ready { round_trip };
                }
                self.managers.push(manager);
            }
        }
    }

    /// Returns the index and client of every attached manager except `except`.
    pub fn candidates(&self, except: Option<usize>) -> Vec<(usize, Engine)> {
        let all = self.managers.iter().enumerate();
        let usable = all.filter(|(index, m)| Some(*index) != except && !m.detached);
        usable.map(|(index, m)| (index, m.engine.clone())).collect()
    }

    /// Temporarily deprioritizes a manager that passes the probe but whose lists can't be read.
    pub fn avoid(&mut self, index: usize) {
        if let Some(manager) = self.managers.get_mut(index) {
            manager.unreadable_at = Some(Instant::now());
        }
    }

    /// Returns the managers to use only as a last resort, with the most recent failure last.
    pub fn avoided(&self) -> Vec<usize> {
        let mut all: Vec<usize> =
            (0..self.managers.len()).filter(|index| self.managers[*index].is_avoided()).collect();
        all.shared_sort_by_key(|index| self.managers[*index].unreadable_at);
        all
    }

    /// Returns the endpoint of a manager, or an empty string if the index is invalid.
    pub fn endpoint(&self, index: usize) -> String {
        self.managers.get(index).map_or(String::new(), |m| m.engine.endpoint().to_string())
    }

    /// Records a successful probe of a manager.
    pub fn record_probe(&mut self, index: usize, engine: Engine, probe: &Probe) {
        let in_use = self.in_use == Some(index);
        let Some(manager) = self.managers.get_mut(index) else { return };
        let round_trip = probe.round_trip;
        manager.engine = engine;
        manager.node = Some(probe.info.manager_id.clone());
        manager.round_trips.truncate(ROUND_TRIP_SAMPLES - 1);
        manager.round_trips.push_front(round_trip);
        manager.status = if in_use {
            Reachability::InUse { round_trip }
        } else {
            Reachability::Ready { round_trip }
        };
    }

    /// Marks a manager as unusable, with the reason.
    pub fn mark_failed(&mut self, index: usize, reason: String) {
        if let Some(manager) = self.managers.get_mut(index) {
            manager.status = Reachability::Unreachable { reason };
            manager.round_trips.clear();
        }
    }

    /// Marks a manager as unusable because of `error`, which may show that it is locked
    /// or a worker.
    pub fn record_error(&mut self, index: usize, error: &EngineError) {
        self.mark_failed(index, error.to_string());
        let status = match error {
            EngineError::Worker { .. } => Reachability::Worker { reason: error.to_string() },
            EngineError::Locked { .. } => Reachability::Locked { reason: error.to_string() },
            _ => return,
        };
        if let Some(manager) = self.managers.get_mut(index) {
            manager.status = status;
        }
    }

    /// Sets or clears the current manager.
    pub fn set_current(&mut self, index: Option<usize>) {
        if let Some(old) = self.in_use.and_then(|old| self.managers.get_mut(old))
            && let Reachability::InUse { round_trip } = old.status
        {
            old.status = Reachability::Ready { round_trip };
        }
        self.in_use = index;
        if let Some(new) = index.and_then(|index| self.managers.get_mut(index)) {
            let round_trip = new.round_trips.front().copied().unwrap_or_default();
            new.status = Reachability::InUse { round_trip };
        }
    }

    /// Returns the managers that have been consistently much faster than the current one.
    pub fn faster(&self) -> Vec<(usize, Engine)> {
        let current = self.in_use.and_then(|index| self.managers[index].round_trip());
        let is_faster = |m: &KnownManager| {
            let both = m.round_trip().zip(current);
            matches!(m.status, Reachability::Ready { .. })
                && !m.is_avoided()
                && both.is_some_and(|(t, current)| {
                    t * 3 < current && t + MIN_ROUND_TRIP_GAIN < current
                })
        };
        let mut others = self.candidates(self.in_use);
        others.retain(|(index, _)| is_faster(&self.managers[*index]));
        others
    }

    /// Returns the status of each manager for the UI, if any has changed since the last call.
    pub fn take_update(&mut self) -> Option<Vec<ManagerStatus>> {
        let statuses: Vec<_> = self
            .managers
            .iter()
            .filter(|m| !m.detached)
            .map(|m| ManagerStatus {
                endpoint: m.engine.endpoint().to_string(),
                transport: m.engine.transport(),
                node: m.node.clone(),
                reachability: m.status.clone(),
            })
            .collect();
        (statuses != self.last_reported).then(|| {
            self.last_reported.clone_from(&statuses);
            statuses
        })
    }

    /// Summarizes why no manager is usable, given the error of each one.
    pub fn failure_summary(&self, errors: &[(usize, EngineError)]) -> ConnectFailure {
        let tried = errors.len();
        // A manager that reports a missing leader is more informative than one that is unreachable.
        let responding = errors.iter().filter(|(_, e)| e.is_leaderless()).count();
        if responding > 0 {
            return ConnectFailure::Leaderless { responding, tried };
        }
        // Prefer the current manager's error. It failed first, so it is the most informative.
        let first = errors.iter().find(|(index, _)| Some(*index) == self.in_use).or(errors.first());
        match first.map(|(_, error)| error.clone()) {
            None => ConnectFailure::NoManagers,
            Some(error) if tried == 1 => ConnectFailure::OnlyManager(error),
            Some(error) => ConnectFailure::AllManagers { tried, error },
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_cluster::ClusterInfo;
    use skep_engine::connect::Endpoint;

    use super::*;

    fn managers(count: u8) -> Managers {
        let endpoint = |n| Endpoint::parse(&format!("tcp://10.0.0.{n}:2375"), None);
        let connector = |n| Connector::new(endpoint(n).expect("an endpoint"));
        Managers::new((1..=count).map(connector).collect())
    }

    fn probe_in_millis(managers: &mut Managers, index: usize, millis: u64) {
        let (_, engine) = managers.candidates(None)[index].clone();
        let info =
            ClusterInfo { manager_id: format!("node{index}").into(), ..ClusterInfo::default() };
        let round_trip = Duration::from_millis(millis);
        managers.record_probe(
            index,
            engine,
            &Probe { info, info_error: None, skew: 0, round_trip },
        );
    }

    fn statuses(managers: &mut Managers) -> Vec<Reachability> {
        managers
            .take_update()
            .expect("the status changed")
            .into_iter()
            .map(|status| status.reachability)
            .collect()
    }

    fn timeout(index: usize) -> (usize, EngineError) {
        let endpoint = format!("tcp://m{index}");
        let request = "GET /info".to_owned();
        (index, EngineError::Timeout { endpoint, request, after: Duration::from_secs(4) })
    }

    #[test]
    fn manager_counts_as_faster_only_if_consistently_much_faster() {
        let has_faster = |ours: [u64; 3], theirs: &[u64]| {
            let mut managers = managers(2);
            managers.set_current(Some(0));
            ours.iter().for_each(|millis| probe_in_millis(&mut managers, 0, *millis));
            theirs.iter().for_each(|millis| probe_in_millis(&mut managers, 1, *millis));
            !managers.faster().is_empty()
        };
        assert!(has_faster([100, 100, 100], &[10, 10, 10]));
        assert!(!has_faster([100, 100, 100], &[10, 10]), "two samples are not enough");
        assert!(!has_faster([100, 100, 100], &[40, 40, 40]), "not three times as fast");
        assert!(!has_faster([30, 30, 30], &[1, 1, 1]), "too little to gain");
        assert!(!has_faster([10, 10, 900], &[1, 1, 1]), "one slow response is ignored");
        assert!(has_faster([100, 100, 100], &[900, 10, 10, 10]), "old samples are ignored");
        assert!(!has_faster([1, 1, 1], &[1, 1, 1]));

        let mut pool = managers(2);
        pool.set_current(Some(0));
        for _ in 0..ROUND_TRIP_SAMPLES {
            probe_in_millis(&mut pool, 0, 100);
            probe_in_millis(&mut pool, 1, 10);
        }
        assert!(!pool.faster().is_empty());
        pool.mark_failed(1, "gone".into());
        assert!(pool.faster().is_empty(), "a failed manager is excluded");
        probe_in_millis(&mut pool, 1, 10);
        assert!(pool.faster().is_empty(), "samples from before the failure are discarded");
        pool.set_current(None);
        assert!(pool.faster().is_empty(), "there is no current manager");
    }

    #[test]
    fn faster_managers_exclude_slow_and_avoided_ones() {
        let mut managers = managers(4);
        managers.set_current(Some(0));
        for _ in 0..ROUND_TRIP_SAMPLES {
            [100, 100, 1, 1]
                .into_iter()
                .enumerate()
                .for_each(|(index, ms)| probe_in_millis(&mut managers, index, ms));
        }
        managers.avoid(2);
        assert_eq!(managers.faster().into_iter().map(|(index, _)| index).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn manager_status_reflects_latest_probe() {
        let mut managers = managers(2);
        assert_eq!(statuses(&mut managers), [Reachability::Untried, Reachability::Untried]);
        assert_eq!(managers.take_update(), None, "nothing changed since the last call");
        probe_in_millis(&mut managers, 1, 7);
        let seven = Duration::from_millis(7);
        assert_eq!(statuses(&mut managers)[1], Reachability::Ready { round_trip: seven });
        managers.set_current(Some(1));
        assert_eq!(statuses(&mut managers)[1], Reachability::InUse { round_trip: seven });
        probe_in_millis(&mut managers, 1, 9);
        let nine = Duration::from_millis(9);
        assert_eq!(statuses(&mut managers)[1], Reachability::InUse { round_trip: nine });
        managers.set_current(Some(0));
        let first = Reachability::InUse { round_trip: Duration::ZERO };
        assert_eq!(statuses(&mut managers), [first, Reachability::Ready { round_trip: nine }]);
        managers.mark_failed(1, "no".into());
        assert_eq!(statuses(&mut managers)[1], Reachability::Unreachable { reason: "no".into() });
        let endpoint = "tcp://m1".into();
        let names = Vec::new();
        managers.record_error(
            1,
            &EngineError::Worker { endpoint, managers: names.clone(), suggested_endpoints: names },
        );
        assert!(
            matches!(statuses(&mut managers)[1], Reachability::Worker { .. }),
            "it was demoted"
        );
        let all: Vec<usize> =
            managers.candidates(Some(0)).into_iter().map(|(index, _)| index).collect();
        assert_eq!(all, [1], "a failed manager remains a candidate");
    }

    #[test]
    fn detached_manager_is_excluded_until_it_rejoins() {
        let mut ours = managers(3);
        let mut theirs = Managers::new(Vec::new());
        probe_in_millis(&mut ours, 1, 7);
        ours.set_current(Some(1));
        let detached = ours.detach(1).expect("the manager is attached");
        assert!(ours.detach(1).is_none(), "the manager is already detached");
        assert_eq!((ours.len(), statuses(&mut ours).len()), (2, 2));
        let remaining: Vec<usize> =
            ours.candidates(None).into_iter().map(|(index, _)| index).collect();
        assert_eq!(remaining, [0, 2]);
        theirs.join(vec![detached]);
        assert_eq!((theirs.len(), theirs.endpoint(0)), (1, ours.endpoint(1)));
        assert_eq!(statuses(&mut theirs), [Reachability::Untried]);
        probe_in_millis(&mut theirs, 0, 7);
        theirs.set_current(Some(0));
        ours.join(theirs.take_all());
        assert_eq!((ours.len(), theirs.len()), (3, 0), "the original entry is reused");

        let mut last = managers(1);
        probe_in_millis(&mut last, 0, 7);
        last.set_current(Some(0));
        let mut joined = Managers::new(Vec::new());
        joined.join(last.take_all());
        let ready = Reachability::Ready { round_trip: Duration::from_millis(7) };
        assert_eq!(statuses(&mut joined), [ready], "a transferred manager is no longer in use");
    }

    #[test]
    fn failure_summary_picks_most_informative_error() {
        let mut managers = managers(2);
        assert_eq!(managers.failure_summary(&[]), ConnectFailure::NoManagers);
        let summary = managers.failure_summary(&[timeout(1)]);
        assert_eq!(summary, ConnectFailure::OnlyManager(timeout(1).1));
        let both = [timeout(0), timeout(1)];
        let blames = |index| ConnectFailure::AllManagers { tried: 2, error: timeout(index).1 };
        assert_eq!(managers.failure_summary(&both), blames(0));
        managers.set_current(Some(1));
        assert_eq!(managers.failure_summary(&both), blames(1));
        let electing =
            EngineError::NoQuorum { endpoint: "x".into(), message: String::new(), managers: None };
        let summary = managers.failure_summary(&[timeout(0), (1, electing.clone())]);
        assert_eq!(summary, ConnectFailure::Leaderless { responding: 1, tried: 2 });
        let summary = managers.failure_summary(&[(0, electing.clone()), (1, electing)]);
        assert_eq!(summary, ConnectFailure::Leaderless { responding: 2, tried: 2 });
    }
}
