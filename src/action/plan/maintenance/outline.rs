//! Plans a graceful drain or a rebalance, and turns its approval into plans for single writes.

use std::collections::BTreeSet;

use skep_base::sort::SharedSort;
use skep_cluster::{
    Availability, Node, NodeId, Service, ServiceId, Store, Task,
    grant::{ClusterNo, WriteGrant},
    hosts::NodeQuery,
    scheduling::{Balancer, EvictionImpact, Rebalancing, simulate_eviction},
};

use super::{Direction, Goal, Maintenance, Obstacle, PlannedHandover};
use crate::plan::{
    change::{Change, MaintenanceWrite, Plan, operation::predict_drain},
    effects::assess_handover,
    object::Document,
    review::{ApprovalError, Approved, ConfirmMode, Confirmation, churn::Churn},
    risk::{Severity, Warning},
};

/// The reason why an operation can't be planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MaintenanceError {
    #[error("the nodes, services or tasks can't be read completely")]
    IncompleteData,
    #[error("the node no longer exists")]
    NodeRemoved,
    #[error("{0} is already drained")]
    AlreadyDrained(String),
    #[error("{0} is down, so its tasks are not running. Use a plain drain.")]
    NodeDown(String),
}

/// A graceful drain or a rebalance as the user requested it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MaintenanceRequest {
    /// Drains the node gracefully, or finishes that.
    Drain(NodeId),
    /// Evens out these services, or all services if there are none.
    Rebalance(Vec<ServiceId>),
    Undo(Maintenance),
}

impl MaintenanceRequest {
    /// Returns the request that finishes an interrupted operation, and starts nothing new.
    pub fn finish(operation: &Maintenance, store: &Store) -> Self {
        match operation {
            Maintenance::Drain(node) => Self::Drain(node.clone()),
            Maintenance::Rebalance => {
                let marked = operation.marked_services(store).into_iter();
                Self::Rebalance(marked.map(|(service, _)| service.id.clone()).collect())
            }
        }
    }

    /// Plans the request.
    ///
    /// # Errors
    /// Fails if the cluster's state is incomplete, or if a node can't be drained gracefully.
    pub fn plan(
        &self,
        cluster: ClusterNo,
        store: &Store,
    ) -> Result<MaintenancePlan, MaintenanceError> {
        match self {
            Self::Drain(node) => MaintenancePlan::drain(cluster, node, store),
            Self::Rebalance(services) => MaintenancePlan::rebalance(cluster, services, store),
            Self::Undo(operation) => MaintenancePlan::undo(cluster, operation.clone(), store),
        }
    }
}

/// What happens to the tasks of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// The tasks leave the drained node after their replacements have started.
    StartFirst(StartFirst),
    /// The drain stops the tasks as a plain drain does.
    Evicted(Obstacle, EvictionImpact),
    Rebalanced(Rebalancing),
    /// The service is uneven or is on a crowded node, and stays that way.
    Skipped(Obstacle),
    /// The service already has a temporary spec.
    Resumed,
}

/// The tasks of one service that a graceful drain replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartFirst {
    /// The number of tasks on the drained node.
    pub tasks: u64,
    /// The number of tasks on crowded nodes that the scale-down removes as well.
    pub displaced: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceOutline {
    pub id: ServiceId,
    pub name: String,
    pub treatment: Treatment,
}

impl ServiceOutline {
    pub(super) fn new(service: &Service, treatment: Treatment) -> Self {
        Self { id: service.id.clone(), name: service.name.to_string(), treatment }
    }
}

/// An outline of a graceful drain or a rebalance, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct MaintenancePlan {
    cluster: ClusterNo,
    /// The text to type if a typed confirmation is required.
    pub(super) confirm_name: String,
    /// The services that a rebalance is limited to, or none for all.
    pub(super) selection: Vec<ServiceId>,
    churn: Churn,
    pub title: String,
    pub goal: Goal,
    /// True if the operation has already left labels in the cluster.
    pub is_resumed: bool,
    pub services: Vec<ServiceOutline>,
    /// For a rebalance, each node's number of tasks before and after.
    pub nodes: Vec<(NodeId, u64, u64)>,
    /// The risks of a drain that starting replacements first doesn't avoid, most severe first.
    pub warnings: Vec<Warning>,
    /// The lookups on the nodes that the warnings depend on.
    pub query: NodeQuery,
    pub confirm: ConfirmMode,
}

