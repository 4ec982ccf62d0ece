//! The description of a rule. The rules are listed in [`super::RULES`].

use super::{RuleId, Severity};

/// Determines how a rule's findings are grouped into problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// An effect that users notice. A service's worst symptom becomes the problem, and its other
    /// symptoms and causes are grouped under it.
    Symptom,
    /// Explains a symptom of the same object. Never reported on its own.
    Cause,
    /// Reported as a separate problem.
    Standalone,
    /// A recommendation. All findings of one rule are merged into a single problem.
    Advice,
}

/// The category of a rule. Findings in the same family are handled the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// Raft quorum among the managers.
    Quorum,
    /// A service has fewer tasks than it should.
    Shortage,
    /// A rolling update, or its rollback.
    Update,
    /// A node is down or disconnected.
    NodeLoss,
    /// Jobs and restart policies.
    Job,
    /// Manager leadership, roles and certificates.
    Manager,
    /// Node health, other than the loss of a node.
    Node,
    /// Tasks that are orphaned or missing from a node.
    Tasks,
    /// Images that can't be pulled.
    Image,
    /// Reservations or usage that exhaust a capacity or a limit.
    Capacity,
    /// Mounts, secrets, configs, networks, ports.
    Dependency,
    /// IP address allocation on networks.
    Address,
    /// Container exits.
    Exit,
    /// The scheduler finds no suitable node for a task.
    Placement,
    /// A task is stuck in a state before `running`.
    Waiting,
    /// The distribution of a service's tasks across nodes.
    Spread,
    /// Routes and the names by which services connect to each other.
    Wiring,
    /// The responses to the requests that skep sends to sites.
    Request,
    /// The errors and the limits of running tasks. Only a full investigation finds them.
    Log,
    /// Containers that the managers know nothing about, and that need a command on their node.
    Container,
    /// A setting that is missing from a spec.
    Spec,
}

pub struct Rule {
    pub id: RuleId,
    pub family: Family,
    /// The highest severity that the rule can report.
    pub severity: Severity,
    pub role: Role,
    /// User impact from 0 to 100. Problems with a higher impact are listed first.
    pub impact: u8,
    /// What the rule detects. Shown in the manual and as the summary of merged advice.
    pub description: &'static str,
}

impl Rule {
    /// Returns true if the rule's findings depend on the tasks or specs of other services.
    pub fn depends_on_other_services(&self) -> bool {
        matches!(self.family, Family::Placement | Family::Address | Family::Log)
            || matches!(
                self.id,
                RuleId::DependencyUnreachable
                    | RuleId::ExitCode
                    | RuleId::PortTaken
                    | RuleId::ServiceDown
                    | RuleId::Unhealthy
            )
    }
}
