//! What the plan popup needs from each kind of plan: its outline, its extra keys, and what happens
//! once it is confirmed.

mod job;
mod operation;
mod prune;
mod removal;
mod simple;

use std::fmt::Debug;

use skep_action::plan::{ApprovalError, Confirmation, Fix, PlanOutline};

use crate::{actions::ActionKind, popup::behavior::Reaction, state::cluster::Cluster};

pub(crate) use self::{
    operation::OperationReview,
    prune::{PruneRequest, PruneReview},
    removal::CleanupReview,
    simple::{AccessReview, PluginReview, ProbeReview},
};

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

    /// Returns the actions that change the plan, each with its label.
    fn keys(&self, _cluster: &Cluster) -> Vec<(ActionKind, String)> {
        Vec::new()
    }

    /// Performs an action. Returns `None` if this kind of plan has no use for it.
    fn act(&mut self, _action: ActionKind, _cluster: &Cluster) -> Option<Response> {
        None
    }

    /// Returns the services that can be excluded from the plan, each with true if it is.
    fn exclusions(&self) -> Vec<(String, bool)> {
        Vec::new()
    }

    /// Excludes the service at `index` of [`Self::exclusions`], or includes it again.
    fn toggle_exclusion(&mut self, _index: usize, _cluster: &Cluster) -> Option<Response> {
        None
    }

    /// Replaces the plan if changes in the cluster have made it riskier, and returns a notice.
    fn refresh(&mut self, _cluster: &Cluster) -> Option<String> {
        None
    }
}

/// What the popup does after a plan has handled a key.
pub(crate) enum Response {
    /// Shows the plan again, which must be confirmed from scratch. A notice replaces the old one.
    Replanned(Option<String>),
    /// Explains why the plan did not change.
    Refused(String),
    React(Reaction),
}

pub(crate) type ConfirmResult = Result<Response, ApprovalError>;

/// Returns `outline` with the short names of services, volumes and nodes in its sentences.
fn with_short_names(outline: &PlanOutline, cluster: &Cluster) -> PlanOutline {
    let names = &cluster.model.names;
    let store = cluster.model.store();
    let relations = store.relations();
    outline.with_short_names(&|name| {
        let short = if relations.volume(name).is_some() && store.service_by_name(name).is_none() {
            names.unique_part_among(name, relations.volumes().iter().map(|volume| &*volume.name))
        } else if outline.scope.is_some() {
            // Without its prefix, a service of another stack would look like one of the plan's.
            names.node(name)
        } else {
            names.unique_part(names.node(name))
        };
        (short != name).then(|| short.to_owned())
    })
}

/// Returns the grant, which is missing if the cluster has turned out to be read-only.
fn required<G>(grant: Option<&G>) -> Result<&G, ApprovalError> {
    grant.ok_or(ApprovalError::ReadOnly)
}
