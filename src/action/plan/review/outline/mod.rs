//! What the user reviews before a write. Every kind of plan produces a [`PlanOutline`], and the
//! popup and the command line show nothing else.

mod action;
pub(in crate::plan) mod new_service;
mod row;
mod scope;
mod table;
mod verdict;

use skep_base::text::{pluralize, shorten_names};
use skep_cluster::{Store, grant::Grant};

pub(in crate::plan) use self::row::{named_differences, object_names, sort_rows};
pub use self::{
    action::StackAction,
    row::{ChangeKind, Reverted, RowChange, ServiceRow},
    scope::StackScope,
    table::{MAX_LINES_PER_ROW, RowName, Table, TableLine, Tone},
    verdict::{Headline, Level, Verdict},
};
use super::ConfirmMode;
use crate::{
    plan::risk::{Loss, Severity, Suggestion, Warning},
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
    /// The warnings and notes, most severe first. Each starts with a sentence that has its
    /// consequence.
    pub warnings: Vec<(Severity, String)>,
    /// The dangers that are side effects, which `--yes` doesn't confirm.
    pub losses: Vec<Loss>,
    /// The further losses if skep doesn't wait for the services, as with `--detach`.
    pub losses_if_detached: Vec<Loss>,
    /// The stack whose prefix is omitted, except in the details.
    pub scope: Option<StackScope>,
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

impl Suggestion {
    /// Returns the suggestion of the most severe warning that has one.
    pub(in crate::plan) fn find<'r>(
        warnings: impl IntoIterator<Item = &'r Warning>,
    ) -> Option<Self> {
        let found = warnings.into_iter().filter(|warning| warning.suggestion.is_some());
        found.min_by_key(|warning| std::cmp::Reverse(warning.severity))?.suggestion.clone()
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
            losses_if_detached: Vec::new(),
            scope: None,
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

    /// Gives the plan a table of `rows`, and the verdict that goes with it.
    pub(in crate::plan) fn set_table(
        &mut self,
        rows: Vec<ServiceRow>,
        warnings: &[&Warning],
        store: &Store,
    ) {
        if rows.is_empty() {
            return;
        }

        let services = pluralize(rows.len(), "service", "services");
        let counts = match rows.iter().map(|row| row.tasks).sum::<u64>() {
            0 => format!("Changes {services}."),
            tasks => format!("Affects {} of {services}.", pluralize(tasks, "task", "tasks")),
        };
        self.scope = StackScope::of_rows(&rows, store);
        self.verdict = Verdict::of_table(counts, &rows, warnings, self.scope.as_ref(), store);
        self.services = rows;
    }

    /// Returns the statement that the plan starts with. It is safe only if the plan has no warning,
    /// all checks have run, and `y` confirms it.
    pub fn headline(&self) -> Headline {
        if !self.blockers.is_empty() {
            return Verdict::neutral("Nothing will be applied.").headline();
        }

        let mut headline = self.verdict.headline();
        let worst = self.warnings.first().map(|(severity, _)| *severity);
        if worst == Some(Severity::Danger) {
            if headline.level < Level::Disruptive {
                headline.rest += " See the danger below.";
            }
            headline.level = Level::Dangerous;
        } else if worst == Some(Severity::Caution)
            || self.not_checked.is_some()
            || matches!(self.confirm, Some(ConfirmMode::Type(_)))
        {
            headline.level = headline.level.max(Level::Neutral);
        }
        headline
    }

    /// Returns what is shown above the prompt: the dangers, what the verdict's line has no room
    /// for, and the other warnings.
    pub fn alerts(&self) -> Vec<(Severity, &str)> {
        let mut alerts = Vec::from_iter(self.with_severity(Severity::Danger));
        alerts.extend(self.aside(Severity::Caution));
        alerts.extend(self.with_severity(Severity::Caution));
        alerts
    }

    /// Returns the remarks that need no attention.
    pub fn notes(&self) -> Vec<&str> {
        let notes =
            self.aside(Severity::Note).into_iter().chain(self.with_severity(Severity::Note));
        notes.map(|(_, text)| text).collect()
    }

    fn with_severity(&self, severity: Severity) -> impl Iterator<Item = (Severity, &str)> {
        let selected = self.warnings.iter().filter(move |(own, _)| *own == severity);
        selected.map(|(severity, text)| (*severity, text.as_str()))
    }

    fn aside(&self, severity: Severity) -> Option<(Severity, &str)> {
        let (own, text) = self.verdict.aside()?;
        (own == severity && self.blockers.is_empty()).then_some((own, text))
    }

    /// Returns `name` without the prefix of the plan's stack.
    pub fn short_name<'n>(&self, name: &'n str) -> &'n str {
        self.scope.as_ref().and_then(|scope| scope.short(name)).unwrap_or(name)
    }

    /// Returns the stack that the table names above its rows, if any.
    pub fn table_heading(&self) -> Option<&str> {
        self.scope.as_ref()?.heading()
    }

    /// Returns the outline to show, whose sentences omit the prefix of its stack. `other` has the
    /// short forms of other names. The details and the commands keep their full names.
    #[must_use]
    pub fn with_short_names(&self, other: &dyn Fn(&str) -> Option<String>) -> Self {
        let short_form = |name: &str| {
            let own = self.scope.as_ref().and_then(|scope| scope.short(name));
            own.map(str::to_owned).or_else(|| other(name))
        };
        let shorten = |text: &mut String| *text = shorten_names(text, short_form);

        let mut outline = self.clone();
        outline.verdict.texts_mut().for_each(shorten);
        outline.warnings.iter_mut().for_each(|(_, text)| shorten(text));
        outline.not_checked.iter_mut().for_each(shorten);
        for line in &mut outline.changes {
            match line {
                OutlineLine::Object(object) => {
                    object.name = self.short_name(&object.name).to_owned()
                }
                // Without a table, the items are settings, whose values must stay as they are.
                OutlineLine::Item(text) if !self.services.is_empty() => shorten(text),
                _ => {}
            }
        }
        outline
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
