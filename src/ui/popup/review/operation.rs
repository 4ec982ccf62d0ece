//! The review of an [`Operation`]: a change, a stack's plan, a drain, a rebalance or a job.

use skep_action::plan::{
    Change, Confirmation, NodeChange, PlanOutline,
    maintenance::{Direction, Maintenance, MaintenanceRequest},
};
use skep_base::text::format_duration_exact;
use skep_cluster::{Availability, DataKind, NodeId};
use skep_session::{
    StackRequest,
    lifecycle::{Adjustment, Operation, OperationError, Proposal},
};

use crate::{
    actions::{ActionKind, KeyContext},
    popup::{
        Popup, VersionsPopup,
        behavior::Reaction,
        plan::RecheckTimer,
        request::{OperatorRequest, PopupRequest},
        review::{
            ConfirmResult, FIXES, Response, Review, job::with_access, required, with_short_names,
        },
    },
    state::cluster::Cluster,
};

/// The notice for a plan that can no longer be applied.
const IMPOSSIBLE_NOTICE: &str = "The Swarm has changed and this plan no longer applies. Nothing \
    was sent.";

/// An operation on its way to a confirmation, with the choices that only the UI offers.
#[derive(Clone, Debug)]
pub(crate) struct OperationReview {
    pub operation: Operation,
    /// True if the plan is only shown, as after `:stack plan`.
    pub is_preview: bool,
    /// The other versions, if the plan is the usual rollback of a service with a history.
    pub versions: Option<Box<VersionsPopup>>,
    /// For an unfinished drain or rebalance, the request for the opposite direction.
    pub alternative: Option<MaintenanceRequest>,
    recheck: RecheckTimer,
}

impl From<Operation> for OperationReview {
    fn from(operation: Operation) -> Self {
        let recheck = RecheckTimer::default();
        Self { operation, is_preview: false, versions: None, alternative: None, recheck }
    }
}

impl OperationReview {
    /// Explains why this plan has replaced the one that the user saw, if it has.
    pub fn notice(&self) -> Option<String> {
        let revision = self.operation.revision()?;
        let is_impossible =
            matches!(self.operation.proposal()?, Proposal::Change(plan) if !plan.can_be_applied());
        Some(if is_impossible && !self.operation.has_written() {
            IMPOSSIBLE_NOTICE.to_owned()
        } else {
            format!("{revision} New plan:")
        })
    }

    /// Returns the node if the plan drains exactly one, which can also be done gracefully.
    fn drained_node(&self) -> Option<&NodeId> {
        let Proposal::Change(plan) = self.operation.proposal()? else { return None };
        let [step] = plan.steps.as_slice() else { return None };
        step.target.node().filter(|_| step.change.node().is_some_and(NodeChange::evicts_all_tasks))
    }

    /// Returns the node of a graceful drain that has not started, which a plain drain can replace.
    fn gracefully_drained_node(&self) -> Option<&NodeId> {
        let Proposal::Maintenance(plan) = self.operation.proposal()? else { return None };
        let Maintenance::Drain(node) = &plan.goal.operation else { return None };
        (!plan.is_resumed && plan.goal.direction == Direction::Finish).then_some(node)
    }

    /// Returns true if the plan has changed configs that could be rotated to new versions.
    fn can_rotate(&self) -> bool {
        matches!(
            (self.operation.stack_request(), self.operation.proposal()),
            (Some(StackRequest::Deploy(_, rotation)), Some(Proposal::Stack(plan)))
                if !rotation.configs && plan.changes_config_content()
        )
    }

    /// Returns the request for the same deploy with `--resolve-image changed`, if that spares a
    /// service a restart.
    fn deploy_keeping_tags(&self) -> Option<OperatorRequest> {
        let Proposal::Stack(plan) = self.operation.proposal()? else { return None };
        let StackRequest::Deploy(deploy, rotation) = self.operation.stack_request()? else {
            return None;
        };
        if !plan.restarts_for_digest() {
            return None;
        }

        let mut deploy = deploy.clone();
        deploy.resolve_image = Some("changed".into());
        Some(OperatorRequest::PlanDeploy {
            request: StackRequest::Deploy(deploy, rotation.clone()),
            is_canary: plan.monitor().is_some(),
            can_apply: !self.is_preview,
        })
    }

