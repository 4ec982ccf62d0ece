//! The reviews of plans that edit no spec.

use std::collections::BTreeSet;

use skep_action::plan::{
    ApprovedForward, Confirmation, ForwardPlan, HostShellPlan, PlanOutline, PluginPlan,
    PluginRefusal, ProbePlan, Severity, ShellPlan, TokenRotation, Verdict,
    task::{ApprovedTaskPlan, TaskOperation, TaskPlan, TaskRequest},
};
use skep_cluster::{Subject, hosts::NodeQuery};
use skep_config::PluginMode;

use crate::{
    actions::ActionKind,
    popup::{
        behavior::Reaction,
        request::{OperatorRequest, PopupRequest},
        review::{ConfirmResult, Response, Review, required, with_short_names},
    },
    state::cluster::Cluster,
};

/// Closes the popup, and passes `request` to the workspace.
fn close_and(request: impl Into<PopupRequest>) -> ConfirmResult {
    Ok(Response::React(Reaction::close_and(request)))
}

impl Review for TokenRotation {
    fn outline(&self, _: &Cluster) -> PlanOutline {
        self.outline()
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let approved = self.approve(required(cluster.settings.grant.as_ref())?, confirmation)?;
        close_and(OperatorRequest::ChangeSwarm(approved))
    }
}

impl Review for ShellPlan {
    fn outline(&self, _: &Cluster) -> PlanOutline {
        let mut outline = self.outline();
        let hint = "To disconnect, press Enter and type ~. (tilde, period). Anything still running \
                    is then stopped.";
        outline.warnings.push((Severity::Note, hint.to_owned()));
        outline
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.shell.as_ref())?;
        let approved = self.clone().approve(grant, confirmation)?;
        close_and(OperatorRequest::StartShell(approved))
    }
}

impl Review for HostShellPlan {
    fn outline(&self, _: &Cluster) -> PlanOutline {
        self.outline()
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.shell.as_ref())?;
        close_and(OperatorRequest::StartHostShell(self.clone().approve(grant, confirmation)?))
    }
}

impl Review for ForwardPlan {
    fn outline(&self, _: &Cluster) -> PlanOutline {
        self.outline()
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.shell.as_ref())?;
        let approved = self.clone().approve(grant, confirmation)?;
        close_and(OperatorRequest::StartForward(approved))
    }
}

/// The helper container of a forward that was started without a confirmation.
impl Review for ApprovedForward {
    fn outline(&self, _: &Cluster) -> PlanOutline {
        let title = format!("helper container for the forward to {}", self.plan().target.name);
        let summary = "The port can't be reached from the node. It is closed, or needs a helper.";
        PlanOutline {
            title,
            verdict: Verdict::neutral(summary),
            verb: "allow",
            ..self.plan().outline()
        }
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        self.allow_helper(required(cluster.settings.shell.as_ref())?, confirmation)?;
        close_and(PopupRequest::ShowToast("The next connection uses a helper.".into()))
    }
}

/// A restart, a command or a file copy.
#[derive(Debug)]
pub(crate) struct TaskReview {
    request: TaskRequest,
    plan: TaskPlan,
    /// One sentence for each of the plan's nodes that can't be reached.
    unreachable: Vec<String>,
}

/// A job that the user has confirmed, and whose plan has yet to be checked again.
#[derive(Debug)]
pub(crate) struct ConfirmedTask {
    pub request: TaskRequest,
    pub approved: ApprovedTaskPlan,
}

impl TaskReview {
    /// Plans `request` from the cluster's current state.
    ///
    /// # Errors
    /// Returns a message for the user if the request can't be planned.
    pub fn new(cluster: &Cluster, request: TaskRequest) -> Result<Self, String> {
        cluster.settings.grant.as_ref().ok_or("Read-only: changes are disabled.")?;
        let planned = TaskPlan::new(cluster.no, &request, cluster.model.live(), cluster.now());
        Ok(Self {
            request,
            plan: planned.map_err(|refusal| refusal.to_string())?,
            unreachable: Vec::new(),
        })
    }

    /// Returns the service to force-update, if its task can't be restarted. The managers can do
    /// that alone.
    fn fallback(&self) -> Option<Subject> {
        let TaskOperation::Restart(restart) = &self.plan.operation else { return None };
        (!self.unreachable.is_empty()).then(|| Subject::Service(restart.container.service.clone()))
    }
}

impl Review for TaskReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        let mut outline = with_short_names(&self.plan.outline(cluster.model.live()), cluster);
        let nodes = BTreeSet::from_iter(self.plan.operation.container_nodes());
        if !nodes.is_empty() && self.unreachable.len() == nodes.len() {
            return PlanOutline {
                blockers: self.unreachable.clone(),
                confirm: None,
                ..PlanOutline::new(&self.plan.title, "")
            };
        }
        outline
            .warnings
            .extend(self.unreachable.iter().map(|reason| (Severity::Caution, reason.clone())));
        outline
    }

    fn keys(&self, _: &Cluster) -> Vec<(ActionKind, String)> {
        Vec::from_iter(
            self.fallback()
                .map(|_| (ActionKind::FollowSuggestion, "replace all tasks instead".into())),
        )
    }

    fn act(&mut self, action: ActionKind, _: &Cluster) -> Option<Response> {
        let service = self.fallback().filter(|_| action == ActionKind::FollowSuggestion)?;
        close_and(OperatorRequest::PlanRestart(service)).ok()
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.grant.as_ref())?;
        let approved = self.plan.clone().approve(grant, confirmation)?;
        let confirmed = ConfirmedTask { request: self.request.clone(), approved };
        close_and(OperatorRequest::StartTask(Box::new(confirmed)))
    }

    fn query(&self, cluster: &Cluster) -> NodeQuery {
        NodeQuery {
            required: self.plan.operation.container_nodes(),
            ..self.plan.query(cluster.model.live())
        }
    }

    fn replan(&mut self, cluster: &Cluster) {
        // If the task has stopped in the meantime, the restart itself reports that.
        if let Ok(current) = Self::new(cluster, self.request.clone()) {
            *self = current;
        }
        let store = cluster.model.live();
        let describe = |(node, reason)| format!("Can't reach {}: {reason}", store.hostname(node));
        self.unreachable = store.node_facts().unreachable.iter().map(describe).collect();
    }
}

#[derive(Debug)]
pub(crate) struct PluginReview {
    pub plan: PluginPlan,
    pub mode: PluginMode,
}

impl Review for PluginReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        self.plan.outline(cluster.settings.grant.as_ref())
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let mode = self.mode;
        match self.plan.clone().approve(cluster.settings.grant.as_ref(), Some(confirmation)) {
            Ok(approved) => close_and(PopupRequest::StartPlugin(Box::new(approved), mode)),
            Err(PluginRefusal::NotApproved(error)) => Err(error),
            Err(reason) => Ok(Response::Refused(format!("Nothing was started: {reason}."))),
        }
    }
}

/// The probe of the network whose check is open below the plan.
#[derive(Debug)]
pub(crate) struct ProbeReview {
    pub plan: ProbePlan,
    pub network: String,
}

impl Review for ProbeReview {
    fn outline(&self, _: &Cluster) -> PlanOutline {
        self.plan.outline(&format!("probe {}", self.network))
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.shell.as_ref())?;
        let approved = self.plan.clone().approve(grant, confirmation)?;
        close_and(OperatorRequest::StartProbe(approved))
    }
}
