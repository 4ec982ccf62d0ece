//! The rules by which the scheduler accepts or rejects a node for a task: availability,
//! constraints, platform, host ports and replicas per node (swarmkit
//! `manager/scheduler/filter.go`). The rule for reservations is [`crate::Resources::fits_in`].

use std::sync::Arc;

use super::Constraint;
use crate::{Availability, Node, NodeState, Platform, Port, PublishMode, Service, Task, TaskState};

/// Returns true if `node` is ready and active, so that it accepts new tasks.
pub fn is_available(node: &Node) -> bool {
    node.state == NodeState::Ready && node.availability == Availability::Active
}

/// Returns true if the scheduler could place a task of `service` on `node` right now.
pub fn is_eligible(service: &Service, node: &Node) -> bool {
    is_available(node) && meets_constraints(&service.constraints, node)
}

/// Like [`is_eligible`], but also accepts a node whose state is `unknown`. All nodes are `unknown`
/// for a few seconds after a leader election, and a global service keeps its tasks on them.
pub fn may_run(service: &Service, node: &Node) -> bool {
    node.is_up()
        && !node.never_joined()
        && node.availability == Availability::Active
        && meets_constraints(&service.constraints, node)
}

/// Like [`may_run`], but also requires a platform that the service's image supports.
pub fn may_run_image(service: &Service, node: &Node) -> bool {
    may_run(service, node) && supports_platform(&service.platforms, node)
}

/// Returns true if `node` has one of the platforms. An empty list or field matches any node
/// (swarmkit `manager/scheduler/filter.go`).
pub fn supports_platform(platforms: &[Platform], node: &Node) -> bool {
    let matches = |platform: &Platform| {
        (platform.os.is_empty() || node.os.eq_ignore_ascii_case(&platform.os))
            && (platform.arch.is_empty()
                || go_arch(&node.arch).eq_ignore_ascii_case(go_arch(&platform.arch)))
    };
    platforms.is_empty() || platforms.iter().any(matches)
}

/// Returns true if `node` satisfies all `constraints`.
pub fn meets_constraints(constraints: &[Arc<str>], node: &Node) -> bool {
    unmet_constraint(constraints, node).is_none()
}

/// Returns the first constraint that `node` does not satisfy.
///
/// A constraint that can't be parsed is skipped. The engine rejects invalid syntax on write, so a
/// stored one must use syntax that is newer than skep.
pub fn unmet_constraint<'c>(constraints: &'c [Arc<str>], node: &Node) -> Option<&'c str> {
    let is_unmet = |text: &&str| Constraint::parse(text).is_some_and(|c| !c.matches(node));
    constraints.iter().map(|text| &**text).find(is_unmet)
}

/// Returns a constraint's key and the node's value for it, such as `("node.labels.zone", "b")`.
pub fn constraint_key_and_value<'c>(constraint: &'c str, node: &Node) -> (&'c str, String) {
    match Constraint::parse(constraint) {
        Some(parsed) => (parsed.key, parsed.value_on(node).unwrap_or_default().to_owned()),
        None => (constraint, String::new()),
    }
}

/// Returns the ports that each task of `service` binds on its node.
pub fn host_bindings(service: &Service) -> impl Iterator<Item = &Port> {
    service.ports.iter().filter(|port| port.mode == PublishMode::Host && port.published > 0)
}

/// Returns the numbers of the service's [`host_bindings`].
pub fn host_ports(service: &Service) -> Vec<u32> {
    host_bindings(service).map(|port| port.published).collect()
}

/// Returns true if a task of `service` can't start on a node where `bound` is in use. TCP and
/// UDP ports with the same number don't conflict (swarmkit `manager/scheduler/nodeinfo.go`).
pub fn conflicts_with_port(service: &Service, bound: &Port) -> bool {
    host_bindings(service)
        .any(|port| port.published == bound.published && port.protocol == bound.protocol)
}

/// Returns true if `task` occupies the host ports of its service. A pending task does not, even
/// if it already has a node.
pub fn holds_host_ports(task: &Task) -> bool {
    task.is_wanted() && task.state.ordinal() > TaskState::Pending.ordinal()
}

/// Returns the number of tasks that `--replicas-max-per-node` allows on a node. A setting of 0
/// means that there is no limit.
pub fn replica_limit(max_per_node: u64) -> Option<u64> {
    if max_per_node == 0 { None } else { Some(max_per_node) }
}

/// Returns true if a node that has `count` tasks of a service may not get another.
pub fn is_at_replica_limit(max_per_node: u64, count: u64) -> bool {
    replica_limit(max_per_node).is_some_and(|limit| count >= limit)
}

/// Converts the kernel's name for an architecture to the name that images use.
fn go_arch(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
