//! Reads the state of Swarms for one-shot commands.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use skep_cluster::{Delta, Leaderless, MAX_ELECTION_TIME, Period, Store, Timestamp};
use skep_engine::{
    Engine,
    connect::{ClusterTarget, Connector},
};
use skep_session::{
    ConfiguredClusters, Event, ManagerError, NoUsableManager, OwnRequests, Selected, StateLoader,
    SwarmScope, add_peer_lists, leaderless, observer::Observer, select_managers,
};
use skep_state::History;
use skep_triage::{Thresholds, evidence::Depth};

use crate::{
    ClusterSnapshot,
    shared::{
        error::{UNKNOWN, USAGE, WithExitCode},
        investigate::investigate,
    },
};

/// The time allowed for reading the timeline. A disk that hangs must not block a check.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before retrying a Swarm that has no leader.
const ELECTION_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The result of reading all clusters.
#[derive(Default)]
pub struct Snapshots {
    /// A snapshot of each Swarm, or the reason why it couldn't be read.
    pub results: Vec<Result<ClusterSnapshot, NoUsableManager>>,
    /// Non-fatal errors: unusable endpoints of a Swarm that was read through another endpoint, and
    /// unreadable history files.
    pub notices: Vec<String>,
}

impl Snapshots {
    /// Returns the only snapshot, or a usage error if the command has found several Swarms.
    pub fn into_single(self) -> Result<ClusterSnapshot> {
        let [result] = <[_; 1]>::try_from(self.results)
            .map_err(|_| {
                anyhow!("this command needs a single Swarm, but the endpoints belong to several")
            })
            .exit_code(USAGE)?;
        result.exit_code(UNKNOWN)
    }
}

/// Returns the Swarms that a command covers when it is given `cluster`.
pub fn swarm_scope(cluster: &ClusterTarget) -> SwarmScope {
    if cluster.may_span_clusters { SwarmScope::All } else { SwarmScope::First }
}

/// Takes a snapshot of every cluster. Each snapshot includes the stored
/// history of its Swarm. `depth` chooses how much evidence to collect for a loaded Swarm,
/// at the time on its manager's clock.
pub async fn read_swarms(
    clusters: &[ClusterTarget],
    thresholds: &Thresholds,
    history: &History,
    configured: &ConfiguredClusters,
    depth: &dyn Fn(&Store, Timestamp) -> Depth,
) -> Snapshots {
    let reads = clusters
        .iter()
        .map(|cluster| read_cluster(cluster, thresholds, history, configured, depth));
    let mut combined = Snapshots::default();
    for snapshots in futures_util::future::join_all(reads).await {
        combined.results.extend(snapshots.results);
        combined.notices.extend(snapshots.notices);
    }
    // Several configured clusters may be the same Swarm.
    let mut seen = HashSet::new();
    combined.results.retain(|result| match result {
        Ok(snapshot) if !snapshot.store.info().id.is_empty() => {
            seen.insert(snapshot.store.info().id.clone())
        }
        _ => true,
    });
    combined
}

/// The Swarms that were loaded through the endpoints of one cluster.
struct LoadedSwarms {
    swarms: Vec<Selected<(Store, Timestamp)>>,
    errors: Vec<ManagerError>,
    /// Set if any manager reported that it has no leader.
    leaderless: Option<Leaderless>,
}

/// Loads the cluster's Swarms. An election takes a few seconds and doesn't count as an outage, so
/// the load is repeated while one may be in progress.
async fn load_after_election(cluster: &ClusterTarget) -> LoadedSwarms {
    let mut election: Option<(Instant, Timestamp)> = None;
    loop {
        let loader = StateLoader::for_everything(cluster.endpoints.len());
        let connectors = cluster.endpoints.iter().cloned().map(Connector::new).collect();
        let (swarms, errors) = select_managers(connectors, &loader, &swarm_scope(cluster)).await;
        let engine_errors = errors.iter().filter_map(|error| match error {
            ManagerError::Engine(error) => Some(error),
            ManagerError::ProbeTimedOut(_) | ManagerError::LoadTimedOut(_) => None,
        });
        let (started_at, since) = election.unwrap_or_else(|| (Instant::now(), now()));
        let leaderless = leaderless(engine_errors, since);
        let may_be_electing = if swarms.is_empty() {
            leaderless.as_ref().is_some_and(|status| !status.is_quorum_lost())
        } else {
            // A manager without a leader may still return a stale node list that shows no leader.
            swarms.iter().any(|swarm| swarm.data.0.leaderless().is_some())
        };
        if !may_be_electing || started_at.elapsed() >= MAX_ELECTION_TIME {
            return LoadedSwarms { swarms, errors, leaderless };
        }
        election = Some((started_at, since));
        tokio::time::sleep(ELECTION_RETRY_DELAY).await;
    }
}

