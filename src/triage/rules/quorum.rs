//! Rules for lost or endangered quorum and for unreachable managers.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use skep_base::text::{format_duration, name_list};
use skep_cluster::{
    Leaderless, MAX_ELECTION_TIME, MAX_LEADER_FAILOVER_TIME, Node, NodeState, Quorum, Role,
    Timestamp, VoteLoss, Voter,
};

use crate::{
    facts::context::Context,
    problem::{CauseEdge, Onset, Remedy, wording::predicate},
    rules::finding::Finding,
};

/// A manager that stays unreachable this long, across two polls, has missed more than one message.
const UNREACHABLE_GRACE: Duration = Duration::from_secs(6);

/// The port that a manager listens on unless it is given `--listen-addr`.
const DEFAULT_RAFT_PORT: u16 = 2377;

/// Returns the quorum, ignoring managers that have only just become unreachable.
///
/// A demoted manager is briefly unreachable until the others remove it. The engine also reports
/// `unreachable` after a single Raft message takes over 2 seconds, which happens on busy hosts and
/// after every election. Both cases get a grace period. It is shorter if quorum depends on the
/// manager, and there is none for a leader that had to be replaced.
fn effective_quorum<'a>(cx: &Context<'a>) -> Quorum<'a> {
    let grace = cx.thresholds.grace;
    let quorum = cx.store.quorum();
    let timeout =
        if quorum.fault_tolerance().is_none() { grace.min(UNREACHABLE_GRACE) } else { grace };
    quorum.treat_as_reachable(|voter| is_within_grace(cx, voter, timeout))
}

/// Returns true if `voter` is being demoted, or has been unreachable for less than `timeout`.
fn is_within_grace(cx: &Context<'_>, voter: &Voter<'_>, timeout: Duration) -> bool {
    let node = voter.node;
    let is_being_demoted =
        node.role == Role::Worker && !cx.has_elapsed(node.updated, cx.thresholds.grace);
    if is_being_demoted {
        return true;
    }

    let is_only_unreachable =
        voter.lost == Some(VoteLoss::Unreachable) && node.state != NodeState::Down;
    if !is_only_unreachable || lost_leadership_at(cx, node).is_some() {
        return false;
    }
    !cx.has_elapsed(unreachable_since(cx, node), timeout)
}

/// Returns when `node` lost leadership, if it was replaced because it became unreachable.
fn lost_leadership_at(cx: &Context<'_>, node: &Node) -> Option<Timestamp> {
    let seen = cx.store.observations().node(&node.id)?;
    let led_until = seen.leader_until?;
    let unreachable_at = seen.reachability_since?;
    (led_until <= unreachable_at && led_until.age(unreachable_at) <= MAX_LEADER_FAILOVER_TIME)
        .then_some(led_until)
}

/// Returns when a manager became unreachable. Reachability does not update the node's timestamps,
/// so this is only known if skep observed the change or the node is also down.
fn unreachable_since(cx: &Context<'_>, node: &Node) -> Option<Timestamp> {
    let observed = lost_leadership_at(cx, node)
        .or_else(|| cx.store.observations().node(&node.id)?.reachability_since);
    if node.state == NodeState::Down { observed.or(node.updated) } else { observed }
}

fn since(cx: &Context<'_>, lost: &[&Voter<'_>]) -> Option<Timestamp> {
    lost.iter().filter_map(|v| unreachable_since(cx, v.node)).max()
}

/// Formats the names of lost managers. For a host that rejoined, this names the stale entry.
fn voter_names(lost: &[&Voter<'_>]) -> String {
    let name = |v: &&Voter<'_>| match v.lost {
        Some(VoteLoss::Replaced(_)) => stale_entry_label(v.node),
        _ => v.node.hostname.to_string(),
    };
    let all: Vec<String> = lost.iter().map(name).collect();
    name_list(all.iter().map(String::as_str))
}

fn stale_entry_label(node: &Node) -> String {
    format!("stale entry {} of {}", node.id.short(), node.hostname)
}

