//! Formats the preview of any plan as human-readable text.

use crate::{
    action::{
        plan::{Preview, PreviewLine, Severity},
        spec::{DiffLine, Mark},
    },
    text::clean,
};

/// Formats a plan: its summary, blockers and warnings, then its changes, notes and commands.
pub fn plan_text(plan: &Preview) -> String {
    let mut head = vec![format!("Plan: {}", plan.title), plan.summary.clone()];
    head.extend(plan.blockers.iter().map(|blocker| format!("✗ {blocker}")));
    let mut foot = Vec::new();
    for (severity, text) in &plan.warnings {
        match severity {
            Severity::Danger => head.push(format!("!! {text}")),
            Severity::Caution => head.push(format!("! {text}")),
            Severity::Note => foot.push(format!("Note: {text}")),
        }
    }
    foot.extend(plan.not_checked.clone());
    foot.extend(plan.commands.iter().map(|command| format!("$ {command}")));
    let changes = plan.changes.iter().flat_map(change_lines).collect();
    let sections = [head, changes, foot].into_iter().filter(|lines| !lines.is_empty());
    let text = |lines: Vec<String>| lines.iter().map(|line| format!("{}\n", clean(line))).collect();
    sections.map(text).collect::<Vec<String>>().join("\n")
}

fn change_lines(line: &PreviewLine) -> Vec<String> {
    let effect = |text: &String| format!("    > {text}");
    vec![match line {
        PreviewLine::Heading(text) => text.clone(),
        PreviewLine::Item(text) => format!("  {text}"),
        PreviewLine::Field(label, value) => format!("  {label:<11}{value}"),
        PreviewLine::Effect(text) => effect(text),
        PreviewLine::Removed(text) => format!("  - {text}"),
        PreviewLine::Kept(text) => format!("    {text}"),
        PreviewLine::Skipped(text) => format!("= Skipped {text}"),
        PreviewLine::Unchanged(names) => {
            format!("= {} unchanged: {}", names.len(), names.join(", "))
        }
        PreviewLine::Diff(diff) => return diff.iter().map(diff_line).collect(),
        PreviewLine::Object(object) => {
            let (sign, kind) = (object.action.symbol(), object.kind.as_str());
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
