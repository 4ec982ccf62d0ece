//! Rules for how tasks are spread across nodes, and what the loss of a node would cost.

use std::time::Duration;

use skep_base::{
    sort::SharedSort,
    text::{format_duration, name_list, pluralize},
};
use skep_cluster::{
    Availability, Mode, Node, NodeId, NodeState, PullFailure, RestartCondition, TaskState,
    scheduling::{is_eligible, may_run, unmet_constraint, worst_node_loss},
    volumes::{Repin, STRAY_WARNING_PERIOD, Stray, older_idle_copy},
};

use super::placement::unmet_constraints;
use crate::{
    facts::context::{Context, ServiceContext},
    problem::{Fix, Remedy, Setting, wording::predicate},
    rules::finding::Finding,
};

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
    if s.tasks().iter().any(|task| PullFailure::from_message(&task.err).is_some()) {
        return None;
    }
    let others = s.cx.store.nodes().filter(|n| n.id != *first && is_eligible(s.service, n)).count();
    if others == 0 {
        return None;
    }

    let finding = Finding::advice(format!(
        "{}: all {} replicas are on {}, although {} could run them",
        s.service.name,
        s.running.len(),
        s.cx.store.hostname(first),
        pluralize(others, "other node", "other nodes"),
    ))
    .explanation("The scheduler does not move running tasks.")
    .remedy(Remedy::Force, "rebalance the tasks");
    Some(finding)
}

/// How long after its return a node can be reported as unbalanced.
const UNBALANCED_PERIOD: Duration = Duration::from_secs(24 * 3_600);
/// The number of tasks that the other nodes must average for an imbalance to matter.
const MIN_AVERAGE_TASKS: u64 = 4;
/// How many times as many tasks the other nodes must average.
const IMBALANCE_FACTOR: u64 = 4;

/// Reports a node that came back a while ago and still has far fewer tasks than the others. Swarm
/// does not rebalance tasks automatically.
///
/// The node first gets [`crate::Thresholds::starting`] to receive tasks.
pub fn unbalanced(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let is_usable = node.state == NodeState::Ready && node.availability == Availability::Active;
    if !is_usable || cx.store.tasks_unavailable() {
        return None;
    }

    let returned_at = cx.store.observations().node(&node.id).and_then(|m| m.recovered_at)?;
    if !cx.has_elapsed(returned_at, cx.thresholds.starting)
        || !cx.is_recent(returned_at, UNBALANCED_PERIOD)
    {
        return None;
    }

    let mut nodes = 0;
    let mut tasks = 0;
    for other in cx.schedulable_nodes().filter(|n| n.id != node.id) {
        nodes += 1;
        tasks += cx.store.node_tally(&other.id).running;
    }
    let average = tasks.checked_div(nodes)?;
    let running = cx.store.node_tally(&node.id).running;
    if average < MIN_AVERAGE_TASKS || running * IMBALANCE_FACTOR > average {
        return None;
    }

    let finding = Finding::advice(predicate(format!(
        "is back but runs {}, while other nodes average {average}",
        pluralize(running as usize, "task", "tasks")
    )))
    .explanation(
        "The scheduler puts new tasks on the least loaded node but does not move running \
         tasks.",
    )
    .remedy(Remedy::Tasks, "force an update (f) of services that are safe to move");
    Some(finding)
}

/// Reports a service that is tied to one node by its constraints or by a local volume.
pub fn pinned(s: &ServiceContext<'_>) -> Option<Finding> {
    if !matches!(s.service.mode, Mode::Replicated(_)) || s.running.is_empty() {
        return None;
    }
    if s.cx.store.nodes().len() <= 1 {
        return None;
    }

    let meets = |n: &&Node| unmet_constraint(&s.service.constraints, n).is_none();
    let mut meeting = s.cx.store.nodes().filter(meets);
    if let (Some(only), None) = (meeting.next(), meeting.next())
        && !s.service.constraints.is_empty()
    {
        return Some(
            Finding::advice(predicate(format!(
                "can only run on {}: {}",
                only.hostname,
                s.service.constraints.join(", ")
            )))
            .remedy(Remedy::Describe, "check the placement"),
        );
    }

    let volume = s.service.local_volume()?;
    if s.service.is_disposable() || s.running.iter().any(|task| task.node.is_none()) {
        return None;
    }

    let finding = Finding::advice(predicate(format!(
        "uses the local volume {} and starts empty if it moves",
        volume.source
    )))
    .explanation(
        "Each node has its own copy of a local volume, so the data does not move with \
        the task. 'skep service move' takes it along.",
    )
    .remedy(Remedy::Describe, "check the mounts and placement");
    Some(finding)
}

