//! The plan of a stack in lines.

use ratatui::text::{Line, Span};

use super::plan::StackBox;
use crate::{
    action::plan::{Rotation, StackAction, StackChange, StackObject, StackPlan, StackWarning},
    config::Slot,
    session::StackRequest,
    text::{count, exact},
    ui::{
        app::cluster::Cluster,
        input::actions::{Act, KeyContext},
        popup::plan::wrap,
        widget::{diff, text},
    },
};

/// Reasons for restarts that are told.
const MOST_REASONS: usize = 3;
/// Columns before the lines that belong to an object.
const INDENT: usize = 4;
/// Lines that the differences of one object take at most, unless all is unfolded.
const MOST_LINES: usize = 3;

struct PlanSheet<'c> {
    cluster: &'c Cluster,
    width: usize,
    is_unfolded: bool,
    lines: Vec<Line<'static>>,
}

/// The scrolling part: what is written and what restarts comes first, then what may go wrong.
pub(super) fn lines(
    cluster: &Cluster,
    shown: &StackBox,
    (width, rows): (usize, usize),
) -> Vec<Line<'static>> {
    let plan = &shown.plan;
    let mut page = PlanSheet { cluster, width, is_unfolded: shown.is_unfolded, lines: Vec::new() };
    if let Some(notice) = &shown.notice {
        page.say(0, notice, Slot::Warn);
    }
    for why in &plan.impossible {
        page.say(0, &format!("✗ Deploy blocked: {why}"), Slot::Critical);
    }
    let rotate = cluster.key_of(Act::RotateConfigs, KeyContext::Plan);
    if let Some(key) = rotate.filter(|_| shown.can_rotate()) {
        let said =
            format!("{key}: make it anew under a name of its own, which its services then use");
        page.say(0, &said, Slot::Key);
    }
    page.say(0, &plan.summary(), Slot::Title);
    if let Some(key) =
        cluster.key_of(Act::TurnRollout, KeyContext::Plan).filter(|_| shown.has_ways())
    {
        let watch = exact(plan.watch().unwrap_or(cluster.settings.watch));
        let said = match plan.watch() {
            Some(_) => format!(
                "one task of each service first, watched {watch}; {key}: by their own policies"
            ),
            None => format!("{key}: carefully, one task of each service first, watched {watch}"),
        };
        page.say(0, &said, Slot::Key);
    }
    let place = page.lines.len();
    page.changes(plan);
    for said in &plan.images {
        page.say(0, said, Slot::Dim);
    }
    let warnings = warnings(plan);
    for warning in &warnings {
        page.say(0, &format!("! {warning}"), Slot::Warn);
    }
    if page.lines.len() > rows && !warnings.is_empty() {
        let said = count(warnings.len() as u64, "warning", "warnings");
        let said = format!("! {said}, below the changes");
        page.lines.insert(place, Line::styled(said, cluster.style(Slot::Warn)));
    }
    // No docker command does the others, nor rolls out carefully.
    let is_dockers = match &shown.request {
        StackRequest::Deploy(_, rotation) => *rotation == Rotation::default(),
        request => matches!(request, StackRequest::Removal(_)),
    };
    if is_dockers && plan.watch().is_none() {
        page.say(0, &format!("$ {}", plan.command()), Slot::Dim);
    }
    page.lines
}

