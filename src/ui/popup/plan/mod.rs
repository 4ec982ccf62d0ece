//! The plan popup: the diff, its impact, warnings, the equivalent Docker command and the prompt.

mod dialog;
mod prompt;
mod recheck;
mod sheet;
mod versions;

use crossterm::event::KeyEvent;
use ratatui::{Frame, layout::Rect, text::Line};

pub(in crate::ui) use self::{
    dialog::ConfirmDialog,
    prompt::{ConfirmError, ConfirmPrompt},
    recheck::RecheckTimer,
    sheet::{PlanSheet, PlanText},
    versions::VersionsPopup,
};
use crate::{
    action::plan::{NodeChange, Plan},
    cluster::{DataKind, NodeId},
    config::Slot,
    grant::WriteGrant,
    text::format_duration_exact,
    ui::{
        app::cluster::Cluster,
        input::actions::{ActionKind, KeyContext},
        popup::{
            behavior::{PopupBehavior, Reaction, redraw},
            scroll::Scroll,
        },
        screen::screen_state::ScreenState,
        widget::{diff, text},
    },
};

/// The notice for a plan that has become riskier since it was shown.
pub(in crate::ui) const OUTDATED_NOTICE: &str =
    "The Swarm has changed since this was planned. Nothing was sent. New plan:";

/// The notice for a plan that can no longer be applied.
const IMPOSSIBLE_NOTICE: &str =
    "The Swarm has changed and this plan no longer applies. Nothing was sent.";

/// A popup that shows a plan and asks for confirmation.
#[derive(Debug)]
pub struct PlanPopup {
    pub plan: Plan,
    /// The state of the confirmation prompt.
    pub prompt: ConfirmPrompt,
    pub scroll: Scroll,
    /// Explains why the plan appeared without being requested, such as after a conflict.
    pub notice: Option<String>,
    recheck: RecheckTimer,
}

impl PlanPopup {
    pub fn new(plan: Plan, notice: Option<String>) -> Self {
        let prompt = ConfirmPrompt::new(plan.confirm.clone());
        let (scroll, recheck) = (Scroll::default(), RecheckTimer::default());
        Self { plan, prompt, scroll, notice, recheck }
    }

    /// Returns the node if the plan drains exactly one, which can also be done gracefully.
    fn drained_node(&self) -> Option<&NodeId> {
        let [step] = self.plan.steps.as_slice() else { return None };
        step.target.node().filter(|_| step.change.node().is_some_and(NodeChange::evicts_all_tasks))
    }

    /// Replaces the plan if changes in the cluster have made it riskier. The new plan must be
    /// confirmed from scratch.
    pub fn refresh(&mut self, cluster: &Cluster) {
        if !self.recheck.is_due(cluster, &[DataKind::Nodes, DataKind::Services]) {
            return;
        }
        let Some(mut plan) = cluster.replan_if_riskier(&self.plan) else { return };
        let mut notice = OUTDATED_NOTICE;
        if plan.is_empty() {
            notice = IMPOSSIBLE_NOTICE;
            // Keep the prompt type so that a name being typed is not interpreted as shortcuts.
            plan.confirm = self.plan.confirm.clone();
        } else if cluster
            .settings
            .grant
            .as_ref()
            .is_some_and(WriteGrant::requires_typed_confirmation)
        {
            plan.require_typed_confirmation();
        }
        *self = Self { recheck: self.recheck, ..Self::new(plan, Some(notice.to_owned())) };
    }
}

impl PopupBehavior for PlanPopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = self.prompt.action_for(key, cluster);
        match act {
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            Some(ActionKind::PinToNode) => {
                let (Some(change), Some((documents, _))) =
                    (self.plan.pinned_change(), self.plan.inputs())
                else {
                    return Reaction::Stay;
                };
                let plan = cluster.plan(documents, &change);
                return Reaction::close_and(move |host| host.operator().open_plan(plan, None));
            }
            Some(ActionKind::ToggleCanary) => {
                if let Some(node) = self.drained_node().cloned() {
                    return Reaction::close_and(|host| host.operator().plan_graceful_drain(node));
                }
                match self
                    .plan
                    .toggle_canary(cluster.settings.canary_duration, cluster.model.live())
                {
                    Ok(plan) => {
                        let notice = self.notice.take();
                        return Reaction::close_and(move |host| {
                            host.operator().open_plan(plan, notice)
                        });
                    }
                    Err(reason) => self.notice = Some(reason.to_string()),
                }
                self.scroll = Scroll::default();
                return Reaction::Stay;
            }
            _ => {}
        }
        let confirmation = self.prompt.key(key, act, cluster, &mut self.scroll);
        let Some(confirmation) = confirmation else { return Reaction::Stay };
        let Some(grant) = &cluster.settings.grant else { return Reaction::Stay };
        match self.plan.clone().approve(grant, &confirmation) {
            Ok(approved) => match cluster.replan_if_riskier(&self.plan) {
                Some(plan) => {
                    let notice = OUTDATED_NOTICE.to_owned();
                    Reaction::close_and(|host| host.operator().open_plan(plan, Some(notice)))
                }
                None => Reaction::close_and(|host| {
                    if host.operator().apply_plan(approved) {
                        host.clear_marks();
                    }
                }),
            },
            Err(error) => self.prompt.reject(error),
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.prompt.input.insert(text);
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = (area.width - 4).min(110);
        let plan = &self.plan;
        let pin_key =
            plan.pin_constraint().and(cluster.key_for(ActionKind::PinToNode, KeyContext::Plan));
        let pin_key = pin_key.map(|key| (key, "pin to its node".to_owned()));
        let has_canary =
            !plan.is_empty() && plan.can_toggle_canary(cluster.settings.canary_duration);
        let canary_key = canary_key(cluster, plan.watch().is_some()).filter(|_| has_canary);
        let graceful_key = (self.drained_node())
            .and(cluster.key_for(ActionKind::ToggleCanary, KeyContext::Plan))
            .map(|key| (key, "graceful (start replacements first)".to_owned()));
        let dialog = ConfirmDialog {
            title: format!("Plan: {}", self.plan.title),
            width,
            lines: lines(cluster, self, width as usize - 4),
            scroll: &self.scroll,
            prompt: (!self.plan.is_empty()).then_some(&self.prompt),
            keys: pin_key.into_iter().chain(canary_key).chain(graceful_key).collect(),
        };
        dialog.draw(below, frame, area);
    }
}

