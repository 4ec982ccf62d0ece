//! Rules that explain `no suitable node (…)` errors and show what each eligible node lacks.

use std::{collections::BTreeSet, sync::Arc};

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    Availability, Node, NodeState, PortNumbers, Resource, Resources, format_resource,
    scheduling::{
        blocked_replacement, conflicts_with_port, constraint_key_and_value, host_bindings,
        host_ports, is_available, supports_platform, unmet_constraint,
    },
    volumes::{locate_data, started_tasks},
};

use crate::{
    facts::{
        context::ServiceContext, error_class::PlacementFailure,
        placement_diagnosis::PlacementDiagnosis,
    },
    problem::{CauseEdge, Remedy},
    rules::finding::{Finding, MAX_EVIDENCE_ITEMS},
};

/// Returns the placement diagnosis if `reason` is its primary reason.
fn diagnosis_for<'s, 'a>(
    s: &'s ServiceContext<'a>,
    reason: PlacementFailure,
) -> Option<&'s PlacementDiagnosis<'a>> {
    // A new task that is blocked by the start-first order is reported by `update-stuck` instead.
    if blocked_replacement(s.service, s.cx.store).is_some_and(|stall| stall.conflict.is_some()) {
        return None;
    }
    s.placement_diagnosis()
        .filter(|diagnosis| diagnosis.primary_reason == reason && !diagnosis.is_about_to_resolve)
}

fn sorted<'a>(nodes: impl Iterator<Item = &'a Node>) -> Vec<&'a Node> {
    let mut nodes: Vec<&Node> = nodes.collect();
    nodes.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname));
    nodes
}

/// Returns the available nodes that match the task's constraints and platform.
fn eligible_nodes<'a>(diagnosis: &PlacementDiagnosis<'a>) -> Vec<&'a Node> {
    let spec = diagnosis.spec;
    let is_eligible = |n: &&Node| {
        unmet_constraint(&spec.constraints, n).is_none()
            && supports_platform(&spec.platforms, n)
            && is_available(n)
    };
    sorted(diagnosis.checked_nodes.iter().copied().filter(is_eligible))
}

/// Builds a finding from `message` and any secondary reasons. Uses the engine's error instead of
/// `message` if the model does not explain the failure.
fn finding(s: &ServiceContext<'_>, diagnosis: &PlacementDiagnosis<'_>, message: String) -> Finding {
    let mut text = match diagnosis.tasks.first() {
        Some(task) if diagnosis.is_unexplained => task.err.to_string(),
        _ => message,
    };
    let all = s.cx.store.nodes().len();
    for (reason, nodes) in &diagnosis.secondary_reasons {
        let hosts = if nodes.len() == all && all > 1 {
            "every node".to_owned()
        } else {
            name_list(nodes.iter().map(|n| &*n.hostname))
        };
        text += &format!("; also, on {hosts}, {}", describe_reason(s, diagnosis, *reason));
    }
    Finding::cause(text).tasks(s.cx, diagnosis.tasks.iter().copied())
}

fn describe_reason(
    s: &ServiceContext<'_>,
    diagnosis: &PlacementDiagnosis<'_>,
    reason: PlacementFailure,
) -> String {
    match reason {
        PlacementFailure::Resources => "resources are insufficient".to_owned(),
        PlacementFailure::Port => {
            format!("host port {} is in use", format_ports(&host_ports(s.service)))
        }
        PlacementFailure::MaxPerNode => {
            format!("the replica limit of {} is reached", diagnosis.spec.max_per_node)
        }
        PlacementFailure::Plugin => "a plugin is missing".to_owned(),
        PlacementFailure::Volume => "its CSI volume is unreachable".to_owned(),
        PlacementFailure::Unavailable => "new tasks are not accepted".to_owned(),
        PlacementFailure::Constraints => "the constraints are not met".to_owned(),
        PlacementFailure::Platform => "the platform is unsupported".to_owned(),
    }
}

