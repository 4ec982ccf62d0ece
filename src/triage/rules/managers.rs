//! Rules for manager roles, leadership, engine versions and the root CA.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use skep_base::{
    sort::SharedSort,
    text::{format_duration, name_list, pluralize},
};
use skep_cluster::{Availability, Node, NodeState, Role, Timestamp};

use crate::{
    facts::context::{Context, nanos},
    problem::{Remedy, wording::predicate},
    rules::finding::Finding,
};

fn hostnames(nodes: &[&Node]) -> String {
    name_list(nodes.iter().map(|n| &*n.hostname))
}

/// Reports a promotion or demotion that has not taken effect, so that `Spec.Role` and
/// `ManagerStatus` disagree. The operator may be counting on a manager that does not exist.
///
/// The node requests a certificate for its new role and retries forever with backoff. In testing,
/// Docker 28.5 rejected any 20.10 or 26.1 manager whose certificate had been renewed since its
/// engine started (`missing selected ALPN property`), which is true of all managers after a few
/// weeks. The role change completes once those engines are restarted.
///
/// The threshold is [`crate::Thresholds::stuck`].
pub fn role_pending(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let is_manager = node.manager.is_some();
    let should_be_manager = node.role == Role::Manager;
    if is_manager == should_be_manager
        || node.state != NodeState::Ready
        || !cx.has_elapsed(node.updated, cx.thresholds.stuck)
    {
        return None;
    }

    let (desired_role, current_role) =
        if should_be_manager { ("manager", "worker") } else { ("worker", "manager") };
    let finding = Finding::warning(
        predicate(format!("should be a {desired_role} but is still a {current_role}")),
        node.updated,
    );
    if !should_be_manager {
        // A demotion that would break quorum is deferred (swarmkit `manager/role_manager.go`).
        return Some(
            finding
                .explanation(
                    "Either the demotion would break quorum, or the node can't get a certificate \
                     for its new role.",
                )
                .remedy(
                    Remedy::Node,
                    "bring unreachable managers back, and check the leader's log for what it is \
                     waiting on",
                ),
        );
    }

    let finding = finding.explanation(
        "The node can't get a certificate for its new role. Search \
        its engine log for 'failed to renew the certificate'.",
    );
    let mut other_versions: Vec<&Node> = cx
        .store
        .nodes()
        .filter(|n| n.manager.is_some() && n.engine != node.engine && n.id != node.id)
        .collect();
    other_versions.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname));
    Some(if other_versions.is_empty() {
        finding.remedy(
            Remedy::Node,
            format!("restart the engine on {}, which stops its containers", node.hostname),
        )
    } else {
        finding.remedy(
            Remedy::Node,
            format!(
                "engine versions differ; if the log shows 'missing \
            selected ALPN property', restart the engine on {}, one node at a time, which stops \
            their containers",
                hostnames(&other_versions)
            ),
        )
    })
}

/// A leader change within this time of a manager outage is attributed to that outage.
const OUTAGE_WINDOW: Duration = Duration::from_secs(60);

/// Reports frequent leader changes that no node outage explains. Elections follow missed heartbeats
/// (Raft `ElectionTick` is 10), so likely causes are a manager that keeps restarting or losing its
/// connection, slow disks, or a poor network.
///
/// The thresholds are [`crate::Thresholds::leader_changes`] and
/// [`crate::Thresholds::leader_changes_within`].
pub fn leader_changes(cx: &Context<'_>) -> Option<Finding> {
    let limit = cx.thresholds.leader_changes;
    let within = cx.thresholds.leader_changes_within;
    let memory = cx.store.observations();
    let managers: Vec<_> = cx
        .store
        .nodes()
        .filter(|node| node.role == Role::Manager)
        .filter_map(|node| Some((node, memory.node(&node.id)?)))
        .collect();

    let recent: Vec<Timestamp> =
        memory.leader_changes().iter().copied().filter(|at| cx.is_recent(*at, within)).collect();
    let unexplained: Vec<&Timestamp> = recent
        .iter()
        .filter(|at| !managers.iter().any(|(_, seen)| is_near_outage(&seen.losses, **at)))
        .collect();
    if unexplained.len() < limit {
        return None;
    }

    let leader = cx.store.nodes().find(|n| n.is_leader()).map_or("none", |n| &n.hostname);
    let finding = Finding::warning(
        format!(
            "the leader changed {} in {} (current leader: {leader})",
            pluralize(recent.len(), "time", "times"),
            format_duration(within)
        ),
        recent[0],
    );

    let mut unreachable: Vec<&Node> = managers
        .iter()
        .filter(|(_, seen)| unexplained.iter().any(|at| is_near_outage(&seen.manager_losses, **at)))
        .map(|(node, _)| *node)
        .collect();
    if unreachable.is_empty() {
        return Some(
            finding
                .explanation(
                    "Managers are missing heartbeats because of a slow disk, high load, or a poor \
                     network between them.",
                )
                .remedy(Remedy::Node, "check the managers' load and disks"),
        );
    }

    unreachable.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let unreachable = hostnames(&unreachable);
    Some(
        finding
            .explanation(format!(
                "The other managers temporarily could not reach {unreachable}. \
                Likely causes are a restart, high load or a network partition."
            ))
            .remedy(
                Remedy::Node,
                format!(
                    "check the host, engine log and network of \
                {unreachable}"
                ),
            ),
    )
}

/// Returns true if `at` is within [`OUTAGE_WINDOW`] of one of `losses`. A lost leader is replaced
/// immediately but marked as down up to a minute later, or never if it returns before then.
fn is_near_outage(losses: &VecDeque<Timestamp>, at: Timestamp) -> bool {
    losses.iter().any(|lost| at.nanos_until(*lost).abs() <= nanos(OUTAGE_WINDOW))
}

