//! What the plan popup needs from each kind of plan: its outline, its extra keys, and what happens
//! once it is confirmed.

mod change;
mod maintenance;
mod prune;
mod simple;
mod stack;

use std::fmt::Debug;

use skep_action::plan::{ApprovalError, Confirmation, Fix, PlanOutline};
use skep_base::text::format_duration_exact;
use skep_cluster::hosts::NodeQuery;

pub(crate) use self::{
    change::ChangeReview,
    maintenance::MaintenanceReview,
    prune::PruneReview,
    simple::{CleanupReview, PluginReview, ProbeReview, TaskReview},
    stack::StackReview,
};
use crate::{app::cluster::Cluster, input::actions::ActionKind, popup::behavior::Reaction};

/// The notice for a plan that has become riskier since it was shown.
const OUTDATED_NOTICE: &str = "The Swarm has changed since this was planned. Nothing was sent. New \
    plan:";

/// The fixes that a plan may offer, each with its action and its label.
const FIXES: [(Fix, ActionKind, &str); 3] = [
    (Fix::StopFirst, ActionKind::UseStopFirst, "stop-first"),
    (Fix::Pin, ActionKind::PinToNode, "pin to its node"),
    (Fix::EarlierBuild, ActionKind::UseEarlierBuild, "use the earlier build"),
];

/// A plan that the user is reviewing.
pub(crate) trait Review: Debug + Send {
    fn outline(&self, cluster: &Cluster) -> PlanOutline;

    /// Approves the plan and starts it.
    ///
    /// # Errors
    /// Fails if the confirmation or the grant does not match the plan.
    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult;

    /// Returns the lookups on the nodes that must finish before the plan is shown.
    fn query(&self, _cluster: &Cluster) -> NodeQuery {
        NodeQuery::default()
    }

    /// Builds the plan again, once the results of [`Self::query`] are in the store.
    fn replan(&mut self, _cluster: &Cluster) {}

    /// Returns the actions that change the plan, each with its label.
    fn keys(&self, _cluster: &Cluster) -> Vec<(ActionKind, String)> {
        Vec::new()
    }

    /// Performs an action. Returns `None` if this kind of plan has no use for it.
    fn act(&mut self, _action: ActionKind, _cluster: &Cluster) -> Option<Response> {
        None
    }

    /// Replaces the plan if changes in the cluster have made it riskier, and returns a notice.
    fn refresh(&mut self, _cluster: &Cluster) -> Option<&'static str> {
        None
    }
}

/// What the popup does after a plan has handled a key.
pub(crate) enum Response {
    /// Shows the plan again, which must be confirmed from scratch. A notice replaces the old one.
    Replanned(Option<&'static str>),
    /// Explains why the plan did not change.
    Refused(String),
    React(Reaction),
}

pub(crate) type ConfirmResult = Result<Response, ApprovalError>;

/// Returns the grant, which is missing if the cluster has turned out to be read-only.
fn required<G>(grant: Option<&G>) -> Result<&G, ApprovalError> {
    grant.ok_or(ApprovalError::ReadOnly)
}

/// Returns the keys of the fixes for which `is_offered` returns true.
fn fix_keys(is_offered: impl Fn(Fix) -> bool) -> Vec<(ActionKind, String)> {
    let offered = FIXES.into_iter().filter(|(fix, ..)| is_offered(*fix));
    offered.map(|(_, action, label)| (action, label.to_owned())).collect()
}

fn fix_for(action: ActionKind) -> Option<Fix> {
    FIXES.into_iter().find_map(|(fix, bound, _)| (bound == action).then_some(fix))
}

/// Returns the key that switches between a canary rollout and the service's own update policy.
fn canary_key(cluster: &Cluster, is_canary: bool) -> (ActionKind, String) {
    let label = if is_canary {
        "normal rollout".to_owned()
    } else {
        format!("canary ({} per task)", format_duration_exact(cluster.settings.canary_duration))
    };
    (ActionKind::ToggleCanary, label)
}