fn format_ports(ports: &[u32]) -> String {
    Vec::from_iter(PortNumbers::fold(ports).iter().map(ToString::to_string)).join(", ")
}

/// Returns the distinct constraints that at least one of `nodes` does not meet.
pub(super) fn unmet_constraints<'c>(constraints: &'c [Arc<str>], nodes: &[&Node]) -> Vec<&'c str> {
    let mut failing: Vec<&str> = Vec::new();
    for constraint in nodes.iter().filter_map(|node| unmet_constraint(constraints, node)) {
        if !failing.contains(&constraint) {
            failing.push(constraint);
        }
    }
    failing
}

/// The nodes on which a service has left its data. On any other node, it would start without it.
struct DataHosts {
    /// A clause such as `node3, which has the data`.
    clause: String,
    /// The sentence that warns about the other nodes.
    warning: String,
}

impl DataHosts {
    /// Returns `None` if the service stores nothing on a node, or has never run.
    fn of(s: &ServiceContext<'_>) -> Option<Self> {
        let store = s.cx.store;
        let mount = s.service.local_volume().or_else(|| s.service.writable_bind_mount())?;
        // A global service has its own data on every node, and an anonymous volume is always new.
        if s.service.mode.is_global() || mount.source.is_empty() {
            return None;
        }
        let is_vacant = |node: &&_| s.running.iter().all(|task| task.node.as_ref() != Some(*node));
        let location = locate_data(s.service, store);
        let mut nodes = BTreeSet::from_iter(location.current().filter(is_vacant));
        let is_certain = nodes.len() == 1;
        if nodes.is_empty() {
            let used = started_tasks(s.service, store).filter_map(|task| task.node.as_ref());
            nodes.extend(used.filter(is_vacant));
        }
        if nodes.is_empty() {
            return None;
        }

        let hosts = name_list(nodes.iter().map(|node| store.hostname(node)));
        let clause = if is_certain {
            format!("{hosts}, which has the data")
        } else {
            format!("the node that has the data (it has run on {hosts})")
        };
        let warning =
            format!("On any other node, the service starts without its data in {}.", mount.source);
        Some(Self { clause, warning })
    }
}

/// Returns true if any of the constraints refers to a node label.
fn uses_node_label(failing: &[&str]) -> bool {
    failing.iter().any(|c| c.to_ascii_lowercase().starts_with("node.labels."))
}

/// Reports that a node could now run the task but the scheduler has not retried.
fn not_retried(
    s: &ServiceContext<'_>,
    diagnosis: &PlacementDiagnosis<'_>,
    availability: &str,
) -> Option<Finding> {
    if diagnosis.suitable_nodes.is_empty() || diagnosis.is_unexplained {
        return None;
    }
    let hosts = name_list(diagnosis.suitable_nodes.iter().map(|node| &*node.hostname));
    let (remedy, description) = if s.service.mode.can_scale() {
        (Remedy::Scale, "scale down by one and back up to trigger a retry")
    } else {
        (Remedy::Force, "trigger a retry (restarts all tasks)")
    };
    Some(
        Finding::cause(format!("{availability} on {hosts}, but the scheduler has not retried"))
            .explanation(
                "The error is from the last scheduling attempt. Swarm retries when the service is \
             updated.",
            )
            .remedy(remedy, description)
            .tasks(s.cx, diagnosis.tasks.iter().copied()),
    )
}

