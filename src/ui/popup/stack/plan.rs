//! The stack plan popup: a summary of each object, an optional full diff and the prompt.

use crossterm::event::KeyEvent;
use ratatui::{Frame, layout::Rect};

use super::lines::lines;
use crate::{
    action::plan::{Recording, StackPlan},
    cluster::DataKind,
    grant::WriteGrant,
    session::StackRequest,
    ui::{
        app::{cluster::Cluster, settings::StackPlanOptions},
        input::actions::{ActionKind, KeyContext},
        popup::{
            behavior::{PopupBehavior, Reaction, redraw},
            plan::{ConfirmDialog, ConfirmPrompt, OUTDATED_NOTICE, RecheckTimer, canary_key},
            scroll::Scroll,
        },
        screen::screen_state::ScreenState,
        table::rows::Navigable,
    },
};

/// A popup that shows a stack plan and asks for confirmation.
#[derive(Debug)]
pub struct StackPlanPopup {
    pub plan: StackPlan,
    /// The recording that the plan was built from, which is reused when the options change.
    recording: Recording,
    pub request: StackRequest,
    /// The confirmation prompt, or `None` if the plan is a preview or has nothing to apply.
    pub prompt: Option<ConfirmPrompt>,
    pub scroll: Scroll,
    /// Explains why the plan appeared without being requested, such as after a conflict.
    pub notice: Option<String>,
    /// Whether the full diff is shown.
    pub is_expanded: bool,
    /// Whether the plan can be applied or is only a preview.
    can_apply: bool,
    recheck: RecheckTimer,
}

impl StackPlanPopup {
    pub fn new(cluster: &Cluster, mut recording: Recording, options: StackPlanOptions) -> Self {
        recording.watch = options.is_canary.then_some(cluster.settings.canary_duration);
        let plan = build_plan(cluster, &recording);
        let StackPlanOptions { request, notice, can_apply, .. } = options;
        Self {
            prompt: prompt_for(&plan, can_apply),
            plan,
            recording,
            request,
            scroll: Scroll::default(),
            notice,
            is_expanded: false,
            can_apply,
            recheck: RecheckTimer::default(),
        }
    }

    /// Returns true if the plan can switch between a canary and a normal rollout.
    pub fn supports_canary(&self) -> bool {
        matches!(self.request, StackRequest::Deploy(..)) && self.plan.supports_canary()
    }

    /// Switches between a canary rollout and the services' own update policies.
    fn toggle_canary(&mut self, cluster: &Cluster) {
        if !self.supports_canary() {
            let message = "A canary rollout requires a service update that replaces tasks.";
            self.notice = Some(message.into());
            return;
        }
        self.recording.watch = match self.recording.watch {
            Some(_) => None,
            None => Some(cluster.settings.canary_duration),
        };
        self.replan(cluster);
    }

    /// Returns true if the plan has changed configs that could be rotated to new versions.
    pub fn can_rotate(&self) -> bool {
        matches!(&self.request, StackRequest::Deploy(_, rotation) if !rotation.configs)
            && self.plan.changes_config_content()
    }

    fn rotate(&mut self, cluster: &Cluster) {
        if !self.can_rotate() {
            return;
        }
        if let StackRequest::Deploy(_, rotation) = &mut self.request {
            rotation.configs = true;
        }
        self.recording.rotate_configs(true);
        self.replan(cluster);
    }

    /// Replaces the plan if changes in the cluster have made it riskier.
    pub fn refresh(&mut self, cluster: &Cluster) {
        // Stack plans are slow to build, so only node changes trigger this. Other changes are
        // caught on confirmation.
        if self.prompt.is_some() && self.recheck.is_due(cluster, &[DataKind::Nodes]) {
            self.replace_if_riskier(cluster);
        }
    }

    /// Rebuilds the plan from the current state. If the result is riskier, shows it and returns
    /// true.
    fn replace_if_riskier(&mut self, cluster: &Cluster) -> bool {
        let mut current = build_plan(cluster, &self.recording);
        let is_outdated = self.plan.is_outdated_by(&current);
        if is_outdated {
            current.inherit_seen_warnings(&self.plan);
            self.show(current);
            self.notice = Some(OUTDATED_NOTICE.to_owned());
        }
        is_outdated
    }

