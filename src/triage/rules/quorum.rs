//! Rules for lost or endangered quorum and for unreachable managers.

use std::time::Duration;

use crate::{
    cluster::{
        ELECTION, Leaderless, Lost, Node, NodeState, Quorum, Role, SUCCESSION, Subject, Timestamp,
        Voter,
    },
    text::span,
    triage::{Began, Context, Remedy, context::names, rule::Found},
};

/// A manager that stays unreachable this long, across two polls, has missed more than one message.
const MISSED: Duration = Duration::from_secs(6);

/// Returns the quorum, ignoring managers that have only just become unreachable.
///
/// A demoted manager is briefly unreachable until the others remove it. The engine also reports
/// `unreachable` after a single Raft message takes over 2 seconds, which happens on busy hosts and
/// after every election. Both cases get a grace period. It is shorter if quorum depends on the
/// manager, and there is none for a leader that had to be replaced.
fn quorum_of<'a>(cx: &Context<'a>) -> Quorum<'a> {
    let grace = cx.thresholds.grace;
    let quorum = cx.store.quorum();
    let patience = if quorum.spare().is_none() { grace.min(MISSED) } else { grace };
    quorum.pardon(|voter| {
        let node = voter.node;
        let leaves = node.role == Role::Worker && !cx.lasts(node.updated, grace);
        let missed = voter.lost == Some(Lost::Unreachable) && node.state != NodeState::Down;
        let is_certain = || lost_leading(cx, node).is_some();
        leaves || (missed && !is_certain() && !cx.lasts(away_since(cx, node), patience))
    })
}

/// Returns when `node` lost leadership, if it was replaced because it became unreachable.
fn lost_leading(cx: &Context<'_>, node: &Node) -> Option<Timestamp> {
    let seen = cx.store.memory().node(&node.id)?;
    let (led_until, away) = (seen.led_until?, seen.reach_since?);
    (led_until <= away && led_until.age(away) <= SUCCESSION).then_some(led_until)
}

/// Returns when a manager became unreachable. Reachability does not update the node's timestamps,
/// so this is only known if skep observed the change or the node is also down.
fn away_since(cx: &Context<'_>, node: &Node) -> Option<Timestamp> {
    let seen = || cx.store.memory().node(&node.id).and_then(|m| m.reach_since);
    lost_leading(cx, node).or_else(seen).or(node.updated.filter(|_| node.state == NodeState::Down))
}

fn since(cx: &Context<'_>, lost: &[&Voter<'_>]) -> Option<Timestamp> {
    lost.iter().filter_map(|v| away_since(cx, v.node)).max()
}

/// Formats the names of lost managers. For a host that rejoined, this names the stale entry.
fn called(lost: &[&Voter<'_>]) -> String {
    let name = |v: &&Voter<'_>| match v.lost {
        Some(Lost::Replaced(_)) => entry(v.node),
        _ => v.node.hostname.to_string(),
    };
    let all: Vec<String> = lost.iter().map(name).collect();
    names(all.iter().map(String::as_str))
}

fn entry(node: &Node) -> String {
    format!("stale entry {} of {}", node.id.short(), node.hostname)
}

/// Reports lost quorum. This is critical because failed tasks are no longer replaced.
pub fn lost(cx: &Context<'_>) -> Option<Found> {
    // The last known manager states remain valid until there is a leader again.
    let told = cx.store.leaderless().and_then(|leaderless| leader_lost(cx, leaderless));
    told.or_else(|| managers_lost(cx))
}

fn managers_lost(cx: &Context<'_>) -> Option<Found> {
    let q = quorum_of(cx);
    let lost = q.lost();
    (q.total() > 0 && q.spare().is_none()).then(|| {
        // A manager that cannot reach any other may itself be the isolated one.
        let alone = match q.kept() {
            1 if q.total() > 1 => match &*cx.store.info().manager {
                "" => String::new(),
                manager => format!(", or {manager} is isolated"),
            },
            _ => String::new(),
        };
        let message = format!(
            "quorum lost{alone}: {} of {} managers reachable, {} needed (lost: {})",
            q.kept(),
            q.total(),
            q.needed(),
            called(&lost)
        );
        told(message, since(cx, &lost), &called(&lost))
    })
}

