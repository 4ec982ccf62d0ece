//! The checks of a cluster: its endpoints, versions, clocks and nodes.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use skep_base::text::{format_elapsed, name_list, pluralize};
use skep_cluster::{Node, describe_clock_skew};
use skep_config::ConfigFile;
use skep_engine::{
    EngineError,
    connect::{ClusterTarget, Connector, Endpoint, prompts::prompt_for_manager},
};
use skep_session::{access::NodeEngines, connect_and_probe};
use skep_triage::{RuleId, checks::network_check::IssueKind, evidence::Depth, problems};

use super::{Check, contacts, identifier, local::has_permission};
use skep_session::{Needs, direct::DirectSession};

/// How long an endpoint or a node gets to respond, including the SSH login.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of nodes of a cluster to log in to.
const MAX_NODES: usize = 50;
const SYNC_CLOCKS: &str = "Run a time service, such as chrony or systemd-timesyncd, on each \
    machine.";

/// Checks all clusters. They are identified by their position if there are several.
pub(super) async fn check_all(clusters: &[ClusterTarget], file: &ConfigFile) -> Vec<Check> {
    let results = join_all(clusters.iter().map(|cluster| check_cluster(cluster, file))).await;
    let mut all = Vec::new();
    for ((number, cluster), mut checks) in (1..).zip(clusters).zip(results) {
        checks.extend(contacts::describe(cluster, file));
        for check in checks.iter_mut().filter(|_| clusters.len() > 1) {
            check.message.insert_str(0, &format!("cluster {number}: "));
        }
        all.append(&mut checks);
    }
    all
}

async fn check_cluster(cluster: &ClusterTarget, file: &ConfigFile) -> Vec<Check> {
    let endpoints = (1..).zip(&cluster.endpoints);
    let results = join_all(endpoints.map(|(n, endpoint)| check_endpoint(n, endpoint))).await;
    let mut usable = ClusterTarget { endpoints: Vec::new(), ..cluster.clone() };
    let mut checks = Vec::new();
    for (endpoint, (is_usable, found)) in cluster.endpoints.iter().zip(results) {
        usable.endpoints.extend(is_usable.then(|| endpoint.clone()));
        checks.extend(found);
    }
    if usable.endpoints.is_empty() {
        return checks;
    }
    let Ok(mut session) = DirectSession::open(&usable, Needs::everything()).await else {
        let fix = "The Swarm may have lost its quorum. Run 'skep check' to see the error.";
        checks.push(Check::failed("swarm", "the managers don't return its state", fix));
        return checks;
    };
    checks.push(swarm(&session));
    if session.store().nodes_known() {
        checks.extend([
            versions(&session),
            clocks(&session, file),
            node_access(&session, cluster, session.nodes()).await,
        ]);
        if session.add_route_evidence(Depth::Entrances).await.is_ok() {
            checks.extend(ipvs(&session));
        }
    }
    checks
}

/// Returns whether the endpoint leads to a manager, and the results of its checks.
async fn check_endpoint(number: usize, endpoint: &Endpoint) -> (bool, Vec<Check>) {
    const ID: &str = "endpoint";
    let connector = Connector::new(endpoint.clone());
    let probe = || tokio::time::timeout(TIMEOUT, connect_and_probe(connector.clone()));
    let mut result = probe().await;
    if prompt_for_manager(std::slice::from_ref(&connector)).await {
        result = probe().await;
    }
    let transport = connector.transport();
    let label = format!("#{number} ({transport})");
    let mut checks = Vec::new();
    let is_usable = matches!(result, Ok(Ok(_)));
    checks.push(match result {
        Ok(Ok((_, probe))) => {
            let engine = identifier(&probe.info.engine);
            let api = identifier(&probe.info.api);
            let time = format_elapsed(probe.round_trip);
            let message = format!("{label}: engine {engine}, API {api}, {time}");
            if transport.is_secure() {
                Check::ok(ID, message)
            } else {
                Check::warning(ID, message, "Use ssh://, or TLS with verification.")
            }
        }
        Ok(Err(error)) => {
            let (problem, fix) = explain(&error);
            Check::failed(ID, format!("{label}: {problem}"), fix)
        }
        Err(_) => Check::failed(ID, format!("{label}: no response"), CHECK_NETWORK),
    });
    if let Endpoint::Tls { files, .. } = endpoint
        && files.dir.as_ref().is_some_and(|dir| has_permission(&dir.join("key.pem"), 0o077))
    {
        let message = format!("{label}: other users can access the private key");
        checks.push(Check::warning("tls-key", message, "Run chmod 600 on key.pem."));
    }
    (is_usable, checks)
}

