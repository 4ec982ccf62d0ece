//! Takes one snapshot of each cluster, using whichever manager responds first.

mod first_manager;

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::task::JoinSet;

use self::first_manager::BETTER;
pub(super) use self::first_manager::{Loaded, first_loaded, first_manager};
use crate::{
    cluster::{Delta, ELECTION, Leaderless, Store, Timestamp},
    commands::{
        Taken,
        ends::add_ends,
        fault::{Fault, USAGE, fault},
    },
    connect::{Connector, Endpoint, Wanted},
    engine::{Engine, EngineError, Probe},
    keep::History,
    session::{greet, leaderless, load},
    triage::Thresholds,
};

/// The overall timeout, which ensures that a one-shot command finishes even if an engine hangs.
const LIMIT: Duration = Duration::from_secs(60);
/// After one Swarm has loaded, how long to wait for endpoints that may belong to another Swarm.
const OTHERS: Duration = Duration::from_secs(10);
/// How long a manager gets to send its lists before the next manager is tried in parallel.
const LEAD: Duration = Duration::from_millis(800);
/// The delay before retrying a Swarm that has no leader.
const AGAIN: Duration = Duration::from_secs(1);

/// The result of reading all clusters.
#[derive(Default)]
pub(super) struct SwarmsRead {
    /// A snapshot of each Swarm, or the reason why it couldn't be read.
    pub all: Vec<Result<Taken, String>>,
    /// Non-fatal errors: unusable endpoints of a Swarm that was read through another endpoint, and
    /// unreadable history files.
    pub notices: Vec<String>,
}

type Greeting = Result<(Engine, Probe), EngineError>;

/// Probes all endpoints concurrently. The results arrive in order of completion.
pub(super) fn greet_all(endpoints: Vec<Endpoint>) -> JoinSet<(Endpoint, Greeting)> {
    let mut greeted = JoinSet::new();
    for endpoint in endpoints {
        greeted.spawn(async move {
            let greeting = greet(Connector::new(endpoint.clone())).await;
            (endpoint, greeting)
        });
    }
    greeted
}

/// Returns the only cluster, or a usage error if `command` was given several.
pub(super) fn only_cluster(clusters: Vec<Wanted>, command: &str) -> Result<Wanted, Fault> {
    let [cluster] = <[Wanted; 1]>::try_from(clusters).map_err(|all| {
        let names: Vec<_> = all.into_iter().filter_map(|cluster| cluster.name).collect();
        let said =
            format!("{command} needs a single cluster. Select one with -c ({})", names.join(", "));
        fault(USAGE)(said)
    })?;
    Ok(cluster)
}

/// Like [`greet_all`], but also checks that each manager responds to a list request. A manager
/// without quorum can pass the probe and then hang.
pub(super) fn ready_all(endpoints: Vec<Endpoint>) -> JoinSet<(Endpoint, Result<(), EngineError>)> {
    let mut ready = JoinSet::new();
    for endpoint in endpoints {
        ready.spawn(async move {
            let lists = async {
                let (engine, _) = greet(Connector::new(endpoint.clone())).await?;
                match engine.nodes().await {
                    Err(error) if error.is_connection() => Err(error),
                    // A rejection still shows that the manager responds.
                    _ => Ok(()),
                }
            };
            let lists = lists.await;
            (endpoint, lists)
        });
    }
    ready
}

/// Takes a snapshot of every cluster. If `history` is given, each snapshot includes the stored
/// history of its Swarm.
pub(super) async fn read_swarms(
    clusters: Vec<Wanted>,
    thresholds: &Thresholds,
    history: Option<History>,
) -> SwarmsRead {
    let readings =
        clusters.into_iter().map(|cluster| read_swarm(cluster, thresholds, history.as_ref()));
    let mut seen = std::collections::HashSet::new();
    let mut all = SwarmsRead::default();
    for read in futures_util::future::join_all(readings).await {
        all.all.extend(read.all);
        all.notices.extend(read.notices);
    }
    // Several configured clusters may be the same Swarm.
    all.all.retain(|look| match look {
        Ok(taken) if !taken.store.info().id.is_empty() => {
            seen.insert(taken.store.info().id.clone())
        }
        _ => true,
    });
    all
}

/// One attempt to load a cluster from its managers.
#[derive(Default)]
struct Round {
    greeted: JoinSet<(Endpoint, Greeting)>,
    loads: JoinSet<(Endpoint, LoadResult)>,
    /// Managers that passed the probe and are waiting to be loaded from.
    ready: VecDeque<(Endpoint, Engine, Probe)>,
    /// Managers with a load in progress, each with its Swarm ID.
    loading: Vec<(Endpoint, Arc<str>)>,
    read: Vec<ReadSwarm>,
    /// Results that lack nodes, services or tasks. These are used only if no manager does better.
    partly: Vec<ReadSwarm>,
    failed: Vec<EngineError>,
    /// Error messages for the managers that timed out.
    slow: Vec<String>,
}

