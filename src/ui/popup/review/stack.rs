//! The review of a stack plan.

use skep_action::plan::{Confirmation, PlanOutline, Recording, StackPlan};
use skep_cluster::{DataKind, hosts::NodeQuery};
use skep_session::StackRequest;

use super::{
    ConfirmResult, OUTDATED_NOTICE, Response, Review, canary_key, fix_for, fix_keys, required,
};
use crate::{
    app::{cluster::Cluster, settings::StackPlanOptions},
    input::actions::{ActionKind, KeyContext},
    popup::{behavior::Reaction, plan::RecheckTimer},
};

#[derive(Debug)]
pub(crate) struct StackReview {
    pub plan: StackPlan,
    /// The recording that the plan was built from, which is reused when the options change.
    recording: Recording,
    request: StackRequest,
    /// Whether the plan can be applied or is only an outline.
    can_apply: bool,
    recheck: RecheckTimer,
}

impl StackReview {
    pub fn new(cluster: &Cluster, mut recording: Recording, options: StackPlanOptions) -> Self {
        recording.watch = options.is_canary.then_some(cluster.settings.canary_duration);
        let plan = StackPlan::new(cluster.no, &recording, cluster.model.live());
        let StackPlanOptions { request, can_apply, .. } = options;
        Self { plan, recording, request, can_apply, recheck: RecheckTimer::default() }
    }

    /// Returns true if the plan can switch between a canary and a normal rollout.
    fn supports_canary(&self) -> bool {
        matches!(self.request, StackRequest::Deploy(..)) && self.plan.supports_canary()
    }

    /// Returns true if the plan has changed configs that could be rotated to new versions.
    fn can_rotate(&self) -> bool {
        matches!(&self.request, StackRequest::Deploy(_, rotation) if !rotation.configs)
            && self.plan.changes_config_content()
    }

    fn replace_if_riskier(&mut self, cluster: &Cluster) -> Option<&'static str> {
        let mut current = StackPlan::new(cluster.no, &self.recording, cluster.model.live());
        self.plan.is_outdated_by(&current).then(|| {
            current.inherit_seen_warnings(&self.plan);
            self.plan = current;
            OUTDATED_NOTICE
        })
    }
}

impl Review for StackReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        let key = cluster.key_for(ActionKind::RotateConfigs, KeyContext::Plan);
        let hint = key.filter(|_| self.can_rotate());
        let hint = hint.map(|key| format!("Press {key} to create a new version."));
        let outline = self.request.outline(&self.plan, &hint.unwrap_or_default());
        PlanOutline { confirm: outline.confirm.filter(|_| self.can_apply), ..outline }
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        let grant = required(cluster.settings.grant.as_ref())?;
        let approved = self.plan.clone().approve(grant, confirmation)?;
        if let Some(notice) = self.replace_if_riskier(cluster) {
            return Ok(Response::Replanned(Some(notice)));
        }
        let request = self.request.clone();
        Ok(Response::React(Reaction::close_and(move |host| {
            if host.operator().apply_stack_plan(approved, request) {
                host.clear_marks();
            }
        })))
    }

    fn query(&self, _: &Cluster) -> NodeQuery {
        self.plan.query.clone()
    }

    fn replan(&mut self, cluster: &Cluster) {
        self.plan = StackPlan::new(cluster.no, &self.recording, cluster.model.live());
    }

    fn keys(&self, cluster: &Cluster) -> Vec<(ActionKind, String)> {
        let mut keys = fix_keys(|fix| self.plan.fix_values(fix).next().is_some());
        if self.can_rotate() {
            keys.push((ActionKind::RotateConfigs, "create a new config version".to_owned()));
        }
        if self.supports_canary()
            && (self.plan.has_several_tasks() || self.plan.monitor().is_some())
        {
            keys.push(canary_key(cluster, self.plan.monitor().is_some()));
        }
        keys
    }

    fn act(&mut self, action: ActionKind, cluster: &Cluster) -> Option<Response> {
        match action {
            ActionKind::ToggleCanary if self.supports_canary() => {
                let is_off = self.recording.watch.is_none();
                self.recording.watch = is_off.then_some(cluster.settings.canary_duration);
            }
            ActionKind::ToggleCanary => {
                let message = "A canary rollout requires a service update that replaces tasks.";
                return Some(Response::Refused(message.into()));
            }
            ActionKind::RotateConfigs if self.can_rotate() => {
                if let StackRequest::Deploy(_, rotation) = &mut self.request {
                    rotation.configs = true;
                }
                self.recording.rotate_configs(true);
            }
            _ => {
                let fix = fix_for(action).filter(|fix| self.plan.fix_values(*fix).count() > 0)?;
                self.recording.apply_fix(fix, &self.plan);
            }
        }
        self.replan(cluster);
        Some(Response::Replanned(None))
    }

    fn refresh(&mut self, cluster: &Cluster) -> Option<&'static str> {
        // Stack plans are slow to build, so only node changes trigger this. Other changes are
        // caught on confirmation.
        let is_due = self.can_apply && self.recheck.is_due(cluster, &[DataKind::Nodes]);
        is_due.then(|| self.replace_if_riskier(cluster))?
    }
}
