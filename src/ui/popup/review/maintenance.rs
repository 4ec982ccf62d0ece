//! The review of a graceful drain or a rebalance.

use skep_action::plan::{
    Change, Confirmation, NodeChange, PlanOutline,
    maintenance::{Direction, Maintenance, MaintenancePlan},
};
use skep_cluster::{Availability, hosts::NodeQuery};

use super::{ConfirmResult, Response, Review, required};
use crate::{app::cluster::Cluster, input::actions::ActionKind, popup::behavior::Reaction};

#[derive(Debug)]
pub(crate) struct MaintenanceReview {
    pub plan: MaintenancePlan,
    /// For an unfinished operation, the plan for the opposite direction.
    pub alternative: Option<MaintenancePlan>,
}

impl Review for MaintenanceReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        self.plan.outline(cluster.model.live())
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.grant.as_ref())?;
        let approved = self.plan.clone().approve(grant, confirmation)?;
        Ok(Response::React(Reaction::close_and(|host| {
            host.clear_marks();
            host.operator().start_maintenance(approved);
        })))
    }

    fn query(&self, _: &Cluster) -> NodeQuery {
        let mut query = self.plan.query.clone();
        query.merge(self.alternative.as_ref().map(|plan| plan.query.clone()).unwrap_or_default());
        query
    }

    fn replan(&mut self, cluster: &Cluster) {
        for plan in std::iter::once(&mut self.plan).chain(&mut self.alternative) {
            plan.reassess(cluster.model.live());
        }
    }

    fn keys(&self, _: &Cluster) -> Vec<(ActionKind, String)> {
        let other_direction = self.alternative.as_ref().map(|plan| plan.goal.direction);
        let label = match (other_direction, &self.plan.goal.operation) {
            (Some(Direction::Undo), _) => "undo instead",
            (Some(Direction::Finish), _) => "finish instead",
            (None, Maintenance::Drain(_)) if !self.plan.is_resumed => "plain drain",
            (None, _) => return Vec::new(),
        };
        vec![(ActionKind::ToggleCanary, label.to_owned())]
    }

    fn act(&mut self, action: ActionKind, cluster: &Cluster) -> Option<Response> {
        self.keys(cluster).iter().find(|(offered, _)| *offered == action)?;
        if let Some(other) = &mut self.alternative {
            std::mem::swap(&mut self.plan, other);
            return Some(Response::Replanned(None));
        }
        let Maintenance::Drain(node) = self.plan.goal.operation.clone() else { return None };
        let change = Change::Node(NodeChange::Availability(Availability::Drain));
        Some(Response::React(Reaction::close_and(|host| {
            host.operator().read_and_plan(vec![node.into()], change);
        })))
    }
}
