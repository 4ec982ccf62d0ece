//! Rules that explain `no suitable node (…)` errors and show what each eligible node lacks.

use std::sync::Arc;

use super::refusal::{Refusal, host_ports, takes_tasks};
use crate::{
    cluster::{
        Availability, Node, NodeState, Resource, Subject, amount, asked, supports, unmet,
        waits_beside_old,
    },
    text::count,
    triage::{Remedy, ServiceContext, context::names, error_class::NoNode, rule::Found},
};

/// Returns the placement diagnosis if `reason` is its primary reason.
fn refused<'s, 'a>(s: &'s ServiceContext<'a>, reason: NoNode) -> Option<&'s Refusal<'a>> {
    // A new task that is blocked by the start-first order is reported by `update-stuck` instead.
    if waits_beside_old(s.service, s.cx.store).is_some_and(|stall| stall.why.is_some()) {
        return None;
    }
    s.refusal().filter(|refusal| refusal.leads == reason && !refusal.is_about_to_end)
}

fn sorted<'a>(nodes: impl Iterator<Item = &'a Node>) -> Vec<&'a Node> {
    let mut nodes: Vec<&Node> = nodes.collect();
    nodes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    nodes
}

/// Returns the available nodes that match the task's constraints and platform.
fn would_do<'a>(refusal: &Refusal<'a>) -> Vec<&'a Node> {
    let spec = refusal.spec;
    let meant = |n: &&Node| {
        unmet(&spec.constraints, n).is_none() && supports(&spec.platforms, n) && takes_tasks(n)
    };
    sorted(refusal.asked.iter().copied().filter(meant))
}

/// Builds a finding from `message` and any secondary reasons. Uses the engine's error instead of
/// `message` if the model does not explain the failure.
fn found(s: &ServiceContext<'_>, refusal: &Refusal<'_>, message: String) -> Found {
    let mut said = match refusal.tasks.first().filter(|_| refusal.is_unexplained) {
        Some(task) => task.err.to_string(),
        None => message,
    };
    let all = s.cx.store.nodes().len();
    for (reason, nodes) in &refusal.besides {
        let on = if nodes.len() == all && all > 1 {
            "every node".to_owned()
        } else {
            names(nodes.iter().map(|n| &*n.hostname))
        };
        said += &format!("; also, on {on}, {}", in_short(s, refusal, *reason));
    }
    Found::cause(said).tasks(s.cx, refusal.tasks.iter().copied())
}

fn in_short(s: &ServiceContext<'_>, refusal: &Refusal<'_>, reason: NoNode) -> String {
    match reason {
        NoNode::Resources => "resources are insufficient".to_owned(),
        NoNode::Port => format!("host port {} is in use", numbers(&host_ports(s.service))),
        NoNode::MaxPerNode => {
            format!("the replica limit of {} is reached", refusal.spec.max_per_node)
        }
        NoNode::Plugin => "a plugin is missing".to_owned(),
        NoNode::Volume => "its CSI volume is unreachable".to_owned(),
        NoNode::Unavailable => "new tasks are not accepted".to_owned(),
        NoNode::Constraints => "the constraints are not met".to_owned(),
        NoNode::Platform => "the platform is unsupported".to_owned(),
    }
}

fn numbers(ports: &[u32]) -> String {
    ports.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns the distinct constraints that at least one of `nodes` does not meet.
pub(super) fn failing<'c>(constraints: &'c [Arc<str>], nodes: &[&Node]) -> Vec<&'c str> {
    let mut failing: Vec<&str> = Vec::new();
    for constraint in nodes.iter().filter_map(|node| unmet(constraints, node)) {
        if !failing.contains(&constraint) {
            failing.push(constraint);
        }
    }
    failing
}

/// Returns true if any of the constraints refers to a node label.
fn asks_for_label(failing: &[&str]) -> bool {
    failing.iter().any(|c| c.to_ascii_lowercase().starts_with("node.labels."))
}

/// Reports that a node could now run the task but the scheduler has not retried.
fn untried(s: &ServiceContext<'_>, refusal: &Refusal<'_>, room: &str) -> Option<Found> {
    if refusal.free.is_empty() || refusal.is_unexplained {
        return None;
    }
    let on = names(refusal.free.iter().map(|node| &*node.hostname));
    let (remedy, how) = match s.service.mode.can_scale() {
        true => (Remedy::Scale, "scale down by one and back up to trigger a retry"),
        false => (Remedy::Force, "trigger a retry (restarts all tasks)"),
    };
    Some(
        Found::cause(format!("{room} on {on}, but the scheduler has not retried"))
        .why("The error is from the last scheduling attempt. Swarm retries when the service is updated.")
            .remedy(remedy, how)
            .tasks(s.cx, refusal.tasks.iter().copied()),
    )
}

