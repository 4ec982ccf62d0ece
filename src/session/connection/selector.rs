//! Selects the manager to use, for sessions and one-shot commands alike.
//!
//! All managers are probed concurrently, and the first one to deliver its data wins. The fastest
//! healthy manager is therefore used, and a dead one causes no delay. A manager with a handicap,
//! such as a list that it can't provide, wins only if there is no better one.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use skep_engine::{Engine, EngineError, Probe};
use tokio::time::{Instant, sleep_until};

use crate::access::{clock::wall_clock, panics::catch_panic};

/// How long a manager has to deliver its data before the next manager is also tried.
const HEAD_START: Duration = Duration::from_millis(800);
/// Once a fallback is available, how long to wait for a better manager to respond to its probe.
const FALLBACK_GRACE_PERIOD: Duration = Duration::from_secs(2);
/// Once one Swarm has loaded, how long to wait for endpoints that may belong to another Swarm.
const OTHER_SWARMS_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Defines what a manager must deliver in order to be selected.
pub trait Loader: Sync {
    type Data: Send;

    /// Checks that `engine` is a working manager.
    /// The default uses the timeouts of one-shot commands.
    fn probe(
        &self,
        engine: &mut Engine,
    ) -> impl Future<Output = Result<Probe, EngineError>> + Send {
        engine.probe_once(wall_clock)
    }

    /// Loads the data from a manager that passed the probe, and rates that manager.
    fn load(
        &self,
        manager: &Manager,
    ) -> impl Future<Output = Result<(Self::Data, Rating), EngineError>> + Send;
}

/// How suitable a manager is, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rating {
    /// The manager is selected immediately.
    Good,
    /// The manager can't provide one of the essential lists.
    Incomplete,
    /// The manager failed recently. The number is higher for a more recent failure.
    FailedRecently(usize),
    /// The manager is cut off from the others, so its data is out of date.
    Partitioned,
}

/// The Swarms to select a manager for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwarmScope {
    /// The Swarm with this ID. Managers of other Swarms are not loaded.
    Only(String),
    /// The first Swarm that delivers any data.
    First,
    /// Every Swarm that the candidates belong to.
    All,
}

impl SwarmScope {
    /// Returns how long to keep waiting for probes after the first manager has delivered data.
    fn grace_period(&self) -> Duration {
        match self {
            Self::All => OTHER_SWARMS_GRACE_PERIOD,
            Self::Only(_) | Self::First => FALLBACK_GRACE_PERIOD,
        }
    }
}

/// A candidate that has passed the probe.
#[derive(Clone)]
pub struct Manager {
    /// The number that the caller gave to the candidate.
    pub index: usize,
    pub engine: Engine,
    pub probe: Probe,
}

impl Manager {
    fn swarm(&self) -> &str {
        &self.probe.info.id
    }
}

/// A selected manager and the data that it delivered.
pub struct Selected<T> {
    pub manager: Manager,
    pub data: T,
    pub rating: Rating,
}

/// The result of [`select`].
pub struct Selection<T> {
    /// The best manager of each Swarm. There can be several only with [`SwarmScope::All`].
    pub winners: Vec<Selected<T>>,
    /// The managers that passed the probe, except for those in `foreign`.
    pub responded: Vec<Manager>,
    /// The candidates that can't be used.
    pub failed: Vec<(usize, EngineError)>,
    /// The candidates outside of [`SwarmScope::Only`], each with the ID of its Swarm.
    pub foreign: Vec<(usize, String)>,
    /// The candidates that had not finished in time. This excludes any that were merely slower than
    /// another manager of the same Swarm.
    pub unfinished: Vec<usize>,
}

impl<T> Selection<T> {
    /// Returns true if a manager of `swarm` can no longer win.
    fn is_decided(&self, swarm: &str, scope: &SwarmScope) -> bool {
        self.winners.iter().any(|winner| {
            let is_good = winner.rating == Rating::Good;
            let decided = winner.manager.swarm();
            match scope {
                SwarmScope::All => is_good && (swarm.is_empty() || swarm == decided),
                SwarmScope::Only(_) | SwarmScope::First => {
                    is_good || !is_same_swarm(swarm, decided)
                }
            }
        })
    }

    /// Makes `candidate` the winner for its Swarm, unless the current winner is at least as good.
    fn offer(&mut self, candidate: Selected<T>) {
        let swarm = candidate.manager.swarm();
        let rival = self.winners.iter_mut().find(|w| is_same_swarm(w.manager.swarm(), swarm));
        // Of two equally good managers, prefer the one that identifies its Swarm.
        let rank = |selected: &Selected<T>| (selected.rating, selected.manager.swarm().is_empty());
        match rival {
            Some(rival) if rank(&candidate) < rank(rival) => *rival = candidate,
            Some(_) => {}
            None => self.winners.push(candidate),
        }
    }
}

