//! Rules for how tasks are spread across nodes, and what the loss of a node would cost.

use std::{collections::HashMap, time::Duration};

use super::placement::unmet_constraints;
use crate::{
    cluster::{
        Availability, Mode, Node, NodeId, NodeState, RestartCondition, Task, TaskState,
        earlier_volume_users, is_eligible, may_run, unmet_constraint, worst_node_loss,
    },
    order::Order,
    text::{format_duration, pluralize},
    triage::{
        Context, Remedy, ServiceContext,
        context::{RECENT_WINDOW, format_names},
        rule::Finding,
    },
};

/// How long to report a service that was moved away from its data.
const MOVE_WARNING_PERIOD: Duration = Duration::from_secs(3_600);
/// A stay on a node that is shorter than this counts as temporary.
const MAX_TEMPORARY_STAY: Duration = Duration::from_secs(3_600);

/// Reports a service that has all replicas on one node although other nodes are eligible.
pub fn all_on_one(s: &ServiceContext<'_>) -> Option<Finding> {
    if !matches!(s.service.mode, Mode::Replicated(n) if n > 1) || s.running.len() < 2 {
        return None;
    }
    let first = s.running[0].node.as_ref()?;
    if s.running.iter().any(|t| t.node.as_ref() != Some(first)) {
        return None;
    }
    // Spreading would not help if the other nodes cannot pull the image.
    if s.tasks().iter().any(|task| task.err.contains("No such image")) {
        return None;
    }
    let others = s.cx.store.nodes().filter(|n| n.id != *first && is_eligible(s.service, n)).count();
    (others > 0).then(|| {
        Finding::advice(format!(
            "{}: all {} replicas are on {}, although {} could run them",
            s.service.name,
            s.running.len(),
            s.cx.store.hostname(first),
            pluralize(others, "other node", "other nodes"),
        ))
        .explanation("The scheduler does not move running tasks.")
        .remedy(Remedy::Force, "rebalance the tasks")
    })
}

/// Reports a node that came back a while ago and still has far fewer tasks than the others. Swarm
/// does not rebalance tasks automatically.
pub fn unbalanced(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let is_usable = node.state == NodeState::Ready && node.availability == Availability::Active;
    if !is_usable || cx.store.tasks_unavailable() {
        return None;
    }
    let returned_at = cx.store.observations().node(&node.id).and_then(|m| m.recovered_at)?;
    if !cx.has_elapsed(returned_at, cx.thresholds.starting)
        || !cx.is_recent(returned_at, RECENT_WINDOW * 96)
    {
        return None;
    }
    let (mut nodes, mut tasks) = (0, 0);
    for other in cx.schedulable_nodes().filter(|n| n.id != node.id) {
        nodes += 1;
        tasks += cx.store.node_tally(&other.id).running;
    }
    let average = tasks.checked_div(nodes)?;
    let running = cx.store.node_tally(&node.id).running;
    (average >= 4 && running * 4 <= average).then(|| {
        Finding::advice(format!(
            "{} is back but runs {}, while other nodes average {average}",
            node.hostname,
            pluralize(running as usize, "task", "tasks")
        ))
        .explanation("The scheduler puts new tasks on the least loaded node but does not move running tasks.")
        .remedy(Remedy::Tasks, "force an update (f) of services that are safe to move")
    })
}

/// Reports a service that is tied to one node by its constraints or by a local volume.
pub fn pinned(s: &ServiceContext<'_>) -> Option<Finding> {
    if !matches!(s.service.mode, Mode::Replicated(_)) || s.running.is_empty() {
        return None;
    }
    let nodes = s.cx.store.nodes().len();
    let meets = |n: &&Node| unmet_constraint(&s.service.constraints, n).is_none();
    let mut meeting = s.cx.store.nodes().filter(meets);
    if let (Some(only), None) = (meeting.next(), meeting.next())
        && nodes > 1
        && !s.service.constraints.is_empty()
    {
        return Some(
            Finding::advice(format!(
                "{} can only run on {}: {}",
                s.service.name,
                only.hostname,
                s.service.constraints.join(", ")
            ))
            .remedy(Remedy::Describe, "check the placement"),
        );
    }
    let volume = s.service.local_volume().filter(|_| !s.service.is_disposable())?;
    let mut tasks_per_node: HashMap<&NodeId, usize> = HashMap::new();
    for task in &s.running {
        *tasks_per_node.entry(task.node.as_ref()?).or_default() += 1;
    }
    (nodes > 1).then(|| {
        Finding::advice(format!("{} uses the local volume {} and starts empty if it moves", s.service.name, volume.source))
        .explanation("Each node has its own copy of a local volume, so the data does not move with the task. 'skep service move' takes it along.")
        .remedy(Remedy::Describe, "check the mounts and placement")
    })
}