impl PlanSheet<'_> {
    fn say(&mut self, indent: usize, said: &str, slot: Slot) {
        let style = self.cluster.style(slot);
        let room = self.width.saturating_sub(indent);
        for line in wrap(&text::clean(said), room) {
            self.lines.push(Line::styled(format!("{}{line}", " ".repeat(indent)), style));
        }
    }

    /// One line, cut short unless all is unfolded.
    fn say_short(&mut self, indent: usize, said: &str, slot: Slot) {
        self.say_within(1, indent, said, slot);
    }

    /// Some lines at most, cut short unless all is unfolded.
    fn say_within(&mut self, most: usize, indent: usize, said: &str, slot: Slot) {
        let room = self.width.saturating_sub(indent);
        let mut lines = wrap(&text::clean(said), room);
        if lines.len() > most && !self.is_unfolded {
            let rest = lines.split_off(most - 1);
            let rest = rest.iter().map(|line| line.trim_start()).collect::<Vec<_>>().join(" ");
            lines.push(text::cut(&rest, room).into_owned());
        }
        let style = self.cluster.style(slot);
        let indent = " ".repeat(indent);
        self.lines.extend(lines.iter().map(|line| Line::styled(format!("{indent}{line}"), style)));
    }

    /// All objects. Services come first, and of these the ones whose tasks restart.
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

    /// An object: its action, its differences, and the effect on its tasks.
    fn change(&mut self, change: &StackChange) {
        let head = format!("{} {} {}", change.action.sign(), change.kind.word(), change.name);
        // Lines after the first are set in.
        let width = self.width.saturating_sub(INDENT / 2);
        let head = text::cut(&text::clean(&head), width).into_owned();
        // A line that begins with an arrow would look like an effect.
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
        let style = |slot| self.cluster.style(slot);
        for (at, line) in lines.iter().enumerate() {
            let spans = match line.strip_prefix(&head).filter(|_| at == 0) {
                Some(rest) => vec![
                    Span::styled(head.clone(), style(slot_of(change.action))),
                    Span::styled(rest.trim_end().to_owned(), style(Slot::Text)),
                ],
                None => vec![Span::styled(format!("  {line}"), style(Slot::Text))],
            };
            self.lines.push(Line::from(spans));
        }
        if !change.touches.is_empty() {
            // All differences stand above it.
            if !change.because.is_empty() && change.because != change.words {
                let said = format!("→ tasks are replaced because of {}", reasons(change));
                self.say_short(INDENT, &said, Slot::Text);
            }
            self.say_within(2, INDENT, &format!("→ {}", change.touches), Slot::Text);
        }
        // The others stand below all changes.
        for warning in change.warnings.iter().filter(|_| change.is_dangerous()) {
            self.say(INDENT, &format!("! {warning}"), Slot::Warn);
        }
        if self.is_unfolded {
            let style = |slot| self.cluster.style(slot);
            for mut line in diff::lines(style, &change.lines, self.width.saturating_sub(INDENT)) {
                line.spans.insert(0, Span::raw(" ".repeat(INDENT)));
                self.lines.push(line);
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

/// Warnings that stand below the changes: of services that are written, of the whole, and of the rest.
fn warnings(plan: &StackPlan) -> Vec<String> {
    let (unchanged, changed): (Vec<&StackChange>, Vec<&StackChange>) =
        plan.changes.iter().partition(|change| change.action == StackAction::Unchanged);
    let mut warnings = warnings_of(changed.into_iter().filter(|change| !change.is_dangerous()));
    warnings.extend(plan.warnings.iter().map(ToString::to_string));
    warnings.extend(warnings_of(unchanged.into_iter()));
    warnings
}

/// Warnings of these objects. What is said of several is said once, with their names.
fn warnings_of<'p>(changes: impl Iterator<Item = &'p StackChange>) -> Vec<String> {
    let mut all: Vec<(&StackWarning, Vec<&str>)> = Vec::new();
    for change in changes {
        for warning in &change.warnings {
            match all.iter_mut().find(|(said, _)| *said == warning) {
                Some((_, names)) => names.push(&change.name),
                None => all.push((warning, vec![&change.name])),
            }
        }
    }
    all.into_iter().map(|(said, names)| format!("{}: {said}", names.join(", "))).collect()
}

/// The fields for which tasks are replaced, by their last names.
fn reasons(change: &StackChange) -> String {
    let of_tasks =
        |path: &&str| ["TaskTemplate.", "EndpointSpec."].iter().any(|p| path.starts_with(p));
    let paths = change.fields.iter().map(|field| &*field.path).filter(of_tasks);
    // The name of a label has dots of its own.
    let paths = paths.map(|path| path.find(".Labels.").map_or(path, |at| &path[..at + 7]));
    let mut all: Vec<&str> = paths.filter_map(|path| path.rsplit('.').next()).collect();
    all.dedup();
    let said = all[..all.len().min(MOST_REASONS)].join(", ");
    match all.len().saturating_sub(MOST_REASONS) {
        0 => said,
        more => format!("{said} and {}", count(more, "other", "others")),
    }
}