/// Explains `scheduling constraints not satisfied on N nodes` when no node meets the constraints.
pub fn constraint(s: &ServiceContext<'_>) -> Option<Found> {
    let refusal = refused(s, NoNode::Constraints)?;
    let nodes = sorted(s.cx.store.nodes());
    let failing = failing(&refusal.spec.constraints, &nodes);
    let what = if failing.is_empty() { "its constraints".to_owned() } else { failing.join(", ") };
    let mut found = found(s, refusal, format!("no node meets {what}"))
        .why("The scheduler only places tasks on nodes that meet every constraint.")
        .remedy(Remedy::Update, "change the constraint (Ctrl-e: Placement.Constraints)");
    if asks_for_label(&failing) {
        found = found.remedy(Remedy::Node, "or add the label to a node (labels)");
    }
    for node in nodes.iter().take(5) {
        for constraint in &failing {
            let (key, has) = asked(constraint, node);
            let has = if has.is_empty() { "is not set".to_owned() } else { format!("is {has}") };
            found = found.fact(None, format!("{}: {key} {has}", node.hostname));
        }
    }
    Some(found)
}

/// Explains `insufficient resources on N nodes`.
pub fn resources(s: &ServiceContext<'_>) -> Option<Found> {
    let refusal = refused(s, NoNode::Resources)?;
    if let Some(found) = untried(s, refusal, "enough resources are now free") {
        return Some(found);
    }
    let (want, store) = (&refusal.spec.reserved, s.cx.store);
    let mut nodes = would_do(refusal);
    // Report the resource that the most nodes lack.
    let lacking = |kind: &Resource, n: u64| {
        nodes.iter().filter(|node| store.free_on(node).of(kind) < n).count()
    };
    let (kind, n) = want.parts().max_by_key(|(kind, n)| lacking(kind, *n))?;
    let free = |node: &Node| store.free_on(node).of(&kind);
    nodes.sort_by_key(|node| std::cmp::Reverse(free(node)));
    let best = nodes.first().map_or_else(
        || "no node is eligible".to_owned(),
        |node| {
            let all = amount(&kind, node.capacity().of(&kind));
            format!("{} has {} left of {all}", node.hostname, left(&kind, free(node)))
        },
    );
    let has_any = |node: &Node| node.capacity().of(&kind) > 0;
    let said = match (&kind, nodes.iter().any(|node| has_any(node))) {
        (Resource::Generic(name), false) => {
            let there = store.nodes().any(has_any);
            let which = if there { "no available node" } else { "no node" };
            let are = if n == 1 { "is" } else { "are" };
            format!("{which} has {name}, but {n} {are} required")
        }
        _ => format!("no node has {} to reserve (best: {best})", amount(&kind, n)),
    };
    let found = found(s, refusal, said);
    let (what, more) = if nodes.iter().any(|node| node.capacity().of(&kind) >= n) {
        (Remedy::Scale, "run fewer replicas, or add nodes")
    } else {
        (Remedy::Node, "or add a node with enough capacity")
    };
    let mut found = if nodes.iter().any(|node| has_any(node)) {
        found
            .why("The scheduler counts reservations, not actual usage. Reserved resources are unavailable even when idle.")
            .remedy(Remedy::Update, "reserve less (Ctrl-e: Resources.Reservations)")
            .remedy(what, more)
    } else {
        found
            .why("A node only offers the generic resources listed in its engine config (node-generic-resources).")
            .remedy(Remedy::Update, "remove the reservation (Ctrl-e: Resources.Reservations)")
            .remedy(Remedy::Node, "or add a node that has it")
    };
    for node in nodes.iter().take(5) {
        let free = store.free_on(node);
        let has: Vec<String> = want.parts().map(|(k, _)| amount(&k, free.of(&k))).collect();
        let misses: Vec<String> = want
            .parts()
            .filter(|(k, n)| *n > free.of(k))
            .map(|(k, n)| amount(&k, n - free.of(&k)))
            .collect();
        let misses = if misses.is_empty() {
            String::new()
        } else {
            format!(", short by {}", misses.join(" and "))
        };
        let text = match &kind {
            Resource::Generic(name) if !has_any(node) => {
                format!("{}: has no {name}", node.hostname)
            }
            _ => format!("{}: {} free{misses}", node.hostname, has.join(" and ")),
        };
        found = found.fact(None, text);
    }
    Some(found)
}

