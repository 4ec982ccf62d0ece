//! The review of the removal of a volume or a container.

use skep_action::plan::{
    Confirmation, PlanOutline,
    cleanup::{CleanupPlan, Removal},
};
use skep_base::text::name_list;

use crate::{
    actions::{ActionKind, KeyContext},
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
    /// True until the user has picked one of the plans. None can be confirmed before that.
    pub needs_choice: bool,
}

impl CleanupReview {
    pub fn new(plan: CleanupPlan) -> Self {
        Self { plan, alternatives: Vec::new(), needs_choice: false }
    }

    /// Returns what is shown in place of a plan until the user picks a node.
    fn choice(&self, cluster: &Cluster) -> PlanOutline {
        let plans = std::iter::once(&self.plan).chain(&self.alternatives);
        let hosts = plans.filter_map(|plan| Some(plan.removals.first()?.host.as_str()));
        let key = cluster.key_hint_in(ActionKind::ToggleCanary, KeyContext::Plan);
        let text = format!("It has copies on {}. Press {key} to pick one.", name_list(hosts));
        let volume = self.plan.removals.last().map(Removal::name).unwrap_or_default();
        PlanOutline::new(&format!("remove volume {volume}"), &text)
    }
}

impl Review for CleanupReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        if self.needs_choice { self.choice(cluster) } else { self.plan.outline() }
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.cleanup.as_ref())?;
        let approved = self.plan.clone().approve(grant, confirmation)?;
        Ok(Response::React(Reaction::close_and(OperatorRequest::StartCleanup(approved))))
    }

    fn keys(&self, _: &Cluster) -> Vec<(ActionKind, String)> {
        if self.needs_choice {
            return vec![(ActionKind::ToggleCanary, "pick a node".to_owned())];
        }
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
        if self.needs_choice {
            self.needs_choice = action != ActionKind::ToggleCanary;
            return (!self.needs_choice).then_some(Response::Replanned(None));
        }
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
