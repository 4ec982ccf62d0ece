//! Takes one snapshot of each cluster, using whichever manager responds first.

mod first_manager;

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use tokio::task::JoinSet;

use self::first_manager::FALLBACK_TIMEOUT;
pub(super) use self::first_manager::{LoadedCluster, first_manager, load_cluster};
use crate::{
    cluster::{Delta, Leaderless, MAX_ELECTION_TIME, Store, Timestamp},
    commands::{
        ClusterSnapshot,
        container_exits::add_container_exits,
        error::{USAGE, WithExitCode},
    },
    connect::{ClusterTarget, Connector, Endpoint},
    engine::{Engine, EngineError, Probe},
    session::{connect_and_probe, leaderless, load},
    state::History,
    triage::Thresholds,
};

/// The overall timeout, which ensures that a one-shot command finishes even if an engine hangs.
const LOAD_TIMEOUT: Duration = Duration::from_secs(60);
/// After one Swarm has loaded, how long to wait for endpoints that may belong to another Swarm.
const OTHER_SWARMS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a manager gets to send its lists before the next manager is tried in parallel.
const HEAD_START: Duration = Duration::from_millis(800);
/// The delay before retrying a Swarm that has no leader.
const ELECTION_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The result of reading all clusters.
#[derive(Default)]
pub(super) struct Snapshots {
    /// A snapshot of each Swarm, or the reason why it couldn't be read.
    pub results: Vec<Result<ClusterSnapshot, String>>,
    /// Non-fatal errors: unusable endpoints of a Swarm that was read through another endpoint, and
    /// unreadable history files.
    pub notices: Vec<String>,
}

type ProbeResult = Result<(Engine, Probe), EngineError>;

/// Probes all endpoints concurrently. The results arrive in order of completion.
pub(super) fn probe_all(endpoints: Vec<Endpoint>) -> JoinSet<(Endpoint, ProbeResult)> {
    let mut probes = JoinSet::new();
    for endpoint in endpoints {
        probes.spawn(async move {
            let result = connect_and_probe(Connector::new(endpoint.clone())).await;
            (endpoint, result)
        });
    }
    probes
}

/// Returns the only cluster, or a usage error if `command` was given several.
pub(super) fn single_cluster(clusters: Vec<ClusterTarget>, command: &str) -> Result<ClusterTarget> {
    let [cluster] = <[ClusterTarget; 1]>::try_from(clusters)
        .map_err(|clusters| {
            let names: Vec<_> = clusters.into_iter().filter_map(|cluster| cluster.name).collect();
            anyhow!("{command} needs a single cluster. Select one with -c ({})", names.join(", "))
        })
        .exit_code(USAGE)?;
    Ok(cluster)
}

/// Like [`probe_all`], but also checks that each manager responds to a list request. A manager
/// without quorum can pass the probe and then hang.
pub(super) fn check_all_ready(
    endpoints: Vec<Endpoint>,
) -> JoinSet<(Endpoint, Result<(), EngineError>)> {
    let mut ready = JoinSet::new();
    for endpoint in endpoints {
        ready.spawn(async move {
            let result = async {
                let (engine, _) = connect_and_probe(Connector::new(endpoint.clone())).await?;
                match engine.nodes().await {
                    Err(error) if error.is_connection_error() => Err(error),
                    // A rejection still shows that the manager responds.
                    _ => Ok(()),
                }
            };
            let result = result.await;
            (endpoint, result)
        });
    }
    ready
}

/// Takes a snapshot of every cluster. If `history` is given, each snapshot includes the stored
/// history of its Swarm.
pub(super) async fn read_swarms(
    clusters: Vec<ClusterTarget>,
    thresholds: &Thresholds,
    history: Option<History>,
) -> Snapshots {
    let reads =
        clusters.into_iter().map(|cluster| read_swarm(cluster, thresholds, history.as_ref()));
    let mut seen = std::collections::HashSet::new();
    let mut combined = Snapshots::default();
    for snapshots in futures_util::future::join_all(reads).await {
        combined.results.extend(snapshots.results);
        combined.notices.extend(snapshots.notices);
    }
    // Several configured clusters may be the same Swarm.
    combined.results.retain(|result| match result {
        Ok(snapshot) if !snapshot.store.info().id.is_empty() => {
            seen.insert(snapshot.store.info().id.clone())
        }
        _ => true,
    });
    combined
}

/// One attempt to load a cluster from its managers.
#[derive(Default)]
struct LoadRound {
    probes: JoinSet<(Endpoint, ProbeResult)>,
    loads: JoinSet<(Endpoint, LoadResult)>,
    /// Managers that passed the probe and are waiting to be loaded from.
    ready: VecDeque<(Endpoint, Engine, Probe)>,
    /// Managers with a load in progress, each with its Swarm ID.
    loading: Vec<(Endpoint, Arc<str>)>,
    complete: Vec<LoadedSwarm>,
    /// Results that lack nodes, services or tasks. These are used only if no manager does better.
    partial: Vec<LoadedSwarm>,
    errors: Vec<EngineError>,
    /// Error messages for the managers that timed out.
    timeouts: Vec<String>,
}

