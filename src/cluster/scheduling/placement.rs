//! Decides which nodes may run a service's tasks, ignoring resources.

use std::sync::Arc;

use super::Constraint;
use crate::{Availability, Node, NodeState, Platform, Service};

/// Returns true if the scheduler could place a task of `service` on `node` right now.
pub fn is_eligible(service: &Service, node: &Node) -> bool {
    node.state == NodeState::Ready
        && node.availability == Availability::Active
        && unmet_constraint(&service.constraints, node).is_none()
}

/// Like [`is_eligible`], but also accepts a node whose state is `unknown`. All nodes are `unknown`
/// for a few seconds after a leader election, and a global service keeps its tasks on them.
pub fn may_run(service: &Service, node: &Node) -> bool {
    node.is_up()
        && !node.never_joined()
        && node.availability == Availability::Active
        && unmet_constraint(&service.constraints, node).is_none()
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

/// Converts the kernel's name for an architecture to the name that images use.
fn go_arch(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