/// Reports a single-replica service that an update, drain or node failure moved away from its local
/// volume. The warning lasts only an hour, because some volumes are just caches.
pub fn volume_left(s: &ServiceContext<'_>) -> Option<Finding> {
    let volume = s
        .service
        .local_volume()
        .filter(|_| s.service.mode == Mode::Replicated(1) && !s.service.is_disposable())?;
    let [current] = s.stable.as_slice() else { return None };
    // Use the creation time, because the status timestamp is reset by a leader change.
    let current_node =
        current.node.as_ref().filter(|_| s.cx.is_recent(current.created, MOVE_WARNING_PERIOD))?;
    let earlier_tasks = earlier_volume_users(s.service, volume, current, s.cx.store);
    let last = earlier_tasks.last()?;
    // A completed task is restarted on any free node, which does not count as a move.
    if last.state == TaskState::Complete || last.node.as_ref() == Some(current_node) {
        return None;
    }
    // `skep service move` has taken the data along.
    if s.cx.store.stale_copy(&volume.source, last.node.as_ref()?).is_some() {
        return None;
    }
    let (name, source) = (&s.service.name, &volume.source);
    let current_host = s.cx.store.hostname(current_node);
    let used = time_per_node(&earlier_tasks, current);
    let others: Vec<_> = used.iter().filter(|(node, _)| *node != current_node).collect();
    let home = data_node(s, &used);
    let compare = "check the mounts and placement, and compare the volumes before choosing one";
    if others.len() < used.len() && home.is_none_or(|home| home == current_node) {
        let data_host = format_names(others.iter().map(|(node, _)| s.cx.store.hostname(node)));
        let message = format!(
            "{name} is back on {current_host} without the data it wrote on {data_host}: volume {source} is local"
        );
        return Some(
            Finding::warning(message, current.created)
                .explanation(format!("Each node has its own copy of a local volume. The older data is on {current_host}, and the newer data is on {data_host}."))
                .remedy(Remedy::Describe, compare),
        );
    }
    let format_stays = |excluded: Option<&NodeId>| {
        let stays = others.iter().filter(|(node, _)| Some(*node) != excluded);
        let stays = stays.map(|(node, time)| {
            format!("{} ({})", s.cx.store.hostname(node), format_duration(*time))
        });
        stays.collect::<Vec<_>>().join(", ")
    };
    let Some(home) = home else {
        let caveat = if s.may_have_pruned_tasks() { " and possibly other nodes" } else { "" };
        let message = format!(
            "{name} is running without its data: its task is on {current_host}, but volume {source} was used on {}{caveat}",
            format_stays(None)
        );
        return Some(
            Finding::warning(message, current.created)
                .explanation("Each node has its own copy of a local volume. skep can't tell which copy has the data.")
                .remedy(Remedy::Describe, compare),
        );
    };
    let data_host = s.cx.store.hostname(home);
    let mut reason =
        "Each node has its own copy of a local volume. The task moved and started with an empty one."
            .to_owned();
    if others.len() > 1 {
        reason += &format!(" The same happened earlier on {}.", format_stays(Some(home)));
    }
    let message = format!(
        "{name} is running without its data: volume {source} is on {data_host}, but its task is on {current_host}"
    );
    let mut finding = Finding::warning(message, current.created).explanation(reason);
    // Pinning the service to an unavailable node would take it down.
    let unavailable_state =
        s.cx.store.node(home).and_then(|node| match (&node.state, &node.availability) {
            (NodeState::Ready, Availability::Active) => None,
            (NodeState::Ready, Availability::Drain) => Some("drained".to_owned()),
            (NodeState::Ready, Availability::Pause) => Some("paused".to_owned()),
            (NodeState::Ready, other) => Some(other.to_string()),
            (state, _) => Some(state.to_string()),
        });
    let mut constraint =
        format!("add constraint node.hostname=={data_host} to move it back to its data");
    if let Some(unavailable_state) = unavailable_state {
        let first = format!("make {data_host} available first (currently {unavailable_state})");
        finding = finding.remedy(Remedy::Node, first);
        constraint = format!("once {data_host} is available, {constraint}");
    }
    Some(
        finding
            .remedy(Remedy::Update, constraint)
            .remedy(Remedy::Describe, "check the mounts and placement"),
    )
}