    fn has_downloads(&self, cluster: &Cluster) -> bool {
        !self.operation.downloads(cluster.model.live()).downloads.is_empty()
    }

    fn adjust(&mut self, adjustment: Adjustment, cluster: &Cluster) -> Option<Response> {
        match self.operation.adjust(adjustment, cluster.situation()) {
            Ok(()) => Some(Response::Replanned(None)),
            Err(OperationError::NotAdjustable) => None,
            Err(reason) => Some(Response::Refused(reason.to_string())),
        }
    }

    /// Returns the label of the key that switches to another way of doing the same.
    fn switch_label(&self, cluster: &Cluster) -> Option<String> {
        let watch = cluster.settings.canary_duration;
        let is_canary = match self.operation.proposal()? {
            _ if self.drained_node().is_some() => {
                return Some("graceful (start replacements first)".into());
            }
            Proposal::Maintenance(_) => {
                let label = match &self.alternative {
                    Some(MaintenanceRequest::Undo(_)) => "undo instead",
                    Some(_) => "finish instead",
                    None => self.gracefully_drained_node().map(|_| "plain drain")?,
                };
                return Some(label.into());
            }
            Proposal::Job(_) => return None,
            Proposal::Change(plan) => {
                let is_canary = plan.watch().is_some();
                let is_useful = is_canary || plan.has_several_tasks();
                (is_useful && plan.can_toggle_canary(watch)).then_some(is_canary)?
            }
            Proposal::Stack(plan) => {
                let is_deploy =
                    matches!(self.operation.stack_request(), Some(StackRequest::Deploy(..)));
                let is_canary = plan.monitor().is_some();
                let is_useful = is_canary || plan.has_several_tasks();
                (is_deploy && is_useful && plan.supports_canary()).then_some(is_canary)?
            }
        };
        Some(if is_canary {
            "normal rollout".to_owned()
        } else {
            format!("canary ({} per task)", format_duration_exact(watch))
        })
    }

    /// Replaces a drain with the other kind, or a recovery with its opposite.
    fn switch_operation(&mut self) -> Option<Reaction> {
        if let Some(request) = self.alternative.take() {
            return Some(Reaction::close_and(OperatorRequest::PlanMaintenance(request)));
        }
        if let Some(node) = self.drained_node().cloned() {
            return Some(Reaction::close_and(OperatorRequest::PlanMaintenance(
                MaintenanceRequest::Drain(node),
            )));
        }
        let node = self.gracefully_drained_node()?.clone();
        let change = Change::Node(NodeChange::Availability(Availability::Drain));
        Some(Reaction::close_and(OperatorRequest::ReadAndPlan(node.into(), change)))
    }
}

