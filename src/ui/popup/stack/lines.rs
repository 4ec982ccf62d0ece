//! Renders a stack plan as lines of text.

use ratatui::text::{Line, Span};

use super::plan::StackBox;
use crate::{
    action::plan::{Rotation, StackAction, StackChange, StackObject, StackPlan},
    config::Slot,
    session::StackRequest,
    text::count,
    ui::{
        app::cluster::Cluster,
        popup::plan::{PlanSheet, PlanText, wrap},
        widget::{diff, text},
    },
};

/// The maximum number of restart reasons to list.
const MOST_REASONS: usize = 3;
/// The indentation of an object's detail lines.
const INDENT: usize = 4;
/// The maximum number of lines for an object's changes, unless the full diff is shown.
const MOST_LINES: usize = 3;

/// Writes a plan's changes to a sheet.
struct ChangeList<'s, 'c> {
    sheet: &'s mut PlanSheet<'c>,
    is_unfolded: bool,
}

/// Returns the scrolling part of the popup.
pub(super) fn lines(cluster: &Cluster, popup: &StackBox, width: usize) -> Vec<Line<'static>> {
    let plan = &popup.plan;
    // Docker has no equivalent for a rotation, a rollback of a whole stack or a canary rollout.
    let has_command = plan.watch().is_none()
        && match &popup.request {
            StackRequest::Deploy(_, rotation) => *rotation == Rotation::default(),
            request => matches!(request, StackRequest::Removal(_)),
        };
    let content = PlanText {
        notice: popup.notice.as_deref(),
        summary: format!("→ {}", plan.summary()),
        blockers: plan
            .impossible
            .iter()
            .map(|blocker| format!("Deploy blocked: {blocker}"))
            .collect(),
        warnings: plan.notices(),
        commands: has_command.then(|| plan.command()).into_iter().collect(),
    };
    PlanSheet::layout(cluster, width, &content, |sheet| {
        ChangeList { sheet, is_unfolded: popup.is_unfolded }.changes(plan);
    })
}

impl ChangeList<'_, '_> {
    /// Adds text that is truncated to one line unless the full diff is shown.
    fn say_short(&mut self, indent: usize, said: &str, slot: Slot) {
        self.say_within(1, indent, said, slot);
    }

    /// Adds text that is truncated to `most` lines unless the full diff is shown.
    fn say_within(&mut self, most: usize, indent: usize, said: &str, slot: Slot) {
        let room = self.sheet.width.saturating_sub(indent);
        let mut lines = wrap(&text::clean(said), room);
        if lines.len() > most && !self.is_unfolded {
            let rest = lines.split_off(most - 1);
            let rest = rest.iter().map(|line| line.trim_start()).collect::<Vec<_>>().join(" ");
            lines.push(text::cut(&rest, room).into_owned());
        }
        let style = self.sheet.cluster.style(slot);
        let indent = " ".repeat(indent);
        self.sheet
            .lines
            .extend(lines.iter().map(|line| Line::styled(format!("{indent}{line}"), style)));
    }

    /// Adds all objects. Services come first, starting with dangerous changes and then restarts.
    fn changes(&mut self, plan: &StackPlan) {
        let (mut changed, unchanged): (Vec<&StackChange>, Vec<&StackChange>) =
            plan.changes.iter().partition(|change| change.action != StackAction::Unchanged);
        changed.sort_by_key(|change| {
            let restarts = change.restarts.is_some_and(|tasks| tasks > 0);
            (change.kind != StackObject::Service, !change.is_dangerous(), !restarts)
        });
        let is_alike = |one: &&StackChange, other: &&StackChange| {
            let says_more = |change: &StackChange| {
                change.kind == StackObject::Service
                    || !change.words.is_empty()
                    || !change.warnings.is_empty()
            };
            (one.kind, one.action) == (other.kind, other.action)
                && !says_more(one)
                && !says_more(other)
        };
        for alike in changed.chunk_by(is_alike) {
            match alike {
                [first, _, ..] if !self.is_unfolded => {
                    let names: Vec<&str> = alike.iter().map(|change| &*change.name).collect();
                    let (sign, kind) = (first.action.sign(), first.kind.word());
                    let said = format!("{sign} {} {kind}s: {}", names.len(), names.join(", "));
                    self.say_short(0, &said, slot_of(first.action));
                }
                alike => alike.iter().for_each(|change| self.change(change)),
            }
        }
        if !unchanged.is_empty() {
            let names: Vec<&str> = unchanged.iter().map(|change| &*change.name).collect();
            let said = format!("= {} unchanged: {}", unchanged.len(), names.join(", "));
            self.say_short(0, &said, Slot::Dim);
        }
    }