/// Reports an even number of managers, which tolerates no more failures than one manager fewer.
pub fn even_count(cx: &Context<'_>) -> Option<Finding> {
    let quorum = cx.store.quorum();
    let total = quorum.total();
    // Other rules take over when a manager is lost.
    let all_reachable = quorum.reachable() == total;
    (total > 0 && all_reachable && total.is_multiple_of(2)).then(|| {
        let tolerated = total - quorum.needed();
        Finding::advice(format!(
            "{total} managers tolerate {}, the same as {}",
            pluralize(tolerated, "failure", "failures"),
            total - 1
        ))
        .explanation(
            "Quorum requires a majority, so an even number of managers only adds another machine \
             that can fail.",
        )
        .remedy(Remedy::Node, "promote one more node, or demote one")
    })
}

/// Reports a multi-node swarm whose only manager is a single point of failure.
pub fn single_manager(cx: &Context<'_>) -> Option<Finding> {
    let managers = cx.store.nodes().filter(|n| n.manager.is_some()).count();
    let nodes = cx.store.nodes().len();
    (managers == 1 && nodes > 1).then(|| {
        Finding::advice(format!(
            "only one manager for {nodes} nodes: if it fails, the Swarm can't be managed"
        ))
        .remedy(Remedy::Node, "add managers until there are three")
    })
}

/// Reports mixed engine versions. This is only advice, because it is normal during an upgrade.
pub fn engine_skew(cx: &Context<'_>) -> Option<Finding> {
    let mut versions: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let is_current = |n: &&Node| !n.engine.is_empty() && cx.store.successor(n).is_none();
    for node in cx.store.nodes().filter(is_current) {
        versions.entry(&node.engine).or_default().push(&node.hostname);
    }
    if versions.len() < 2 {
        return None;
    }
    let mut groups: Vec<(usize, String)> = versions
        .into_iter()
        .map(|(version, mut hosts)| {
            hosts.sort_unstable();
            (hosts.len(), format!("{version} on {}", name_list(hosts)))
        })
        .collect();
    groups.shared_sort_by_key(|(n, _)| std::cmp::Reverse(*n));
    let groups: Vec<String> = groups.into_iter().map(|(_, text)| text).collect();
    Some(
        Finding::advice(format!(
            "nodes run {} engine versions: {}",
            groups.len(),
            groups.join("; ")
        ))
        .explanation(
            "Engine versions can behave differently. Docker supports mixing them only during an \
             upgrade.",
        ),
    )
}

/// Reports a manager whose tasks reserve much of its capacity, which can slow down elections and
/// scheduling. Reservations are used because the API does not expose the actual load.
///
/// The threshold is [`crate::Thresholds::manager_load_percent`].
pub fn load(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let workers = cx.store.nodes().any(|n| n.manager.is_none());
    if node.manager.is_none() || node.availability != Availability::Active || !workers {
        return None;
    }
    let tally = cx.store.node_tally(&node.id);
    let percent =
        |used: u64, capacity: u64| (used.saturating_mul(100)).checked_div(capacity).unwrap_or(0);
    let cpu = percent(tally.nano_cpus, node.nano_cpus);
    let memory = percent(tally.memory, node.memory);
    let limit = cx.thresholds.manager_load_percent;
    (cpu >= limit || memory >= limit).then(|| {
        Finding::advice(
            predicate(format!(
                "also runs {}, reserving {cpu}% of its CPU and {memory}% of its memory",
                pluralize(tally.running as usize, "task", "tasks")
            ))
            .with_noun("manager"),
        )
        .explanation(
            "A busy manager responds late to heartbeats, which triggers elections and slows down \
             scheduling.",
        )
        .remedy(
            Remedy::Manual,
            "see what is running there, then drain it or constrain heavy services to workers",
        )
    })
}

/// Reports nodes that have trusted different root certificates (`Description.TLSInfo.TrustRoot`)
/// for too long. `docker swarm ca --rotate` does not finish until every node has a new certificate.
///
/// The threshold is [`crate::Thresholds::rotation`].
pub fn ca_rotation(cx: &Context<'_>) -> Option<Finding> {
    let mut nodes_by_root: BTreeMap<u64, Vec<&Node>> = BTreeMap::new();
    for node in cx.store.nodes().filter(|n| n.trust_root_fingerprint != 0) {
        nodes_by_root.entry(node.trust_root_fingerprint).or_default().push(node);
    }
    if nodes_by_root.len() < 2 {
        return None;
    }

    // Assume that the most recently updated group has the new root.
    let newest =
        nodes_by_root.values().max_by_key(|nodes| nodes.iter().map(|n| n.updated).max())?;
    let root = newest[0].trust_root_fingerprint;
    let mut behind: Vec<&Node> = nodes_by_root
        .into_values()
        .flatten()
        .filter(|n| n.trust_root_fingerprint != root)
        .collect();
    behind.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname));

    let started_at =
        cx.store.nodes().filter(|n| n.trust_root_fingerprint == root).map(|n| n.updated).min()?;
    if !cx.has_elapsed(started_at, cx.thresholds.rotation) {
        return None;
    }

    let finding = Finding::warning(
        format!(
            "root CA rotation is stuck: {} still {} the old root",
            hostnames(&behind),
            if behind.len() == 1 { "trusts" } else { "trust" }
        ),
        started_at,
    )
    .explanation("A rotation waits for every node, so a node that is down blocks it.")
    .remedy(
        Remedy::Node,
        format!("bring {} back, or remove it from the Swarm", hostnames(&behind)),
    );
    Some(finding)
}