/// Compares two Swarm IDs. The ID is empty if a manager has just started or `/info` is forbidden.
/// The user's configuration is trusted in that case, so an empty ID matches any Swarm.
fn is_same_swarm(a: &str, b: &str) -> bool {
    a.is_empty() || b.is_empty() || a == b
}

/// Selects the best of the numbered `candidates` for each Swarm in `scope`. After `timeout`, the
/// best managers so far are returned.
pub async fn select<L: Loader>(
    candidates: Vec<(usize, Engine)>,
    loader: &L,
    scope: &SwarmScope,
    timeout: Option<Duration>,
) -> Selection<L::Data> {
    let mut selection = Selection {
        winners: Vec::new(),
        responded: Vec::new(),
        failed: Vec::new(),
        foreign: Vec::new(),
        unfinished: candidates.iter().map(|(index, _)| *index).collect(),
    };
    let mut probes: FuturesUnordered<_> =
        candidates.into_iter().map(|(index, engine)| probe(loader, index, engine)).collect();
    // The managers that are waiting for their turn to load, fastest first.
    let mut queue: VecDeque<Manager> = VecDeque::new();
    let mut loads = FuturesUnordered::new();
    // The number and Swarm ID of each manager in `loads`.
    let mut loading: Vec<(usize, Arc<str>)> = Vec::new();
    let mut next_load_at = Instant::now();
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let mut probe_deadline = None;
    loop {
        queue.retain(|manager| !selection.is_decided(manager.swarm(), scope));
        loading.retain(|(_, swarm)| !selection.is_decided(swarm, scope));
        let has_good_manager = selection.winners.iter().any(|w| w.rating == Rating::Good);
        if has_good_manager && *scope != SwarmScope::All {
            break;
        }
        if (loading.is_empty() || Instant::now() >= next_load_at)
            && let Some(manager) = queue.pop_front()
        {
            loading.push((manager.index, Arc::clone(&manager.probe.info.id)));
            loads.push(load(loader, manager));
            next_load_at = Instant::now() + HEAD_START;
        }
        if probes.is_empty() && loading.is_empty() {
            break;
        }
        tokio::select! {
            Some((index, result)) = probes.next() => {
                selection.unfinished.retain(|other| *other != index);
                match (result, scope) {
                    (Ok(manager), SwarmScope::Only(id)) if !is_same_swarm(manager.swarm(), id) => {
                        selection.foreign.push((index, manager.swarm().to_owned()));
                    }
                    (Ok(manager), _) => {
                        selection.responded.push(manager.clone());
                        queue.push_back(manager);
                    }
                    (Err(error), _) => selection.failed.push((index, error)),
                }
            }
            Some((manager, result)) = loads.next() => {
                loading.retain(|(index, _)| *index != manager.index);
                match result {
                    Ok(_) if *scope != SwarmScope::All
                        && selection.is_decided(manager.swarm(), scope) => {}
                    Ok((data, rating)) => {
                        // The other managers may be slow because they are electing a new leader,
                        // so a partitioned manager does not shorten the wait for them.
                        if rating != Rating::Partitioned {
                            probe_deadline.get_or_insert(Instant::now() + scope.grace_period());
                        }
                        selection.offer(Selected { manager, data, rating });
                    }
                    Err(error) => selection.failed.push((manager.index, error)),
                }
            }
            () = sleep_until(next_load_at), if !queue.is_empty() => {}
            () = wait_until(probe_deadline), if !probes.is_empty() => probes.clear(),
            () = wait_until(deadline) => break,
        }
    }
    selection.unfinished.extend(loading.into_iter().map(|(index, _)| index));
    selection
}

async fn probe<L: Loader>(
    loader: &L,
    index: usize,
    mut engine: Engine,
) -> (usize, Result<Manager, EngineError>) {
    let endpoint = engine.endpoint().to_string();
    let probe = catch_panic(&endpoint, loader.probe(&mut engine)).await.and_then(|probe| probe);
    (index, probe.map(|probe| Manager { index, engine, probe }))
}

async fn load<L: Loader>(
    loader: &L,
    manager: Manager,
) -> (Manager, Result<(L::Data, Rating), EngineError>) {
    let endpoint = manager.engine.endpoint().to_string();
    let result = catch_panic(&endpoint, loader.load(&manager)).await.and_then(|loaded| loaded);
    (manager, result)
}

