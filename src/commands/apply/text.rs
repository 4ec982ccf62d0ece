//! Formats a plan as human-readable text.

use crate::{
    action::plan::{DiffLine, Mark, Plan, Severity},
    text::clean,
};

/// Formats `plan` with its skipped objects, warnings, changes, notes and `docker` commands.
pub(in crate::commands) fn plan_text(plan: &Plan) -> String {
    let mut out = format!("Plan: {}\n", clean(&plan.title));
    for skipped in &plan.skipped {
        out += &format!("= Skipped {}\n", clean(&skipped.to_string()));
    }
    let (notes, warnings): (Vec<_>, Vec<_>) =
        plan.warnings.iter().partition(|warning| warning.severity() == Severity::Note);
    for warning in warnings {
        out += &format!("! {}\n", clean(&warning.to_string()));
    }
    for step in &plan.steps {
        out += &format!("\n~ {}\n", clean(&step.title()));
        // The diff of a removal would be the object's whole spec.
        if !step.after.is_null() {
            out += &diff_text(&step.diff);
        }
        if !step.task_summary.is_empty() {
            out += &format!("    > {}\n", clean(&step.task_summary));
        }
        out += &format!("    $ {}\n", clean(&step.command));
    }
    if !notes.is_empty() {
        out.push('\n');
    }
    for note in notes {
        out += &format!("Note: {}\n", clean(&note.to_string()));
    }
    out
}

/// Formats a diff as indented lines.
pub(in crate::commands) fn diff_text(diff: &[DiffLine]) -> String {
    let line = |line: &DiffLine| {
        let sign = match line.mark {
            Mark::Same | Mark::Gap => ' ',
            Mark::Old => '-',
            Mark::New => '+',
        };
        format!("    {sign} {}\n", clean(&line.text))
    };
    diff.iter().map(line).collect()
}
