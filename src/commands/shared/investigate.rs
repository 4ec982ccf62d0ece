//! Collects the evidence for a one-shot command, until the rules need no more or the time is up.

use std::{
    collections::{BTreeSet, HashSet},
    io::{self, IsTerminal, Write},
    time::Duration,
};

use futures_util::{StreamExt, stream::SelectAll};
use tokio::time::{Instant, timeout_at};

use crate::{
    cluster::{Host, Login, NodeId, Store},
    connect::ClusterTarget,
    engine::Engine,
    session::{Collector, Event, LogAccess},
    triage::evidence::{Depth, EvidenceKey, EvidenceRequest, host_queries, needed_evidence},
    watcher::Watcher,
};

/// How often the rules run while responses are outstanding. A node that hangs therefore doesn't
/// delay the requests that follow from the evidence of other nodes.
const EVALUATION_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of containers that one command inspects. The worst problems take priority.
const MAX_INSPECTIONS: usize = 128;

/// Runs the rules on the watcher's store, with the evidence that they need at `depth`.
pub async fn investigate(
    watcher: &mut Watcher,
    manager: &Engine,
    cluster: &ClusterTarget,
    depth: &Depth,
) {
    let deadline = crate::session::evidence_deadline(depth.time_limit());
    let managers = watcher.store().nodes().filter(|node| node.manager.is_some());
    let managers = (&cluster.endpoints[..], managers.map(|node| node.id.clone()).collect());
    let collector =
        Collector::new(log_access(watcher.store(), manager, cluster), managers, deadline);
    let progress = Progress { is_shown: *depth != Depth::Light && io::stderr().is_terminal() };

    let (mut requested, mut responses, mut finished) = (HashSet::new(), SelectAll::new(), 0);
    watcher.evaluate_all();
    let login = if *depth == Depth::Light { Login::IfConfigured } else { Login::Always };
    let volumes = volume_requests(watcher, login == Login::Always || cluster.nodes.config.is_set());
    requested.extend(volumes.iter().map(EvidenceRequest::key));
    responses.push(collector.collect(volumes));
    let mut logins = BTreeSet::new();
    loop {
        if Instant::now() < deadline {
            let hosts = host_requests(watcher, login, &mut logins);
            requested.extend(hosts.iter().map(EvidenceRequest::key));
            responses.push(collector.collect(hosts));
            responses.push(collector.collect(next_requests(watcher, depth, &mut requested)));
        }
        if finished == requested.len() {
            return progress.show("");
        }
        let next_evaluation = Instant::now() + EVALUATION_INTERVAL;
        while let Ok(Some(response)) = timeout_at(next_evaluation, responses.next()).await {
            watcher.handle_event(Event::Evidence(response.into()));
            finished += 1;
            progress.show(&format!("Reading logs and nodes: {finished} of {}", requested.len()));
        }
        watcher.evaluate_all();
    }
}

/// Requests the volumes of the nodes on which a service may have left its data.
fn volume_requests(watcher: &Watcher, reads_all_nodes: bool) -> Vec<EvidenceRequest> {
    let mut nodes = watcher.store().nodes_of_moved_services(watcher.manager_now());
    nodes.extend(watcher.store().nodes_to_compare(|_| reads_all_nodes));
    nodes.into_iter().map(EvidenceRequest::Volumes).collect()
}

/// Requests the unread hosts. A host is requested again if new evidence makes it worth a login.
fn host_requests(
    watcher: &Watcher,
    login: Login,
    tried: &mut BTreeSet<(NodeId, Login)>,
) -> Vec<EvidenceRequest> {
    let store = watcher.store();
    let mut queries = host_queries(store, watcher.problems(), login, watcher.manager_now());
    queries.retain(|query| {
        store.host(&query.node.id).and_then(Host::contents).is_none()
            && tried.insert((query.node.id.clone(), query.login))
    });
    queries.into_iter().map(EvidenceRequest::from).collect()
}

fn log_access(store: &Store, manager: &Engine, cluster: &ClusterTarget) -> LogAccess {
    let mut manager = manager.clone();
    manager.restart_overall_timeout();
    LogAccess::new(manager, NodeId::from(&*store.info().manager_id), cluster.nodes.clone())
}

fn next_requests(
    watcher: &Watcher,
    depth: &Depth,
    requested: &mut HashSet<EvidenceKey>,
) -> Vec<EvidenceRequest> {
    let (store, now) = (watcher.store(), watcher.manager_now());
    let mut requests =
        needed_evidence(store, watcher.problems(), depth, now, &|key| requested.contains(key));
    // A check that runs every minute must not read the same journals each time.
    requests.retain(|request| {
        *depth != Depth::Light || !matches!(request, EvidenceRequest::OutageCause(_))
    });
    let mut inspections =
        requested.iter().filter(|key| matches!(key, EvidenceKey::ContainerExit { .. })).count();
    requests.retain(|request| {
        let is_inspection = matches!(request, EvidenceRequest::ContainerExit(_));
        inspections += usize::from(is_inspection);
        !is_inspection || inspections <= MAX_INSPECTIONS
    });
    requested.extend(requests.iter().map(EvidenceRequest::key));
    requests
}

/// A line on standard error that is rewritten in place.
struct Progress {
    is_shown: bool,
}

impl Progress {
    fn show(&self, text: &str) {
        if self.is_shown {
            let _ = write!(io::stderr(), "\r{text}\x1b[K");
        }
    }
}
