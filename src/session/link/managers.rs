//! Tracks the configured managers of one cluster and the connection state of each.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::session::protocol::{ManagerLine, Reach};
use crate::{
    connect::Connector,
    engine::{Engine, EngineError, Probe},
};

/// The number of round-trip times to store per manager.
const REMEMBERED: usize = 3;
/// The minimum round-trip improvement that justifies switching managers. The other manager must
/// also be more than three times as fast.
const WORTHWHILE: Duration = Duration::from_millis(30);
/// How long a manager is deprioritized after its lists could not be read.
const AVOIDED: Duration = Duration::from_secs(900);

/// A configured manager and its connection state.
#[derive(Debug)]
pub(in crate::session) struct KnownManager {
    /// The API client. Clones share its connection pool.
    pub engine: Engine,
    node: Option<Arc<str>>,
    reach: Reach,
    round_trips: VecDeque<Duration>,
    /// When the manager last returned lists that could not be read.
    unreadable: Option<Instant>,
    /// Whether the manager was handed to another session because it belongs to another Swarm.
    parted: bool,
}

impl KnownManager {
    fn new(connector: Connector) -> Self {
        Self {
            engine: Engine::new(connector),
            node: None,
            reach: Reach::Untried,
            round_trips: VecDeque::new(),
            unreadable: None,
            parted: false,
        }
    }

    fn is_avoided(&self) -> bool {
        self.unreadable.is_some_and(|at| at.elapsed() < AVOIDED)
    }

    fn round_trip(&self) -> Option<Duration> {
        let mut sorted: Vec<_> = self.round_trips.iter().copied().collect();
        sorted.sort();
        (sorted.len() == REMEMBERED).then(|| sorted[REMEMBERED / 2])
    }
}

/// All managers of one cluster.
#[derive(Debug)]
pub(in crate::session) struct Managers {
    managers: Vec<KnownManager>,
    in_use: Option<usize>,
    told: Vec<ManagerLine>,
}

impl Managers {
    /// Creates the list with every manager marked as untried.
    pub fn new(connectors: Vec<Connector>) -> Self {
        let managers = connectors.into_iter().map(KnownManager::new).collect();
        Self { managers, in_use: None, told: Vec::new() }
    }

    /// Returns the number of managers, excluding those handed to another session.
    pub fn len(&self) -> usize {
        self.managers.iter().filter(|m| !m.parted).count()
    }

    /// Detaches a manager so that another session can use it. Its index is not reused.
    pub fn part(&mut self, at: usize) -> Option<KnownManager> {
        let manager = self.managers.get_mut(at).filter(|m| !m.parted)?;
        manager.parted = true;
        Some(KnownManager {
            engine: manager.engine.clone(),
            node: manager.node.clone(),
            reach: Reach::Untried,
            round_trips: VecDeque::new(),
            unreadable: None,
            parted: false,
        })
    }

    /// Removes and returns all managers so that another session can use them.
    pub fn give_up(&mut self) -> Vec<KnownManager> {
        std::mem::take(&mut self.managers)
    }

    /// Adds managers from another session, preserving their state.
    pub fn join(&mut self, managers: Vec<KnownManager>) {
        for mut manager in managers {
            let endpoint = manager.engine.endpoint();
            let known = self.managers.iter().position(|m| m.engine.endpoint() == endpoint);
            if let Some(at) = known {
                self.managers[at].parted = false;
            } else if !manager.parted {
                if let Reach::InUse { round_trip } = manager.reach {
                    manager.reach = Reach::Ready { round_trip };
                }
                self.managers.push(manager);
            }
        }
    }

    /// Returns the index and client of every attached manager except `but`.
    pub fn candidates(&self, but: Option<usize>) -> Vec<(usize, Engine)> {
        let all = self.managers.iter().enumerate();
        let usable = all.filter(|(at, m)| Some(*at) != but && !m.parted);
        usable.map(|(at, m)| (at, m.engine.clone())).collect()
    }