/// Takes a snapshot of each Swarm behind the cluster's endpoints.
async fn read_cluster(
    cluster: &ClusterTarget,
    thresholds: &Thresholds,
    history: &History,
    configured: &ConfiguredClusters,
    depth: &dyn Fn(&Store, Timestamp) -> Depth,
) -> Snapshots {
    let started_at = Instant::now();
    let name = cluster.name.as_deref();
    let LoadedSwarms { swarms, errors, leaderless } = load_after_election(cluster).await;
    let mut snapshots = Snapshots::default();
    if swarms.is_empty() {
        // Without a leader there are no objects, so triage is based only on the managers' errors.
        let snapshot = leaderless.map(|status| {
            let mut store = Store::default();
            let at = now();
            store.apply(Delta::Leaderless(status), at);
            let endpoint = cluster.endpoints.first().map(ToString::to_string).unwrap_or_default();
            let mut observer = Observer::with_store(store, endpoint, thresholds.clone(), at, 0);
            observer.evaluate_all();
            ClusterSnapshot::from_observer(observer, name, started_at.elapsed())
        });
        snapshots.results.push(snapshot.ok_or(NoUsableManager(errors)));
        return snapshots;
    }
    let has_several_swarms = swarms.len() > 1;
    for Selected { manager, data: (mut store, at), .. } in swarms {
        if store.leaderless().is_some() {
            let fallback = Leaderless { since: at, responding: Vec::new(), unresponsive: 0 };
            // The load was retried for as long as an election can take.
            let since =
                at.add_nanos(-i64::try_from(MAX_ELECTION_TIME.as_nanos()).unwrap_or_default());
            let status = Leaderless { since, ..leaderless.clone().unwrap_or(fallback) };
            store.apply(Delta::Leaderless(status), at);
        } else {
            add_peer_lists(&mut store, &manager.engine, at).await;
        }
        let endpoint = manager.engine.endpoint().clone();
        configured.remember(&endpoint, &manager.probe.info.id).await;
        let skew = manager.probe.skew;
        let mut observer =
            Observer::with_store(store, endpoint.to_string(), thresholds.clone(), at, skew);
        snapshots
            .notices
            .extend(add_history(&mut observer, &manager.engine, history.clone()).await);
        let age = started_at.elapsed();
        let depth = depth(observer.store(), observer.manager_now());
        let own_requests = OwnRequests::new(history, skew);
        let problems =
            investigate(&mut observer, &manager.engine, (cluster, history), own_requests, depth)
                .await;
        let mut snapshot =
            ClusterSnapshot { problems, ..ClusterSnapshot::from_observer(observer, name, age) };
        // The demo's socket is gone by the time that a command is pasted.
        if !snapshot.store.nodes().any(|node| node.is_embedded()) {
            // Suggested commands use the endpoints, because Docker may not know the cluster's name.
            snapshot.command_target = crate::monitor::target_options(cluster, false);
        }
        super::disclosure::hide_from_output(snapshot.store.hidden_values());
        snapshots.results.push(Ok(snapshot));
    }
    // If only one Swarm responded, assume that the failed endpoints are its managers. With several
    // Swarms, a failed endpoint could belong to any of them or to yet another.
    if has_several_swarms {
        snapshots.results.extend(errors.into_iter().map(|error| Err(NoUsableManager(vec![error]))));
    } else if cluster.may_span_clusters {
        snapshots.notices.extend(errors.iter().map(ToString::to_string));
    }
    snapshots
}

/// Adds the stored timeline and the manager's recent events. Returns the errors of reading files.
async fn add_history(observer: &mut Observer, manager: &Engine, history: History) -> Vec<String> {
    let swarm = observer.store().info().id.to_string();
    let at = observer.manager_now();
    let retained = Period { from: history.retention.start(at), to: at };
    let load = tokio::task::spawn_blocking(move || history.load(&swarm, at));
    let (past, events) =
        tokio::join!(tokio::time::timeout(HISTORY_TIMEOUT, load), manager.past_events(retained));
    let (past, mut errors) = match past {
        Ok(past) => (past.unwrap_or_default(), Vec::new()),
        Err(_) => {
            (Default::default(), vec!["history is incomplete: reading it took too long".to_owned()])
        }
    };
    // A command also reports the problems that were muted in the TUI.
    observer.handle_event(Event::History(past.entries, Vec::new()));
    observer.handle_event(Event::Stays(past.stays));
    observer.handle_event(Event::Onsets(past.onsets));
    observer.handle_event(Event::Coverage(past.coverage));
    observer.store_mut().replay_events(&events);
    errors.extend(past.read_errors);
    errors
}

/// Returns the current time according to the local clock.
pub fn now() -> Timestamp {
    Timestamp::from(jiff::Timestamp::now())
}
