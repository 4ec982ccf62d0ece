//! Formats the outline of any plan as human-readable text.

use anstyle::{AnsiColor, Style};
use skep_action::{
    plan::{Level, OutlineLine, PlanOutline, Severity, table_lines},
    spec::{DiffLine, Mark},
};
use skep_base::text::clean;
use skep_config::ColorDepth;

use crate::shared::output::print_styled;

/// The width of the table. The details below it have the full text.
const TABLE_WIDTH: usize = 80;

/// Prints a plan to standard output. On a terminal, its verdict has a color.
pub fn print_plan(plan: &PlanOutline) -> anyhow::Result<()> {
    let color = match plan.headline().0 {
        Level::Safe => Some(AnsiColor::Green),
        Level::Neutral => None,
        Level::Disruptive => Some(AnsiColor::Yellow),
        Level::Dangerous => Some(AnsiColor::Red),
    };
    let style = match ColorDepth::detect() {
        ColorDepth::Mono => Style::new(),
        _ => Style::new().bold().fg_color(color.map(Into::into)),
    };
    let text = plan_text(plan);
    let mut parts = text.splitn(3, '\n');
    let [title, verdict, rest] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let (symbol, verdict) = verdict.split_once(' ').unwrap_or_default();
    print_styled(&[
        (Style::new(), &format!("{title}\n{symbol} ")),
        (style, verdict),
        (Style::new(), &format!("\n{rest}")),
    ])
}

/// Formats a plan: its verdict, blockers and warnings, then its changes, details,
/// notes and commands.
pub fn plan_text(plan: &PlanOutline) -> String {
    let (level, headline) = plan.headline();
    let mut head = vec![format!("Plan: {}", plan.title), format!("{} {headline}", level.symbol())];
    head.extend(plan.blockers.iter().map(|blocker| format!("✗ {blocker}")));
    let mut cautions = Vec::new();
    let mut foot = Vec::new();
    for (severity, text) in &plan.warnings {
        match severity {
            Severity::Danger => head.push(format!("!! {text}")),
            Severity::Caution if plan.leads_with_changes => cautions.push(format!("! {text}")),
            Severity::Caution => head.push(format!("! {text}")),
            Severity::Note => foot.push(format!("Note: {text}")),
        }
    }
    foot.extend(plan.not_checked.clone());
    foot.extend(plan.commands.iter().map(|command| format!("$ {command}")));
    let table = table_lines(&plan.services, TABLE_WIDTH).into_iter();
    let table = table.map(|line| line.cells.concat().trim_end().to_owned()).collect();
    let [changes, details] =
        [&plan.changes, &plan.details].map(|lines| lines.iter().flat_map(change_lines).collect());
    let sections = [head, table, changes, cautions, details, foot]
        .into_iter()
        .filter(|lines| !lines.is_empty());
    let text = |lines: Vec<String>| lines.iter().map(|line| format!("{}\n", clean(line))).collect();
    sections.map(text).collect::<Vec<String>>().join("\n")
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