/// Explains `scheduling constraints not satisfied on N nodes` when no node meets the constraints.
pub fn constraint(s: &ServiceContext<'_>) -> Option<Finding> {
    let diagnosis = diagnosis_for(s, PlacementFailure::Constraints)?;
    let nodes = sorted(s.cx.store.nodes());
    let failing = unmet_constraints(&diagnosis.spec.constraints, &nodes);
    let constraints =
        if failing.is_empty() { "its constraints".to_owned() } else { failing.join(", ") };
    let mut found = finding(s, diagnosis, format!("no node meets {constraints}"))
        .explanation("The scheduler only places tasks on nodes that meet every constraint.");
    let uses_label = uses_node_label(&failing);
    if let Some(DataHosts { clause, warning }) = DataHosts::of(s) {
        found.explanation = format!("{} {warning}", found.explanation);
        if uses_label {
            found = found.remedy(Remedy::Node, format!("add the label to {clause}"));
        }
        found = found.remedy(Remedy::Update, format!("make the constraint select {clause}"));
    } else {
        found = found.remedy(Remedy::Update, "change the constraint");
        if uses_label {
            found = found.remedy(Remedy::Node, "add the label to a node (labels)");
        }
    }

    for node in nodes.iter().take(MAX_EVIDENCE_ITEMS) {
        for constraint in &failing {
            let (key, has) = constraint_key_and_value(constraint, node);
            let has = if has.is_empty() { "is not set".to_owned() } else { format!("is {has}") };
            found = found.fact(None, format!("{}: {key} {has}", node.hostname));
        }
    }
    Some(found)
}

/// Explains `insufficient resources on N nodes`.
pub fn resources(s: &ServiceContext<'_>) -> Option<Finding> {
    let diagnosis = diagnosis_for(s, PlacementFailure::Resources)?;
    if let Some(found) = not_retried(s, diagnosis, "enough resources are now free") {
        return Some(found);
    }

    let required = &diagnosis.spec.reserved;
    let store = s.cx.store;
    let mut nodes = eligible_nodes(diagnosis);
    // Report the resource that the most nodes lack.
    let lacking = |kind: &Resource, n: u64| {
        nodes.iter().filter(|node| store.free_on(node).get(kind) < n).count()
    };
    let (kind, n) = required.amounts().max_by_key(|(kind, n)| lacking(kind, *n))?;
    let free = |node: &Node| store.free_on(node).get(&kind);
    nodes.shared_sort_by_cached_key(|node| std::cmp::Reverse(free(node)));

    let best = nodes.first().map_or_else(
        || "no node is eligible".to_owned(),
        |node| {
            let all = format_resource(&kind, node.capacity().get(&kind));
            format!("{} has {} left of {all}", node.hostname, format_remaining(&kind, free(node)))
        },
    );
    let has_any = |node: &Node| node.capacity().get(&kind) > 0;
    let text = match (&kind, nodes.iter().any(|node| has_any(node))) {
        (Resource::Generic(name), false) => {
            let exists_anywhere = store.nodes().any(has_any);
            let subject = if exists_anywhere { "no available node" } else { "no node" };
            let verb = if n == 1 { "is" } else { "are" };
            format!("{subject} has {name}, but {n} {verb} required")
        }
        _ => format!("no node has {} to reserve (best: {best})", format_resource(&kind, n)),
    };

    let found = finding(s, diagnosis, text);
    let (remedy, description) = if let Some(data) = DataHosts::of(s) {
        (Remedy::Node, format!("make room on {}", data.clause))
    } else if nodes.iter().any(|node| node.capacity().get(&kind) >= n) {
        (Remedy::Scale, "run fewer replicas, or add nodes".to_owned())
    } else {
        (Remedy::Node, "add a node with enough capacity".to_owned())
    };
    let mut found = if nodes.iter().any(|node| has_any(node)) {
        found
            .explanation(
                "The scheduler counts reservations, not actual usage. Reserved resources \
                are unavailable even when idle.",
            )
            .remedy(Remedy::Update, "lower the reservation")
            .remedy(remedy, description)
    } else {
        found
            .explanation(
                "A node only offers the generic resources listed in its engine config \
                 (node-generic-resources).",
            )
            .remedy(Remedy::Edit, "remove the reservation (Resources.Reservations)")
            .remedy(Remedy::Node, "add a node that has it")
    };

    for node in nodes.iter().take(MAX_EVIDENCE_ITEMS) {
        found = found.fact(None, describe_free_resources(s, node, required, &kind));
    }
    Some(found)
}