/// Reports lost quorum. This is critical because failed tasks are no longer replaced.
///
/// The thresholds are [`UNREACHABLE_GRACE`] and [`MAX_ELECTION_TIME`].
pub fn lost(cx: &Context<'_>) -> Option<Finding> {
    // The last known manager states remain valid until there is a leader again.
    let no_leader = cx.store.leaderless().and_then(|leaderless| leader_lost(cx, leaderless));
    no_leader.or_else(|| managers_lost(cx))
}

fn managers_lost(cx: &Context<'_>) -> Option<Finding> {
    let quorum = effective_quorum(cx);
    if quorum.total() == 0 || quorum.fault_tolerance().is_some() {
        return None;
    }

    // A manager that cannot reach any other may itself be the isolated one.
    let manager = &cx.store.info().manager;
    let isolation_note = if quorum.reachable() == 1 && quorum.total() > 1 && !manager.is_empty() {
        format!(", or {manager} is isolated")
    } else {
        String::new()
    };

    let lost = quorum.lost();
    let lost_names = voter_names(&lost);
    let message = format!(
        "quorum lost{isolation_note}: {} of {} managers reachable, {} needed (lost: {lost_names})",
        quorum.reachable(),
        quorum.total(),
        quorum.needed()
    );
    Some(quorum_lost_finding(cx, message, since(cx, &lost), &lost_names))
}

/// The impact of a slow election. It ranks below lost quorum, because it may resolve on its own.
const SLOW_ELECTION_IMPACT: u8 = 90;

/// Reports that the managers have no leader, either because too few of them respond or because an
/// election is taking too long.
fn leader_lost(cx: &Context<'_>, leaderless: &Leaderless) -> Option<Finding> {
    if !leaderless.is_quorum_lost() && !cx.has_elapsed(leaderless.since, MAX_ELECTION_TIME) {
        return None;
    }

    // The loss may be older, because a manager waits up to 30 seconds before it reports it.
    let since = Onset::By(leaderless.since);
    if leaderless.total() == 0 {
        let message = "quorum lost: the Swarm has no leader, and manager details are unavailable";
        return Some(quorum_lost_finding(cx, message.into(), since, "the other managers"));
    }

    let responding = leaderless.responding.iter().map(|a| &*a.name).filter(|n| !n.is_empty());
    let mut responding: Vec<&str> = responding.collect();
    responding.sort_unstable();
    let responses = describe_responses(leaderless, &responding);

    let others = leaderless.missing_managers(cx.store);
    let others = name_list(others.iter().map(String::as_str));
    let others_note = if others.is_empty() {
        String::new()
    } else if leaderless.is_quorum_lost() {
        format!("; no response from {others}")
    } else {
        format!("; not contacted or not responding: {others}")
    };

    let needed = leaderless.needed();
    if leaderless.responding.len() >= needed {
        let message = format!("no leader, although {responses}{others_note}");
        return Some(slow_election_finding(message, since));
    }

    // If the other managers were not contacted, this one may be the isolated one.
    let isolation_note = match responding[..] {
        [only] if !leaderless.is_quorum_lost() => format!(", or {only} is isolated"),
        _ => String::new(),
    };
    let message = format!(
        "quorum lost{isolation_note}: no leader, {responses}, {needed} needed{others_note}"
    );
    let lost_managers = if others.is_empty() { "the lost managers" } else { &others };
    Some(quorum_lost_finding(cx, message, since, lost_managers))
}

/// Returns a clause such as `1 of 3 managers responds (node1)`.
fn describe_responses(leaderless: &Leaderless, names: &[&str]) -> String {
    let count = leaderless.responding.len();
    let verb = if count == 1 { "responds" } else { "respond" };
    let names = if names.is_empty() {
        String::new()
    } else {
        format!(" ({})", name_list(names.iter().copied()))
    };
    format!("{count} of {} managers {verb}{names}", leaderless.total())
}

