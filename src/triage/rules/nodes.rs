//! Rules for node health: outages, flapping, stuck drains, disk space, clocks and certificates.

use std::{cmp::Reverse, time::Duration};

use skep_base::{
    sort::SharedSort,
    text::{format_duration, pluralize},
};
use skep_cluster::{
    Availability, Node, NodeId, NodeState, Role, Store, Task, TaskState, Timestamp,
    history::RECENT_WINDOW,
    hosts::{HostReading, Liveness, OutageCause, OutageVerdict},
};

use crate::{
    facts::context::{
        Context,
        expected_delays::{has_disk_full_error, has_space_again},
        nanos,
    },
    problem::{Evidence, Onset, Remedy, wording::predicate},
    rules::finding::Finding,
};

fn role_label(node: &Node) -> &'static str {
    if node.manager.is_some() { "manager" } else { "node" }
}

fn status_suffix(node: &Node) -> String {
    if node.message.is_empty() { String::new() } else { format!(" ({})", node.message) }
}

/// Creates the finding for a node that is down or disconnected. Draining a node first suggests
/// planned maintenance, so that is a warning.
/// Grouping makes it critical if quorum or a service suffers.
fn node_loss(node: &Node, condition: &'static str, since: Option<Timestamp>) -> Finding {
    let text = predicate(format!("{condition}{}", status_suffix(node)));
    let role = role_label(node);
    let finding = match node.availability {
        Availability::Drain => Finding::warning(text.with_noun(format!("drained {role}")), since),
        _ => Finding::critical(text.with_noun(role), since),
    };
    finding.brief(format!(" {condition}")).condition(condition)
}

/// Returns true if the host has rejoined under a new node ID, which makes this entry stale.
fn is_stale_entry(cx: &Context<'_>, node: &Node) -> bool {
    cx.store.successor(node).is_some()
}

/// Returns the tasks that were running on `node` when it was lost.
fn stranded_tasks<'a>(cx: &Context<'a>, node: &Node) -> Vec<&'a Task> {
    let mut tasks: Vec<&Task> =
        cx.store.tasks_on(&node.id).filter(|t| t.state == TaskState::Running).collect();
    tasks.shared_sort_by_cached_key(|t| cx.store.task_name(t));
    tasks
}

/// Reports a node whose `Status.State` is `down`, because it missed its heartbeats or left.
///
/// `unknown` does not count, because every node is unknown for a few seconds after a leader change.
pub fn down(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    if node.state != NodeState::Down || is_stale_entry(cx, node) {
        return None;
    }

    let since = cx.state_since(node);
    let tasks = stranded_tasks(cx, node);
    let finding = node_loss(node, "is down", since).affected_tasks(tasks.len());

    // A former manager does not need to be demoted after `--force-new-cluster`.
    let was_manager = node.role == Role::Manager && node.manager.is_none();
    let finding = if was_manager {
        finding.remedy(
            Remedy::Delete,
            "remove it if it is gone for good; it was a manager before \
            --force-new-cluster and becomes one again if it returns",
        )
    } else {
        finding
    };

    Some(
        finding
            .explanation(explain_loss(cx, node))
            .fact(since, format!("{} {}{}", node.hostname, node.state, status_suffix(node)))
            .tasks(cx, tasks)
            .remedy(Remedy::Describe, "see what was running there and what is affected")
            .remedy(Remedy::Events, "see what led up to this")
            .remedy(Remedy::NodeLogs, "read the engine's log, if the host is reachable"),
    )
}