/// Compares the free resources of `node` with the `required` ones, of which `scarcest` is reported.
fn describe_free_resources(
    s: &ServiceContext<'_>,
    node: &Node,
    required: &Resources,
    scarcest: &Resource,
) -> String {
    if let Resource::Generic(name) = scarcest
        && node.capacity().get(scarcest) == 0
    {
        return format!("{}: has no {name}", node.hostname);
    }

    let free = s.cx.store.free_on(node);
    let has: Vec<String> =
        required.amounts().map(|(k, _)| format_resource(&k, free.get(&k))).collect();
    let shortfall: Vec<String> = required
        .amounts()
        .filter(|(k, n)| *n > free.get(k))
        .map(|(k, n)| format_resource(&k, n - free.get(&k)))
        .collect();
    let shortfall = if shortfall.is_empty() {
        String::new()
    } else {
        format!(", short by {}", shortfall.join(" and "))
    };
    format!("{}: {} free{shortfall}", node.hostname, has.join(" and "))
}

/// Like [`format_resource`], but omits the resource name where the message already includes it.
fn format_remaining(kind: &Resource, n: u64) -> String {
    match kind {
        Resource::Generic(_) => n.to_string(),
        _ => format_resource(kind, n).trim_end_matches(" of memory").to_owned(),
    }
}

/// The services that use a service's host ports on its eligible nodes.
#[derive(Default)]
struct PortUsers<'a> {
    /// The names of the other services, sorted.
    other_services: Vec<&'a str>,
    /// The hosts on which another service uses a port.
    other_hosts: Vec<&'a str>,
    /// The remaining hosts on which the service itself has a task.
    own_hosts: Vec<&'a str>,
}

impl<'a> PortUsers<'a> {
    fn find(s: &ServiceContext<'a>, nodes: &[&'a Node]) -> Self {
        let store = s.cx.store;
        let mut users = Self::default();
        for node in nodes {
            let tasks = || store.tasks_on(&node.id).filter(|task| task.is_wanted());
            let others: Vec<&str> = tasks()
                .filter(|task| task.service != s.service.id)
                .filter_map(|task| store.service(&task.service))
                .filter(|other| {
                    host_bindings(other).any(|port| conflicts_with_port(s.service, port))
                })
                .map(|other| &*other.name)
                .collect();

            if !others.is_empty() {
                users.other_services.extend(others);
                users.other_hosts.push(&node.hostname);
            } else if tasks().any(|task| task.service == s.service.id) {
                users.own_hosts.push(&node.hostname);
            }
        }

        users.other_services.sort_unstable();
        users.other_services.dedup();
        users
    }

    /// Returns a phrase such as `by proxy on node1`.
    fn describe(&self, s: &ServiceContext<'_>, node_count: usize) -> String {
        if self.other_services.is_empty() {
            return format!(
                "by its own tasks: one per node, {} for {}",
                pluralize(node_count, "node", "nodes"),
                pluralize(s.missing.desired as usize, "replica", "replicas")
            );
        }

        let services = name_list(self.other_services.iter().copied());
        let hosts = name_list(self.other_hosts.iter().copied());
        if self.own_hosts.is_empty() {
            return format!("by {services} on {hosts}");
        }
        let own_hosts = name_list(self.own_hosts.iter().copied());
        format!("by {services} on {hosts}, by its own tasks on {own_hosts}")
    }
}

/// Explains `host-mode port already in use on N nodes` and names the services that use the port.
pub fn port(s: &ServiceContext<'_>) -> Option<Finding> {
    let diagnosis = diagnosis_for(s, PlacementFailure::Port)?;
    let ports = host_ports(s.service);
    let store = s.cx.store;
    if let Some(found) =
        not_retried(s, diagnosis, &format!("host port {} is free", format_ports(&ports)))
    {
        return Some(found);
    }

    let nodes = eligible_nodes(diagnosis);
    let users = PortUsers::find(s, &nodes);
    let port_users = users.describe(s, nodes.len());
    let found =
        finding(s, diagnosis, format!("host port {} is in use {port_users}", format_ports(&ports)))
            .explanation("Only one task per node can publish a given port in host mode.");

    let offline: Vec<&str> =
        store.nodes().filter(|node| !node.is_up()).map(|node| &*node.hostname).collect();
    let found = if users.other_services.is_empty() && !offline.is_empty() {
        found.remedy(
            Remedy::Node,
            format!("bring {} back so the task can run there", name_list(offline)),
        )
    } else if users.other_services.is_empty() && s.service.mode.can_scale() {
        found.remedy(Remedy::Scale, "run at most one replica per node")
    } else {
        found
    };
    Some(found.remedy(Remedy::Update, "use another port, or publish through the routing mesh"))
}