    /// Temporarily deprioritizes a manager that passes the probe but whose lists can't be read.
    pub fn avoid(&mut self, at: usize) {
        if let Some(manager) = self.managers.get_mut(at) {
            manager.unreadable = Some(Instant::now());
        }
    }

    /// Returns the managers to use only as a last resort, with the most recent failure last.
    pub fn avoided(&self) -> Vec<usize> {
        let mut all: Vec<usize> =
            (0..self.managers.len()).filter(|at| self.managers[*at].is_avoided()).collect();
        all.sort_by_key(|at| self.managers[*at].unreadable);
        all
    }

    /// Returns the endpoint of a manager, or an empty string if the index is invalid.
    pub fn endpoint(&self, at: usize) -> String {
        self.managers.get(at).map_or(String::new(), |m| m.engine.endpoint().to_string())
    }

    /// Records a successful probe of a manager.
    pub fn answered(&mut self, at: usize, engine: Engine, probe: &Probe) {
        let in_use = self.in_use == Some(at);
        let Some(manager) = self.managers.get_mut(at) else { return };
        let round_trip = probe.round_trip;
        manager.engine = engine;
        manager.node = Some(probe.info.manager_id.clone());
        manager.round_trips.truncate(REMEMBERED - 1);
        manager.round_trips.push_front(round_trip);
        manager.reach =
            if in_use { Reach::InUse { round_trip } } else { Reach::Ready { round_trip } };
    }

    /// Marks a manager as unusable, with the reason.
    pub fn failed(&mut self, at: usize, why: String) {
        if let Some(manager) = self.managers.get_mut(at) {
            manager.reach = Reach::Out { why };
            manager.round_trips.clear();
        }
    }

    /// Marks a manager as unusable because of `error`, which may show that it is now a worker.
    pub fn failed_by(&mut self, at: usize, error: &EngineError) {
        self.failed(at, error.to_string());
        if let (EngineError::Worker { .. }, Some(manager)) = (error, self.managers.get_mut(at)) {
            manager.reach = Reach::Worker { why: error.to_string() };
        }
    }

    /// Sets or clears the current manager.
    pub fn uses(&mut self, at: Option<usize>) {
        if let Some(old) = self.in_use.and_then(|old| self.managers.get_mut(old))
            && let Reach::InUse { round_trip } = old.reach
        {
            old.reach = Reach::Ready { round_trip };
        }
        self.in_use = at;
        if let Some(new) = at.and_then(|at| self.managers.get_mut(at)) {
            let round_trip = new.round_trips.front().copied().unwrap_or_default();
            new.reach = Reach::InUse { round_trip };
        }
    }

    /// Returns the managers that have been consistently much faster than the current one.
    pub fn faster(&self) -> Vec<(usize, Engine)> {
        let ours = self.in_use.and_then(|at| self.managers[at].round_trip());
        let is_faster = |m: &KnownManager| {
            let both = m.round_trip().zip(ours);
            matches!(m.reach, Reach::Ready { .. })
                && !m.is_avoided()
                && both.is_some_and(|(t, ours)| t * 3 < ours && t + WORTHWHILE < ours)
        };
        let mut others = self.candidates(self.in_use);
        others.retain(|(at, _)| is_faster(&self.managers[*at]));
        others
    }

    /// Returns the status of each manager for the UI, if any has changed since the last call.
    pub fn news(&mut self) -> Option<Vec<ManagerLine>> {
        let lines: Vec<_> = self
            .managers
            .iter()
            .filter(|m| !m.parted)
            .map(|m| ManagerLine {
                endpoint: m.engine.endpoint().to_string(),
                way: m.engine.way(),
                node: m.node.clone(),
                reach: m.reach.clone(),
            })
            .collect();
        (lines != self.told).then(|| {
            self.told.clone_from(&lines);
            lines
        })
    }