/// A loaded Swarm, as (store, manager's time, clock skew in nanoseconds, endpoint).
type LoadedSwarm = (Store, Timestamp, i64, Endpoint);

/// The result of loading from one manager. `None` means that the load timed out.
type LoadResult = Option<Result<(Store, Timestamp, i64), EngineError>>;

impl LoadRound {
    /// Probes all managers and loads each Swarm from the first of its managers that succeeds.
    async fn run(cluster: &ClusterTarget) -> Self {
        let probes = probe_all(cluster.endpoints.clone());
        let mut round = Self { probes, ..Self::default() };
        let mut waiting = cluster.endpoints.clone();
        let mut deadline = tokio::time::Instant::now() + LOAD_TIMEOUT;
        let mut next_at = tokio::time::Instant::now();
        while round.has_pending_work(cluster.may_span_clusters) {
            if (round.loads.is_empty() || tokio::time::Instant::now() >= next_at)
                && let Some((endpoint, engine, probe)) = round.ready.pop_front()
            {
                next_at = tokio::time::Instant::now() + HEAD_START;
                round.start_load(endpoint, engine, probe);
            }
            tokio::select! {
                Some(Ok((endpoint, result))) = round.probes.join_next() => {
                    waiting.retain(|e| *e != endpoint);
                    match result {
                        Ok((engine, probe)) => round.ready.push_back((endpoint, engine, probe)),
                        Err(error) => round.errors.push(error),
                    }
                }
                Some(Ok((endpoint, result))) = round.loads.join_next() => {
                    if round.record_load(endpoint, result) {
                        let timeout = if cluster.may_span_clusters { OTHER_SWARMS_TIMEOUT } else { FALLBACK_TIMEOUT };
                        deadline = deadline.min(tokio::time::Instant::now() + timeout);
                    }
                }
                () = tokio::time::sleep_until(next_at), if !round.ready.is_empty() => {}
                () = tokio::time::sleep_until(deadline) => break,
            }
        }
        for swarm in std::mem::take(&mut round.partial) {
            round.insert(swarm);
        }
        if cluster.may_span_clusters || round.complete.is_empty() {
            let message = |endpoint: &Endpoint| format!("{endpoint}: no response");
            round.timeouts.extend(waiting.iter().map(message));
            let message =
                |(endpoint, _): &(Endpoint, _)| format!("{endpoint}: incomplete response");
            // Don't report a manager that was merely slower than another in the same Swarm.
            let unfinished = round.loading.iter().filter(|(_, swarm)| !round.is_loaded(swarm));
            round.timeouts.extend(unfinished.map(message).collect::<Vec<_>>());
        }
        round
    }

    /// Returns true if the Swarm with this ID has been loaded. An empty ID, as reported by a
    /// manager that has just started, matches any loaded Swarm.
    fn is_loaded(&self, swarm: &str) -> bool {
        let is_same_swarm = |store: &Store| swarm.is_empty() || *store.info().id == *swarm;
        self.complete.iter().any(|(store, ..)| is_same_swarm(store))
    }

    /// Returns true if there is still work to wait for. Drops queued managers whose Swarm has
    /// already been loaded.
    fn has_pending_work(&mut self, mixed: bool) -> bool {
        if !mixed && !self.complete.is_empty() {
            return false;
        }
        let mut ready = std::mem::take(&mut self.ready);
        ready.retain(|(_, _, probe)| !self.is_loaded(&probe.info.id));
        self.ready = ready;
        let is_loading = self.loading.iter().any(|(_, swarm)| !self.is_loaded(swarm));
        is_loading || !self.ready.is_empty() || !self.probes.is_empty()
    }

    fn start_load(&mut self, endpoint: Endpoint, engine: Engine, probe: Probe) {
        self.loading.push((endpoint.clone(), probe.info.id.clone()));
        self.loads.spawn(async move {
            let result = tokio::time::timeout(LOAD_TIMEOUT, load(&engine, &probe)).await.ok();
            (endpoint, result.map(|result| result.map(|(store, at)| (store, at, probe.skew))))
        });
    }

    /// Records the result of a load. Returns true if it produced at least a partial store.
    fn record_load(&mut self, endpoint: Endpoint, result: LoadResult) -> bool {
        self.loading.retain(|(other, _)| *other != endpoint);
        match result {
            None => {
                self.timeouts.push(format!(
                    "{endpoint}: no complete response within {}",
                    crate::text::format_duration_exact(LOAD_TIMEOUT)
                ));
            }
            Some(Err(error)) => self.errors.push(error),
            Some(Ok((store, at, skew))) => {
                let is_complete = store.unavailable().essential_names().is_none();
                let swarm = (store, at, skew, endpoint);
                if is_complete {
                    self.insert(swarm)
                } else {
                    self.partial.push(swarm)
                }
                return true;
            }
        }
        false
    }

