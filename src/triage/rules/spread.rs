//! Rules for how tasks are spread across nodes, and what the loss of a node would cost.

use std::{collections::HashMap, time::Duration};

use super::placement::failing;
use crate::{
    cluster::{
        Availability, Mode, Node, NodeId, NodeState, RestartCondition, Task, TaskState, eligible,
        may_run, unmet, without_spare,
    },
    text::{count, span},
    triage::{
        Context, Remedy, ServiceContext,
        context::{LATELY, names},
        rule::Found,
    },
};

/// How long to report a service that was moved away from its data.
const MOVED: Duration = Duration::from_secs(3_600);
/// A stay on a node that is shorter than this counts as temporary.
const PASSED: Duration = Duration::from_secs(3_600);
/// A task that ran longer than this is assumed to have written data.
const WROTE: Duration = Duration::from_secs(10);

/// Reports a service that has all replicas on one node although other nodes are eligible.
pub fn all_on_one(s: &ServiceContext<'_>) -> Option<Found> {
    if !matches!(s.service.mode, Mode::Replicated(n) if n > 1) || s.running.len() < 2 {
        return None;
    }
    let first = s.running[0].node.as_ref()?;
    if s.running.iter().any(|t| t.node.as_ref() != Some(first)) {
        return None;
    }
    // Spreading would not help if the other nodes cannot pull the image.
    if s.tasks.iter().any(|task| task.err.contains("No such image")) {
        return None;
    }
    let others = s.cx.store.nodes().filter(|n| n.id != *first && eligible(s.service, n)).count();
    (others > 0).then(|| {
        Found::advice(format!(
            "{}: all {} replicas are on {}, although {} could run them",
            s.service.name,
            s.running.len(),
            s.cx.store.hostname(first),
            count(others, "other node", "other nodes"),
        ))
        .why("The scheduler does not move running tasks.")
        .remedy(Remedy::Force, "rebalance the tasks")
    })
}

/// Reports a node that came back a while ago and still has far fewer tasks than the others. Swarm
/// does not rebalance tasks automatically.
pub fn unbalanced(cx: &Context<'_>, node: &Node) -> Option<Found> {
    let is_usable = node.state == NodeState::Ready && node.availability == Availability::Active;
    if !is_usable || cx.store.tasks_refused() {
        return None;
    }
    let back = cx.store.memory().node(&node.id).and_then(|m| m.back)?;
    if !cx.lasts(back, cx.thresholds.starting) || !cx.recent(back, LATELY * 96) {
        return None;
    }
    let (mut nodes, mut tasks) = (0, 0);
    for other in cx.usable().filter(|n| n.id != node.id) {
        nodes += 1;
        tasks += cx.store.node_tally(&other.id).running;
    }
    let average = tasks.checked_div(nodes)?;
    let here = cx.store.node_tally(&node.id).running;
    (average >= 4 && here * 4 <= average).then(|| {
        Found::advice(format!(
            "{} is back but runs {}, while other nodes average {average}",
            node.hostname,
            count(here as usize, "task", "tasks")
        ))
        .why("The scheduler puts new tasks on the least loaded node but does not move running tasks.")
        .remedy(Remedy::Tasks, "force an update (f) of services that are safe to move")
    })
}

/// Reports a service that is tied to one node by its constraints or by a local volume.
pub fn pinned(s: &ServiceContext<'_>) -> Option<Found> {
    if !matches!(s.service.mode, Mode::Replicated(_)) || s.running.is_empty() {
        return None;
    }
    let nodes = s.cx.store.nodes().len();
    let meets = |n: &&Node| unmet(&s.service.constraints, n).is_none();
    let mut meeting = s.cx.store.nodes().filter(meets);
    if let (Some(one), None) = (meeting.next(), meeting.next())
        && nodes > 1
        && !s.service.constraints.is_empty()
    {
        return Some(
            Found::advice(format!(
                "{} can only run on {}: {}",
                s.service.name,
                one.hostname,
                s.service.constraints.join(", ")
            ))
            .remedy(Remedy::Describe, "check the placement"),
        );
    }
    let volume = s.service.local_volume()?;
    let mut on: HashMap<&NodeId, usize> = HashMap::new();
    for task in &s.running {
        *on.entry(task.node.as_ref()?).or_default() += 1;
    }
    (nodes > 1).then(|| {
        Found::advice(format!("{} uses the local volume {} and starts empty if it moves", s.service.name, volume.source))
        .why("Each node has its own copy of a local volume, so the data does not move with the task.")
        .remedy(Remedy::Describe, "check the mounts and placement")
    })
}

