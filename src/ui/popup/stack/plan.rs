//! The stack plan popup: a summary of each object, an optional full diff and the prompt.

use crossterm::event::KeyEvent;
use ratatui::{Frame, layout::Rect};

use super::lines::lines;
use crate::{
    action::plan::{NotApproved, Recording, StackPlan},
    cluster::Kind,
    grant::WriteGrant,
    session::StackRequest,
    ui::{
        app::{cluster::Cluster, settings::StackWish},
        input::actions::{Act, KeyContext},
        popup::{
            behaviour::{Behaviour, Reaction, redraw},
            plan::{AskedBox, Checked, OUTDATED, Reply, Slip, canary_key},
            scroll::Scroll,
        },
        screen::below::Below,
        table::rows::Moving,
    },
};

/// A popup that shows a stack plan and asks for confirmation.
#[derive(Debug)]
pub struct StackBox {
    pub plan: StackPlan,
    /// The recording that the plan was built from, which is reused when the options change.
    recording: Recording,
    pub request: StackRequest,
    /// The confirmation prompt, or `None` if the plan is a preview or has nothing to apply.
    pub answer: Option<Reply>,
    pub scroll: Scroll,
    /// Explains why the plan appeared without being requested, such as after a conflict.
    pub notice: Option<String>,
    /// Whether the full diff is shown.
    pub is_unfolded: bool,
    /// Whether the plan can be applied or is only a preview.
    is_to_do: bool,
    checked: Checked,
}

impl StackBox {
    pub fn new(cluster: &Cluster, mut recording: Recording, wish: StackWish) -> Self {
        recording.watch = wish.is_careful.then_some(cluster.settings.watch);
        let plan = planned(cluster, &recording);
        let StackWish { request, notice, is_to_do, .. } = wish;
        Self {
            answer: question(&plan, is_to_do),
            plan,
            recording,
            request,
            scroll: Scroll::default(),
            notice,
            is_unfolded: false,
            is_to_do,
            checked: Checked::default(),
        }
    }

    /// Returns true if the plan can switch between a canary and a normal rollout.
    pub fn has_ways(&self) -> bool {
        matches!(self.request, StackRequest::Deploy(..)) && self.plan.has_ways()
    }

    /// Switches between a canary rollout and the services' own update policies.
    fn turn(&mut self, cluster: &Cluster) {
        if !self.has_ways() {
            let said = "A canary rollout requires a service update that replaces tasks.";
            self.notice = Some(said.into());
            return;
        }
        self.recording.watch = match self.recording.watch {
            Some(_) => None,
            None => Some(cluster.settings.watch),
        };
        self.plan_again(cluster);
    }

    /// Returns true if the plan has changed configs that could be rotated to new versions.
    pub fn can_rotate(&self) -> bool {
        matches!(&self.request, StackRequest::Deploy(_, rotation) if !rotation.configs)
            && self.plan.changes_contents()
    }

    fn rotate(&mut self, cluster: &Cluster) {
        if !self.can_rotate() {
            return;
        }
        if let StackRequest::Deploy(_, rotation) = &mut self.request {
            rotation.configs = true;
        }
        self.recording.rotate_configs(true);
        self.plan_again(cluster);
    }

    /// Replaces the plan if changes in the cluster have made it riskier.
    pub fn keep_up(&mut self, cluster: &Cluster) {
        // Stack plans are slow to build, so only node changes trigger this. Other changes are
        // caught on confirmation.
        if self.answer.is_some() && self.checked.is_due(cluster, &[Kind::Nodes]) {
            self.is_outdated(cluster);
        }
    }

    /// Rebuilds the plan from the current state. If the result is riskier, shows it and returns
    /// true.
    fn is_outdated(&mut self, cluster: &Cluster) -> bool {
        let mut now = planned(cluster, &self.recording);
        let is_outdated = self.plan.is_outdated_by(&now);
        if is_outdated {
            now.succeed(&self.plan);
            self.show(now);
            self.notice = Some(OUTDATED.to_owned());
        }
        is_outdated
    }

    fn plan_again(&mut self, cluster: &Cluster) {
        self.show(planned(cluster, &self.recording));
    }

