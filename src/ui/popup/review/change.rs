//! The review of a change to services, nodes or other objects.

use skep_action::plan::{Change, Confirmation, NodeChange, Plan, PlanOutline};
use skep_cluster::{DataKind, NodeId, hosts::NodeQuery};

use super::{
    ConfirmResult, OUTDATED_NOTICE, Response, Review, canary_key, fix_for, fix_keys, required,
};
use crate::{
    app::cluster::Cluster,
    input::actions::ActionKind,
    popup::{Popup, VersionsPopup, behavior::Reaction, plan::RecheckTimer},
};

/// The notice for a plan that can no longer be applied.
const IMPOSSIBLE_NOTICE: &str = "The Swarm has changed and this plan no longer applies. Nothing \
    was sent.";

#[derive(Debug)]
pub(crate) struct ChangeReview {
    plan: Plan,
    recheck: RecheckTimer,
    /// The other versions, if the plan is the usual rollback of a service with a history.
    versions: Option<Box<VersionsPopup>>,
}

impl ChangeReview {
    pub fn new(plan: Plan) -> Self {
        Self { plan, recheck: RecheckTimer::default(), versions: None }
    }

    pub fn with_versions(self, versions: VersionsPopup) -> Self {
        Self { versions: Some(versions.into()), ..self }
    }

    /// Returns the node if the plan drains exactly one, which can also be done gracefully.
    fn drained_node(&self) -> Option<&NodeId> {
        let [step] = self.plan.steps.as_slice() else { return None };
        step.target.node().filter(|_| step.change.node().is_some_and(NodeChange::evicts_all_tasks))
    }

    /// Plans `change` for the same objects.
    fn switch_to(&mut self, change: &Change, cluster: &Cluster) {
        let Some((documents, _)) = self.plan.inputs() else { return };
        let mut plan = cluster.plan(documents, change);
        plan.skipped.splice(0..0, std::mem::take(&mut self.plan.skipped));
        self.plan = plan;
    }

    fn replace_if_riskier(&mut self, cluster: &Cluster) -> Option<&'static str> {
        self.plan = cluster.replan_if_riskier(&self.plan)?;
        Some(if self.plan.is_empty() { IMPOSSIBLE_NOTICE } else { OUTDATED_NOTICE })
    }
}

impl Review for ChangeReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        self.plan.outline(cluster.model.live())
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.grant.as_ref())?;
        let approved = self.plan.clone().approve(grant, confirmation)?;
        if let Some(notice) = self.replace_if_riskier(cluster) {
            return Ok(Response::Replanned(Some(notice)));
        }
        Ok(Response::React(Reaction::close_and(|host| {
            if host.operator().apply_plan(approved) {
                host.clear_marks();
            }
        })))
    }

    fn query(&self, _: &Cluster) -> NodeQuery {
        self.plan.query.clone()
    }

    fn replan(&mut self, cluster: &Cluster) {
        if let Some((_, change)) = self.plan.inputs() {
            self.switch_to(&change.clone(), cluster);
        }
    }

    fn keys(&self, cluster: &Cluster) -> Vec<(ActionKind, String)> {
        let mut keys = fix_keys(|fix| self.plan.fix_value(fix).is_some());
        keys.extend(
            self.versions.is_some().then(|| (ActionKind::OtherVersions, "other versions".into())),
        );
        if self.drained_node().is_some() {
            keys.push((ActionKind::ToggleCanary, "graceful (start replacements first)".into()));
        } else if (self.plan.has_several_tasks() || self.plan.watch().is_some())
            && self.plan.can_toggle_canary(cluster.settings.canary_duration)
        {
            keys.push(canary_key(cluster, self.plan.watch().is_some()));
        }
        keys
    }

    fn act(&mut self, action: ActionKind, cluster: &Cluster) -> Option<Response> {
        if let Some(versions) = self.versions.take_if(|_| action == ActionKind::OtherVersions) {
            return Some(Response::React(Reaction::close_and(|host| {
                host.operator().popups.push(Popup::Versions(versions))
            })));
        }
        if action != ActionKind::ToggleCanary {
            self.switch_to(&self.plan.fixed_change(fix_for(action)?)?, cluster);
        } else if let Some(node) = self.drained_node().cloned() {
            let open = Reaction::close_and(|host| host.operator().plan_graceful_drain(node));
            return Some(Response::React(open));
        } else {
            match self.plan.toggle_canary(cluster.settings.canary_duration, cluster.model.live()) {
                Ok(plan) => self.plan = plan,
                Err(reason) => return Some(Response::Refused(reason.to_string())),
            }
        }
        Some(Response::Replanned(None))
    }

    fn refresh(&mut self, cluster: &Cluster) -> Option<&'static str> {
        let is_due = self.recheck.is_due(cluster, &[DataKind::Nodes, DataKind::Services]);
        is_due.then(|| self.replace_if_riskier(cluster))?
    }
}