impl MaintenancePlan {
    /// Plans to finish or undo the handovers that `operation` has already started.
    fn new(
        cluster: ClusterNo,
        operation: Maintenance,
        direction: Direction,
        store: &Store,
    ) -> Result<Self, MaintenanceError> {
        let is_loaded = store.nodes_known() && store.services_known() && store.tasks_known();
        if !is_loaded || store.unavailable().essential_names().is_some() {
            return Err(MaintenanceError::IncompleteData);
        }
        let is_resumed = Maintenance::unfinished(store).contains(&operation);
        let prefix = match direction {
            Direction::Undo => "undo: ",
            Direction::Finish if is_resumed => "finish: ",
            Direction::Finish => "",
        };
        let marked = operation.marked_services(store).into_iter();
        Ok(Self {
            cluster,
            confirm_name: match &operation {
                Maintenance::Drain(id) => match store.node(id) {
                    Some(node) if !store.has_duplicate_hostname(node) => node.hostname.to_string(),
                    _ => id.short().to_owned(),
                },
                Maintenance::Rebalance => "rebalance".to_owned(),
            },
            title: format!("{prefix}{}", operation.title(store)),
            is_resumed,
            selection: Vec::new(),
            churn: Churn::default(),
            services: marked.map(|(s, _)| ServiceOutline::new(s, Treatment::Resumed)).collect(),
            goal: Goal { operation, direction, handovers: Vec::new(), evicted: Vec::new() },
            nodes: Vec::new(),
            warnings: Vec::new(),
            query: NodeQuery::default(),
            confirm: ConfirmMode::Yes,
        })
    }

    /// Plans to undo an unfinished operation.
    ///
    /// # Errors
    /// Fails if the cluster's state is incomplete.
    pub fn undo(
        cluster: ClusterNo,
        operation: Maintenance,
        store: &Store,
    ) -> Result<Self, MaintenanceError> {
        Self::new(cluster, operation, Direction::Undo, store)
    }

    /// Plans a graceful drain, or the rest of an unfinished one.
    ///
    /// # Errors
    /// Fails if the cluster's state is incomplete, or if the node has no tasks to move gracefully
    /// because it is down or drained.
    pub fn drain(cluster: ClusterNo, id: &NodeId, store: &Store) -> Result<Self, MaintenanceError> {
        let mut plan =
            Self::new(cluster, Maintenance::Drain(id.clone()), Direction::Finish, store)?;
        let node = store.node(id).ok_or(MaintenanceError::NodeRemoved)?;
        if !plan.is_resumed && node.availability == Availability::Drain {
            return Err(MaintenanceError::AlreadyDrained(store.node_label(id)));
        }
        if !plan.is_resumed && !node.is_up() {
            return Err(MaintenanceError::NodeDown(store.node_label(id)));
        }
        plan.add_evictions(node, store);
        let evicted = &plan.goal.evicted;
        let stops = |task: &Task| task.is_wanted() && evicted.contains(&task.service);
        let prediction = predict_drain(node, stops, store);
        if prediction.is_dangerous() {
            plan.require_typed_confirmation();
        }
        plan.warnings = prediction.warnings;
        plan.query = prediction.query;
        plan.assess_handovers(id, store);
        plan.churn = Churn::observe(plan.services.iter().map(|s| s.name.as_str()), store);
        Ok(plan)
    }

    /// Adds the risks of the planned handovers away from `node`.
    fn assess_handovers(&mut self, node: &NodeId, store: &Store) {
        for service in
            self.goal.handovers.iter().filter_map(|planned| store.service(&planned.service))
        {
            let (warnings, query) = assess_handover(service, node, store);
            self.warnings.extend(warnings);
            self.query.merge(query);
        }
        self.warnings.shared_sort_by_key(Warning::rank);
        if self.warnings.iter().any(|warning| warning.severity == Severity::Danger) {
            self.require_typed_confirmation();
        }
    }

