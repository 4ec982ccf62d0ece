//! What the user reviews before a write. Every kind of plan produces a [`Preview`], and the popup
//! and the command line show nothing else.

use super::{ConfirmMode, Plan, Severity, StackAction};
use crate::{
    action::spec::{DiffLine, StackObject},
    cluster::Store,
    grant::Grant,
    text::name_list,
};

/// A plan as the user sees it. Its text may come from the cluster and is not sanitized.
#[derive(Clone, Debug, PartialEq)]
pub struct Preview {
    /// A short description, such as `scale web 3 → 5`.
    pub title: String,
    /// The plan's effect in one line.
    pub summary: String,
    /// The reasons why the plan can't be applied.
    pub blockers: Vec<String>,
    /// The warnings and notes, most severe first.
    pub warnings: Vec<(Severity, String)>,
    /// Names the checks that could not run.
    pub not_checked: Option<String>,
    pub changes: Vec<PreviewLine>,
    /// The equivalent `docker` commands.
    pub commands: Vec<String>,
    /// The required confirmation, or `None` if nothing can be applied.
    pub confirm: Option<ConfirmMode>,
    /// The text to type on a production cluster, unless `confirm` already accounts for that.
    pub confirm_name: Option<String>,
    /// What confirming does, such as `apply`.
    pub verb: &'static str,
}

/// One entry in a plan's list of changes.
#[derive(Clone, Debug, PartialEq)]
pub enum PreviewLine {
    Heading(String),
    Item(String),
    /// A label and its value.
    Field(&'static str, String),
    /// The effect on the tasks of the object above.
    Effect(String),
    Diff(Vec<DiffLine>),
    /// An image or a volume that is removed.
    Removed(String),
    /// An object that the plan leaves alone.
    Kept(String),
    /// A selected object that the change does not apply to, with the reason.
    Skipped(String),
    /// An object of a stack.
    Object(ObjectChange),
    /// The names of a stack's objects that don't change.
    Unchanged(Vec<String>),
}

/// The change to one object of a stack.
#[derive(Clone, Debug, PartialEq)]
pub struct ObjectChange {
    pub action: StackAction,
    pub kind: StackObject,
    pub name: String,
    /// The differences, such as `image api:1.8 → 1.9`.
    pub descriptions: Vec<String>,
    /// The effects on a service's tasks.
    pub effects: Vec<String>,
    pub diff: Vec<DiffLine>,
    /// True if the descriptions can't stand in for the diff, as for the content of a config.
    pub is_diff_essential: bool,
}

impl Preview {
    /// Creates a preview that has nothing to apply.
    pub fn new(title: &str, summary: &str) -> Self {
        Self {
            title: title.to_owned(),
            summary: summary.to_owned(),
            blockers: Vec::new(),
            warnings: Vec::new(),
            not_checked: None,
            changes: Vec::new(),
            commands: Vec::new(),
            confirm: None,
            confirm_name: None,
            verb: "apply",
        }
    }

    /// Returns the confirmation that the plan requires under `grant`, or `None` if nothing can be
    /// applied.
    pub fn confirm_mode<K>(&self, grant: Option<&Grant<K>>) -> Option<ConfirmMode> {
        let mode = self.confirm.as_ref()?;
        Some(match grant.zip(self.confirm_name.as_deref()) {
            Some((grant, name)) => mode.for_grant(grant, name),
            None => mode.clone(),
        })
    }
}

impl Plan {
    pub fn preview(&self, store: &Store) -> Preview {
        let summary = match self.steps.as_slice() {
            [] => "Nothing can be applied.".to_owned(),
            [step] => step.task_summary.clone(),
            steps => {
                let names = name_list(steps.iter().map(|step| &*step.name));
                format!("{}: {names}", self.confirm_name())
            }
        };
        let mut preview = Preview {
            warnings: self.warnings.iter().map(|w| (w.severity(), w.to_string())).collect(),
            not_checked: self.query.describe_gaps(store),
            commands: self.steps.iter().map(|step| step.command.clone()).collect(),
            confirm: (!self.is_empty()).then(|| self.confirm.clone()),
            confirm_name: Some(self.confirm_name()),
            ..Preview::new(&self.title, &summary)
        };
        for skipped in &self.skipped {
            match self.is_empty() {
                true => preview.blockers.push(skipped.to_string()),
                false => preview.changes.push(PreviewLine::Skipped(skipped.to_string())),
            }
        }
        for step in &self.steps {
            if self.steps.len() > 1 {
                preview.changes.push(PreviewLine::Heading(step.title()));
                preview.changes.push(PreviewLine::Effect(step.task_summary.clone()));
            }
            // The diff of a removal would be the object's whole spec.
            if !step.after.is_null() {
                preview.changes.push(PreviewLine::Diff(step.diff.clone()));
            }
        }
        preview
    }
}
