//! A plan for people.

use crate::{
    action::plan::{StackAction, StackChange, StackObject, StackPlan},
    text::clean,
};

/// Names of unchanged objects that are told.
const MOST_NAMES: usize = 12;
/// Reasons for restarts that are told: all changes stand above them.
const MOST_REASONS: usize = 3;

/// The whole plan.
pub fn stack_plan_text(plan: &StackPlan) -> String {
    let mut out = format!("Stack {}: {}\n", clean(&plan.stack), plan.summary());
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
        for warning in &change.warnings {
            out += &format!("    ! {}\n", clean(&warning.to_string()));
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
                StackObject::Secret => "unchanged, as far as can be read",
                _ => "unchanged",
            };
            out += &format!("= {}{plural} {words}: {}\n", kind.word(), clean(&names));
        }
    }
    for change in unchanged {
        for warning in &change.warnings {
            out += &format!(
                "! {} {}: {}\n",
                change.kind.word(),
                clean(&change.name),
                clean(&warning.to_string())
            );
        }
    }
    for why in &plan.impossible {
        out += &format!("✗ Deploy blocked: {}\n", clean(&why.to_string()));
    }
    if plan.changes_contents() {
        out += "  --rotate makes it anew as NAME-HASH; or give it another name in the file\n";
    }
    if !plan.warnings.is_empty() || !plan.images.is_empty() {
        out.push('\n');
    }
    for said in &plan.images {
        out += &format!("{}\n", clean(said));
    }
    for warning in &plan.warnings {
        out += &format!("! {}\n", clean(&warning.to_string()));
    }
    out
}

/// The first reasons, and the number of the others.
fn reasons(all: &[String]) -> String {
    let mut said = all[..all.len().min(MOST_REASONS)].join("; ");
    if all.len() > MOST_REASONS {
        said += &format!("; and {} more", all.len() - MOST_REASONS);
    }
    said
}