impl Review for OperationReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        let key = cluster.key_for(ActionKind::RotateConfigs, KeyContext::Plan);
        let hint = key.filter(|_| self.can_rotate());
        let hint = hint.map(|key| format!("Press {key} to create a new version."));

        let outline = self.operation.outline(cluster.model.live(), &hint.unwrap_or_default());
        let outline = outline.unwrap_or_else(|| PlanOutline::new("", ""));
        let skip = cluster.key_for(ActionKind::TogglePrePull, KeyContext::Plan);
        let skip = skip.map_or_else(|| "pre_pull = false".to_owned(), |key| key.to_string());
        let outline = self.operation.with_download_notes(outline, cluster.model.live(), &skip);
        let outline = with_short_names(&outline, cluster);
        if let Some(plan) = self.operation.job_plan() {
            return with_access(outline, plan, cluster.model.live());
        }
        PlanOutline { confirm: outline.confirm.filter(|_| !self.is_preview), ..outline }
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        self.operation.confirm(required(cluster.settings.grant.as_ref())?, confirmation)?;
        Ok(Response::React(Reaction::close_and(OperatorRequest::Resume(Box::new(self.clone())))))
    }

    fn keys(&self, cluster: &Cluster) -> Vec<(ActionKind, String)> {
        let is_offered = |fix| match self.operation.proposal() {
            Some(Proposal::Change(plan)) => plan.fix_value(fix).is_some(),
            Some(Proposal::Stack(plan)) => plan.fix_values(fix).next().is_some(),
            Some(Proposal::Maintenance(_) | Proposal::Job(_)) | None => false,
        };
        let fixes = FIXES.into_iter().filter(|(fix, ..)| is_offered(*fix));
        let mut keys = Vec::from_iter(fixes.map(|(_, action, label)| (action, label.to_owned())));

        if matches!(self.operation.proposal(), Some(Proposal::Change(plan)) if plan.may_need_login())
        {
            keys.push((ActionKind::StoreLogin, "store your login".into()));
        }
        if self.restart_fallback(cluster.model.live()).is_some() {
            keys.push((ActionKind::FollowSuggestion, "replace all tasks instead".into()));
        }
        if self.versions.is_some() {
            keys.push((ActionKind::OtherVersions, "other versions".into()));
        }
        if self.can_rotate() {
            keys.push((ActionKind::RotateConfigs, "create a new config version".into()));
        }
        if self.deploy_keeping_tags().is_some() {
            keys.push((ActionKind::KeepTags, "don't pin unchanged tags".into()));
        }
        keys.extend(self.switch_label(cluster).map(|label| (ActionKind::ToggleCanary, label)));
        if !self.exclusions().is_empty() {
            keys.push((ActionKind::ExcludeService, "exclude".into()));
        }
        // While the download is on, its note names the key.
        if !self.operation.is_pre_pull_on() && self.has_downloads(cluster) {
            keys.push((ActionKind::TogglePrePull, "download first".into()));
        }
        keys
    }

    fn act(&mut self, action: ActionKind, cluster: &Cluster) -> Option<Response> {
        let adjustment = match action {
            ActionKind::OtherVersions => {
                let versions = self.versions.take()?;
                let open =
                    Reaction::close_and(PopupRequest::Open(Box::new(Popup::Versions(versions))));
                return Some(Response::React(open));
            }
            ActionKind::ToggleCanary => match self.switch_operation() {
                Some(reaction) => return Some(Response::React(reaction)),
                None => Adjustment::ToggleCanary(cluster.settings.canary_duration),
            },
            ActionKind::KeepTags => {
                return Some(Response::React(Reaction::close_and(self.deploy_keeping_tags()?)));
            }
            ActionKind::FollowSuggestion => {
                let service = self.restart_fallback(cluster.model.live())?;
                let restart = Reaction::close_and(OperatorRequest::PlanRestart(service));
                return Some(Response::React(restart));
            }
            ActionKind::TogglePrePull if self.has_downloads(cluster) => {
                self.operation.set_pre_pull(!self.operation.is_pre_pull_on());
                return Some(Response::Replanned(None));
            }
            ActionKind::RotateConfigs => Adjustment::RotateConfigs,
            ActionKind::StoreLogin => Adjustment::StoreLogin,
            _ => Adjustment::Fix(FIXES.into_iter().find(|(_, bound, _)| *bound == action)?.0),
        };
        self.adjust(adjustment, cluster)
    }

    fn exclusions(&self) -> Vec<(String, bool)> {
        let (Some(StackRequest::Deploy(..)), Some(Proposal::Stack(plan))) =
            (self.operation.stack_request(), self.operation.proposal())
        else {
            return Vec::new();
        };

        // Excluding the only change would be the same as canceling.
        let services = plan.excludable_services();
        if services.len() < 2 && plan.excluded.is_empty() {
            return Vec::new();
        }
        let is_excluded = |name: &str| plan.excluded.iter().any(|excluded| excluded == name);
        services.into_iter().map(|name| (name.to_owned(), is_excluded(name))).collect()
    }

    fn toggle_exclusion(&mut self, index: usize, cluster: &Cluster) -> Option<Response> {
        self.adjust(Adjustment::ToggleExclusion(index), cluster)
    }

    fn refresh(&mut self, cluster: &Cluster) -> Option<String> {
        // Stack plans are slow to build, so only node changes trigger this for them. The
        // confirmation catches all other changes.
        let kinds: &[DataKind] = match self.operation.proposal()? {
            Proposal::Stack(_) => &[DataKind::Nodes],
            Proposal::Job(_) => return None,
            Proposal::Change(_) | Proposal::Maintenance(_) => {
                &[DataKind::Nodes, DataKind::Services]
            }
        };
        let is_due = !self.is_preview && self.recheck.is_due(cluster, kinds);
        (is_due && self.operation.refresh(cluster.situation())).then(|| self.notice())?
    }
}
