//! Formats a stack plan as human-readable text.

use crate::{
    action::plan::{Severity, StackAction, StackChange, StackObject, StackPlan},
    text::clean,
};

/// The maximum number of unchanged objects of each kind to list by name.
const MOST_NAMES: usize = 12;
/// The maximum number of restart reasons to list. The full list of changes is printed above them.
const MOST_REASONS: usize = 3;

/// Formats `plan` with its blockers, warnings, changes and notes.
pub fn stack_plan_text(plan: &StackPlan) -> String {
    let mut out = format!("Stack {}: {}\n", clean(&plan.stack), plan.summary());
    for blocker in &plan.impossible {
        out += &format!("✗ Deploy blocked: {}\n", clean(&blocker.to_string()));
    }
    if plan.changes_contents() {
        out +=
            "  Use --rotate to create a new version named NAME-HASH, or rename it in the file.\n";
    }
    let (notes, warnings): (Vec<_>, Vec<_>) =
        plan.notices().into_iter().partition(|(severity, _)| *severity == Severity::Note);
    for (_, warning) in warnings {
        out += &format!("! {}\n", clean(&warning));
    }
    let changed = |change: &&StackChange| change.action != StackAction::Unchanged;
    if plan.has_changes() {
        out.push('\n');
    }
    for change in plan.changes.iter().filter(changed) {
        out +=
            &format!("{} {} {}\n", change.action.sign(), change.kind.word(), clean(&change.name));
        for word in &change.words {
            out += &format!("      {}\n", clean(word));
        }
        if !change.touches.is_empty() {
            out += &format!("    > {}\n", clean(&change.touches));
        }
        if !change.because.is_empty() && change.because != change.words {
            out += &format!("    > because of: {}\n", clean(&reasons(&change.because)));
        }
    }
    let unchanged: Vec<&StackChange> =
        plan.changes.iter().filter(|change| !changed(change)).collect();
    if !unchanged.is_empty() {
        out.push('\n');
    }
    for kind in StackObject::ALL {
        let of_kind: Vec<&str> =
            unchanged.iter().filter(|c| c.kind == kind).map(|c| &*c.name).collect();
        if let Some(more) = of_kind.len().checked_sub(1) {
            let mut names = of_kind[..of_kind.len().min(MOST_NAMES)].join(", ");
            if of_kind.len() > MOST_NAMES {
                names += &format!(" and {} more", of_kind.len() - MOST_NAMES);
            }
            let plural = if more == 0 { "" } else { "s" };
            let words = match kind {
                StackObject::Secret => "unchanged (content not compared)",
                _ => "unchanged",
            };
            out += &format!("= {}{plural} {words}: {}\n", kind.word(), clean(&names));
        }
    }
    if !notes.is_empty() {
        out.push('\n');
    }
    for (_, note) in notes {
        out += &format!("Note: {}\n", clean(&note));
    }
    out
}

/// Joins the first `MOST_REASONS` reasons and counts the rest.
fn reasons(all: &[String]) -> String {
    let mut said = all[..all.len().min(MOST_REASONS)].join("; ");
    if all.len() > MOST_REASONS {
        said += &format!("; and {} more", all.len() - MOST_REASONS);
    }
    said
}