/// Explains `max replicas per node limit exceed`.
pub fn max_per_node(s: &ServiceContext<'_>) -> Option<Finding> {
    let diagnosis = diagnosis_for(s, PlacementFailure::MaxPerNode)?;
    let nodes = eligible_nodes(diagnosis).len();
    let limit = diagnosis.spec.max_per_node;
    if limit.saturating_mul(nodes as u64) >= s.missing.desired {
        let text = format!(
            "a node now has room, but the scheduler has not retried (limit: {limit} per node)"
        );
        let found = finding(s, diagnosis, text).explanation(
            "Swarm does not reschedule a task that hit this limit when a node comes back.",
        );
        return Some(found.remedy(Remedy::Force, "reschedule all tasks"));
    }
    let text = format!(
        "limit of {limit} per node on {} allows {} of {} replicas",
        pluralize(nodes, "node", "nodes"),
        limit.saturating_mul(nodes as u64),
        s.missing.desired
    );
    Some(
        finding(s, diagnosis, text)
            .explanation("--replicas-max-per-node is a hard limit.")
            .remedy(Remedy::Scale, "reduce the replicas to the number that fits")
            .remedy(Remedy::Edit, "raise the limit (Placement.MaxReplicas)"),
    )
}

/// Explains `unsupported platform on N nodes`.
pub fn platform(s: &ServiceContext<'_>) -> Option<Finding> {
    let diagnosis = diagnosis_for(s, PlacementFailure::Platform)?;
    let image_platforms: Vec<String> =
        diagnosis.spec.platforms.iter().map(|p| format!("{}/{}", p.os, p.arch)).collect();
    let meet = |n: &&Node| unmet_constraint(&diagnosis.spec.constraints, n).is_none();
    let mut node_platforms: Vec<String> =
        s.cx.store.nodes().filter(meet).map(|n| format!("{}/{}", n.os, n.arch)).collect();
    node_platforms.sort_unstable();
    node_platforms.dedup();
    let subject = if diagnosis.spec.constraints.is_empty() {
        "the nodes".to_owned()
    } else {
        format!("the nodes that meet {}", diagnosis.spec.constraints.join(", "))
    };
    let text = format!(
        "the image is built for {}, but {subject} are {}",
        image_platforms.join(", "),
        node_platforms.join(", ")
    );
    Some(
        finding(s, diagnosis, text)
            .explanation("The service can only run on the platforms that its image was built for.")
            .remedy(Remedy::Update, "use an image built for these nodes"),
    )
}

/// Explains `missing plugin on N nodes`, which refers to a volume, log or network driver.
pub fn plugin(s: &ServiceContext<'_>) -> Option<Finding> {
    let diagnosis = diagnosis_for(s, PlacementFailure::Plugin)?;
    let mounts = diagnosis.spec.mounts.iter();
    let mut drivers: Vec<String> = mounts
        .filter(|m| !matches!(&*m.driver, "" | "local"))
        .map(|m| format!("volume driver {}", m.driver))
        .collect();
    drivers.extend(diagnosis.spec.log_driver.iter().map(|d| format!("log driver {d}")));
    let plugins =
        if drivers.is_empty() { "the required plugin".to_owned() } else { drivers.join(" and ") };
    Some(
        finding(s, diagnosis, format!("no node has {plugins}"))
            .explanation("Plugins must be installed on each node with docker plugin install.")
            .remedy(Remedy::Edit, "use another driver")
            .remedy(Remedy::Describe, "see which drivers the service needs"),
    )
}

