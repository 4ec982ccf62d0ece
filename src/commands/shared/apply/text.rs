//! Formats the outline of any plan as human-readable text.

use anstyle::{AnsiColor, Style};
use skep_action::{
    plan::{
        Level, ObjectChange, OutlineLine, PlanOutline, RowName, Severity, Table, TableLine, Tone,
    },
    spec::{DiffLine, Mark},
};
use skep_base::text::{clean, split_first_sentence};
use skep_config::ColorDepth;

use crate::shared::output::{print_styled, terminal_columns};

/// The width of the table in a wide terminal. In a file, its lines have no limit.
const MAX_TABLE_WIDTH: usize = 110;

/// The sanitized pieces of a line.
type Line = Vec<(Style, String)>;

/// Prints a plan to standard output.
pub fn print_plan(plan: &PlanOutline) -> anyhow::Result<()> {
    let has_color = ColorDepth::detect() != ColorDepth::Mono;

    let lines = plan_lines(plan, terminal_columns());
    let mut parts = Vec::new();
    for line in &lines {
        for (style, text) in line {
            parts.push((if has_color { *style } else { Style::new() }, text.as_str()));
        }
        parts.push((Style::new(), "\n"));
    }
    print_styled(&parts)
}

/// Formats a plan for a file or a pipe.
pub fn plan_text(plan: &PlanOutline) -> String {
    let mut text = String::new();
    for line in plan_lines(plan, None) {
        text.extend(line.into_iter().map(|(_, piece)| piece));
        text.push('\n');
    }
    text
}

/// Returns a plan's verdict, its changes and its warnings. The details of a table are long, so they
/// go where they hide nothing: first on a terminal, which shows the end, and last in a file.
fn plan_lines(plan: &PlanOutline, terminal_columns: Option<usize>) -> Vec<Line> {
    let plan = &plan.with_short_names(&|_| None);
    let head = head(plan);
    let width = terminal_columns.map_or(usize::MAX, |columns| columns.min(MAX_TABLE_WIDTH));
    let mut changes = table(plan, width);
    for line in &plan.changes {
        match line {
            OutlineLine::Item(text) => {
                changes.push(toned(TableLine::of_change(&format!("  {text}"))))
            }
            other => changes.extend(change_lines(other).into_iter().map(plain)),
        }
    }
    let details = plan.details.iter().flat_map(detail_lines).map(plain).collect();
    let notes = notes(plan);
    let alerts = plan.alerts().into_iter().map(alert).collect();

    let sections = if plan.services.is_empty() {
        [head, changes, details, notes, alerts]
    } else if terminal_columns.is_some() {
        [details, notes, head, changes, alerts]
    } else {
        [head, changes, alerts, details, notes]
    };
    Vec::from_iter(sections.into_iter().filter(|lines| !lines.is_empty())).join(&Line::new())
}

/// Returns the title, the verdict and the blockers.
fn head(plan: &PlanOutline) -> Vec<Line> {
    let headline = plan.headline();
    let verdict = vec![
        styled(Style::new(), &format!("{} {}", headline.level.symbol(), headline.counts)),
        styled(level_style(headline.effect_level).bold(), &headline.effect),
        styled(Style::new(), &headline.rest),
    ];
    let mut lines = vec![plain(format!("Plan: {}", plan.title)), verdict];
    lines.extend(plan.blockers.iter().map(|blocker| plain(format!("✗ {blocker}"))));
    lines
}

fn table(plan: &PlanOutline, width: usize) -> Vec<Line> {
    let names = plan.services.iter().map(|row| clean(plan.short_name(&row.name)).into_owned());
    let table = Table {
        rows: &plan.services,
        names: names.map(|rest| RowName { prefix: String::new(), rest }).collect(),
        heading: plan.table_heading(),
        width,
    };
    table.lines(usize::MAX).into_iter().map(toned).collect()
}

fn toned(line: TableLine) -> Line {
    let style = |tone| match tone {
        Tone::Plain => Style::new(),
        Tone::Dim => Style::new().dimmed(),
        Tone::Removed => AnsiColor::Red.on_default(),
        Tone::Level(level) => level_style(level),
    };
    line.0.into_iter().map(|(tone, text)| (style(tone), text)).collect()
}

/// Returns the notes, what was not checked, and the equivalent commands.
fn notes(plan: &PlanOutline) -> Vec<Line> {
    let mut lines = Vec::from_iter(plan.notes().into_iter().map(|note| format!("Note: {note}")));
    lines.extend(plan.not_checked.clone());
    lines.extend(plan.commands.iter().map(|command| format!("$ {command}")));
    lines.into_iter().map(plain).collect()
}

fn alert((severity, text): (Severity, &str)) -> Line {
    let (marker, style) = match severity {
        Severity::Danger => ("!! ", level_style(Level::Dangerous)),
        Severity::Caution | Severity::Note => ("! ", Style::new()),
    };
    let (consequence, advice) = split_first_sentence(text);
    vec![
        styled(Style::new(), marker),
        styled(style.bold(), consequence),
        styled(Style::new(), advice),
    ]
}

fn level_style(level: Level) -> Style {
    match level {
        Level::Safe => AnsiColor::Green.on_default(),
        Level::Neutral => Style::new(),
        Level::Disruptive => AnsiColor::Yellow.on_default(),
        Level::Dangerous => AnsiColor::Red.on_default(),
    }
}

fn styled(style: Style, text: &str) -> (Style, String) {
    (style, clean(text).into_owned())
}

fn plain(text: String) -> Line {
    vec![styled(Style::new(), &text)]
}

/// Formats what a detail adds to the changes, which are printed in full.
fn detail_lines(line: &OutlineLine) -> Vec<String> {
    match line {
        OutlineLine::Diff(_) => Vec::new(),
        OutlineLine::Object(object) if object.effects.is_empty() => Vec::new(),
        OutlineLine::Object(object) => {
            let effects = ObjectChange { descriptions: Vec::new(), ..object.clone() };
            change_lines(&OutlineLine::Object(effects))
        }
        other => change_lines(other),
    }
}

fn change_lines(line: &OutlineLine) -> Vec<String> {
    let effect = |text: &String| format!("    > {text}");
    vec![match line {
        OutlineLine::Heading(text) => text.clone(),
        OutlineLine::Item(text) => format!("  {text}"),
        OutlineLine::Field(label, value) => format!("  {label:<11}{value}"),
        OutlineLine::Effect(text) => format!("  > {text}"),
        OutlineLine::Removed(text) => format!("  - {text}"),
        OutlineLine::Kept(text) => format!("    {text}"),
        OutlineLine::Skipped(text) => format!("= Skipped {text}"),
        OutlineLine::Unchanged(names) => {
            format!("= {} unchanged: {}", names.len(), names.join(", "))
        }
        OutlineLine::Diff(diff) => return diff.iter().map(diff_line).collect(),
        OutlineLine::Object(object) => {
            let sign = object.action.symbol();
            let kind = object.kind.as_str();
            let mut lines = vec![format!("{sign} {kind} {}", object.name)];
            lines.extend(object.descriptions.iter().map(|text| format!("      {text}")));
            lines.extend(object.effects.iter().map(effect));
            lines.extend(object.diff.iter().filter(|_| object.is_diff_essential).map(diff_line));
            return lines;
        }
    }]
}

fn diff_line(line: &DiffLine) -> String {
    let sign = match line.mark {
        Mark::Same | Mark::Gap => ' ',
        Mark::Old => '-',
        Mark::New => '+',
    };
    format!("    {sign} {}", line.text)
}