    fn replan(&mut self, cluster: &Cluster) {
        self.show(build_plan(cluster, &self.recording));
    }

    /// Shows a new plan and resets the prompt, because the user has not reviewed it yet.
    fn show(&mut self, plan: StackPlan) {
        self.plan = plan;
        self.prompt = prompt_for(&self.plan, self.can_apply);
        self.scroll = Scroll::default();
    }
}

/// Returns a confirmation prompt if the plan can be applied and has any steps.
fn prompt_for(plan: &StackPlan, can_apply: bool) -> Option<ConfirmPrompt> {
    let needs_confirmation = can_apply && plan.blockers.is_empty() && !plan.steps().is_empty();
    needs_confirmation.then(|| ConfirmPrompt::new(plan.confirm.clone()))
}

fn build_plan(cluster: &Cluster, recording: &Recording) -> StackPlan {
    let mut plan = StackPlan::new(cluster.no, recording, cluster.model.live());
    if cluster.settings.grant.as_ref().is_some_and(WriteGrant::requires_typed_confirmation) {
        plan.require_typed_confirmation();
    }
    plan
}

impl PopupBehavior for StackPlanPopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = match &self.prompt {
            Some(answer) => answer.action_for(key, cluster),
            None => cluster.settings.keymap.lookup(KeyContext::Plan, key).map(|action| action.kind),
        };
        match act {
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            Some(ActionKind::ToggleCanary) => {
                self.toggle_canary(cluster);
                return Reaction::Stay;
            }
            Some(ActionKind::RotateConfigs) => {
                self.rotate(cluster);
                return Reaction::Stay;
            }
            Some(ActionKind::ToggleDiff) => {
                self.is_expanded = !self.is_expanded;
                return Reaction::Stay;
            }
            _ => {}
        }
        let Some(prompt) = &mut self.prompt else {
            act.map(|act| self.scroll.navigate(act));
            return Reaction::Stay;
        };
        let answer = prompt.key(key, act, cluster, &mut self.scroll);
        let (Some(answer), Some(grant)) = (answer, &cluster.settings.grant) else {
            return Reaction::Stay;
        };
        match self.plan.clone().approve(grant, &answer) {
            Ok(_) if self.replace_if_riskier(cluster) => Reaction::Stay,
            Ok(approved) => {
                let request = self.request.clone();
                Reaction::close_and(move |host| {
                    if host.operator().apply_stack_plan(approved, request) {
                        host.clear_marks();
                    }
                })
            }
            Err(error) => {
                self.prompt.as_mut().map_or(Reaction::Stay, |prompt| prompt.reject(error))
            }
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        if let Some(answer) = &mut self.prompt {
            answer.input.insert(text);
        }
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = (area.width - 4).min(110);
        // Letter keys are text while a name is being typed.
        let is_typed = self.prompt.as_ref().is_some_and(ConfirmPrompt::requires_typing);
        let keys = cluster.settings.keymap.keys(ActionKind::ToggleDiff, KeyContext::Plan);
        let has_diff = self.plan.changes.iter().any(|change| !change.diff_lines.is_empty());
        let key = keys.split(' ').find(|key| has_diff && (!is_typed || key.len() > 1));
        let label = if self.is_expanded { "collapse" } else { "full diff" };
        let diff_key = key.map(|key| (key.to_owned(), label.to_owned()));
        let rotate_key = cluster
            .key_for(ActionKind::RotateConfigs, KeyContext::Plan)
            .filter(|_| self.can_rotate());
        let rotate_key = rotate_key.map(|key| (key, "create a new config version".to_owned()));
        let canary_key =
            canary_key(cluster, self.plan.monitor().is_some()).filter(|_| self.supports_canary());
        let dialog = ConfirmDialog {
            title: format!("Plan: {}", self.request.title(self.plan.monitor().is_some())),
            width,
            lines: lines(cluster, self, width as usize - 4),
            scroll: &self.scroll,
            prompt: self.prompt.as_ref(),
            keys: [rotate_key, diff_key, canary_key].into_iter().flatten().collect(),
        };
        dialog.draw(below, frame, area);
    }
}
