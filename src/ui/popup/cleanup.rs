//! The popup that shows a cleanup plan and, once it is confirmed, the progress of its removals.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect};

use crate::{
    action::plan::{
        Severity,
        cleanup::{CleanupLine, CleanupPlan},
    },
    config::Slot,
    ui::{
        app::cluster::Cluster,
        input::actions::{ActionKind, KeyContext},
        popup::{
            behavior::{PopupBehavior, Reaction, redraw},
            plan::{ConfirmDialog, ConfirmPrompt, PlanSheet, PlanText},
            scroll::Scroll,
        },
        screen::screen_state::ScreenState,
        table::rows::Navigable,
        widget::bar::bar,
    },
};

const MAX_WIDTH: u16 = 100;
/// The width of the progress bar in columns.
const BAR_WIDTH: usize = 30;

/// Shows a plan for confirmation. Without a plan, it shows the progress of the latest cleanup.
#[derive(Debug, Default)]
pub struct CleanupPopup {
    /// Alternative plans, such as one for each node that has a volume. The first is shown.
    plans: Vec<CleanupPlan>,
    /// The state of the prompt, or `None` if there is nothing to confirm.
    pub prompt: Option<ConfirmPrompt>,
    scroll: Scroll,
}

impl CleanupPopup {
    pub fn review(plans: Vec<CleanupPlan>) -> Self {
        let plan = plans.first().filter(|plan| !plan.removals.is_empty());
        let prompt = plan.map(|plan| ConfirmPrompt {
            verb: "remove",
            ..ConfirmPrompt::new(plan.confirm.clone())
        });
        Self { plans, prompt, scroll: Scroll::default() }
    }

    /// Shows the next plan, with an empty prompt.
    fn show_next_plan(&mut self) {
        let mut plans = std::mem::take(&mut self.plans);
        plans.rotate_left(1);
        *self = Self::review(plans);
    }

    fn plan_dialog(&self, plan: &CleanupPlan, cluster: &Cluster, width: u16) -> ConfirmDialog<'_> {
        let command = plan.command();
        let dangers = plan.warnings.iter().map(|warning| (Severity::Danger, warning.to_string()));
        let skipped = plan.skipped.iter().map(|node| (Severity::Caution, node.to_string()));
        let text = PlanText {
            summary: plan.summary(),
            warnings: dangers.chain(skipped).collect(),
            commands: command.as_deref().into_iter().collect(),
            ..PlanText::default()
        };
        let lines = PlanSheet::layout(cluster, usize::from(width) - 4, &text, |sheet| {
            for line in plan.lines() {
                match line {
                    CleanupLine::Heading(text) => sheet.paragraph(0, &text, Slot::Title),
                    CleanupLine::Remove(text) => {
                        sheet.paragraph(2, &format!("- {text}"), Slot::Warn)
                    }
                    CleanupLine::Keep(text) => sheet.paragraph(2, &text, Slot::Dim),
                }
            }
        });
        let mut keys = Vec::new();
        if self.plans.len() > 1 {
            keys.push(("Tab".to_owned(), format!("next of {} nodes", self.plans.len())));
        }
        let title = format!("Plan: {}", plan.title);
        ConfirmDialog {
            title,
            width,
            lines,
            scroll: &self.scroll,
            prompt: self.prompt.as_ref(),
            keys,
        }
    }

    fn progress_dialog(&self, cluster: &Cluster, width: u16) -> Option<ConfirmDialog<'_>> {
        let cleanup = cluster.operations.cleanup.as_ref()?;
        let progress = &cleanup.progress;
        let (state, slot) = match (progress.is_finished(), progress.is_success()) {
            (false, _) => ("In progress", Slot::Busy),
            (true, true) => ("Done", Slot::Ok),
            (true, false) => ("Incomplete", Slot::Warn),
        };
        let (done, total) = progress.counts();
        let mut sheet = PlanSheet { cluster, width: usize::from(width) - 4, lines: Vec::new() };
        let filled = bar(done as u64, total as u64, BAR_WIDTH);
        sheet.paragraph(0, &format!("{filled} {done}/{total}"), slot);
        sheet.paragraph(0, &progress.summary(), Slot::Text);
        for failure in progress.failures() {
            sheet.paragraph(0, &format!("! {failure}"), Slot::Warn);
        }
        Some(ConfirmDialog {
            title: format!("{state}: {}", cleanup.title),
            width,
            lines: sheet.lines,
            scroll: &self.scroll,
            prompt: None,
            keys: Vec::new(),
        })
    }
}

impl PopupBehavior for CleanupPopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        if key.code == KeyCode::Tab && self.plans.len() > 1 {
            self.show_next_plan();
            return Reaction::Stay;
        }
        let act = match &self.prompt {
            Some(prompt) => prompt.action_for(key, cluster),
            None => cluster.settings.keymap.lookup(KeyContext::Plan, key).map(|action| action.kind),
        };
        match act {
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            _ => {}
        }
        let (Some(prompt), Some(plan)) = (self.prompt.as_mut(), self.plans.first()) else {
            if let Some(act) = act {
                self.scroll.navigate(act);
            }
            return Reaction::Stay;
        };
        let confirmation = prompt.key(key, act, cluster, &mut self.scroll);
        let (Some(confirmation), Some(grant)) = (confirmation, &cluster.settings.cleanup) else {
            return Reaction::Stay;
        };
        match plan.clone().approve(grant, &confirmation) {
            Ok(approved) => {
                *self = Self::default();
                Reaction::stay_and(move |host| {
                    host.clear_marks();
                    host.cluster_mut().start_cleanup(approved);
                })
            }
            Err(error) => prompt.reject(error),
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        if let Some(prompt) = &mut self.prompt {
            prompt.input.insert(text);
        }
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let width = (area.width - 4).min(MAX_WIDTH);
        let dialog = match self.plans.first() {
            Some(plan) => Some(self.plan_dialog(plan, below.cluster, width)),
            None => self.progress_dialog(below.cluster, width),
        };
        if let Some(dialog) = dialog {
            dialog.draw(below, frame, area);
        }
    }
}