    /// Returns a one-line explanation of why no manager is usable.
    pub fn trouble(&self, errors: &[(usize, EngineError)]) -> String {
        // A manager that reports a missing leader is more informative than one that is unreachable.
        let leaderless = errors.iter().filter(|(_, e)| e.is_leaderless()).count();
        if leaderless > 0 {
            let answer = if leaderless == 1 { "responds" } else { "respond" };
            return format!(
                "the Swarm has no leader; {leaderless} of {} configured managers {answer}",
                errors.len()
            );
        }
        // Prefer the current manager's error. It failed first, so it is the most informative.
        let first = errors.iter().find(|(at, _)| Some(*at) == self.in_use).or(errors.first());
        let Some((_, error)) = first else { return "there is no manager to try".into() };
        match errors.len() {
            1 => error.to_string(),
            n => format!("none of {n} managers can be used; {error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{cluster::ClusterInfo, connect::Endpoint};

    fn managers(count: u8) -> Managers {
        let endpoint = |n| Endpoint::parse(&format!("tcp://10.0.0.{n}:2375"), None);
        let connector = |n| Connector::new(endpoint(n).expect("an endpoint"));
        Managers::new((1..=count).map(connector).collect())
    }

    fn answer(managers: &mut Managers, at: usize, millis: u64) {
        let (_, engine) = managers.candidates(None)[at].clone();
        let info = ClusterInfo { manager_id: format!("node{at}").into(), ..ClusterInfo::default() };
        let round_trip = Duration::from_millis(millis);
        managers.answered(at, engine, &Probe { info, unread: None, skew: 0, round_trip });
    }

    fn reaches(managers: &mut Managers) -> Vec<Reach> {
        managers.news().expect("the status changed").into_iter().map(|line| line.reach).collect()
    }

    fn timeout(at: usize) -> (usize, EngineError) {
        let (endpoint, what) = (format!("tcp://m{at}"), "GET /info".to_owned());
        (at, EngineError::Timeout { endpoint, what, after: Duration::from_secs(4) })
    }

    #[test]
    fn manager_counts_as_faster_only_if_consistently_much_faster() {
        let has_faster = |ours: [u64; 3], theirs: &[u64]| {
            let mut managers = managers(2);
            managers.uses(Some(0));
            ours.iter().for_each(|millis| answer(&mut managers, 0, *millis));
            theirs.iter().for_each(|millis| answer(&mut managers, 1, *millis));
            !managers.faster().is_empty()
        };
        assert!(has_faster([100, 100, 100], &[10, 10, 10]));
        assert!(!has_faster([100, 100, 100], &[10, 10]), "two samples are not enough");
        assert!(!has_faster([100, 100, 100], &[40, 40, 40]), "not three times as fast");
        assert!(!has_faster([30, 30, 30], &[1, 1, 1]), "too little to gain");
        assert!(!has_faster([10, 10, 900], &[1, 1, 1]), "one slow response is ignored");
        assert!(has_faster([100, 100, 100], &[900, 10, 10, 10]), "old samples are ignored");
        assert!(!has_faster([1, 1, 1], &[1, 1, 1]));

        let mut failed = managers(2);
        failed.uses(Some(0));
        for _ in 0..REMEMBERED {
            answer(&mut failed, 0, 100);
            answer(&mut failed, 1, 10);
        }
        assert!(!failed.faster().is_empty());
        failed.failed(1, "gone".into());
        assert!(failed.faster().is_empty(), "a failed manager is excluded");
        answer(&mut failed, 1, 10);
        assert!(failed.faster().is_empty(), "samples from before the failure are discarded");
        failed.uses(None);
        assert!(failed.faster().is_empty(), "there is no current manager");
    }

    #[test]
    fn faster_managers_exclude_slow_and_avoided_ones() {
        let mut managers = managers(4);
        managers.uses(Some(0));
        for _ in 0..REMEMBERED {
            [100, 100, 1, 1]
                .into_iter()
                .enumerate()
                .for_each(|(at, ms)| answer(&mut managers, at, ms));
        }
        managers.avoid(2);
        assert_eq!(managers.faster().into_iter().map(|(at, _)| at).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn manager_status_reflects_latest_probe() {
        let mut managers = managers(2);
        assert_eq!(reaches(&mut managers), [Reach::Untried, Reach::Untried]);
        assert_eq!(managers.news(), None, "nothing changed since the last call");
        answer(&mut managers, 1, 7);
        let seven = Duration::from_millis(7);
        assert_eq!(reaches(&mut managers)[1], Reach::Ready { round_trip: seven });
        managers.uses(Some(1));
        assert_eq!(reaches(&mut managers)[1], Reach::InUse { round_trip: seven });
        answer(&mut managers, 1, 9);
        let nine = Duration::from_millis(9);
        assert_eq!(reaches(&mut managers)[1], Reach::InUse { round_trip: nine });
        managers.uses(Some(0));
        let first = Reach::InUse { round_trip: Duration::ZERO };
        assert_eq!(reaches(&mut managers), [first, Reach::Ready { round_trip: nine }]);
        managers.failed(1, "no".into());
        assert_eq!(reaches(&mut managers)[1], Reach::Out { why: "no".into() });
        let (endpoint, names) = ("tcp://m1".into(), Vec::new());
        managers
            .failed_by(1, &EngineError::Worker { endpoint, managers: names.clone(), offer: names });
        assert!(matches!(reaches(&mut managers)[1], Reach::Worker { .. }), "it was demoted");
        let all: Vec<usize> = managers.candidates(Some(0)).into_iter().map(|(at, _)| at).collect();
        assert_eq!(all, [1], "a failed manager remains a candidate");
    }

    #[test]
    fn detached_manager_is_excluded_until_it_rejoins() {
        let (mut ours, mut theirs) = (managers(3), Managers::new(Vec::new()));
        answer(&mut ours, 1, 7);
        ours.uses(Some(1));
        let parted = ours.part(1).expect("the manager is attached");
        assert!(ours.part(1).is_none(), "the manager is already detached");
        assert_eq!((ours.len(), reaches(&mut ours).len()), (2, 2));
        let left: Vec<usize> = ours.candidates(None).into_iter().map(|(at, _)| at).collect();
        assert_eq!(left, [0, 2]);
        theirs.join(vec![parted]);
        assert_eq!((theirs.len(), theirs.endpoint(0)), (1, ours.endpoint(1)));
        assert_eq!(reaches(&mut theirs), [Reach::Untried]);
        answer(&mut theirs, 0, 7);
        theirs.uses(Some(0));
        ours.join(theirs.give_up());
        assert_eq!((ours.len(), theirs.len()), (3, 0), "the original entry is reused");

        let mut last = managers(1);
        answer(&mut last, 0, 7);
        last.uses(Some(0));
        let mut joined = Managers::new(Vec::new());
        joined.join(last.give_up());
        let ready = Reach::Ready { round_trip: Duration::from_millis(7) };
        assert_eq!(reaches(&mut joined), [ready], "a transferred manager is no longer in use");
    }

    #[test]
    fn failure_summary_picks_most_informative_error() {
        let mut managers = managers(2);
        assert_eq!(managers.trouble(&[]), "there is no manager to try");
        assert!(managers.trouble(&[timeout(1)]).starts_with("tcp://m1"));
        let both = [timeout(0), timeout(1)];
        assert!(managers.trouble(&both).starts_with("none of 2 managers can be used; tcp://m0"));
        managers.uses(Some(1));
        assert!(managers.trouble(&both).starts_with("none of 2 managers can be used; tcp://m1"));
        let electing =
            EngineError::NoQuorum { endpoint: "x".into(), said: String::new(), told: None };
        let said = managers.trouble(&[timeout(0), (1, electing.clone())]);
        assert_eq!(said, "the Swarm has no leader; 1 of 2 configured managers responds");
        let said = managers.trouble(&[(0, electing.clone()), (1, electing)]);
        assert_eq!(said, "the Swarm has no leader; 2 of 2 configured managers respond");
    }
}
