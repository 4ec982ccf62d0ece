//! Rules for manager roles, leadership, engine versions and the root CA.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use crate::{
    cluster::{Availability, Node, NodeState, Role, Timestamp},
    text::{count, span},
    triage::{
        Context, Remedy,
        context::{names, nanos},
        rule::Found,
    },
};

fn hostnames(nodes: &[&Node]) -> String {
    names(nodes.iter().map(|n| &*n.hostname))
}

/// Reports a promotion or demotion that has not taken effect, so that `Spec.Role` and
/// `ManagerStatus` disagree. The operator may be counting on a manager that does not exist.
///
/// The node requests a certificate for its new role and retries forever with backoff. In testing,
/// Docker 28.5 rejected any 20.10 or 26.1 manager whose certificate had been renewed since its
/// engine started (`missing selected ALPN property`), which is true of all managers after a few
/// weeks. The role change completes once those engines are restarted.
pub fn role_pending(cx: &Context<'_>, node: &Node) -> Option<Found> {
    let is_manager = node.manager.is_some();
    let wants = node.role == Role::Manager;
    if is_manager == wants
        || node.state != NodeState::Ready
        || !cx.lasts(node.updated, cx.thresholds.stuck)
    {
        return None;
    }
    let (to_be, is) = if wants { ("manager", "worker") } else { ("worker", "manager") };
    let found = Found::warning(
        format!("{} should be a {to_be} but is still a {is}", node.hostname),
        node.updated,
    );
    if !wants {
        // A demotion that would break quorum is deferred (swarmkit `manager/role_manager.go`).
        return Some(
            found
                .why("Either the demotion would break quorum, or the node can't get a certificate for its new role.")
                .remedy(Remedy::Node, "bring unreachable managers back, and check the leader's log for what it is waiting on"),
        );
    }
    let found = found.why("The node can't get a certificate for its new role. Search its engine log for 'failed to renew the certificate'.");
    let mut older: Vec<&Node> = cx
        .store
        .nodes()
        .filter(|n| n.manager.is_some() && n.engine != node.engine && n.id != node.id)
        .collect();
    older.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    Some(if older.is_empty() {
        found.remedy(Remedy::Node, format!("restart the engine on {}", node.hostname))
    } else {
        found.remedy(Remedy::Node, format!("engine versions differ; if the log shows 'missing selected ALPN property', restart the engine on {}, one node at a time", hostnames(&older)))
    })
}

/// A leader change within this time of a manager outage is attributed to that outage.
const LOSS: Duration = Duration::from_secs(60);

/// Reports frequent leader changes that no node outage explains. Elections follow missed heartbeats
/// (Raft `ElectionTick` is 10), so likely causes are a manager that keeps restarting or losing its
/// connection, slow disks, or a poor network.
pub fn leader_changes(cx: &Context<'_>) -> Option<Found> {
    let (limit, within) = (cx.thresholds.leader_changes, cx.thresholds.leader_changes_within);
    let memory = cx.store.memory();
    let managers: Vec<_> = cx
        .store
        .nodes()
        .filter(|node| node.role == Role::Manager)
        .filter_map(|node| Some((node, memory.node(&node.id)?)))
        .collect();
    // A lost leader is replaced immediately but marked as down up to a minute later, or never if it
    // returns before then.
    let near = |all: &VecDeque<Timestamp>, at: Timestamp| {
        all.iter().any(|lost| at.until(*lost).abs() <= nanos(LOSS))
    };
    let recent: Vec<Timestamp> =
        memory.leaders().iter().copied().filter(|at| cx.recent(*at, within)).collect();
    let is_loss = |at: &&Timestamp| managers.iter().any(|(_, seen)| near(&seen.losses, **at));
    let others: Vec<&Timestamp> = recent.iter().filter(|at| !is_loss(at)).collect();
    if others.len() < limit {
        return None;
    }
    let leader = cx.store.nodes().find(|n| n.is_leader()).map_or("none", |n| &n.hostname);
    let found = Found::warning(
        format!(
            "the leader changed {} in {} (current leader: {leader})",
            count(recent.len(), "time", "times"),
            span(within)
        ),
        recent[0],
    );
    let mut away: Vec<&Node> = managers
        .iter()
        .filter(|(_, seen)| others.iter().any(|at| near(&seen.manager_losses, **at)))
        .map(|(node, _)| *node)
        .collect();
    if away.is_empty() {
        return Some(
            found
                .why("Managers are missing heartbeats because of a slow disk, high load, or a poor network between them.")
                .remedy(Remedy::Node, "check the managers' load and disks"),
        );
    }
    away.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let away = hostnames(&away);
    Some(
        found
            .why(format!("The other managers temporarily could not reach {away}. Likely causes are a restart, high load or a network partition."))
            .remedy(Remedy::Node, format!("check the host, engine log and network of {away}")),
    )
}

