//! Formats a stack plan as human-readable text.

use crate::{
    action::plan::{Severity, StackAction, StackChange, StackObject, StackPlan},
    text::clean,
};

/// The maximum number of unchanged objects of each kind to list by name.
const MAX_NAMES: usize = 12;
/// The maximum number of restart reasons to list. The full list of changes is printed above them.
const MAX_REASONS: usize = 3;

/// Formats `plan` with its blockers, warnings, changes and notes.
pub fn stack_plan_text(plan: &StackPlan) -> String {
    titled_plan_text(&format!("Stack {}", plan.stack), plan)
}

/// Like [`stack_plan_text`], but starts with `title` instead of the stack's name.
pub(in crate::commands) fn titled_plan_text(title: &str, plan: &StackPlan) -> String {
    let mut out = format!("{}: {}\n", clean(title), plan.summary());
    for blocker in &plan.blockers {
        out += &format!("✗ Deploy blocked: {}\n", clean(&blocker.to_string()));
    }
    if plan.changes_config_content() {
        out += "  Configs are immutable. Use --rotate to create a new version, or rename it.\n";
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
        out += &format!(
            "{} {} {}\n",
            change.action.symbol(),
            change.kind.as_str(),
            clean(&change.name)
        );
        for description in &change.descriptions {
            out += &format!("      {}\n", clean(description));
        }
        if !change.task_summary.is_empty() {
            out += &format!("    > {}\n", clean(&change.task_summary));
        }
        if !change.restart_reasons.is_empty() && change.restart_reasons != change.descriptions {
            out += &format!(
                "    > restart caused by: {}\n",
                clean(&join_reasons(&change.restart_reasons))
            );
        }
    }
    let unchanged: Vec<&StackChange> =
        plan.changes.iter().filter(|change| !changed(change)).collect();
    if !unchanged.is_empty() {
        out.push('\n');
    }
    for kind in StackObject::CREATE_ORDER {
        let names_of_kind: Vec<&str> =
            unchanged.iter().filter(|c| c.kind == kind).map(|c| &*c.name).collect();
        if let Some(more) = names_of_kind.len().checked_sub(1) {
            let mut names = names_of_kind[..names_of_kind.len().min(MAX_NAMES)].join(", ");
            if names_of_kind.len() > MAX_NAMES {
                names += &format!(" and {} more", names_of_kind.len() - MAX_NAMES);
            }
            let plural = if more == 0 { "" } else { "s" };
            let status = match kind {
                StackObject::Secret => "unchanged (content not compared)",
                _ => "unchanged",
            };
            out += &format!("= {}{plural} {status}: {}\n", kind.as_str(), clean(&names));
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

/// Joins the first `MAX_REASONS` reasons and counts the rest.
fn join_reasons(reasons: &[String]) -> String {
    let mut text = reasons[..reasons.len().min(MAX_REASONS)].join("; ");
    if reasons.len() > MAX_REASONS {
        text += &format!("; and {} more", reasons.len() - MAX_REASONS);
    }
    text
}