    /// Adds an object with its action, its changes and the effect on its tasks.
    fn change(&mut self, change: &StackChange) {
        let head = format!("{} {} {}", change.action.sign(), change.kind.word(), change.name);
        // Leave room for the indentation of continuation lines.
        let width = self.sheet.width.saturating_sub(INDENT / 2);
        let head = text::cut(&text::clean(&head), width).into_owned();
        // Don't wrap at arrows, because a line that starts with one would look like an effect.
        let words = text::clean(&change.words.join("; ")).replace(" → ", "\u{a0}→\u{a0}");
        let lines = wrap(&format!("{head}  {words}"), width);
        let mut lines: Vec<String> =
            lines.into_iter().map(|line| line.replace('\u{a0}', " ")).collect();
        if lines.len() > MOST_LINES && !self.is_unfolded {
            lines.truncate(MOST_LINES);
            if let Some(last) = lines.last_mut() {
                *last = text::cut(&format!("{last} …"), width).into_owned();
            }
        }
        let cluster = self.sheet.cluster;
        let style = |slot| cluster.style(slot);
        for (at, line) in lines.iter().enumerate() {
            let spans = match line.strip_prefix(&head).filter(|_| at == 0) {
                Some(rest) => vec![
                    Span::styled(head.clone(), style(slot_of(change.action))),
                    Span::styled(rest.trim_end().to_owned(), style(Slot::Text)),
                ],
                None => vec![Span::styled(format!("  {line}"), style(Slot::Text))],
            };
            self.sheet.lines.push(Line::from(spans));
        }
        if !change.touches.is_empty() {
            // The full list of changes is shown above, so name only the fields that cause a
            // restart.
            if !change.because.is_empty() && change.because != change.words {
                let said = format!("→ tasks are replaced because of {}", reasons(change));
                self.say_short(INDENT, &said, Slot::Text);
            }
            self.say_within(2, INDENT, &format!("→ {}", change.touches), Slot::Text);
        }
        if self.is_unfolded {
            let cluster = self.sheet.cluster;
            let style = |slot| cluster.style(slot);
            for mut line in
                diff::lines(style, &change.lines, self.sheet.width.saturating_sub(INDENT))
            {
                line.spans.insert(0, Span::raw(" ".repeat(INDENT)));
                self.sheet.lines.push(line);
            }
        }
    }
}

fn slot_of(action: StackAction) -> Slot {
    match action {
        StackAction::Create => Slot::Added,
        StackAction::Update => Slot::Busy,
        StackAction::Replace | StackAction::Remove => Slot::Removed,
        StackAction::Unchanged => Slot::Dim,
    }
}

/// Lists the fields that cause tasks to be replaced, using the last segment of each path.
fn reasons(change: &StackChange) -> String {
    let of_tasks =
        |path: &&str| ["TaskTemplate.", "EndpointSpec."].iter().any(|p| path.starts_with(p));
    let paths = change.fields.iter().map(|field| &*field.path).filter(of_tasks);
    // Label names can contain dots, so cut the path after `Labels`.
    let paths = paths.map(|path| path.find(".Labels.").map_or(path, |at| &path[..at + 7]));
    let mut all: Vec<&str> = paths.filter_map(|path| path.rsplit('.').next()).collect();
    all.dedup();
    let said = all[..all.len().min(MOST_REASONS)].join(", ");
    match all.len().saturating_sub(MOST_REASONS) {
        0 => said,
        more => format!("{said} and {}", count(more, "other", "others")),
    }
}
