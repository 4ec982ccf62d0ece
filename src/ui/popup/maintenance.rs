//! The popup that shows the plan of a graceful drain or a rebalance.

use crossterm::event::KeyEvent;
use ratatui::{Frame, layout::Rect};

use crate::{
    action::plan::{
        Change, NodeChange,
        maintenance::{Direction, Maintenance, MaintenanceLine, MaintenancePlan},
    },
    cluster::Availability,
    config::Slot,
    ui::{
        input::actions::{ActionKind, KeyContext},
        popup::{
            behavior::{PopupBehavior, Reaction, redraw},
            plan::{ConfirmDialog, ConfirmPrompt, PlanSheet, PlanText},
            scroll::Scroll,
        },
        screen::screen_state::ScreenState,
    },
};

const MAX_WIDTH: u16 = 100;

#[derive(Debug)]
pub struct MaintenancePopup {
    pub plan: MaintenancePlan,
    pub prompt: ConfirmPrompt,
    /// For an unfinished operation, the plan for the opposite direction.
    alternative: Option<MaintenancePlan>,
    scroll: Scroll,
}

impl MaintenancePopup {
    pub fn new(plan: MaintenancePlan, alternative: Option<MaintenancePlan>) -> Self {
        let prompt = ConfirmPrompt::new(plan.confirm.clone());
        Self { plan, prompt, alternative, scroll: Scroll::default() }
    }

    /// Returns the label of the key that switches to another plan, if there is one.
    fn switch_label(&self) -> Option<&'static str> {
        match (self.alternative.as_ref().map(|plan| plan.goal.direction), &self.plan.goal.operation)
        {
            (Some(Direction::Undo), _) => Some("undo instead"),
            (Some(Direction::Finish), _) => Some("finish instead"),
            (None, Maintenance::Drain(_)) if !self.plan.is_resumed => Some("plain drain"),
            (None, _) => None,
        }
    }

    fn switch(&mut self) -> Reaction {
        if let Some(other) = self.alternative.take() {
            *self = Self::new(other, Some(self.plan.clone()));
        } else if let Maintenance::Drain(node) = self.plan.goal.operation.clone() {
            let change = Change::Node(NodeChange::Availability(Availability::Drain));
            return Reaction::close_and(|host| {
                host.operator().read_and_plan(vec![node.into()], change)
            });
        }
        Reaction::Stay
    }
}

impl PopupBehavior for MaintenancePopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = self.prompt.action_for(key, cluster);
        match act {
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            Some(ActionKind::ToggleCanary) if self.switch_label().is_some() => {
                return self.switch();
            }
            _ => {}
        }
        let confirmation = self.prompt.key(key, act, cluster, &mut self.scroll);
        let confirmation = confirmation.filter(|_| !self.plan.is_empty());
        let (Some(confirmation), Some(grant)) = (confirmation, &cluster.settings.grant) else {
            return Reaction::Stay;
        };
        match self.plan.clone().approve(grant, &confirmation) {
            Ok(approved) => Reaction::close_and(|host| {
                host.clear_marks();
                host.operator().start_maintenance(approved);
            }),
            Err(error) => self.prompt.reject(error),
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.prompt.input.insert(text);
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let (cluster, plan) = (below.cluster, &self.plan);
        let store = cluster.model.live();
        let width = (area.width - 4).min(MAX_WIDTH);
        let text = PlanText {
            summary: plan.summary(),
            warnings: plan.warnings(store),
            ..PlanText::default()
        };
        let lines = PlanSheet::layout(cluster, usize::from(width) - 4, &text, |sheet| {
            for line in plan.lines(store) {
                match line {
                    MaintenanceLine::Heading(heading) => sheet.paragraph(0, heading, Slot::Title),
                    MaintenanceLine::Item(text) => sheet.paragraph(2, &text, Slot::Text),
                }
            }
        });
        let switch_key = cluster.key_for(ActionKind::ToggleCanary, KeyContext::Plan);
        let dialog = ConfirmDialog {
            title: format!("Plan: {}", plan.title),
            width,
            lines,
            scroll: &self.scroll,
            prompt: (!plan.is_empty()).then_some(&self.prompt),
            keys: switch_key.zip(self.switch_label().map(str::to_owned)).into_iter().collect(),
        };
        dialog.draw(below, frame, area);
    }
}