/// Reports a single-replica service that an update, drain or node failure moved away from its local
/// volume. The warning lasts only an hour, because some volumes are just caches.
pub fn volume_left(s: &ServiceContext<'_>) -> Option<Found> {
    let volume = s.service.local_volume().filter(|_| s.service.mode == Mode::Replicated(1))?;
    let [now] = s.steady.as_slice() else { return None };
    // Use the creation time, because the status timestamp is reset by a leader change.
    let here = now.node.as_ref().filter(|_| s.cx.recent(now.created, MOVED))?;
    let named = format!("\"Source\":\"{}\"", volume.source);
    let had_it = s.service.previous.as_ref().is_some_and(|spec| spec.contains(&named));
    // A task that failed at startup wrote nothing, unlike one that failed with its node.
    let lived = |t: &Task| t.created.zip(t.since).is_some_and(|(made, end)| made.age(end) > WROTE);
    // A task with a different spec may not have had this volume.
    let ran = |t: &&Task| {
        let is_of_it = had_it || t.spec.template == now.spec.template;
        t.id != now.id && is_of_it && t.node.is_some() && (!t.state.is_failure() || lived(t))
    };
    let removed = s.cx.store.memory().removed_tasks(&s.service.id);
    let mut before: Vec<&Task> = s.tasks.iter().copied().chain(removed).filter(ran).collect();
    before.sort_by_key(|t| t.created);
    let last = before.last()?;
    // A completed task is restarted on any free node, which does not count as a move.
    if last.state == TaskState::Complete || last.node.as_ref() == Some(here) {
        return None;
    }
    let (name, source) = (&s.service.name, &volume.source);
    let now_on = s.cx.store.hostname(here);
    let used = used_on(&before, now);
    let others: Vec<_> = used.iter().filter(|(node, _)| *node != here).collect();
    let home = home(s, &used);
    let compare = "check the mounts and placement, and compare the volumes before choosing one";
    if others.len() < used.len() && home.is_none_or(|home| home == here) {
        let there = names(others.iter().map(|(node, _)| s.cx.store.hostname(node)));
        let message = format!(
            "{name} is back on {now_on} without the data it wrote on {there}: volume {source} is local"
        );
        return Some(
            Found::warning(message, now.created)
                .why(format!("Each node has its own copy of a local volume. The older data is on {now_on}, and the newer data is on {there}."))
                .remedy(Remedy::Describe, compare),
        );
    }
    let times = |left_out: Option<&NodeId>| {
        let told = others.iter().filter(|(node, _)| Some(*node) != left_out);
        let told =
            told.map(|(node, time)| format!("{} ({})", s.cx.store.hostname(node), span(*time)));
        told.collect::<Vec<_>>().join(", ")
    };
    let Some(home) = home else {
        let perhaps = if s.forgets() { " and possibly other nodes" } else { "" };
        let message = format!(
            "{name} is running without its data: its task is on {now_on}, but volume {source} was used on {}{perhaps}",
            times(None)
        );
        return Some(
            Found::warning(message, now.created)
                .why("Each node has its own copy of a local volume. skep can't tell which copy has the data.")
                .remedy(Remedy::Describe, compare),
        );
    };
    let there = s.cx.store.hostname(home);
    let mut why =
        "Each node has its own copy of a local volume. The task moved and started with an empty one."
            .to_owned();
    if others.len() > 1 {
        why += &format!(" The same happened earlier on {}.", times(Some(home)));
    }
    let message = format!(
        "{name} is running without its data: volume {source} is on {there}, but its task is on {now_on}"
    );
    let mut found = Found::warning(message, now.created).why(why);
    // Pinning the service to an unavailable node would take it down.
    let closed = s.cx.store.node(home).and_then(|node| match (&node.state, &node.availability) {
        (NodeState::Ready, Availability::Active) => None,
        (NodeState::Ready, Availability::Drain) => Some("drained".to_owned()),
        (NodeState::Ready, Availability::Pause) => Some("paused".to_owned()),
        (NodeState::Ready, other) => Some(other.to_string()),
        (state, _) => Some(state.to_string()),
    });
    let mut constraint =
        format!("add constraint node.hostname=={there} to move it back to its data");
    if let Some(closed) = closed {
        let first = format!("make {there} available first (currently {closed})");
        found = found.remedy(Remedy::Node, first);
        constraint = format!("once {there} is available, {constraint}");
    }
    Some(
        found
            .remedy(Remedy::Update, constraint)
            .remedy(Remedy::Describe, "check the mounts and placement"),
    )
}

