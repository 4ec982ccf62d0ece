//! The popup that confirms a plugin. It shows the exact command.

use crossterm::event::KeyEvent;
use ratatui::{Frame, layout::Rect};

use crate::{
    action::plan::{ApprovalError, ConfirmMode, PluginPlan, PluginRefusal},
    config::{PluginMode, Slot},
    ui::{
        input::actions::ActionKind,
        popup::{
            behavior::{PopupBehavior, Reaction, redraw},
            plan::{ConfirmDialog, ConfirmError, ConfirmPrompt, PlanSheet},
            scroll::Scroll,
        },
        screen::screen_state::ScreenState,
    },
};

/// A popup that asks for confirmation before running a plugin.
#[derive(Debug)]
pub struct PluginPopup {
    plan: PluginPlan,
    mode: PluginMode,
    pub prompt: ConfirmPrompt,
    scroll: Scroll,
}

impl PluginPopup {
    pub fn new(plan: PluginPlan, mode: PluginMode, confirm: ConfirmMode) -> Self {
        let prompt = ConfirmPrompt { verb: "run", ..ConfirmPrompt::new(confirm) };
        Self { plan, mode, prompt, scroll: Scroll::default() }
    }
}

impl PopupBehavior for PluginPopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = self.prompt.action_for(key, cluster);
        match act {
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            _ => {}
        }
        let Some(confirmation) = self.prompt.key(key, act, cluster, &mut self.scroll) else {
            return Reaction::Stay;
        };
        let mode = self.mode;
        match self.plan.clone().approve(cluster.settings.grant.as_ref(), Some(&confirmation)) {
            Ok(approved) => Reaction::close_and(move |host| host.start_plugin(approved, mode)),
            Err(PluginRefusal::NotApproved(ApprovalError::NotConfirmed)) => {
                self.prompt.error = Some(ConfirmError::Mismatch);
                Reaction::Stay
            }
            Err(reason) => Reaction::close_and(move |host| {
                host.cluster_mut().show_warning(format!("Nothing was started: {reason}."));
            }),
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.prompt.input.insert(text);
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let width = (area.width - 4).min(90);
        let mut sheet =
            PlanSheet { cluster: below.cluster, width: usize::from(width) - 4, lines: Vec::new() };
        sheet.paragraph(0, &format!("$ {}", self.plan.display_command()), Slot::Text);
        let note = "The command runs on this machine and is recorded in the audit log.";
        sheet.paragraph(0, note, Slot::Dim);
        let dialog = ConfirmDialog {
            title: format!("Plugin: {}", self.plan.name),
            width,
            lines: sheet.lines,
            scroll: &self.scroll,
            prompt: Some(&self.prompt),
            keys: Vec::new(),
        };
        dialog.draw(below, frame, area);
    }
}