/// Like [`amount`], but omits the resource name where the message already includes it.
fn left(kind: &Resource, n: u64) -> String {
    match kind {
        Resource::Generic(_) => n.to_string(),
        _ => amount(kind, n).trim_end_matches(" of memory").to_owned(),
    }
}

/// Explains `host-mode port already in use on N nodes` and names the services that use the port.
pub fn port(s: &ServiceContext<'_>) -> Option<Found> {
    let refusal = refused(s, NoNode::Port)?;
    let (ports, store) = (host_ports(s.service), s.cx.store);
    if let Some(found) = untried(s, refusal, &format!("host port {} is free", numbers(&ports))) {
        return Some(found);
    }
    let nodes = would_do(refusal);
    let mut others: Vec<&str> = Vec::new();
    // Split the nodes by whether another service is using the port there.
    let (elsewhere, own): (Vec<&Node>, Vec<&Node>) = nodes.iter().copied().partition(|node| {
        let tasks = store.tasks_on(&node.id).filter(|task| task.is_wanted());
        let users = tasks
            .filter(|task| task.service != s.service.id)
            .filter_map(|task| store.service(&task.service))
            .filter(|other| host_ports(other).iter().any(|port| ports.contains(port)));
        let known = others.len();
        others.extend(users.map(|other| &*other.name));
        others.len() > known
    });
    let has_one = |node: &&Node| {
        let mut tasks = store.tasks_on(&node.id).filter(|task| task.is_wanted());
        tasks.any(|task| task.service == s.service.id)
    };
    let own: Vec<&Node> = own.into_iter().filter(has_one).collect();
    others.sort_unstable();
    others.dedup();
    let hosts = |nodes: &[&Node]| names(nodes.iter().map(|node| &*node.hostname));
    let by = if others.is_empty() {
        format!(
            "by its own tasks: one per node, {} for {}",
            count(nodes.len(), "node", "nodes"),
            count(s.missing.desired as usize, "replica", "replicas")
        )
    } else if own.is_empty() {
        format!("by {} on {}", names(others.iter().copied()), hosts(&elsewhere))
    } else {
        format!(
            "by {} on {}, by its own tasks on {}",
            names(others.iter().copied()),
            hosts(&elsewhere),
            hosts(&own)
        )
    };
    let found = found(s, refusal, format!("host port {} is in use {by}", numbers(&ports)))
        .why("Only one task per node can publish a given port in host mode.");
    let away: Vec<&str> =
        store.nodes().filter(|node| !node.is_up()).map(|node| &*node.hostname).collect();
    let found = if others.is_empty() && !away.is_empty() {
        found.remedy(Remedy::Node, format!("bring {} back so the task can run there", names(away)))
    } else if others.is_empty() && s.service.mode.can_scale() {
        found.remedy(Remedy::Scale, "run at most one replica per node")
    } else {
        found
    };
    Some(found.remedy(
        Remedy::Update,
        "use another port, or publish through the routing mesh (Ctrl-e: EndpointSpec)",
    ))
}

/// Explains `max replicas per node limit exceed`.
pub fn max_per_node(s: &ServiceContext<'_>) -> Option<Found> {
    let refusal = refused(s, NoNode::MaxPerNode)?;
    let nodes = would_do(refusal).len();
    let limit = refusal.spec.max_per_node;
    if limit.saturating_mul(nodes as u64) >= s.missing.desired {
        let said = format!(
            "a node now has room, but the scheduler has not retried (limit: {limit} per node)"
        );
        let found = found(s, refusal, said)
            .why("Swarm does not reschedule a task that hit this limit when a node comes back.");
        return Some(found.remedy(Remedy::Force, "reschedule all tasks"));
    }
    let said = format!(
        "limit of {limit} per node on {} allows {} of {} replicas",
        count(nodes, "node", "nodes"),
        limit.saturating_mul(nodes as u64),
        s.missing.desired
    );
    Some(
        found(s, refusal, said)
            .why("--replicas-max-per-node is a hard limit.")
            .remedy(Remedy::Scale, "reduce the replicas to the number that fits")
            .remedy(Remedy::Update, "or raise the limit (Ctrl-e: Placement.MaxReplicas)"),
    )
}