/// Returns the key that switches between a canary rollout and the service's own update policy, with
/// its label.
pub(in crate::ui) fn canary_key(cluster: &Cluster, is_canary: bool) -> Option<(String, String)> {
    let label = match is_canary {
        true => "normal rollout".to_owned(),
        false => {
            format!("canary ({} per task)", format_duration_exact(cluster.settings.canary_duration))
        }
    };
    Some((cluster.key_for(ActionKind::ToggleCanary, KeyContext::Plan)?, label))
}

/// Returns the scrolling part of the popup.
fn lines(cluster: &Cluster, popup: &PlanPopup, width: usize) -> Vec<Line<'static>> {
    let plan = &popup.plan;
    let skipped = if plan.is_empty() { "" } else { "Skipped " };
    let content = PlanText {
        notice: popup.notice.as_deref(),
        summary: match plan.steps.as_slice() {
            [] => "Nothing can be applied.".to_owned(),
            [step] => format!("→ {}", step.task_summary),
            steps @ [first, ..] => {
                let names: Vec<&str> = steps.iter().map(|step| &*step.name).collect();
                format!("{} {}s: {}", names.len(), first.target.kind(), names.join(", "))
            }
        },
        blockers: plan.skipped.iter().map(|reason| format!("{skipped}{reason}")).collect(),
        warnings: plan
            .warnings
            .iter()
            .map(|warning| (warning.severity(), warning.to_string()))
            .collect(),
        is_blocked: false,
        commands: plan.steps.iter().map(|step| &*step.command).collect(),
    };
    PlanSheet::layout(cluster, width, &content, |sheet| {
        for step in &plan.steps {
            if plan.steps.len() > 1 {
                sheet.paragraph(0, &step.title(), Slot::Title);
                sheet.paragraph(0, &format!("→ {}", step.task_summary), Slot::Text);
            }
            // The diff of a removal would be the object's whole spec.
            if !step.after.is_null() {
                sheet.lines.extend(diff::lines(|slot| cluster.style(slot), &step.diff, width));
            }
        }
    })
}

/// Wraps text at spaces and indents continuation lines. A word longer than a line is split, and its
/// remainder is not indented, which shows that it is the same word.
pub(in crate::ui) fn wrap(content: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    let mut used = 0;
    for word in content.split(' ') {
        let word_width = text::width(word);
        if word_width + 2 > width.max(8) {
            let indent = if used > 0 { "  " } else { "" };
            let prefix = text::fitting_prefix(word, width.max(8) - indent.len());
            let first = format!("{indent}{prefix}");
            match lines.last_mut() {
                Some(line) if used == 0 => *line = first,
                _ => lines.push(first),
            }
            let rest = &word[prefix.len()..];
            let rest = text::hard_wrap(rest, width.max(8)).filter(|line| !line.is_empty());
            lines.extend(rest.map(str::to_owned));
            used = lines.last().map_or(0, |line| text::width(line));
            continue;
        }
        if used > 0 && used + 1 + word_width > width.max(1) {
            lines.push(format!("  {word}"));
            used = word_width + 2;
            continue;
        }
        if let Some(line) = lines.last_mut() {
            if used > 0 {
                line.push(' ');
                used += 1;
            }
            line.push_str(word);
            used += word_width;
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn word_that_fills_a_line_adds_no_empty_line() {
        let word = "a".repeat(20);
        assert_eq!(wrap(&word, 20).len(), 1);
        assert_eq!(wrap(&format!("{word}a"), 20), [word, "a".to_owned()]);
    }
}