/// Explains `cannot fulfill requested CSI volume mounts on N nodes`.
pub fn volume(s: &ServiceContext<'_>) -> Option<Finding> {
    let diagnosis = diagnosis_for(s, PlacementFailure::Volume)?;
    Some(
        finding(s, diagnosis, "no node can reach its CSI volume".to_owned())
            .explanation(
                "The volume is drained, in use elsewhere, or not accessible from the remaining \
                 nodes.",
            )
            .remedy(Remedy::Manual, "run docker volume ls --cluster on a manager"),
    )
}

/// Explains `N nodes not available for new tasks` when all eligible nodes are down,
/// paused or drained.
pub fn unavailable(s: &ServiceContext<'_>) -> Option<Finding> {
    let diagnosis = diagnosis_for(s, PlacementFailure::Unavailable)?;
    let spec = diagnosis.spec;
    let nodes = sorted(s.cx.store.nodes());
    let is_eligible = |n: &&&Node| {
        unmet_constraint(&spec.constraints, n).is_none() && supports_platform(&spec.platforms, n)
    };
    let candidates: Vec<&Node> = nodes.iter().filter(is_eligible).copied().collect();
    let failing = unmet_constraints(&spec.constraints, &nodes);
    let data = DataHosts::of(s);
    let may_move = data.is_none();

    let mut found = finding(s, diagnosis, describe_unavailable(&candidates, &failing))
        .explanation("A node only accepts new tasks when it is ready and active.");
    if let Some(DataHosts { clause, warning }) = data {
        found.explanation = format!("{} The service needs {clause}. {warning}", found.explanation);
    }

    let mut options = ways_to_restore(&candidates);
    if may_move && uses_node_label(&failing) {
        options.push("add the label to another node");
    }
    if !options.is_empty() {
        found = found.remedy(Remedy::Node, options.join(", or "));
    }
    // On another node, a local volume would be empty.
    if !failing.is_empty() && may_move && s.service.local_volume().is_none() {
        found = found.remedy(Remedy::Update, "change the constraint");
    }

    if let [only] = candidates.as_slice() {
        found.caused_by = Some(CauseEdge::OnlyNode(only.id.clone()));
        found = found.brief(format!("{} is {}", only.hostname, node_status(only)));
    }
    Some(found)
}

/// Explains why none of the `candidates` can run a task. The other nodes don't meet `failing`.
fn describe_unavailable(candidates: &[&Node], failing: &[&str]) -> String {
    if failing.is_empty() {
        let text: Vec<String> =
            candidates.iter().map(|n| format!("{} is {}", n.hostname, node_status(n))).collect();
        return format!("no eligible node is available: {}", name_list(text.iter().map(|s| &**s)));
    }

    let (verb, subject) =
        if candidates.len() == 1 { ("meets", "it is") } else { ("meet", "they are") };
    format!(
        "only {} {verb} {}, but {subject} unavailable ({})",
        name_list(candidates.iter().map(|n| &*n.hostname)),
        failing.join(", "),
        name_list(candidates.iter().map(|n| node_status(n))),
    )
}

fn node_status(node: &Node) -> &str {
    match (&node.state, &node.availability) {
        (NodeState::Ready, Availability::Pause) => "paused",
        (NodeState::Ready, Availability::Drain) => "drained",
        (NodeState::Ready, other) => other.as_str(),
        (state, _) => state.as_str(),
    }
}

/// Returns the steps that would make one of the `candidates` available again.
fn ways_to_restore(candidates: &[&Node]) -> Vec<&'static str> {
    let all_down = candidates.iter().all(|node| !node.is_up());
    let any_down = candidates.iter().any(|node| node.state != NodeState::Ready);

    let mut options = Vec::new();
    if any_down || all_down {
        options.push("bring the node back");
    }
    // For a single node, `CauseEdge::OnlyNode` leads to the fix.
    if !all_down && candidates.len() > 1 {
        options.push("make the node active again (activate)");
    }
    options
}