const CHECK_NETWORK: &str = "Check the address and the network, and that dockerd is running.";

/// Returns the problem and its fix, without any of the error's own text.
fn explain(error: &EngineError) -> (&'static str, &'static str) {
    match error {
        EngineError::NoSocket { .. } => (
            "no Docker socket",
            "Start Docker, connect to a manager with -H ssh://user@manager, or try 'skep --demo'.",
        ),
        EngineError::Permission { .. } => {
            ("permission denied", "Join the docker group and log in again, or use sudo.")
        }
        EngineError::ConnectionRefused { .. } => ("connection refused", CHECK_NETWORK),
        EngineError::Unreachable { .. }
        | EngineError::ConnectionLost { .. }
        | EngineError::ClosedBeforeRequest { .. } => ("can't connect", CHECK_NETWORK),
        EngineError::Timeout { .. } => ("no response", CHECK_NETWORK),
        EngineError::Ssh { .. } => (
            "can't reach the engine over SSH without a prompt",
            "Check that 'ssh HOST docker version' works with a key or an agent. 'skep check' shows \
             the error.",
        ),
        EngineError::Tls { .. } => (
            "TLS failed",
            "Check ca.pem, cert.pem and key.pem in DOCKER_CERT_PATH or tls_dir. 'skep check' shows \
             the error.",
        ),
        EngineError::NotDocker { .. } | EngineError::ProxyResponse { .. } => {
            ("not a Docker Engine", "Check the port, and whether the engine requires TLS.")
        }
        EngineError::NotSwarm { .. } | EngineError::LeftSwarm { .. } => (
            "not part of a Swarm",
            "Run 'docker swarm init' there, or connect to a manager with -H ssh://user@manager.",
        ),
        EngineError::Worker { .. } => {
            ("a worker, not a manager", "Connect to a manager. 'skep check' lists them.")
        }
        EngineError::Locked { .. } => ("the Swarm is locked", "Run 'docker swarm unlock' there."),
        EngineError::SwarmCertificate { fault, .. } => (fault.summary(), fault.advice()),
        EngineError::SwarmFailed { .. } => {
            ("Swarm has failed on this node", "Run 'skep check' to see the engine's error.")
        }
        EngineError::NoQuorum { .. } => {
            ("no quorum", "Bring more than half of the managers back online.")
        }
        EngineError::TooOld { .. } => {
            ("the engine is too old", "Upgrade to Docker 20.10 or newer.")
        }
        EngineError::TooNew { .. } => ("the engine is too new", "Upgrade skep."),
        EngineError::Forbidden { .. } | EngineError::AllForbidden { .. } => {
            ("blocked by a proxy or an authorization plugin", ALLOW_READS)
        }
        _ => ("unexpected response", "Run 'skep check' to see the error."),
    }
}

const ALLOW_READS: &str = "Allow the reads that 'skep help security' lists.";

fn swarm(session: &DirectSession) -> Check {
    let store = session.store();
    if store.unavailable().summary().is_some() {
        let fix = "Run 'skep check' to see which. A proxy must allow the reads that 'skep help \
            security' lists.";
        return Check::warning("swarm", "some lists can't be read", fix);
    }
    let managers = store.nodes().filter(|node| node.manager.is_some()).count();
    let counts = [
        pluralize(store.nodes().len(), "node", "nodes"),
        pluralize(managers, "manager", "managers"),
        pluralize(store.services().len(), "service", "services"),
        pluralize(store.task_count(), "task record", "task records"),
    ]
    .join(", ");
    match store.nodes().filter(|node| !node.is_up()).count() {
        0 => Check::ok("swarm", counts),
        down => Check::warning(
            "swarm",
            format!("{counts}; {} down", pluralize(down, "node is", "nodes are")),
            "Run 'skep check' to see which.",
        ),
    }
}

