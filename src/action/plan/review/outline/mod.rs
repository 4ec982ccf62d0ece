//! What the user reviews before a write. Every kind of plan produces a [`PlanOutline`], and the
//! popup and the command line show nothing else.

mod action;
pub(in crate::plan) mod new_service;
mod table;
mod verdict;

use skep_cluster::grant::Grant;

pub(in crate::plan) use self::table::{named_differences, object_names, sort_rows};
pub use self::{
    action::StackAction,
    table::{ServiceRow, TableLine, table_lines},
    verdict::{Level, Verdict},
};
use super::ConfirmMode;
use crate::{
    plan::risk::{Loss, Risk, Severity},
    spec::{DiffLine, StackObject},
};

/// A plan as the user sees it. Its text may come from the cluster and is not sanitized.
#[derive(Clone, Debug, PartialEq)]
pub struct PlanOutline {
    /// A short description, such as `scale web 3 → 5`.
    pub title: String,
    /// The effect on users and data. [`Self::headline`] also takes the warnings into account.
    pub verdict: Verdict,
    /// The reasons why the plan can't be applied.
    pub blockers: Vec<String>,
    /// The warnings and notes, most severe first.
    pub warnings: Vec<(Severity, String)>,
    /// The dangers that are side effects, which `--yes` doesn't confirm.
    pub losses: Vec<Loss>,
    /// True if only dangers come before the changes. The warnings of a whole stack would bury them.
    pub leads_with_changes: bool,
    /// Names the checks that could not run.
    pub not_checked: Option<String>,
    /// The rows of the table, worst first.
    pub services: Vec<ServiceRow>,
    /// The changes that are always shown.
    pub changes: Vec<OutlineLine>,
    /// The update policies, the nodes and the full diffs, which the UI shows on request.
    pub details: Vec<OutlineLine>,
    /// The operation that a warning recommends to run first.
    pub suggestion: Option<Suggestion>,
    /// The equivalent `docker` commands.
    pub commands: Vec<String>,
    /// The required confirmation, or `None` if nothing can be applied.
    pub confirm: Option<ConfirmMode>,
    /// The text to type on a production cluster, unless `confirm` already accounts for that.
    pub confirm_name: Option<String>,
    /// What confirming does, such as `apply`.
    pub verb: &'static str,
}

/// An operation that removes the cause of a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Suggestion {
    /// Moves the service with this name together with its data.
    Move(String),
    CopyImage(String),
}

impl Suggestion {
    /// Returns the suggestion of the most severe risk that has one.
    pub(in crate::plan) fn find<'r>(risks: impl IntoIterator<Item = &'r Risk>) -> Option<Self> {
        let suggest = |risk: &Risk| match risk {
            Risk::ImageUnavailable { image, .. } => Some(Self::CopyImage(image.clone())),
            Risk::MovableWithData { service } => Some(Self::Move(service.clone())),
            Risk::VolumeMayMove { service, pin: None, other_copies, .. }
                if other_copies.is_empty() =>
            {
                Some(Self::Move(service.clone()))
            }
            _ => None,
        };
        let found = risks.into_iter().filter_map(|risk| Some((risk.severity(), suggest(risk)?)));
        found.min_by_key(|(severity, _)| std::cmp::Reverse(*severity)).map(|(_, found)| found)
    }
}

/// One entry in a plan's list of changes.
#[derive(Clone, Debug, PartialEq)]
pub enum OutlineLine {
    Heading(String),
    Item(String),
    /// A label and its value.
    Field(&'static str, String),
    /// The effect on the tasks of the object above.
    Effect(String),
    Diff(Vec<DiffLine>),
    /// An image, a volume or a part of a service that is removed.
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

impl PlanOutline {
    /// Creates an outline that has nothing to apply.
    pub fn new(title: &str, summary: &str) -> Self {
        Self {
            title: title.to_owned(),
            verdict: Verdict::neutral(summary),
            blockers: Vec::new(),
            warnings: Vec::new(),
            losses: Vec::new(),
            leads_with_changes: false,
            not_checked: None,
            services: Vec::new(),
            changes: Vec::new(),
            details: Vec::new(),
            suggestion: None,
            commands: Vec::new(),
            confirm: None,
            confirm_name: None,
            verb: "apply",
        }
    }

    /// Returns the statement that the plan starts with. It is safe only if the plan has no warning,
    /// all checks have run, and `y` confirms it.
    pub fn headline(&self) -> (Level, String) {
        let Verdict { level, text, .. } = &self.verdict;
        match self.warnings.first().map(|(severity, _)| severity) {
            _ if !self.blockers.is_empty() => (Level::Neutral, "Nothing will be applied.".into()),
            Some(Severity::Danger) if *level < Level::Disruptive => {
                (Level::Dangerous, format!("{text} See the danger below."))
            }
            Some(Severity::Danger) => (Level::Dangerous, text.clone()),
            Some(Severity::Caution) => (Level::Neutral.max(*level), text.clone()),
            _ if self.not_checked.is_some()
                || matches!(self.confirm, Some(ConfirmMode::Type(_))) =>
            {
                (Level::Neutral.max(*level), text.clone())
            }
            _ => (*level, text.clone()),
        }
    }

    /// Returns the statement that `--fail-on` judges the plan by.
    pub fn worst_warning(&self) -> (Severity, &str) {
        let worst = self.warnings.first().filter(|(level, _)| *level >= self.verdict.severity);
        worst.map_or((self.verdict.severity, &self.verdict.text), |(level, text)| (*level, text))
    }

    /// Returns the confirmation that the plan requires under `grant`, or `None` if nothing
    /// can be applied.
    pub fn confirm_mode<K>(&self, grant: Option<&Grant<K>>) -> Option<ConfirmMode> {
        let mode = self.confirm.as_ref()?;
        Some(match grant.zip(self.confirm_name.as_deref()) {
            Some((grant, name)) => mode.for_grant(grant, name),
            None => mode.clone(),
        })
    }
}