    /// Shows a new plan and resets the prompt, because the user has not reviewed it yet.
    fn show(&mut self, plan: StackPlan) {
        self.plan = plan;
        self.answer = question(&self.plan, self.is_to_do);
        self.scroll = Scroll::default();
    }
}

/// Returns a confirmation prompt if the plan can be applied and has any steps.
fn question(plan: &StackPlan, is_to_do: bool) -> Option<Reply> {
    let is_asked = is_to_do && plan.impossible.is_empty() && !plan.steps().is_empty();
    is_asked.then(|| Reply::new(plan.confirm.clone()))
}

fn planned(cluster: &Cluster, recording: &Recording) -> StackPlan {
    let mut plan = StackPlan::new(cluster.no, recording, cluster.model.live());
    if cluster.settings.grant.as_ref().is_some_and(WriteGrant::wants_typing) {
        plan.ask_typing();
    }
    plan
}

impl Behaviour for StackBox {
    fn key(&mut self, key: &KeyEvent, below: Below<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = match &self.answer {
            Some(answer) => answer.act_of(key, cluster),
            None => cluster.settings.keymap.of(KeyContext::Plan, key).map(|action| action.act),
        };
        match act {
            Some(Act::Back) => return Reaction::GivenUp,
            Some(Act::Redraw) => return redraw(),
            Some(Act::TurnRollout) => {
                self.turn(cluster);
                return Reaction::Stays;
            }
            Some(Act::RotateConfigs) => {
                self.rotate(cluster);
                return Reaction::Stays;
            }
            Some(Act::Unfold) => {
                self.is_unfolded = !self.is_unfolded;
                return Reaction::Stays;
            }
            _ => {}
        }
        let Some(reply) = &mut self.answer else {
            act.map(|act| self.scroll.moves(act));
            return Reaction::Stays;
        };
        let answer = reply.key(key, act, cluster, &mut self.scroll);
        let (Some(answer), Some(grant)) = (answer, &cluster.settings.grant) else {
            return Reaction::Stays;
        };
        match self.plan.clone().approve(grant, &answer) {
            Ok(_) if self.is_outdated(cluster) => Reaction::Stays,
            Ok(approved) => {
                let request = self.request.clone();
                Reaction::done_then(move |host| host.carry_out_stack(approved, request))
            }
            Err(NotApproved::Answer) => {
                if let Some(reply) = &mut self.answer {
                    reply.slip = Some(Slip::Wrong);
                }
                Reaction::Stays
            }
            Err(why @ NotApproved::OtherCluster) => {
                let said = format!("nothing was sent: {why}");
                Reaction::stays_then(move |host| host.cluster_mut().notice(said))
            }
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        if let Some(answer) = &mut self.answer {
            answer.typed.insert(text);
        }
        Reaction::Stays
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = (area.width - 4).min(110);
        // Letter keys are text while a name is being typed.
        let is_typed = self.answer.as_ref().is_some_and(Reply::is_typed);
        let keys = cluster.settings.keymap.keys(Act::Unfold, KeyContext::Plan);
        let has_more = self.plan.changes.iter().any(|change| !change.lines.is_empty());
        let key = keys.split(' ').find(|key| has_more && (!is_typed || key.len() > 1));
        let label = if self.is_unfolded { "collapse" } else { "full diff" };
        let diff_key = key.map(|key| (key.to_owned(), label.to_owned()));
        let rotate_key =
            cluster.key_of(Act::RotateConfigs, KeyContext::Plan).filter(|_| self.can_rotate());
        let rotate_key = rotate_key.map(|key| (key, "create a new config version".to_owned()));
        let canary_key =
            canary_key(cluster, self.plan.watch().is_some()).filter(|_| self.has_ways());
        let asked = AskedBox {
            title: format!("Plan: {}", self.request.title(self.plan.watch().is_some())),
            width,
            lines: lines(cluster, self, width as usize - 4),
            scroll: &self.scroll,
            answer: self.answer.as_ref(),
            keys: [rotate_key, diff_key, canary_key].into_iter().flatten().collect(),
        };
        asked.draw(below, frame, area);
    }
}