/// Explains a lost node by what responds at its address.
fn explain_loss(cx: &Context<'_>, node: &Node) -> &'static str {
    let host = cx.store.host(&node.id).filter(|host| Some(host.read_at) >= node.updated);
    let Some(HostReading::Lost(liveness)) = host.map(|host| &host.reading) else {
        return "The engine stopped, the machine is off, or the network is down. The manager can't \
            tell which.";
    };
    match liveness {
        Liveness::NoResponse => {
            "The host accepts no SSH connection either. If it usually does, the machine is off, \
             still booting or cut off."
        }
        Liveness::HostResponds => {
            "The host responds to SSH, but skep can't log in to check its engine. Run skep nodes \
             --login."
        }
        Liveness::EngineStopped => {
            "The host responds, but its Docker engine does not. Check the engine there with \
             systemctl status docker."
        }
        Liveness::LeftSwarm => {
            "The host and its engine respond, but not as this node. The engine has left the Swarm \
             or is locked."
        }
        Liveness::EngineResponds => {
            "The host and its engine respond, but no heartbeat arrives. Check its path to port \
             2377 of the managers."
        }
    }
}

/// Returns true if a node other than `id` accepts tasks.
pub fn has_other_active_node(store: &Store, id: &NodeId) -> bool {
    store.nodes().any(|node| {
        node.id != *id
            && node.state == NodeState::Ready
            && node.availability == Availability::Active
    })
}

/// Reports a nameless node entry that stays `unknown` because its engine got a certificate but
/// never connected. Docker creates a task of each global service for it, and those
/// tasks never start.
///
/// The threshold is [`crate::Thresholds::grace`].
pub fn never_joined(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    if !node.never_joined() || !cx.has_elapsed(node.created, cx.thresholds.grace) {
        return None;
    }

    let waiting: Vec<&Task> = cx.store.tasks_on(&node.id).filter(|t| t.is_wanted()).collect();
    let tasks = match waiting.len() {
        0 => String::new(),
        n => format!(", {} for it", pluralize(n, "task is waiting", "tasks are waiting")),
    };
    let finding = Finding::advice(format!("node entry {} never joined{tasks}", node.hostname))
        .explanation(
            "The join was interrupted: the engine got a certificate but never \
            connected. A later attempt creates a separate entry.",
        )
        .fact(node.created, format!("{} was issued a certificate", node.hostname))
        .tasks(cx, waiting)
        .remedy(Remedy::Delete, "remove the entry; nothing is running on it");
    Some(finding)
}

/// The time that a node gets to report to a new leader. Its state is `unknown` until it does.
///
/// A healthy agent keeps dialing the lost leader, with pauses of up to eight seconds. Swarm allows
/// for that with six heartbeat periods, by default at most 33 seconds, and then marks the node as
/// down. An earlier warning would report nodes that are about to reconnect.
const REPORT_TIMEOUT: Duration = Duration::from_secs(35);

/// Reports a node that stays `disconnected` after its agent's session ended.
///
/// Also warns about a node in an unrecognized state, and about one that stays `unknown` after an
/// election. With a long heartbeat period, the manager takes minutes to mark it as down.
///
/// The thresholds are [`crate::Thresholds::grace`] for `disconnected`, and otherwise
/// [`REPORT_TIMEOUT`].
pub fn disconnected(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let timeout = match node.state {
        NodeState::Disconnected => cx.thresholds.grace,
        NodeState::Unknown if !node.never_joined() => REPORT_TIMEOUT,
        NodeState::Other(_) => REPORT_TIMEOUT,
        _ => return None,
    };
    let since = cx.state_since(node);
    if is_stale_entry(cx, node) || !cx.has_elapsed(since, timeout) {
        return None;
    }

    let finding = match &node.state {
        NodeState::Disconnected => node_loss(node, "is disconnected", since).explanation(
            "The node lost its connection to the manager. Its tasks may still be running but \
             can't be changed.",
        ),
        NodeState::Other(state) => unrecognized_state(node, state.as_str(), since),
        _ => not_reporting(node, since),
    };
    let finding = finding.tasks(cx, stranded_tasks(cx, node));
    Some(finding.remedy(Remedy::Tasks, "see what is running there"))
}

fn not_reporting(node: &Node, since: Option<Timestamp>) -> Finding {
    Finding::warning(predicate("is not reporting").with_noun(role_label(node)), since)
        .explanation("Nodes normally report to a new leader within seconds, but this one has not.")
}

fn unrecognized_state(node: &Node, state: &str, since: Option<Timestamp>) -> Finding {
    let description = if state.is_empty() {
        "has no state".to_owned()
    } else {
        format!("is in an unrecognized state: {state}")
    };
    Finding::warning(predicate(description).with_noun(role_label(node)), since).explanation(
        "The manager does not report the node as ready, so its tasks may not be running.",
    )
}

/// Reports a node where tasks ran out of disk space and none has started since. This is a warning,
/// because running tasks are unaffected until they write to disk.
///
/// A failure counts for [`RECENT_WINDOW`].
pub fn disk_full(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let is_recent_disk_error =
        |t: &&Task| has_disk_full_error(t) && cx.is_recent(t.since, RECENT_WINDOW);
    let mut failed: Vec<&Task> = cx.store.tasks_on(&node.id).filter(is_recent_disk_error).collect();
    failed.shared_sort_by_key(|t| (Reverse(t.since), &t.id));
    let since = failed.last()?.since;
    if !node.is_up() || has_space_again(cx, &node.id) {
        return None;
    }

    Some(
        Finding::warning(predicate("has no disk space left").with_noun(role_label(node)), since)
            .explanation(
                "The node is out of disk space or inodes. New tasks can't start, and \
                running tasks can't write to disk.",
            )
            .tasks(cx, failed)
            .remedy(Remedy::Disk, "see what uses the space")
            .remedy(Remedy::Prune, "remove unused images to free up space")
            .remedy(Remedy::Drain, "drain it until space is available"),
    )
}

/// Reports a node that went down several times within minutes, even if it is up now. Every outage
/// reschedules its tasks.
///
/// The thresholds are [`crate::Thresholds::flaps`] and [`crate::Thresholds::flaps_within`].
pub fn flapping(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let observations = cx.store.observations().node(&node.id)?;
    if is_stale_entry(cx, node) {
        return None;
    }

    let within = cx.thresholds.flaps_within;
    let lost: Vec<Timestamp> =
        observations.losses.iter().copied().filter(|at| cx.is_recent(*at, within)).collect();
    if lost.len() < cx.thresholds.flaps {
        return None;
    }

    let times = pluralize(lost.len(), "time", "times");
    let message = predicate(format!("went down {times} in {}", format_duration(within)));
    let mut finding = Finding::warning(message.with_noun(role_label(node)), lost[0])
        .explanation("The network is unstable, or the engine keeps restarting.")
        .remedy(Remedy::Drain, "keep tasks off it until it is stable")
        .remedy(Remedy::Tasks, "see what is running there")
        .remedy(Remedy::NodeLogs, "read the engine's log");

    for at in lost {
        let Some(cause) = cx.store.outage_cause(&node.id, at) else {
            finding = finding.fact(at, format!("{} went down", node.hostname));
            continue;
        };
        finding.evidence.extend(outage_evidence(&node.hostname, cause));
        if let Some(explanation) = outage_explanation(cause) {
            finding.explanation = explanation;
        }
    }
    Some(finding)
}

/// Returns the verdict on an outage, followed by the log lines that it quotes.
pub fn outage_evidence(hostname: &str, cause: &OutageCause) -> Vec<Evidence> {
    let verdict = (cause.lost_at, format!("{hostname} went down: {}", cause.verdict.describe()));
    let facts = std::iter::once(verdict).chain(cause.quotes.iter().cloned());
    facts.map(|(at, text)| Evidence { at: Some(at), text, task: None }).collect()
}

/// Returns a problem's explanation for a node's last outage, unless its cause is unknown.
pub fn outage_explanation(cause: &OutageCause) -> Option<String> {
    let is_known = !matches!(cause.verdict, OutageVerdict::Unknown(_));
    is_known.then(|| format!("In the last outage, {}.", cause.verdict.describe()))
}

/// Reports tasks that remain on a drained node. The orchestrator replaces tasks immediately, so any
/// that remain either cannot move or are not stopping.
///
/// The threshold is [`crate::Thresholds::stuck`].
pub fn task_on_drained(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    if node.availability != Availability::Drain || node.state != NodeState::Ready {
        return None;
    }

    let tasks = cx.store.tasks_on(&node.id).filter(|t| !t.state.is_terminal());
    let mut tasks: Vec<&Task> = tasks.filter(|task| is_late_to_leave(cx, node, task)).collect();
    tasks.shared_sort_by_cached_key(|t| cx.store.task_name(t));
    if tasks.is_empty() {
        return None;
    }

    Some(
        Finding::warning(
            format!(
                "{} still on drained node {}",
                pluralize(tasks.len(), "task is", "tasks are"),
                node.hostname
            ),
            node.updated,
        )
        .explanation(
            "The tasks did not stop within their stop-grace-period, or volumes or jobs are keeping \
             them on the node.",
        )
        .tasks(cx, tasks)
        .remedy(Remedy::Tasks, "inspect the remaining tasks"),
    )
}

/// Returns true if `task` should have left the drained `node` by now.
fn is_late_to_leave(cx: &Context<'_>, node: &Node, task: &Task) -> bool {
    // Draining updates the node's timestamp, and the stop request updates the task's.
    let (requested_at, grace) = if task.is_in_restart_delay() {
        // The task is not moved until the delay expires (swarmkit `orchestrator/restart`).
        (task.created, task.spec.restart.delay)
    } else if !task.is_wanted() {
        (node.updated.max(task.updated), task.spec.stop_grace)
    } else if task.state == TaskState::Ready {
        (node.updated.max(task.updated), Duration::ZERO)
    } else {
        (node.updated, Duration::ZERO)
    };
    cx.has_elapsed(requested_at, cx.thresholds.stuck.saturating_add(grace))
}

/// Reports a paused node, which is easy to forget and can leave tasks unschedulable.
pub fn paused(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    (node.availability == Availability::Pause && node.state == NodeState::Ready).then(|| {
        let running = cx.store.node_tally(&node.id).running;
        Finding::advice(predicate(format!(
            "is paused: it keeps its {} but gets no new ones",
            pluralize(running as usize, "task", "tasks")
        )))
        .remedy(Remedy::Activate, "let it accept tasks again")
    })
}

/// Reports a node that has been offline for so long that its certificate may have expired.
///
/// A connected node renews its certificate at 50-80% of its lifetime (swarmkit `ca/renewer.go`). An
/// offline node cannot, and after expiry it fails with `Swarm certificates have expired`. The API
/// does not expose certificate dates, so this assumes the worst case, in which a fifth of
/// `CAConfig.NodeCertExpiry` remained when the node was lost.
pub fn cert_expiry(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let lifetime = cx.store.info().cert_expiry;
    let is_offline = matches!(node.state, NodeState::Down | NodeState::Disconnected);
    if !is_offline || lifetime.is_zero() || is_stale_entry(cx, node) {
        return None;
    }

    let lost = cx.state_since(node)?;
    let earliest = earliest_cert_expiry(node, lost, lifetime);
    if earliest.age(cx.now).is_zero() {
        // Schedule another evaluation for the time of the expiry.
        cx.has_elapsed(earliest, Duration::from_nanos(1));
        return None;
    }

    let is_certain = lost.age(cx.now) > lifetime;
    let status = if is_certain { "has expired" } else { "may have expired" };
    Some(
        Finding::warning(
            format!(
                "{}'s certificate {status}: offline for {}, certificates last {}",
                node.hostname,
                format_duration(lost.age(cx.now)),
                format_duration(lifetime)
            ),
            earliest,
        )
        .explanation(
            "Nodes renew their certificates at 50-80% of their lifetime, but only while \
            connected.",
        )
        .remedy(
            Remedy::Manual,
            "only if it stays down after it starts: check its clock. Then \
            demote it if it is a manager, run docker swarm leave on it, which stops its tasks, \
            rejoin it and restore its labels",
        ),
    )
}

/// Returns the earliest time at which the certificate of an offline node can expire.
fn earliest_cert_expiry(node: &Node, lost_at: Timestamp, lifetime: Duration) -> Timestamp {
    let age_at_earliest_renewal = lifetime / 2;
    let left_at_latest_renewal = lifetime / 5;

    // A node that was lost before it could renew still has its original certificate.
    if let Some(joined_at) = node.created
        && lost_at <= joined_at.add_nanos(nanos(age_at_earliest_renewal))
    {
        return joined_at.add_nanos(nanos(lifetime));
    }
    lost_at.add_nanos(nanos(left_at_latest_renewal))
}

/// Reports a node whose clock differs from the leader's, which skews logs and
/// eventually breaks TLS.
///
/// From `accepted` onward, a task's `Status.Timestamp` comes from its node's clock, while
/// `CreatedAt` and `UpdatedAt` come from the leader's (verified by testing; see swarmkit
/// `agent/exec/controller.go` and `manager/state/store`). A status later than `UpdatedAt` means
/// that the node's clock is ahead, and one earlier than `CreatedAt` means that it is behind.
///
/// The threshold is [`crate::Thresholds::clock_skew`].
pub fn clock_skew(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let limit = nanos(cx.thresholds.clock_skew);
    let mut ahead = 0_i64;
    let mut behind = 0_i64;
    let mut seen = 0;
    let mut skewed_tasks: Vec<&Task> = Vec::new();
    for task in cx.store.tasks_on(&node.id) {
        let uses_node_clock =
            matches!(task.state, TaskState::Running | TaskState::Complete | TaskState::Failed);
        if !uses_node_clock {
            continue;
        }
        let (Some(created), Some(updated), Some(since)) = (task.created, task.updated, task.since)
        else {
            continue;
        };

        seen += 1;
        let fast = updated.nanos_until(since);
        let slow = since.nanos_until(created);
        if fast > limit || slow > limit {
            skewed_tasks.push(task);
        }
        ahead = ahead.max(fast);
        behind = behind.max(slow);
    }

    let skew = ahead.max(behind);
    // Require at least half of the tasks to agree, because a single status may be reported late.
    if skew <= limit || skewed_tasks.len() * 2 < seen || node.state != NodeState::Ready {
        return None;
    }

    let direction = if ahead > behind { "ahead of" } else { "behind" };
    let skew = format_duration(Duration::from_nanos(skew.unsigned_abs()));
    Some(
        Finding::warning(
            format!("{}'s clock is at least {skew} {direction} the leader's", node.hostname),
            Onset::Unknown,
        )
        .explanation("The node is not running a time service, or can't reach its time servers.")
        .tasks(cx, skewed_tasks)
        .remedy(Remedy::Manual, "check chrony or systemd-timesyncd on that node"),
    )
}