    fn add_evictions(&mut self, node: &Node, store: &Store) {
        let resumed: BTreeSet<ServiceId> = self.services.iter().map(|s| s.id.clone()).collect();
        // A handover that was being canceled starts over.
        self.goal.handovers.extend(resumed.iter().map(|id| PlannedHandover::by_scaling(id, 0)));
        let balancer = Balancer::new(store);
        for impact in simulate_eviction(store, node, |task| !resumed.contains(&task.service)) {
            let Some(service) = store.service(&impact.service) else { continue };
            let treatment = match Obstacle::to_drain(service, &impact, node, store) {
                Some(obstacle) => {
                    self.goal.evicted.push(service.id.clone());
                    Treatment::Evicted(obstacle, impact)
                }
                None => {
                    let tasks = impact.tasks + impact.waiting;
                    self.goal.handovers.push(PlannedHandover::by_scaling(&service.id, tasks));
                    Treatment::StartFirst(StartFirst {
                        tasks,
                        displaced: balancer.displaced_by_drain(service, &node.id),
                    })
                }
            };
            self.services.push(ServiceOutline::new(service, treatment));
        }
        self.services.shared_sort_by(|a, b| a.name.cmp(&b.name));
    }

    /// Plans to even out the services in `selection`, or all services if it is empty. An unfinished
    /// rebalance is finished first.
    ///
    /// # Errors
    /// Fails if the cluster's state is incomplete.
    pub fn rebalance(
        cluster: ClusterNo,
        selection: &[ServiceId],
        store: &Store,
    ) -> Result<Self, MaintenanceError> {
        let mut plan = Self::new(cluster, Maintenance::Rebalance, Direction::Finish, store)?;
        let is_selected = |service: &&Service| {
            (selection.is_empty() || selection.contains(&service.id))
                && plan.services.iter().all(|resumed| resumed.id != service.id)
        };
        let mut services: Vec<&Service> = store.services().filter(is_selected).collect();
        services.shared_sort_by(|a, b| a.name.cmp(&b.name));
        plan.selection = selection.to_vec();
        plan.add_rebalancing(&services, store);
        Ok(plan)
    }

    /// Returns true if a confirmation of this plan does not cover `later`, a newer plan for the
    /// same request.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        // An undo only restores what the operation has changed, however far that has come.
        if self.goal.direction == Direction::Undo {
            return false;
        }

        let excused = self.churn.excused(&later.churn);
        let is_worse = |current: &ServiceOutline| {
            let shown = self.services.iter().find(|shown| shown.id == current.id);
            match (shown.map(|shown| &shown.treatment), &current.treatment) {
                (None, Treatment::StartFirst(_) | Treatment::Evicted(..))
                | (Some(Treatment::StartFirst(_)), Treatment::Evicted(..)) => {
                    !excused.contains(&current.name)
                }
                // A rebalance moves only the services that were shown, and this one must now stay.
                (Some(Treatment::Rebalanced(_)), Treatment::Skipped(_)) => {
                    later.goal.handovers.iter().all(|planned| planned.service != current.id)
                }
                _ => false,
            }
        };
        let seen = self.warnings.iter().flat_map(Warning::keys).collect();
        later.services.iter().any(is_worse)
            || excused.finds_stricter_confirmation(&self.confirm, &later.confirm)
            || excused.finds_new_warning(&seen, &later.warnings, None)
    }

    /// Returns true if there is nothing to write.
    pub fn is_empty(&self) -> bool {
        let is_new_drain = self.goal.direction == Direction::Finish
            && matches!(self.goal.operation, Maintenance::Drain(_));
        !is_new_drain && !self.is_resumed && self.goal.handovers.is_empty()
    }

    /// Returns the number of tasks that the plan starts moving.
    pub fn moved_tasks(&self) -> u64 {
        self.goal.handovers.iter().map(|planned| planned.tasks).sum()
    }

    fn require_typed_confirmation(&mut self) {
        self.confirm = ConfirmMode::Type(self.confirm_name.clone());
    }

    /// Approves the writes that finish the operation, and those that undo it after a failure.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster, the confirmation is wrong, or the plan is empty.
    pub fn approve(
        self,
        grant: &WriteGrant,
        confirmation: &Confirmation,
    ) -> Result<ApprovedMaintenance, ApprovalError> {
        self.confirm.for_grant(grant, &self.confirm_name).check(
            self.cluster,
            grant,
            confirmation,
        )?;
        if self.is_empty() {
            return Err(ApprovalError::NotApplicable);
        }
        Ok(Approved::new(self))
    }
}

pub type ApprovedMaintenance = Approved<MaintenancePlan>;

impl ApprovedMaintenance {
    /// Plans one of the operation's writes. The plan is empty if the write does not apply.
    pub(crate) fn plan_write(
        &self,
        document: Document,
        write: MaintenanceWrite,
        store: &Store,
    ) -> Approved<Plan> {
        let change = Change::Maintenance(write);
        Approved::new(Plan::new(self.plan().cluster, &[document], &change, store))
    }
}