/// Waits until `deadline`. Never completes if there is none.
async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use skep_cluster::ClusterInfo;
    use skep_engine::connect::{Connector, Endpoint};

    use super::*;

    #[derive(Clone, Copy)]
    enum Behavior {
        Delivers(Rating),
        ProbeHangs,
        LoadHangs,
        LoadFails,
    }
    use Behavior::{Delivers, LoadFails, LoadHangs, ProbeHangs};

    /// The Swarm ID and behavior of each manager. No connection is ever opened.
    struct Script(Vec<(&'static str, Behavior)>);

    fn endpoint(index: usize) -> Endpoint {
        Endpoint::parse(&format!("unix:///nowhere/{index}.sock"), None).expect("an endpoint")
    }

    impl Loader for Script {
        type Data = ();

        async fn probe(&self, engine: &mut Engine) -> Result<Probe, EngineError> {
            let index = (0..self.0.len()).find(|index| endpoint(*index) == *engine.endpoint());
            let (swarm, behavior) = self.0[index.expect("a scripted endpoint")];
            if matches!(behavior, ProbeHangs) {
                std::future::pending::<()>().await;
            }
            let info = ClusterInfo { id: swarm.into(), ..ClusterInfo::default() };
            Ok(Probe { info, info_error: None, skew: 0, round_trip: Duration::ZERO })
        }

        async fn load(&self, manager: &Manager) -> Result<((), Rating), EngineError> {
            match self.0[manager.index].1 {
                Delivers(rating) => Ok(((), rating)),
                LoadFails => Err(EngineError::ConnectionRefused { endpoint: String::new() }),
                ProbeHangs | LoadHangs => std::future::pending().await,
            }
        }
    }

    const GOOD: Behavior = Delivers(Rating::Good);

    async fn run(
        script: &[(&'static str, Behavior)],
        scope: SwarmScope,
        timeout: Option<Duration>,
    ) -> Selection<()> {
        let candidate = |index| (index, Engine::new(Connector::new(endpoint(index))));
        let candidates = (0..script.len()).map(candidate).collect();
        select(candidates, &Script(script.to_vec()), &scope, timeout).await
    }

    async fn winners(script: &[(&'static str, Behavior)], scope: SwarmScope) -> Vec<usize> {
        run(script, scope, None).await.winners.iter().map(|winner| winner.manager.index).collect()
    }

    #[tokio::test]
    async fn hanging_and_failing_managers_are_skipped() {
        let script = [("a", ProbeHangs), ("a", LoadFails), ("a", LoadHangs), ("a", GOOD)];
        assert_eq!(winners(&script, SwarmScope::First).await, [3]);
    }

    #[tokio::test]
    async fn manager_with_the_best_rating_wins() {
        let ratings = [
            Rating::Partitioned,
            Rating::FailedRecently(1),
            Rating::FailedRecently(0),
            Rating::Incomplete,
            Rating::Good,
        ];
        let script = ratings.map(|rating| ("a", Delivers(rating)));
        for last in 0..script.len() {
            assert_eq!(winners(&script[..=last], SwarmScope::First).await, [last]);
        }
    }

    #[tokio::test]
    async fn fallback_wins_if_the_other_managers_never_respond() {
        let script = [("a", ProbeHangs), ("a", Delivers(Rating::Incomplete))];
        assert_eq!(winners(&script, SwarmScope::First).await, [1]);
    }

    #[tokio::test]
    async fn better_manager_of_another_swarm_does_not_replace_the_first_swarm() {
        let script = [("a", Delivers(Rating::Incomplete)), ("b", GOOD)];
        assert_eq!(winners(&script, SwarmScope::First).await, [0]);
    }

    #[tokio::test]
    async fn manager_of_an_unexpected_swarm_is_reported_as_foreign() {
        let selection = run(&[("b", GOOD)], SwarmScope::Only("a".into()), None).await;
        assert!(selection.winners.is_empty());
        assert_eq!(selection.foreign, [(0, "b".to_owned())]);
        assert_eq!(winners(&[("", GOOD)], SwarmScope::Only("a".into())).await, [0]);
    }

    #[tokio::test]
    async fn each_swarm_has_one_winner() {
        let script = [("", GOOD), ("a", GOOD), ("a", GOOD), ("b", GOOD)];
        assert_eq!(winners(&script, SwarmScope::All).await, [1, 3]);
    }

    #[tokio::test]
    async fn timeout_reports_the_unfinished_candidates() {
        let script = [("a", ProbeHangs), ("a", LoadHangs)];
        let selection = run(&script, SwarmScope::First, Some(Duration::ZERO)).await;
        assert!(selection.winners.is_empty());
        assert_eq!(selection.unfinished, [0, 1]);
    }
}
