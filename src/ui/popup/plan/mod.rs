//! The plan popup: the diff, its impact, warnings, the equivalent Docker command and the prompt.

mod asked;
mod checked;
mod reply;
mod sheet;
mod versions;

use crossterm::event::KeyEvent;
use ratatui::{Frame, layout::Rect, text::Line};

pub(in crate::ui) use self::{
    asked::AskedBox,
    checked::Checked,
    reply::{Reply, Slip},
    sheet::{PlanSheet, PlanText},
    versions::VersionsBox,
};
use crate::{
    action::plan::{NotApproved, Plan},
    cluster::Kind,
    config::Slot,
    grant::WriteGrant,
    text::exact,
    ui::{
        app::cluster::Cluster,
        input::actions::{Act, KeyContext},
        popup::{
            behaviour::{Behaviour, Reaction, redraw},
            scroll::Scroll,
        },
        screen::below::Below,
        widget::{diff, text},
    },
};

/// The notice for a plan that has become riskier since it was shown.
pub(in crate::ui) const OUTDATED: &str =
    "The Swarm has changed since this was planned. Nothing was sent. New plan:";

/// The notice for a plan that can no longer be applied.
const IMPOSSIBLE: &str = "The Swarm has changed and this plan no longer applies. Nothing was sent.";

/// A popup that shows a plan and asks for confirmation.
#[derive(Debug)]
pub struct PlanBox {
    pub plan: Plan,
    /// The state of the confirmation prompt.
    pub answer: Reply,
    pub scroll: Scroll,
    /// Explains why the plan appeared without being requested, such as after a conflict.
    pub notice: Option<String>,
    checked: Checked,
}

impl PlanBox {
    pub fn new(plan: Plan, notice: Option<String>) -> Self {
        let answer = Reply::new(plan.confirm.clone());
        let (scroll, checked) = (Scroll::default(), Checked::default());
        Self { plan, answer, scroll, notice, checked }
    }

    /// Replaces the plan if changes in the cluster have made it riskier. The new plan must be
    /// confirmed from scratch.
    pub fn keep_up(&mut self, cluster: &Cluster) {
        if !self.checked.is_due(cluster, &[Kind::Nodes, Kind::Services]) {
            return;
        }
        let Some(mut plan) = cluster.plan_by_now(&self.plan) else { return };
        let mut notice = OUTDATED;
        if plan.is_empty() {
            notice = IMPOSSIBLE;
            // Keep the prompt type so that a name being typed is not interpreted as shortcuts.
            plan.confirm = self.plan.confirm.clone();
        } else if cluster.settings.grant.as_ref().is_some_and(WriteGrant::wants_typing) {
            plan.ask_typing();
        }
        *self = Self { checked: self.checked, ..Self::new(plan, Some(notice.to_owned())) };
    }
}