fn versions(session: &DirectSession) -> Check {
    let nodes = session.store().nodes().filter(|node| !node.engine.is_empty());
    let versions: BTreeSet<String> = nodes.map(|node| identifier(&node.engine)).collect();
    let majors: BTreeSet<_> = versions.iter().map(|version| version.split('.').next()).collect();
    let list = name_list(versions.iter().map(String::as_str));
    let message = format!("the nodes run engine {list}");
    match majors.len() {
        0 | 1 => Check::ok("versions", message),
        _ => Check::warning(
            "versions",
            message,
            "Upgrade the older engines. 'skep nodes' lists them.",
        ),
    }
}

fn clocks(session: &DirectSession, file: &ConfigFile) -> Check {
    let found = problems(session.store(), session.loaded_at(), &file.triage.thresholds());
    let all = found.iter().flat_map(|problem| std::iter::once(problem).chain(&problem.related));
    let skewed = all.filter(|problem| problem.rule == RuleId::ClockSkew).count();
    let local = describe_clock_skew(session.probe().skew)
        .map(|skew| format!("this machine is {skew}, compared with the manager"));
    let nodes = pluralize(skewed, "node differs", "nodes differ");
    let nodes = (skewed > 0).then(|| format!("{nodes} from the leader ('skep check' names them)"));
    let differences: Vec<String> = local.into_iter().chain(nodes).collect();
    if differences.is_empty() {
        Check::ok("clocks", "no difference found")
    } else {
        Check::warning("clocks", differences.join("; "), SYNC_CLOCKS)
    }
}

/// Reports the nodes without IPVS. Its module is loaded on demand, so only a mesh port
/// can show that.
fn ipvs(session: &DirectSession) -> Option<Check> {
    let store = session.store();
    let is_needed =
        store.services().any(|service| service.uses_mesh() && store.tally(&service.id).running > 0);
    let count = store.nodes_without_ipvs().len();
    let message = format!("{} no IPVS", pluralize(count, "node has", "nodes have"));
    (is_needed && count > 0).then(|| Check::warning("ipvs", message, IssueKind::NoIpvs.hint()))
}

async fn node_access(
    session: &DirectSession,
    cluster: &ClusterTarget,
    engines: &NodeEngines,
) -> Check {
    const ID: &str = "node-access";
    let store = session.store();
    if cluster.nodes.manager_only {
        return Check::ok(ID, "not tried in manager-only mode");
    }
    if store.nodes().any(Node::is_embedded) {
        return Check::ok(ID, "the simulated Swarm has no machines to log in to");
    }
    let nodes = store.nodes().filter(|node| node.is_up()).take(MAX_NODES);
    let results =
        join_all(nodes.map(|n| tokio::time::timeout(TIMEOUT, engines.engine(&n.id)))).await;
    let reached = results.iter().filter(|result| matches!(result, Ok(Ok(_)))).count();
    let message =
        format!("reached {reached} of {} tried", pluralize(results.len(), "node", "nodes"));
    let needs_prompt = results.iter().any(|r| matches!(r, Ok(Err(error)) if error.needs_prompt()));
    let fix = if reached == results.len() {
        return Check::ok(ID, message);
    } else if needs_prompt {
        "Run 'skep nodes --login' to accept host keys, and use an SSH agent for passphrases."
    } else if cluster.nodes.config.is_set() {
        "Run 'skep nodes' to see each node's error, and check [nodes] in the config file."
    } else {
        "For shells, usage and images on all nodes, set up [nodes]. See 'skep help nodes'."
    };
    Check::warning(ID, message, fix)
}