/// Returns the nodes that ran the service before the task `now`, in order of first use, with the
/// total time on each. `before` must be sorted by creation time.
fn used_on<'a>(before: &[&'a Task], now: &Task) -> Vec<(&'a NodeId, Duration)> {
    let mut used: Vec<(&NodeId, Duration)> = Vec::new();
    for (at, task) in before.iter().enumerate() {
        let Some(node) = &task.node else { continue };
        // A lost node reports a task's end only when it returns, so cap it at the next task's
        // creation.
        let next = before.get(at + 1).map_or(now.created, |next| next.created);
        let end = task.since.filter(|_| task.state.is_terminal()).into_iter().chain(next).min();
        let time = task.created.zip(end).map_or(Duration::ZERO, |(made, end)| made.age(end));
        match used.iter_mut().find(|(known, _)| *known == node) {
            Some((_, all)) => *all += time,
            None => used.push((node, time)),
        }
    }
    used
}

/// Returns the node whose volume has the data, if that is clear. This is the first node used,
/// provided that the service ran there longest and only briefly anywhere else.
fn home<'a>(s: &ServiceContext<'_>, used: &[(&'a NodeId, Duration)]) -> Option<&'a NodeId> {
    let ((first, time), others) = used.split_first()?;
    let passed = |(_, other): &(_, Duration)| other < time && *other < PASSED;
    // The manager may have pruned earlier tasks that ran on other nodes.
    let is_first = *time >= PASSED || !s.forgets();
    (is_first && others.iter().all(passed)).then_some(*first)
}

/// Reports a service that has more than half of its replicas, but not all, on one node. Losing that
/// node would more than double the load on the rest.
pub fn half_on_one(s: &ServiceContext<'_>) -> Option<Found> {
    // An uneven spread is normal while tasks are starting or being updated.
    if s.is_short() || s.service.is_updating() || s.cx.store.tasks_refused() {
        return None;
    }
    let loss = without_spare(s.cx.store, s.service).filter(|loss| !loss.is_whole())?;
    Some(
        Found::advice(format!(
            "{} drops to {} of {} replicas if {} fails",
            s.service.name,
            loss.keeps,
            loss.desired,
            s.cx.store.hostname(&loss.node)
        ))
        .why("Fewer than half of the replicas would carry the full load until the rest are rescheduled.")
        .remedy(Remedy::Force, "rebalance the tasks")
        .remedy(Remedy::Scale, "or add replicas if other nodes can run them"),
    )
}

/// Reports a service with one replica, for which every update or node failure is an outage.
pub fn single_replica(s: &ServiceContext<'_>) -> Option<Found> {
    let is_alone = s.service.mode == Mode::Replicated(1) && s.cx.store.nodes().len() > 1;
    // A one-shot process does not need redundancy.
    let ends = s.service.restart.condition == RestartCondition::None
        || s.tasks.iter().any(|t| t.state == TaskState::Complete);
    let serves = s.service.is_server() || !ends;
    // Other rules take over while the service is down.
    (is_alone && serves && !s.is_short()).then(|| {
        let published = s.service.ports.iter().any(|p| p.published > 0);
        let is = if published { " is published and" } else { "" };
        Found::advice(format!("{}{is} has only one replica", s.service.name))
            .why("The service is unavailable whenever its task is replaced or its node is down.")
            .remedy(Remedy::Scale, "run two or more replicas if the application supports it")
    })
}

/// Reports a global service whose constraints no available node meets. The engine creates no tasks
/// for it, and Docker shows it as converged at 0/0. This is only advice, because some services are
/// deliberately enabled by a label.
pub fn global_nowhere(s: &ServiceContext<'_>) -> Option<Found> {
    let constraints = &s.service.constraints;
    if !s.service.mode.is_global() || constraints.is_empty() || !s.running.is_empty() {
        return None;
    }
    let mut nodes: Vec<&Node> = s.cx.store.nodes().collect();
    if nodes.is_empty() || nodes.iter().any(|node| may_run(s.service, node)) {
        return None;
    }
    nodes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let would_do = || nodes.iter().filter(|node| unmet(constraints, node).is_none());
    let why = match would_do().next() {
        None => format!("no node meets {}", failing(constraints, &nodes).join(", ")),
        Some(_) => {
            format!("no eligible node is available ({})", names(would_do().map(|n| &*n.hostname)))
        }
    };
    Some(
        Found::advice(format!("{} is not running on any node: {why}", s.service.name))
        .why("A global service only gets tasks on nodes that meet its constraints, so no task shows as pending.")
        .remedy(Remedy::Node, "add the required label to a node (labels)")
        .remedy(Remedy::Update, "or change the constraint (Ctrl-e: Placement.Constraints)"),
    )
}