fn slow_election_finding(message: String, since: Onset) -> Finding {
    let mut finding = Finding::critical(message, since)
        .explanation(
            "Enough managers are running. They are still electing a leader, or they can't reach \
             each other.",
        )
        .remedy(
            Remedy::Node,
            "wait a minute, then check the network between the managers (port 2377)",
        );
    finding.impact = Some(SLOW_ELECTION_IMPACT);
    finding
}

fn quorum_lost_finding(
    cx: &Context<'_>,
    message: String,
    since: impl Into<Onset>,
    lost_managers: &str,
) -> Finding {
    Finding::critical(message, since)
        .explanation(
            "Without a majority of managers, Swarm can't schedule, scale or replace \
            tasks. Running tasks keep running.",
        )
        .remedy(
            Remedy::Node,
            format!(
                "check the other managers. If one has a leader, this is a \
            network partition. Otherwise, bring {lost_managers} back. {}",
                describe_forced_recovery(cx)
            ),
        )
}

/// Describes the last resort. Forcing a manager that is only partitioned overrides the healthy
/// majority. Without `--advertise-addr`, a host with two interfaces stops its manager and its
/// tasks, and then fails. That flag comes first, so that a truncated command is harmless.
fn describe_forced_recovery(cx: &Context<'_>) -> String {
    let (manager, address) = match surviving_manager(cx) {
        Some((name, address)) if address.port() == DEFAULT_RAFT_PORT => (name, address.to_string()),
        Some((name, address)) => (name, format!("{address} --listen-addr {address}")),
        None => ("one manager", "<its IP address>".to_owned()),
    };
    format!(
        "Only if the others are gone for good, not just unreachable, run this on {manager}, which \
         restarts its tasks and drops the other managers: docker swarm init --advertise-addr \
         {address} --force-new-cluster"
    )
}

/// Returns the name and the Raft address of a manager that still responds.
fn surviving_manager<'a>(cx: &Context<'a>) -> Option<(&'a str, SocketAddr)> {
    let reports = cx.store.leaderless().into_iter().flat_map(|status| &status.responding);
    let reported = reports.filter_map(|report| {
        let (_, address) = report.managers.iter().find(|(id, _)| *id == report.id)?;
        Some((&*report.name, address.parse::<SocketAddr>().ok()?))
    });
    reported
        .filter(is_usable_manager)
        .min()
        .or_else(|| connected_manager(cx).filter(is_usable_manager))
}

/// Returns the name and the Raft address of the manager that skep is connected to.
fn connected_manager<'a>(cx: &Context<'a>) -> Option<(&'a str, SocketAddr)> {
    let node = cx.store.node(&(&*cx.store.info().manager_id).into())?;
    Some((&*node.hostname, node.manager.as_ref()?.addr.parse().ok()?))
}

fn is_usable_manager((name, address): &(&str, SocketAddr)) -> bool {
    !name.is_empty() && !address.ip().is_unspecified()
}

/// Reports that losing one more manager would break quorum. Users are not affected yet, but this is
/// critical because skep cannot repair lost quorum.
///
/// The threshold is [`crate::Thresholds::grace`].
pub fn risk(cx: &Context<'_>) -> Option<Finding> {
    let quorum = effective_quorum(cx);
    let lost = quorum.lost();
    if lost.is_empty() || quorum.fault_tolerance() != Some(0) || cx.store.leaderless().is_some() {
        return None;
    }

    let message = format!(
        "quorum at risk: {} of {} managers reachable, can't lose another (lost: {})",
        quorum.reachable(),
        quorum.total(),
        voter_names(&lost)
    );
    let mut finding = Finding::critical(message, since(cx, &lost)).explanation(format!(
        "A swarm with {} managers needs {} for quorum.",
        quorum.total(),
        quorum.needed()
    ));

    let stale: Vec<&Voter<'_>> =
        lost.iter().copied().filter(|v| matches!(v.lost, Some(VoteLoss::Replaced(_)))).collect();
    let step = if !stale.is_empty() {
        format!("demote {}, then remove it", voter_names(&stale))
    } else if let Some(running) = lost.iter().find(|voter| voter.node.state == NodeState::Ready) {
        let (explanation, step) = explain_running_manager(cx, running.node);
        finding.explanation = format!("{explanation} {}", finding.explanation);
        step
    } else {
        format!("bring {} back, or remove it and add another manager", voter_names(&lost))
    };

    if let [only] = lost.as_slice() {
        finding.caused_by = Some(CauseEdge::NodeFailure(only.node.id.clone()));
    }
    Some(finding.remedy(Remedy::Node, step))
}