/// A loaded Swarm, as (store, manager's time, clock skew in nanoseconds, endpoint).
type ReadSwarm = (Store, Timestamp, i64, Endpoint);

/// The result of loading from one manager. `None` means that the load timed out.
type LoadResult = Option<Result<(Store, Timestamp, i64), EngineError>>;

impl Round {
    /// Probes all managers and loads each Swarm from the first of its managers that succeeds.
    async fn ask(cluster: &Wanted) -> Self {
        let greeted = greet_all(cluster.endpoints.clone());
        let mut round = Self { greeted, ..Self::default() };
        let mut waiting = cluster.endpoints.clone();
        let mut end = tokio::time::Instant::now() + LIMIT;
        let mut next_at = tokio::time::Instant::now();
        while round.goes_on(cluster.mixed) {
            if (round.loads.is_empty() || tokio::time::Instant::now() >= next_at)
                && let Some((endpoint, engine, probe)) = round.ready.pop_front()
            {
                next_at = tokio::time::Instant::now() + LEAD;
                round.load(endpoint, engine, probe);
            }
            tokio::select! {
                Some(Ok((endpoint, greeting))) = round.greeted.join_next() => {
                    waiting.retain(|e| *e != endpoint);
                    match greeting {
                        Ok((engine, probe)) => round.ready.push_back((endpoint, engine, probe)),
                        Err(error) => round.failed.push(error),
                    }
                }
                Some(Ok((endpoint, loaded))) = round.loads.join_next() => {
                    if round.loaded(endpoint, loaded) {
                        let patience = if cluster.mixed { OTHERS } else { BETTER };
                        end = end.min(tokio::time::Instant::now() + patience);
                    }
                }
                () = tokio::time::sleep_until(next_at), if !round.ready.is_empty() => {}
                () = tokio::time::sleep_until(end) => break,
            }
        }
        for reading in std::mem::take(&mut round.partly) {
            round.keep(reading);
        }
        if cluster.mixed || round.read.is_empty() {
            let said = |endpoint: &Endpoint| format!("{endpoint}: no response");
            round.slow.extend(waiting.iter().map(said));
            let said = |(endpoint, _): &(Endpoint, _)| format!("{endpoint}: incomplete response");
            // Don't report a manager that was merely slower than another in the same Swarm.
            let unread = round.loading.iter().filter(|(_, swarm)| !round.is_read(swarm));
            round.slow.extend(unread.map(said).collect::<Vec<_>>());
        }
        round
    }

    /// Returns true if the Swarm with this ID has been loaded. An empty ID, as reported by a
    /// manager that has just started, matches any loaded Swarm.
    fn is_read(&self, swarm: &str) -> bool {
        let is_it = |store: &Store| swarm.is_empty() || *store.info().id == *swarm;
        self.read.iter().any(|(store, ..)| is_it(store))
    }

    /// Returns true if there is still work to wait for. Drops queued managers whose Swarm has
    /// already been loaded.
    fn goes_on(&mut self, mixed: bool) -> bool {
        if !mixed && !self.read.is_empty() {
            return false;
        }
        let mut ready = std::mem::take(&mut self.ready);
        ready.retain(|(_, _, probe)| !self.is_read(&probe.info.id));
        self.ready = ready;
        let loads = self.loading.iter().any(|(_, swarm)| !self.is_read(swarm));
        loads || !self.ready.is_empty() || !self.greeted.is_empty()
    }

    fn load(&mut self, endpoint: Endpoint, engine: Engine, probe: Probe) {
        self.loading.push((endpoint.clone(), probe.info.id.clone()));
        self.loads.spawn(async move {
            let loaded = tokio::time::timeout(LIMIT, load(&engine, &probe)).await.ok();
            (endpoint, loaded.map(|loaded| loaded.map(|(store, at)| (store, at, probe.skew))))
        });
    }

    /// Records the result of a load. Returns true if it produced at least a partial store.
    fn loaded(&mut self, endpoint: Endpoint, loaded: LoadResult) -> bool {
        self.loading.retain(|(of, _)| *of != endpoint);
        match loaded {
            None => {
                self.slow.push(format!(
                    "{endpoint}: no complete response within {}",
                    crate::text::exact(LIMIT)
                ));
            }
            Some(Err(error)) => self.failed.push(error),
            Some(Ok((store, at, skew))) => {
                let is_whole = store.unread().unjudged().is_none();
                let reading = (store, at, skew, endpoint);
                if is_whole {
                    self.keep(reading)
                } else {
                    self.partly.push(reading)
                }
                return true;
            }
        }
        false
    }