    /// Stores a loaded Swarm, unless it is a duplicate.
    fn insert(&mut self, swarm: LoadedSwarm) {
        if !self.is_loaded(&swarm.0.info().id) {
            self.complete.retain(|(known, ..)| !known.info().id.is_empty());
            self.complete.push(swarm);
        }
    }
}

async fn read_swarm(
    cluster: ClusterTarget,
    thresholds: &Thresholds,
    history: Option<&History>,
) -> Snapshots {
    let started_at = Instant::now();
    let name = cluster.name.clone().unwrap_or_else(|| "default".into());
    let mut leaderless_since: Option<(Instant, Timestamp)> = None;
    loop {
        let round = LoadRound::run(&cluster).await;
        let status = leaderless(&round.errors, now());
        if let Some(mut status) = status.filter(|_| round.complete.is_empty()) {
            // An election takes a few seconds and doesn't count as an outage.
            let (first_seen, since) =
                *leaderless_since.get_or_insert((Instant::now(), status.since));
            status.since = since;
            if !status.is_quorum_lost() && first_seen.elapsed() < MAX_ELECTION_TIME {
                tokio::time::sleep(ELECTION_RETRY_DELAY).await;
                continue;
            }
            let endpoint = cluster.endpoints.first().map(ToString::to_string).unwrap_or_default();
            let mut snapshot =
                leaderless_snapshot(status, name, endpoint, started_at.elapsed(), thresholds);
            snapshot.set_title(cluster.name.as_deref());
            return Snapshots { results: vec![Ok(snapshot)], notices: Vec::new() };
        }
        // A manager without a leader may still return a stale node list that shows no leader.
        let has_leader = round.complete.iter().all(|(store, ..)| store.leaderless().is_none());
        if !has_leader {
            let (first_seen, _) = *leaderless_since.get_or_insert((Instant::now(), now()));
            if first_seen.elapsed() < MAX_ELECTION_TIME {
                tokio::time::sleep(ELECTION_RETRY_DELAY).await;
                continue;
            }
        }
        let failed = leaderless(&round.errors, now());
        let errors = round.errors.iter().map(ToString::to_string).chain(round.timeouts);
        if round.complete.is_empty() {
            return Snapshots {
                results: vec![Err(summarize_errors(errors.collect()))],
                notices: Vec::new(),
            };
        }
        let mut snapshots = Snapshots::default();
        let several = round.complete.len() > 1;
        for (mut store, at, skew, endpoint) in round.complete {
            if store.leaderless().is_some() {
                let fallback = Leaderless { since: at, responding: Vec::new(), unresponsive: 0 };
                let since =
                    at.add_nanos(-i64::try_from(MAX_ELECTION_TIME.as_nanos()).unwrap_or_default());
                let status = Leaderless { since, ..failed.clone().unwrap_or(fallback) };
                store.apply(Delta::Leaderless(status), at);
            }
            if let Some(history) = history.cloned() {
                let swarm = store.info().id.to_string();
                let load = tokio::task::spawn_blocking(move || history.load(&swarm, at));
                let past = load.await.unwrap_or_default();
                store.load_history(past.entries);
                store.load_onsets(past.onsets);
                snapshots.notices.extend(past.read_errors);
            }
            let (name, address) = (name.clone(), endpoint.to_string());
            let mut snapshot =
                ClusterSnapshot::new(store, at, name, address, started_at.elapsed(), thresholds);
            snapshot.set_title(cluster.name.as_deref());
            snapshot.manager = Some(endpoint);
            snapshot.skew = skew;
            add_container_exits(&mut snapshot, &cluster, thresholds).await;
            snapshots.results.push(Ok(snapshot));
        }
        // If only one Swarm responded, assume that the failed endpoints are its managers. With
        // several Swarms, a failed endpoint could belong to any of them or to yet another.
        if several {
            snapshots.results.extend(errors.map(Err));
        } else if cluster.may_span_clusters {
            snapshots.notices.extend(errors);
        }
        return snapshots;
    }
}

/// Builds the snapshot of a Swarm without a leader. It has no objects, so triage is based only on
/// the managers' errors.
fn leaderless_snapshot(
    status: Leaderless,
    name: String,
    endpoint: String,
    age: Duration,
    thresholds: &Thresholds,
) -> ClusterSnapshot {
    let at = now();
    let mut store = Store::default();
    store.apply(Delta::Leaderless(status), at);
    ClusterSnapshot::new(store, at, name, endpoint, age, thresholds)
}

/// Combines the errors of all managers into one message.
fn summarize_errors(mut errors: Vec<String>) -> String {
    match errors.len() {
        0 => "no managers to connect to".into(),
        1 => errors.remove(0),
        n => format!("none of {n} managers can be used; {}", errors.join("; ")),
    }
}

/// Returns the current time according to the local clock.
pub(super) fn now() -> Timestamp {
    Timestamp::from(jiff::Timestamp::now())
}
