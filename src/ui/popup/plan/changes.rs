//! Renders the changes of a plan as lines of text.

use ratatui::text::{Line, Span};
use skep_action::{
    plan::{ObjectChange, OutlineLine, StackAction},
    spec::{DiffLine, StackObject},
};
use skep_config::Slot;

use crate::{
    popup::plan::PlanSheet,
    widget::{diff, text, wrap::wrap},
};

/// The indentation of an object's detail lines.
const INDENT: usize = 4;
/// The maximum number of lines for an object's changes, unless the full diff is shown.
const MAX_LINES: usize = 3;

/// Writes a plan's changes to a sheet.
pub(super) struct ChangeList<'s, 'c> {
    pub sheet: &'s mut PlanSheet<'c>,
    pub is_expanded: bool,
}

impl ChangeList<'_, '_> {
    pub fn add(&mut self, changes: &[OutlineLine]) {
        let can_group = |first: &OutlineLine, second: &OutlineLine| {
            let key = |line| plain_object(line).map(|object| (object.kind, object.action));
            !self.is_expanded && key(first).is_some() && key(first) == key(second)
        };
        let groups: Vec<&[OutlineLine]> = changes.chunk_by(can_group).collect();
        for group in groups {
            if let [OutlineLine::Object(first), _, ..] = group {
                let names: Vec<&str> =
                    group.iter().filter_map(plain_object).map(|o| &*o.name).collect();
                let sign = first.action.symbol();
                let kind = first.kind.as_str();
                let content = format!("{sign} {} {kind}s: {}", names.len(), names.join(", "));
                self.push_lines(1, 0, &content, action_color(first.action));
            } else {
                group.iter().for_each(|line| self.line(line));
            }
        }
    }

    fn line(&mut self, line: &OutlineLine) {
        let sheet = &mut *self.sheet;
        match line {
            OutlineLine::Heading(text) => sheet.paragraph(0, text, Slot::Title),
            OutlineLine::Item(text) => sheet.change(text),
            OutlineLine::Field(label, value) => {
                sheet.paragraph(0, &format!("{label:<11}{value}"), Slot::Text);
            }
            OutlineLine::Effect(text) => sheet.paragraph(0, &format!("→ {text}"), Slot::Dim),
            OutlineLine::Removed(text) => sheet.paragraph(2, &format!("- {text}"), Slot::Removed),
            OutlineLine::Kept(text) => sheet.paragraph(2, text, Slot::Dim),
            OutlineLine::Skipped(text) => {
                sheet.item(("=", Slot::Warn), &format!("Skipped {text}"), Slot::Warn);
            }
            OutlineLine::Diff(lines) => self.diff(0, lines),
            OutlineLine::Object(object) => self.change(object),
            OutlineLine::Unchanged(names) => {
                let content = format!("= {} unchanged: {}", names.len(), names.join(", "));
                self.push_lines(1, 0, &content, Slot::Dim);
            }
        }
    }

    fn diff(&mut self, indent: usize, lines: &[DiffLine]) {
        let cluster = self.sheet.cluster;
        let width = self.sheet.width.saturating_sub(indent);
        for mut line in diff::lines(|slot| cluster.style(slot), lines, width) {
            line.spans.insert(0, Span::raw(" ".repeat(indent)));
            self.sheet.lines.push(line);
        }
    }

    /// Adds text that is truncated to `max_lines` lines unless the full diff is shown.
    fn push_lines(&mut self, max_lines: usize, indent: usize, content: &str, slot: Slot) {
        let width = self.sheet.width.saturating_sub(indent);
        let mut lines = wrap(&text::clean(content), width);
        if lines.len() > max_lines && !self.is_expanded {
            let rest = lines.split_off(max_lines - 1);
            let rest = rest.iter().map(|line| line.trim_start()).collect::<Vec<_>>().join(" ");
            lines.push(text::truncate(&rest, width).into_owned());
        }
        let style = self.sheet.cluster.style(slot);
        let indent = " ".repeat(indent);
        self.sheet
            .lines
            .extend(lines.iter().map(|line| Line::styled(format!("{indent}{line}"), style)));
    }

    /// Adds an object with its action, its changes and the effect on its tasks.
    fn change(&mut self, change: &ObjectChange) {
        let heading =
            format!("{} {} {}", change.action.symbol(), change.kind.as_str(), change.name);
        // Leave room for the indentation of continuation lines.
        let width = self.sheet.width.saturating_sub(INDENT / 2);
        let heading = text::truncate(&text::clean(&heading), width).into_owned();
        // Don't wrap at arrows, because a line that starts with one would look like an effect.
        let summary = text::clean(&change.descriptions.join("; ")).replace(" → ", "\u{a0}→\u{a0}");
        let lines = wrap(&format!("{heading}  {summary}"), width);
        let mut lines: Vec<String> =
            lines.into_iter().map(|line| line.replace('\u{a0}', " ")).collect();
        if lines.len() > MAX_LINES && !self.is_expanded {
            lines.truncate(MAX_LINES);
            if let Some(last) = lines.last_mut() {
                *last = text::truncate(&format!("{last} …"), width).into_owned();
            }
        }
        let cluster = self.sheet.cluster;
        let style = |slot| cluster.style(slot);
        for (index, line) in lines.iter().enumerate() {
            let spans = match line.strip_prefix(&heading).filter(|_| index == 0) {
                Some(rest) => vec![
                    Span::styled(heading.clone(), style(action_color(change.action))),
                    Span::styled(rest.trim_end().to_owned(), style(Slot::Text)),
                ],
                None => vec![Span::styled(format!("  {line}"), style(Slot::Text))],
            };
            self.sheet.lines.push(Line::from(spans));
        }
        for effect in &change.effects {
            self.push_lines(2, INDENT, &format!("→ {effect}"), Slot::Text);
        }
        if self.is_expanded || change.is_diff_essential {
            self.diff(INDENT, &change.diff);
        }
    }
}

/// Returns the object of `line` if its name says all that there is to say.
fn plain_object(line: &OutlineLine) -> Option<&ObjectChange> {
    let OutlineLine::Object(object) = line else { return None };
    (object.kind != StackObject::Service && object.descriptions.is_empty()).then_some(object)
}

fn action_color(action: StackAction) -> Slot {
    match action {
        StackAction::Create => Slot::Added,
        StackAction::Update => Slot::Busy,
        StackAction::Replace | StackAction::Remove => Slot::Removed,
        StackAction::Unchanged => Slot::Dim,
    }
}