/// Reports a manager that cannot vote because it is unreachable (`ManagerStatus.Reachability`), is
/// down, or has rejoined under a new ID. The quorum rules escalate this when necessary.
///
/// [`effective_quorum`] decides how long a manager may be unreachable.
pub fn unreachable(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    // Skip workers before computing the quorum, because there may be thousands of them.
    node.manager.as_ref()?;
    let quorum = effective_quorum(cx);
    let lost = quorum.voter(&node.id)?.lost.clone()?;
    let left = format!("{} of {} managers left", quorum.reachable(), quorum.total());
    let since = unreachable_since(cx, node);

    if let VoteLoss::Replaced(new) = &lost {
        let message = format!("{} still counts toward quorum: {left}", stale_entry_label(node));
        let explanation = format!(
            "The host rejoined as {}. Its stale entry can't vote but still counts toward quorum.",
            new.short()
        );
        let finding = Finding::warning(message, since).explanation(explanation);
        return Some(finding.remedy(Remedy::Demote, "demote the stale entry, then remove it"));
    }

    let message = predicate(format!("is unreachable: {left}")).with_noun("manager");
    let finding = Finding::warning(message, since);
    if lost == VoteLoss::Unreachable && node.state == NodeState::Ready {
        let (explanation, step) = explain_running_manager(cx, node);
        return Some(finding.explanation(explanation).remedy(Remedy::Node, step));
    }

    let finding = finding.explanation(
        "Its engine is down, its network is disconnected, or port 2377 is blocked between \
         managers.",
    );
    Some(finding.remedy(Remedy::Describe, "see its address and what was running there"))
}

/// Returns the explanation and the next step for a manager that is ready, but unreachable.
fn explain_running_manager(cx: &Context<'_>, node: &Node) -> (String, String) {
    let name = &node.hostname;
    match address_change(cx, node) {
        Some((old, new)) => (
            format!("{name} is running at {new}, but the other managers expect it at {old}."),
            format!(
                "give {name} the address {old} again. Otherwise, demote it, run docker swarm leave \
                 on it, which stops its tasks, and join it with --advertise-addr {new}"
            ),
        ),
        None => (
            format!(
                "{name} is still listed as ready. Unless it has only just failed, its manager port \
                 is blocked or it is overloaded."
            ),
            format!("check the load of {name}, and port 2377 between the managers"),
        ),
    }
}

/// Returns the old and the new address of a manager that no longer has its Raft address.
fn address_change(cx: &Context<'_>, node: &Node) -> Option<(IpAddr, IpAddr)> {
    let old = node.raft_address()?;
    let new: IpAddr = node.addr.parse().ok()?;
    if old == new || new.is_loopback() {
        return None;
    }

    // A host with several addresses may connect from one and listen on another.
    let has_moved = cx.store.host_facts(&node.id).is_none_or(|facts| facts.lacks(old));
    has_moved.then_some((old, new))
}

/// Reports the stale entry of a host that rejoined. The entry is harmless but stays `down` forever.
pub fn stale_entry(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    // A stale manager entry affects quorum, so `unreachable` reports it instead.
    if node.state != NodeState::Down || node.manager.is_some() {
        return None;
    }
    let successor = cx.store.successor(node)?;
    let message = format!(
        "{} remains after the node rejoined as {}",
        stale_entry_label(node),
        successor.id.short()
    );
    let ago = format_duration(successor.created?.age(cx.now));
    Some(
        Finding::advice(message)
            .explanation(format!(
                "The host rejoined the Swarm {ago} ago. Its stale entry stays until you remove it."
            ))
            .remedy(Remedy::Delete, "remove the stale entry"),
    )
}
