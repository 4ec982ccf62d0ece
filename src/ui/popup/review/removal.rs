//! The review of the removal of a volume or a container.

use skep_action::plan::{Confirmation, PlanOutline, cleanup::CleanupPlan};

use crate::{
    actions::ActionKind,
    popup::{
        behavior::Reaction,
        request::OperatorRequest,
        review::{ConfirmResult, Response, Review, required},
    },
    state::cluster::Cluster,
};

/// Alternative cleanup plans, such as one for each node that has a volume. The first is shown.
#[derive(Debug)]
pub(crate) struct CleanupReview {
    pub plan: CleanupPlan,
    pub alternatives: Vec<CleanupPlan>,
}

impl Review for CleanupReview {
    fn outline(&self, _: &Cluster) -> PlanOutline {
        self.plan.outline()
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.cleanup.as_ref())?;
        let approved = self.plan.clone().approve(grant, confirmation)?;
        Ok(Response::React(Reaction::close_and(OperatorRequest::StartCleanup(approved))))
    }

    fn keys(&self, _: &Cluster) -> Vec<(ActionKind, String)> {
        let label = format!("next of {} nodes", self.alternatives.len() + 1);
        let mut keys =
            Vec::from_iter(self.alternatives.first().map(|_| (ActionKind::ToggleCanary, label)));
        if self.plan.is_blocked_by_containers {
            keys.insert(
                0,
                (ActionKind::FollowSuggestion, "remove the containers first".to_owned()),
            );
        }
        keys
    }

    fn act(&mut self, action: ActionKind, _: &Cluster) -> Option<Response> {
        if action == ActionKind::FollowSuggestion && self.plan.is_blocked_by_containers {
            self.plan.is_blocked_by_containers = false;
            return Some(Response::Replanned(None));
        }

        let next = self.alternatives.first_mut().filter(|_| action == ActionKind::ToggleCanary)?;
        std::mem::swap(&mut self.plan, next);
        self.alternatives.rotate_left(1);
        Some(Response::Replanned(None))
    }
}