/// Returns the nodes that ran the service before the task `current`, in order of first use, with the
/// total time on each. `earlier_tasks` must be sorted by creation time.
fn time_per_node<'a>(earlier_tasks: &[&'a Task], current: &Task) -> Vec<(&'a NodeId, Duration)> {
    let mut used: Vec<(&NodeId, Duration)> = Vec::new();
    for (at, task) in earlier_tasks.iter().enumerate() {
        let Some(node) = &task.node else { continue };
        // A lost node reports a task's end only when it returns, so cap it at the next task's
        // creation.
        let next = earlier_tasks.get(at + 1).map_or(current.created, |next| next.created);
        let end = task.since.filter(|_| task.state.is_terminal()).into_iter().chain(next).min();
        let time =
            task.created.zip(end).map_or(Duration::ZERO, |(created_at, end)| created_at.age(end));
        match used.iter_mut().find(|(known, _)| *known == node) {
            Some((_, all)) => *all += time,
            None => used.push((node, time)),
        }
    }
    used
}

/// Returns the node whose volume has the data, if that is clear. This is the first node used,
/// provided that the service ran there longest and only briefly anywhere else.
fn data_node<'a>(s: &ServiceContext<'_>, used: &[(&'a NodeId, Duration)]) -> Option<&'a NodeId> {
    let ((first, time), others) = used.split_first()?;
    let is_temporary = |(_, other): &(_, Duration)| other < time && *other < MAX_TEMPORARY_STAY;
    // The manager may have pruned earlier tasks that ran on other nodes.
    let is_first = *time >= MAX_TEMPORARY_STAY || !s.may_have_pruned_tasks();
    (is_first && others.iter().all(is_temporary)).then_some(*first)
}

/// Reports a service that has more than half of its replicas, but not all, on one node. Losing that
/// node would more than double the load on the rest.
pub fn half_on_one(s: &ServiceContext<'_>) -> Option<Finding> {
    // An uneven spread is normal while tasks are starting or being updated.
    if s.is_missing_tasks() || s.service.is_updating() || s.cx.store.tasks_unavailable() {
        return None;
    }
    let loss = worst_node_loss(s.cx.store, s.service).filter(|loss| !loss.is_total())?;
    Some(
        Finding::advice(format!(
            "{} drops to {} of {} replicas if {} fails",
            s.service.name,
            loss.remaining,
            loss.desired,
            s.cx.store.hostname(&loss.node)
        ))
        .explanation("Fewer than half of the replicas would carry the full load until the rest are rescheduled.")
        .remedy(Remedy::Force, "rebalance the tasks")
        .remedy(Remedy::Scale, "add replicas if other nodes can run them"),
    )
}

/// Reports a service with one replica, for which every update or node failure is an outage.
pub fn single_replica(s: &ServiceContext<'_>) -> Option<Finding> {
    let is_single_replica = s.service.mode == Mode::Replicated(1) && s.cx.store.nodes().len() > 1;
    // A one-shot process does not need redundancy.
    let is_one_shot = s.service.restart.condition == RestartCondition::None
        || s.tasks().iter().any(|t| t.state == TaskState::Complete);
    let is_long_running = s.service.is_server() || !is_one_shot;
    // Other rules take over while the service is down.
    (is_single_replica && is_long_running && !s.is_missing_tasks()).then(|| {
        let published = s.service.ports.iter().any(|p| p.published > 0);
        let published_note = if published { " is published and" } else { "" };
        Finding::advice(format!("{}{published_note} has only one replica", s.service.name))
            .explanation(
                "The service is unavailable whenever its task is replaced or its node is down.",
            )
            .remedy(Remedy::Scale, "run two or more replicas if the application supports it")
    })
}

/// Reports a global service whose constraints no available node meets. The engine creates no tasks
/// for it, and Docker shows it as converged at 0/0. This is only advice, because some services are
/// deliberately enabled by a label.
pub fn global_nowhere(s: &ServiceContext<'_>) -> Option<Finding> {
    let constraints = &s.service.constraints;
    if !s.service.mode.is_global() || constraints.is_empty() || !s.running.is_empty() {
        return None;
    }
    let mut nodes: Vec<&Node> = s.cx.store.nodes().collect();
    if nodes.is_empty() || nodes.iter().any(|node| may_run(s.service, node)) {
        return None;
    }
    nodes.order_by(|a, b| a.hostname.cmp(&b.hostname));
    let eligible_nodes =
        || nodes.iter().filter(|node| unmet_constraint(constraints, node).is_none());
    let reason = match eligible_nodes().next() {
        None => format!("no node meets {}", unmet_constraints(constraints, &nodes).join(", ")),
        Some(_) => {
            format!(
                "no eligible node is available ({})",
                format_names(eligible_nodes().map(|n| &*n.hostname))
            )
        }
    };
    Some(
        Finding::advice(format!("{} is not running on any node: {reason}", s.service.name))
        .explanation("A global service only gets tasks on nodes that meet its constraints, so no task shows as pending.")
        .remedy(Remedy::Node, "add the required label to a node (labels)")
        .remedy(Remedy::Update, "change the constraint"),
    )
}