    /// Stores a loaded Swarm, unless it is a duplicate.
    fn keep(&mut self, reading: ReadSwarm) {
        if !self.is_read(&reading.0.info().id) {
            self.read.retain(|(known, ..)| !known.info().id.is_empty());
            self.read.push(reading);
        }
    }
}

async fn read_swarm(
    cluster: Wanted,
    thresholds: &Thresholds,
    history: Option<&History>,
) -> SwarmsRead {
    let begun = Instant::now();
    let name = cluster.name.clone().unwrap_or_else(|| "default".into());
    let mut first: Option<(Instant, Timestamp)> = None;
    loop {
        let round = Round::ask(&cluster).await;
        let told = leaderless(&round.failed, now());
        if let Some(mut told) = told.filter(|_| round.read.is_empty()) {
            // An election takes a few seconds and doesn't count as an outage.
            let (heard, since) = *first.get_or_insert((Instant::now(), told.since));
            told.since = since;
            if !told.is_certain() && heard.elapsed() < ELECTION {
                tokio::time::sleep(AGAIN).await;
                continue;
            }
            let endpoint = cluster.endpoints.first().map(ToString::to_string).unwrap_or_default();
            let mut taken = without_leader(told, name, endpoint, begun.elapsed(), thresholds);
            taken.titled(cluster.name.as_deref());
            return SwarmsRead { all: vec![Ok(taken)], notices: Vec::new() };
        }
        // A manager without a leader may still return a stale node list that shows no leader.
        let is_led = round.read.iter().all(|(store, ..)| store.leaderless().is_none());
        if !is_led {
            let (heard, _) = *first.get_or_insert((Instant::now(), now()));
            if heard.elapsed() < ELECTION {
                tokio::time::sleep(AGAIN).await;
                continue;
            }
        }
        let failed = leaderless(&round.failed, now());
        let why = round.failed.iter().map(ToString::to_string).chain(round.slow);
        if round.read.is_empty() {
            return SwarmsRead { all: vec![Err(in_short(why.collect()))], notices: Vec::new() };
        }
        let mut looks = SwarmsRead::default();
        let several = round.read.len() > 1;
        for (mut store, at, skew, endpoint) in round.read {
            if store.leaderless().is_some() {
                let none = Leaderless { since: at, answering: Vec::new(), silent: 0 };
                let since = at.shifted(-i64::try_from(ELECTION.as_nanos()).unwrap_or_default());
                let told = Leaderless { since, ..failed.clone().unwrap_or(none) };
                store.apply(Delta::Leaderless(told), at);
            }
            if let Some(history) = history.cloned() {
                let swarm = store.info().id.to_string();
                let load = tokio::task::spawn_blocking(move || history.load(&swarm, at));
                let past = load.await.unwrap_or_default();
                store.recall(past.entries);
                store.recall_beginnings(past.beginnings);
                looks.notices.extend(past.unread);
            }
            let (name, through) = (name.clone(), endpoint.to_string());
            let mut taken = Taken::new(store, at, name, through, begun.elapsed(), thresholds);
            taken.titled(cluster.name.as_deref());
            taken.reached = Some(endpoint);
            taken.skew = skew;
            add_ends(&mut taken, &cluster, thresholds).await;
            looks.all.push(Ok(taken));
        }
        // If only one Swarm responded, assume that the failed endpoints are its managers. With
        // several Swarms, a failed endpoint could belong to any of them or to yet another.
        if several {
            looks.all.extend(why.map(Err));
        } else if cluster.mixed {
            looks.notices.extend(why);
        }
        return looks;
    }
}

/// Builds the snapshot of a Swarm without a leader. It has no objects, so triage is based only on
/// the managers' errors.
fn without_leader(
    told: Leaderless,
    name: String,
    endpoint: String,
    age: Duration,
    thresholds: &Thresholds,
) -> Taken {
    let at = now();
    let mut store = Store::default();
    store.apply(Delta::Leaderless(told), at);
    Taken::new(store, at, name, endpoint, age, thresholds)
}

/// Combines the errors of all managers into one message.
fn in_short(mut why: Vec<String>) -> String {
    match why.len() {
        0 => "no managers to connect to".into(),
        1 => why.remove(0),
        n => format!("none of {n} managers can be used; {}", why.join("; ")),
    }
}

/// Returns the current time according to the local clock.
pub(super) fn now() -> Timestamp {
    Timestamp::from(jiff::Timestamp::now())
}