/// Reports an even number of managers, which tolerates no more failures than one manager fewer.
pub fn even(cx: &Context<'_>) -> Option<Found> {
    let quorum = cx.store.quorum();
    let total = quorum.total();
    // Other rules take over when a manager is lost.
    let whole = quorum.kept() == total;
    (total > 0 && whole && total.is_multiple_of(2)).then(|| {
        let stands = total - quorum.needed();
        Found::advice(format!(
            "{total} managers tolerate {}, the same as {}",
            count(stands, "failure", "failures"),
            total - 1
        ))
        .why("Quorum requires a majority, so an even number of managers only adds another machine that can fail.")
        .remedy(Remedy::Node, "promote one more node, or demote one")
    })
}

/// Reports a multi-node swarm whose only manager is a single point of failure.
pub fn single(cx: &Context<'_>) -> Option<Found> {
    let managers = cx.store.nodes().filter(|n| n.manager.is_some()).count();
    let nodes = cx.store.nodes().len();
    (managers == 1 && nodes > 1).then(|| {
        Found::advice(format!(
            "only one manager for {nodes} nodes: if it fails, the swarm can't be managed"
        ))
        .remedy(Remedy::Node, "promote two more nodes")
    })
}

/// Reports mixed engine versions. This is only advice, because it is normal during an upgrade.
pub fn engine_skew(cx: &Context<'_>) -> Option<Found> {
    let mut versions: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let is_there = |n: &&Node| !n.engine.is_empty() && cx.store.successor(n).is_none();
    for node in cx.store.nodes().filter(is_there) {
        versions.entry(&node.engine).or_default().push(&node.hostname);
    }
    if versions.len() < 2 {
        return None;
    }
    let mut said: Vec<(usize, String)> = versions
        .into_iter()
        .map(|(version, mut on)| {
            on.sort_unstable();
            (on.len(), format!("{version} on {}", names(on)))
        })
        .collect();
    said.sort_by_key(|(n, _)| std::cmp::Reverse(*n));
    let said: Vec<String> = said.into_iter().map(|(_, text)| text).collect();
    Some(
        Found::advice(format!("nodes run {} engine versions: {}", said.len(), said.join("; ")))
            .why("Engine versions can behave differently. Docker supports mixing them only during an upgrade."),
    )
}

/// Reports a manager whose tasks reserve much of its capacity, which can slow down elections and
/// scheduling. Reservations are used because the API does not expose the actual load.
pub fn load(cx: &Context<'_>, node: &Node) -> Option<Found> {
    let workers = cx.store.nodes().any(|n| n.manager.is_none());
    if node.manager.is_none() || node.availability != Availability::Active || !workers {
        return None;
    }
    let tally = cx.store.node_tally(&node.id);
    let percent = |used: u64, have: u64| (used.saturating_mul(100)).checked_div(have).unwrap_or(0);
    let (cpu, memory) =
        (percent(tally.nano_cpus, node.nano_cpus), percent(tally.memory, node.memory));
    let limit = cx.thresholds.manager_load_percent;
    (cpu >= limit || memory >= limit).then(|| {
        Found::advice(format!(
            "manager {} also runs {}, reserving {cpu}% of its CPU and {memory}% of its memory",
            node.hostname,
            count(tally.running as usize, "task", "tasks"),
        ))
        .why("A busy manager responds late to heartbeats, which triggers elections and slows down scheduling.")
        .remedy(
            Remedy::Describe,
            "see what is running there, then drain it or constrain heavy services to workers",
        )
    })
}

/// Reports nodes that have trusted different root certificates (`Description.TLSInfo.TrustRoot`)
/// for too long. `docker swarm ca --rotate` does not finish until every node has a new certificate.
pub fn ca_rotation(cx: &Context<'_>) -> Option<Found> {
    let mut trusts: BTreeMap<u64, Vec<&Node>> = BTreeMap::new();
    for node in cx.store.nodes().filter(|n| n.trust != 0) {
        trusts.entry(node.trust).or_default().push(node);
    }
    if trusts.len() < 2 {
        return None;
    }
    // Assume that the most recently updated group has the new root.
    let newest = trusts.values().max_by_key(|nodes| nodes.iter().map(|n| n.updated).max())?;
    let root = newest[0].trust;
    let mut behind: Vec<&Node> =
        trusts.into_values().flatten().filter(|n| n.trust != root).collect();
    behind.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let began = cx.store.nodes().filter(|n| n.trust == root).map(|n| n.updated).min()?;
    cx.lasts(began, cx.thresholds.rotation).then(|| {
        Found::warning(
            format!(
                "root CA rotation is stuck: {} still {} the old root",
                hostnames(&behind),
                if behind.len() == 1 { "trusts" } else { "trust" }
            ),
            began,
        )
        .why("A rotation waits for every node, so a node that is down blocks it.")
        .remedy(
            Remedy::Node,
            format!("bring {} back, or remove it from the swarm", hostnames(&behind)),
        )
    })
}