/// Reports a single-replica service that an update, drain or node failure moved away from
/// its local volume.
///
/// The warning lasts for [`STRAY_WARNING_PERIOD`].
pub fn volume_left(s: &ServiceContext<'_>) -> Option<Finding> {
    let Some(stray) = Stray::of_service(s.service, s.cx.store) else { return older_copy(s) };
    if !s.cx.is_recent(stray.since, STRAY_WARNING_PERIOD) {
        return older_copy(s);
    }

    let name = &s.service.name;
    let source = &stray.volume;
    let others = &stray.left;
    let current_host = s.cx.store.hostname(&stray.node);
    let since = Some(stray.since);
    let compare = "check the mounts and placement, and compare the volumes before choosing one";
    let format_stays = |excluded: Option<&NodeId>| {
        let stays = others.iter().filter(|(node, _)| Some(node) != excluded);
        let stays = stays.map(|(node, time)| {
            format!("{} ({})", s.cx.store.hostname(node), format_duration(*time))
        });
        stays.collect::<Vec<_>>().join(", ")
    };

    let Some(home) = stray.home() else {
        let caveat = if stray.may_have_gaps { " and possibly other nodes" } else { "" };
        let message = predicate(format!(
            "is running without its data: its task is on {current_host}, but volume {source} was \
             used on {}{caveat}",
            format_stays(None)
        ));
        return Some(
            Finding::warning(message, since)
                .explanation(
                    "Each node has its own copy of a local volume. skep can't tell which copy has \
                     the data.",
                )
                .remedy(Remedy::Manual, compare),
        );
    };

    let data_host = s.cx.store.hostname(home);
    let mut reason = "Each node has its own copy of a local volume. The task moved and started \
        with an empty one."
        .to_owned();
    if others.len() > 1 {
        reason += &format!(" The same happened earlier on {}.", format_stays(Some(home)));
    }
    let message = predicate(format!(
        "is running without its data: volume {source} is on {data_host}, but its task is on \
         {current_host}"
    ));
    let finding = Finding::warning(message, since);
    let Some(repin) = Repin::to_data(s.service, s.cx.store) else {
        reason += " The node with the data has left the Swarm. Restore a backup.";
        return Some(finding.explanation(reason).remedy(Remedy::Describe, "check the mounts"));
    };

    reason += &format!(" To return to the data, run: {}", repin.command(name));
    let finding = finding.explanation(reason);
    // Pinning the service to an unavailable node would take it down.
    let finding = match s.cx.store.node(home).and_then(unavailable_state) {
        Some(state) => finding
            .remedy(Remedy::Node, format!("make {data_host} available first (currently {state})")),
        None => finding.fix(Fix::Update(s.service.id.clone(), Setting::Constraints(repin))),
    };
    Some(finding.remedy(Remedy::Describe, "check the mounts and placement"))
}

/// Returns the state that keeps `node` from accepting tasks, if any.
fn unavailable_state(node: &Node) -> Option<String> {
    match (&node.state, &node.availability) {
        (NodeState::Ready, Availability::Active) => None,
        (NodeState::Ready, Availability::Drain) => Some("drained".to_owned()),
        (NodeState::Ready, Availability::Pause) => Some("paused".to_owned()),
        (NodeState::Ready, other) => Some(other.to_string()),
        (state, _) => Some(state.to_string()),
    }
}

/// Reports an idle copy that is older than the one in use. This is only advice, because someone may
/// have copied the data by hand.
fn older_copy(s: &ServiceContext<'_>) -> Option<Finding> {
    let node = s.running.first()?.node.as_ref()?;
    let copies =
        s.service.sole_volumes().find_map(|v| older_idle_copy(&v.source, node, s.cx.store))?;
    let [current, older] = copies.each_ref().map(|copy| {
        let created = copy.created.map(|at| at.format_date_time()).unwrap_or_default();
        format!("{} (created {created})", copy.host)
    });
    let volume = &copies[0].volume;
    Some(
        Finding::advice(predicate(format!(
            "uses volume {volume} on {current}, and an older copy is idle on {older}"
        )))
        .explanation(
            "Unless someone has copied the data, it is still in the older copy. 'skep volume ls' \
             shows the sizes.",
        )
        .remedy(Remedy::Describe, "check the mounts and placement"),
    )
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
        Finding::advice(predicate(format!(
            "drops to {} of {} replicas if {} fails",
            loss.remaining,
            loss.desired,
            s.cx.store.hostname(&loss.node)
        )))
        .explanation(
            "Fewer than half of the replicas would carry the full load until the rest are \
             rescheduled.",
        )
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
    nodes.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let eligible_nodes =
        || nodes.iter().filter(|node| unmet_constraint(constraints, node).is_none());
    let reason = match eligible_nodes().next() {
        None => format!("no node meets {}", unmet_constraints(constraints, &nodes).join(", ")),
        Some(_) => {
            format!(
                "no eligible node is available ({})",
                name_list(eligible_nodes().map(|n| &*n.hostname))
            )
        }
    };
    Some(
        Finding::advice(predicate(format!("is not running on any node: {reason}")))
            .explanation(
                "A global service only gets tasks on nodes that meet its constraints, so no task \
                 shows as pending.",
            )
            .remedy(Remedy::Node, "add the required label to a node (labels)")
            .remedy(Remedy::Update, "change the constraint"),
    )
}
