//! The reviews of plans that edit no spec.

use skep_action::plan::{
    ApprovedForward, Confirmation, ForwardPlan, HostShellPlan, PlanOutline, PluginPlan,
    PluginRefusal, ProbePlan, Severity, ShellPlan, SwarmAccessPlan, TokenRotation, Verdict,
};
use skep_config::PluginMode;
use skep_session::access::AccessOffer;

use crate::{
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

/// The access to nodes through the Swarm, for which an action is waiting.
#[derive(Debug)]
pub(crate) struct AccessReview {
    pub plan: SwarmAccessPlan,
    pub offer: AccessOffer,
}

impl Review for AccessReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        with_short_names(&self.plan.outline(), cluster)
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.shell.as_ref())?;
        self.offer.accept(self.plan.clone().approve(grant, confirmation)?);
        close_and(PopupRequest::ShowToast("Connecting through the Swarm.".into()))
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
