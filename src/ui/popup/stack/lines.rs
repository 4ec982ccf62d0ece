//! Renders a stack plan as lines of text.

use ratatui::text::{Line, Span};

use super::plan::StackPlanPopup;
use crate::{
    action::plan::{Blocker, Rotation, StackAction, StackChange, StackObject, StackPlan},
    config::Slot,
    session::StackRequest,
    text::pluralize,
    ui::{
        app::cluster::Cluster,
        input::actions::{ActionKind, KeyContext},
        popup::plan::{PlanSheet, PlanText, wrap},
        widget::{diff, text},
    },
};

/// The maximum number of restart reasons to list.
const MAX_REASONS: usize = 3;
/// The indentation of an object's detail lines.
const INDENT: usize = 4;
/// The maximum number of lines for an object's changes, unless the full diff is shown.
const MAX_LINES: usize = 3;

/// Writes a plan's changes to a sheet.
struct ChangeList<'s, 'c> {
    sheet: &'s mut PlanSheet<'c>,
    is_expanded: bool,
}

/// Returns the scrolling part of the popup.
pub(super) fn lines(cluster: &Cluster, popup: &StackPlanPopup, width: usize) -> Vec<Line<'static>> {
    let plan = &popup.plan;
    // Docker has no equivalent for a rotation, a rollback of a whole stack or a canary rollout.
    let has_command = plan.monitor().is_none()
        && match &popup.request {
            StackRequest::Deploy(_, rotation) => *rotation == Rotation::default(),
            request => matches!(request, StackRequest::Removal(_)),
        };
    let commands = if plan.is_standalone() { plan.commands() } else { Vec::new() };
    let rotate_key =
        cluster.key_for(ActionKind::RotateConfigs, KeyContext::Plan).filter(|_| popup.can_rotate());
    let content = PlanText {
        notice: popup.notice.as_deref(),
        summary: match plan.blockers.is_empty() {
            true => format!("→ {}", plan.summary()),
            false => "Nothing will be applied.".into(),
        },
        is_blocked: !plan.blockers.is_empty(),
        blockers: plan
            .blockers
            .iter()
            .map(|blocker| match (blocker, &rotate_key) {
                (Blocker::ConfigChanged { .. }, Some(key)) => format!(
                    "Deploy blocked: {blocker}. Configs are immutable. Press {key} to create a new version."
                ),
                _ if plan.is_standalone() => format!("Blocked: {blocker}"),
                _ => format!("Deploy blocked: {blocker}"),
            })
            .collect(),
        warnings: plan.notices(),
        commands: (has_command.then(|| plan.command()).into_iter()).chain(commands.iter().map(String::as_str)).collect(),
    };
    PlanSheet::layout(cluster, width, &content, |sheet| {
        ChangeList { sheet, is_expanded: popup.is_expanded }.changes(plan);
    })
}

impl ChangeList<'_, '_> {
    /// Adds text that is truncated to one line unless the full diff is shown.
    fn push_line(&mut self, indent: usize, content: &str, slot: Slot) {
        self.push_lines(1, indent, content, slot);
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

    /// Adds all objects. Services come first, starting with dangerous changes and then restarts.
    fn changes(&mut self, plan: &StackPlan) {
        let (mut changed, unchanged): (Vec<&StackChange>, Vec<&StackChange>) =
            plan.changes.iter().partition(|change| change.action != StackAction::Unchanged);
        changed.sort_by_key(|change| {
            let restarts = change.restarts.is_some_and(|tasks| tasks > 0);
            (change.kind != StackObject::Service, !change.is_dangerous(), !restarts)
        });
        let can_group = |first: &&StackChange, second: &&StackChange| {
            let has_details = |change: &StackChange| {
                change.kind == StackObject::Service
                    || !change.descriptions.is_empty()
                    || !change.warnings.is_empty()
            };
            (first.kind, first.action) == (second.kind, second.action)
                && !has_details(first)
                && !has_details(second)
        };
        for group in changed.chunk_by(can_group) {
            match group {
                [first, _, ..] if !self.is_expanded => {
                    let names: Vec<&str> = group.iter().map(|change| &*change.name).collect();
                    let (sign, kind) = (first.action.symbol(), first.kind.as_str());
                    let content = format!("{sign} {} {kind}s: {}", names.len(), names.join(", "));
                    self.push_line(0, &content, action_color(first.action));
                }
                group => group.iter().for_each(|change| self.change(change)),
            }
        }
        if !unchanged.is_empty() {
            let names: Vec<&str> = unchanged.iter().map(|change| &*change.name).collect();
            let content = format!("= {} unchanged: {}", unchanged.len(), names.join(", "));
            self.push_line(0, &content, Slot::Dim);
        }
    }

    /// Adds an object with its action, its changes and the effect on its tasks.
    fn change(&mut self, change: &StackChange) {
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
        if !change.task_summary.is_empty() {
            // The full list of changes is shown above, so name only the fields that cause a
            // restart.
            if !change.restart_reasons.is_empty() && change.restart_reasons != change.descriptions {
                let content = format!("→ restart caused by: {}", restart_reasons(change));
                self.push_line(INDENT, &content, Slot::Text);
            }
            self.push_lines(2, INDENT, &format!("→ {}", change.task_summary), Slot::Text);
        }
        if self.is_expanded {
            let cluster = self.sheet.cluster;
            let style = |slot| cluster.style(slot);
            for mut line in
                diff::lines(style, &change.diff_lines, self.sheet.width.saturating_sub(INDENT))
            {
                line.spans.insert(0, Span::raw(" ".repeat(INDENT)));
                self.sheet.lines.push(line);
            }
        }
    }
}

fn action_color(action: StackAction) -> Slot {
    match action {
        StackAction::Create => Slot::Added,
        StackAction::Update => Slot::Busy,
        StackAction::Replace | StackAction::Remove => Slot::Removed,
        StackAction::Unchanged => Slot::Dim,
    }
}

/// Lists the fields that cause tasks to be replaced, using the last segment of each path.
fn restart_reasons(change: &StackChange) -> String {
    let affects_tasks =
        |path: &&str| ["TaskTemplate.", "EndpointSpec."].iter().any(|p| path.starts_with(p));
    let paths = change.fields.iter().map(|field| &*field.path).filter(affects_tasks);
    // Label names can contain dots, so cut the path after `Labels`.
    let paths = paths.map(|path| path.find(".Labels.").map_or(path, |index| &path[..index + 7]));
    let mut fields: Vec<&str> = paths.filter_map(|path| path.rsplit('.').next()).collect();
    fields.dedup();
    let content = fields[..fields.len().min(MAX_REASONS)].join(", ");
    match fields.len().saturating_sub(MAX_REASONS) {
        0 => content,
        more => format!("{content} and {}", pluralize(more, "other", "others")),
    }
}