/// Reports that the managers have no leader, either because too few of them respond or because an
/// election is taking too long.
fn leader_lost(cx: &Context<'_>, leaderless: &Leaderless) -> Option<Found> {
    if !leaderless.is_certain() && !cx.lasts(leaderless.since, ELECTION) {
        return None;
    }
    let answering = leaderless.answering.iter().map(|a| &*a.name).filter(|n| !n.is_empty());
    let mut answering: Vec<&str> = answering.collect();
    answering.sort_unstable();
    let others = leaderless.others(cx.store);
    let others = names(others.iter().map(String::as_str));
    let (answer, total) = (leaderless.answering.len(), leaderless.total());
    // A manager waits up to 30 seconds for the old leader before it reports that there is none.
    let since = Began::By(leaderless.since);
    if total == 0 {
        let message = "quorum lost: the swarm has no leader, and manager details are unavailable";
        return Some(told(message.into(), since, "the other managers"));
    }
    let answers = if answer == 1 { "responds" } else { "respond" };
    let by = match answering.is_empty() {
        true => String::new(),
        false => format!(" ({})", names(answering.iter().copied())),
    };
    let rest = match (leaderless.is_certain(), others.is_empty()) {
        (_, true) => String::new(),
        (true, _) => format!("; no response from {others}"),
        (false, _) => format!("; not contacted or not responding: {others}"),
    };
    if answer >= leaderless.needed() {
        let message =
            format!("no leader, although {answer} of {total} managers {answers}{by}{rest}");
        let mut found = Found::critical(message, since)
            .why("Enough managers are running. They are still electing a leader, or they can't reach each other.")
            .remedy(
                Remedy::Node,
                "wait a minute, then check the network between the managers (port 2377)",
            );
        // Rank this below lost quorum, because it may resolve on its own.
        found.harm = Some(90);
        return Some(found);
    }
    // If the other managers were not contacted, this one may be the isolated one.
    let alone = match (leaderless.is_certain(), answering.as_slice()) {
        (false, [one]) => format!(", or {one} is isolated"),
        _ => String::new(),
    };
    let message = format!(
        "quorum lost{alone}: no leader, {answer} of {total} managers {answers}{by}, {} needed{rest}",
        leaderless.needed()
    );
    Some(told(message, since, if others.is_empty() { "the lost managers" } else { &others }))
}

fn told(message: String, since: impl Into<Began>, away: &str) -> Found {
    Found::critical(message, since)
        .why("Without a majority of managers, Swarm can't schedule, scale or replace tasks. Running tasks keep running.")
        .remedy(Remedy::Node, format!("check the other managers. If one has a leader, this is a network partition. Otherwise, bring {away} back. Only if that is impossible, run docker swarm init --force-new-cluster on one manager"))
}

/// Reports that losing one more manager would break quorum. Users are not affected yet, but this is
/// critical because skep cannot repair lost quorum.
pub fn risk(cx: &Context<'_>) -> Option<Found> {
    let q = quorum_of(cx);
    let lost = q.lost();
    if lost.is_empty() || q.spare() != Some(0) || cx.store.leaderless().is_some() {
        return None;
    }
    let message = format!(
        "quorum at risk: {} of {} managers reachable, can't lose another (lost: {})",
        q.kept(),
        q.total(),
        called(&lost)
    );
    let mut found = Found::critical(message, since(cx, &lost)).why(format!(
        "A swarm with {} managers needs {} for quorum.",
        q.total(),
        q.needed()
    ));
    let old: Vec<&Voter<'_>> =
        lost.iter().copied().filter(|v| matches!(v.lost, Some(Lost::Replaced(_)))).collect();
    found = if old.is_empty() {
        found.remedy(
            Remedy::Node,
            format!("bring {} back, or remove it and add another manager", called(&lost)),
        )
    } else {
        found.remedy(Remedy::Node, format!("demote {}, then remove it", called(&old)))
    };
    if let [one] = lost.as_slice() {
        found.blames = Some(Subject::Node(one.node.id.clone()));
    }
    Some(found)
}

/// Reports a manager that cannot vote because it is unreachable (`ManagerStatus.Reachability`), is
/// down, or has rejoined under a new ID. The quorum rules escalate this when necessary.
pub fn unreachable(cx: &Context<'_>, node: &Node) -> Option<Found> {
    // Skip workers before computing the quorum, because there may be thousands of them.
    node.manager.as_ref()?;
    let q = quorum_of(cx);
    let lost = q.voter(&node.id)?.lost.clone()?;
    let left = format!("{} of {} managers left", q.kept(), q.total());
    let since = away_since(cx, node);
    Some(match lost {
        Lost::Replaced(new) => Found::warning(
            format!("{} still counts toward quorum: {left}", entry(node)),
            since,
        )
        .why(format!(
            "The host rejoined as {}. Its stale entry can't vote but still counts toward quorum.",
            new.short()
        ))
        .remedy(Remedy::Demote, "demote the stale entry, then remove it"),
        Lost::Down | Lost::Unreachable => {
            Found::warning(format!("manager {} is unreachable: {left}", node.hostname), since)
                .why(
                    "Its engine is down, its network is disconnected, or port 2377 is blocked between managers.",
                )
                .remedy(Remedy::Describe, "see its address and what was running there")
        }
    })
}

/// Reports the stale entry of a host that rejoined. The entry is harmless but stays `down` forever.
pub fn left_behind(cx: &Context<'_>, node: &Node) -> Option<Found> {
    // A stale manager entry affects quorum, so `unreachable` reports it instead.
    if node.state != NodeState::Down || node.manager.is_some() {
        return None;
    }
    let back = cx.store.successor(node)?;
    let message = format!("{} remains after the node rejoined as {}", entry(node), back.id.short());
    let ago = span(back.created?.age(cx.now));
    Some(
        Found::advice(message)
            .why(format!(
                "The host rejoined the swarm {ago} ago. Its stale entry stays until you remove it."
            ))
            .remedy(Remedy::Delete, "remove the stale entry"),
    )
}