/// Explains `unsupported platform on N nodes`.
pub fn platform(s: &ServiceContext<'_>) -> Option<Found> {
    let refusal = refused(s, NoNode::Platform)?;
    let wants: Vec<String> =
        refusal.spec.platforms.iter().map(|p| format!("{}/{}", p.os, p.arch)).collect();
    let meet = |n: &&Node| unmet(&refusal.spec.constraints, n).is_none();
    let mut have: Vec<String> =
        s.cx.store.nodes().filter(meet).map(|n| format!("{}/{}", n.os, n.arch)).collect();
    have.sort_unstable();
    have.dedup();
    let which = if refusal.spec.constraints.is_empty() {
        "the nodes".to_owned()
    } else {
        format!("the nodes that meet {}", refusal.spec.constraints.join(", "))
    };
    let said =
        format!("the image is built for {}, but {which} are {}", wants.join(", "), have.join(", "));
    Some(
        found(s, refusal, said)
            .why("The service can only run on the platforms that its image was built for.")
            .remedy(Remedy::Update, "use an image built for these nodes"),
    )
}

/// Explains `missing plugin on N nodes`, which refers to a volume, log or network driver.
pub fn plugin(s: &ServiceContext<'_>) -> Option<Found> {
    let refusal = refused(s, NoNode::Plugin)?;
    let mounts = refusal.spec.mounts.iter();
    let mut drivers: Vec<String> = mounts
        .filter(|m| !matches!(&*m.driver, "" | "local"))
        .map(|m| format!("volume driver {}", m.driver))
        .collect();
    drivers.extend(refusal.spec.log_driver.iter().map(|d| format!("log driver {d}")));
    let what =
        if drivers.is_empty() { "the required plugin".to_owned() } else { drivers.join(" and ") };
    Some(
        found(s, refusal, format!("no node has {what}"))
            .why("Plugins must be installed on each node with docker plugin install.")
            .remedy(Remedy::Update, "use another driver (Ctrl-e)")
            .remedy(Remedy::Describe, "see which drivers the service needs"),
    )
}

/// Explains `cannot fulfill requested CSI volume mounts on N nodes`.
pub fn volume(s: &ServiceContext<'_>) -> Option<Found> {
    let refusal = refused(s, NoNode::Volume)?;
    Some(
        found(s, refusal, "no node can reach its CSI volume".to_owned())
            .why("The volume is drained, in use elsewhere, or not accessible from the remaining nodes.")
            .remedy(Remedy::Describe, "run docker volume ls --cluster on a manager"),
    )
}

/// Explains `N nodes not available for new tasks` when all eligible nodes are down, paused or
/// drained.
pub fn unavailable(s: &ServiceContext<'_>) -> Option<Found> {
    let refusal = refused(s, NoNode::Unavailable)?;
    let spec = refusal.spec;
    let nodes = sorted(s.cx.store.nodes());
    let meant = |n: &&&Node| unmet(&spec.constraints, n).is_none() && supports(&spec.platforms, n);
    let out: Vec<&Node> = nodes.iter().filter(meant).copied().collect();
    let how = |n: &Node| {
        match (&n.state, &n.availability) {
            (NodeState::Ready, Availability::Pause) => "paused",
            (NodeState::Ready, Availability::Drain) => "drained",
            (NodeState::Ready, other) => other.word(),
            (state, _) => state.word(),
        }
        .to_owned()
    };
    let failing = failing(&spec.constraints, &nodes);
    let message = if failing.is_empty() {
        let said: Vec<String> =
            out.iter().map(|n| format!("{} is {}", n.hostname, how(n))).collect();
        format!("no eligible node is available: {}", names(said.iter().map(|s| &**s)))
    } else {
        let states: Vec<String> = out.iter().map(|n| how(n)).collect();
        format!(
            "only {} {} {}, but {} unavailable ({})",
            names(out.iter().map(|n| &*n.hostname)),
            if out.len() == 1 { "meets" } else { "meet" },
            failing.join(", "),
            if out.len() == 1 { "it is" } else { "they are" },
            names(states.iter().map(|s| &**s)),
        )
    };
    let is_off = out.iter().all(|node| !node.is_up());
    let mut ways = vec!["bring the node back"];
    ways.extend((!is_off).then_some("make it active again (activate)"));
    ways.extend(asks_for_label(&failing).then_some("add the label to another node (labels)"));
    let mut found = found(s, refusal, message)
        .why("A node only accepts new tasks when it is ready and active.")
        .remedy(Remedy::Node, ways.join(", or "));
    if !failing.is_empty() {
        found = found
            .remedy(Remedy::Update, "or change the constraint (Ctrl-e: Placement.Constraints)");
    }
    if let [one] = out.as_slice()
        && !one.is_up()
    {
        found.blames = Some(Subject::Node(one.id.clone()));
    }
    Some(found)
}
