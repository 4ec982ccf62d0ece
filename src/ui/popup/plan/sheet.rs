//! The layout that all plans share: a summary, then blockers and warnings (worst first), then the
//! changes, then notes and the equivalent command.

use ratatui::text::{Line, Span};

use super::{changes::ChangeList, wrap};
use crate::{
    action::plan::{Preview, Severity},
    config::Slot,
    text::pluralize,
    ui::{app::cluster::Cluster, widget::text},
};

/// The number of warnings above the changes, so that both fit on a small screen. Dangers are always
/// above the changes.
const MAX_LEADING_WARNINGS: usize = 3;

/// Builds the scrolling part of a plan.
pub(in crate::ui) struct PlanSheet<'c> {
    pub cluster: &'c Cluster,
    pub width: usize,
    pub lines: Vec<Line<'static>>,
}

impl<'c> PlanSheet<'c> {
    pub fn new(cluster: &'c Cluster, width: usize) -> Self {
        Self { cluster, width, lines: Vec::new() }
    }

    /// Adds a plan. With `is_expanded`, the changes are shown in full.
    pub fn preview(&mut self, plan: &Preview, is_expanded: bool) {
        let is_blocked = !plan.blockers.is_empty();
        match is_blocked {
            true => self.paragraph(0, "Nothing will be applied.", Slot::Text),
            false => self.paragraph(0, &format!("→ {}", plan.summary), Slot::Text),
        }
        for blocker in &plan.blockers {
            self.item(("✗", Slot::Critical), blocker, Slot::Critical);
        }
        let count = |severity| plan.warnings.iter().filter(|(level, _)| *level == severity).count();
        let (dangers, total) =
            (count(Severity::Danger), plan.warnings.len() - count(Severity::Note));
        let leading = match is_blocked {
            true => 0,
            // Folding a single warning would save no space.
            false if total <= MAX_LEADING_WARNINGS + 1 => total,
            false => MAX_LEADING_WARNINGS.max(dangers),
        };
        let (above, below) = plan.warnings.split_at(leading);
        above.iter().for_each(|(severity, text)| self.warning(*severity, text));
        if leading < total {
            let warnings = match leading {
                0 => pluralize(total, "warning", "warnings"),
                _ => pluralize(total - leading, "more warning", "more warnings"),
            };
            self.item(("!", Slot::Warn), &format!("See {warnings} below."), Slot::Warn);
        }
        self.section(|sheet| ChangeList { sheet, is_expanded }.add(&plan.changes));
        self.section(|sheet| {
            below.iter().for_each(|(severity, text)| sheet.warning(*severity, text));
            plan.not_checked.iter().for_each(|text| sheet.warning(Severity::Note, text));
            for command in &plan.commands {
                sheet.paragraph(0, &format!("$ {command}"), Slot::Dim);
            }
        });
    }

    fn warning(&mut self, severity: Severity, text: &str) {
        match severity {
            Severity::Danger => self.item(("!!", Slot::Critical), text, Slot::Critical),
            Severity::Caution => self.item(("!", Slot::Warn), text, Slot::Text),
            Severity::Note => self.item(("·", Slot::Dim), text, Slot::Dim),
        }
    }

    /// Adds wrapped text, which may come from the cluster.
    pub fn paragraph(&mut self, indent: usize, content: &str, slot: Slot) {
        let style = self.cluster.style(slot);
        for line in wrap(&text::clean(content), self.width.saturating_sub(indent)) {
            self.lines.push(Line::styled(format!("{:indent$}{line}", ""), style));
        }
    }

    /// Adds wrapped text after a marker that has its own color.
    pub(super) fn item(
        &mut self,
        (marker, accent): (&'static str, Slot),
        content: &str,
        slot: Slot,
    ) {
        let (accent, style) = (self.cluster.style(accent), self.cluster.style(slot));
        for line in wrap(&format!("{marker} {}", text::clean(content)), self.width) {
            self.lines.push(match line.strip_prefix(marker) {
                Some(rest) => Line::from(vec![
                    Span::styled(marker, accent),
                    Span::styled(rest.to_owned(), style),
                ]),
                None => Line::styled(line, style),
            });
        }
    }

    /// Separates the lines that `add_lines` adds, if any, from the previous ones.
    fn section(&mut self, add_lines: impl FnOnce(&mut Self)) {
        let start = self.lines.len();
        add_lines(self);
        if self.lines.len() > start {
            self.lines.insert(start, Line::default());
        }
    }
}