impl Behaviour for PlanBox {
    fn key(&mut self, key: &KeyEvent, below: Below<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = self.answer.act_of(key, cluster);
        match act {
            Some(Act::Back) => return Reaction::GivenUp,
            Some(Act::Redraw) => return redraw(),
            Some(Act::PinToNode) => {
                let (Some(change), Some((documents, _))) =
                    (self.plan.pinned_change(), self.plan.parts())
                else {
                    return Reaction::Stays;
                };
                let plan = cluster.plan(documents, &change);
                return Reaction::done_then(move |host| host.open_plan(plan, None));
            }
            Some(Act::TurnRollout) => {
                match self.plan.turned(cluster.settings.watch, cluster.model.live()) {
                    Ok(plan) => {
                        let notice = self.notice.take();
                        return Reaction::done_then(move |host| host.open_plan(plan, notice));
                    }
                    Err(why) => self.notice = Some(why),
                }
                self.scroll = Scroll::default();
                return Reaction::Stays;
            }
            _ => {}
        }
        let answer = self.answer.key(key, act, cluster, &mut self.scroll);
        let Some(answer) = answer else { return Reaction::Stays };
        let Some(grant) = &cluster.settings.grant else { return Reaction::Stays };
        match self.plan.clone().approve(grant, &answer) {
            Ok(approved) => match cluster.plan_by_now(&self.plan) {
                Some(plan) => {
                    let notice = OUTDATED.to_owned();
                    return Reaction::done_then(|host| host.open_plan(plan, Some(notice)));
                }
                None => return Reaction::done_then(|host| host.carry_out(approved)),
            },
            Err(NotApproved::Answer) => self.answer.slip = Some(Slip::Wrong),
            Err(why @ NotApproved::OtherCluster) => {
                let said = format!("nothing was sent: {why}");
                return Reaction::stays_then(move |host| host.cluster_mut().notice(said));
            }
        }
        Reaction::Stays
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.answer.typed.insert(text);
        Reaction::Stays
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = (area.width - 4).min(110);
        let plan = &self.plan;
        let pin_key = plan.pin_constraint().and(cluster.key_of(Act::PinToNode, KeyContext::Plan));
        let pin_key = pin_key.map(|key| (key, "pin to its node".to_owned()));
        let has_canary = !plan.is_empty() && plan.has_ways(cluster.settings.watch);
        let canary_key = canary_key(cluster, plan.watch().is_some()).filter(|_| has_canary);
        let asked = AskedBox {
            title: format!("Plan: {}", self.plan.title),
            width,
            lines: lines(cluster, self, width as usize - 4),
            scroll: &self.scroll,
            answer: (!self.plan.is_empty()).then_some(&self.answer),
            keys: pin_key.into_iter().chain(canary_key).collect(),
        };
        asked.draw(below, frame, area);
    }
}

/// Returns the key that switches between a canary rollout and the service's own update policy, with
/// its label.
pub(in crate::ui) fn canary_key(cluster: &Cluster, is_canary: bool) -> Option<(String, String)> {
    let label = match is_canary {
        true => "normal rollout".to_owned(),
        false => format!("canary (1 task, {})", exact(cluster.settings.watch)),
    };
    Some((cluster.key_of(Act::TurnRollout, KeyContext::Plan)?, label))
}

/// Returns the scrolling part of the popup.
fn lines(cluster: &Cluster, popup: &PlanBox, width: usize) -> Vec<Line<'static>> {
    let plan = &popup.plan;
    let skipped = if plan.is_empty() { "" } else { "Skipped " };
    let content = PlanText {
        notice: popup.notice.as_deref(),
        summary: match plan.steps.as_slice() {
            [] => "Nothing can be applied.".to_owned(),
            [step] => format!("→ {}", step.touches),
            steps @ [first, ..] => {
                let names: Vec<&str> = steps.iter().map(|step| &*step.name).collect();
                format!("{} {}s: {}", names.len(), first.target.kind(), names.join(", "))
            }
        },
        blockers: plan.refused.iter().map(|reason| format!("{skipped}{reason}")).collect(),
        warnings: plan.warnings.iter().map(|w| (w.severity(), w.to_string())).collect(),
        commands: plan.steps.iter().map(|step| &*step.command).collect(),
    };
    PlanSheet::layout(cluster, width, &content, |sheet| {
        for step in &plan.steps {
            if plan.steps.len() > 1 {
                sheet.paragraph(0, &step.title(), Slot::Title);
                sheet.paragraph(0, &format!("→ {}", step.touches), Slot::Text);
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
pub(in crate::ui) fn wrap(said: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    let mut used = 0;
    for word in said.split(' ') {
        let w = text::width(word);
        if w + 2 > width.max(8) {
            let indent = if used > 0 { "  " } else { "" };
            let begin = text::fitting(word, width.max(8) - indent.len());
            let first = format!("{indent}{begin}");
            match lines.last_mut() {
                Some(line) if used == 0 => *line = first,
                _ => lines.push(first),
            }
            let rest = &word[begin.len()..];
            let rest = text::broken(rest, width.max(8)).filter(|line| !line.is_empty());
            lines.extend(rest.map(str::to_owned));
            used = lines.last().map_or(0, |line| text::width(line));
            continue;
        }
        if used > 0 && used + 1 + w > width.max(1) {
            lines.push(format!("  {word}"));
            used = w + 2;
            continue;
        }
        if let Some(line) = lines.last_mut() {
            if used > 0 {
                line.push(' ');
                used += 1;
            }
            line.push_str(word);
            used += w;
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
