//! The entry type of the action table.

use crate::actions::{
    ActionKind, KeyContext, Requirement,
    table::{SCREENS, SCREENS_AND_PAGES, VIEWS},
    views::View,
};

/// An entry in the action table.
pub struct Action {
    pub kind: ActionKind,
    /// The name used in the palette and the config file.
    pub id: &'static str,
    /// The description shown in the help.
    pub description: &'static str,
    /// The contexts in which the action can be bound to keys.
    pub contexts: &'static [KeyContext],
    /// What must be selected for the action to be available.
    pub requires: Requirement,
    /// Whether the action can modify the cluster.
    pub writes: bool,
    /// The default keys.
    pub keys: &'static [&'static str],
    /// Per-context overrides of the default keys.
    pub keys_in: &'static [(KeyContext, &'static [&'static str])],
    /// The contexts in which the keys cannot be rebound.
    pub fixed: &'static [KeyContext],
    /// The label in the footer, if the action appears there.
    pub footer: Option<&'static str>,
}

impl Action {
    /// Returns the action's default keys in `context`.
    pub fn keys_in(&self, context: KeyContext) -> &'static [&'static str] {
        let overrides = self.keys_in.iter().find(|(c, _)| *c == context).map(|(_, keys)| *keys);
        overrides.unwrap_or(self.keys)
    }

    /// Returns the description for the help of `context`, which leaves out what other views do.
    pub fn description_in(&self, context: KeyContext) -> &'static str {
        use KeyContext::{Events, Log, Problems};
        match (self.kind, context) {
            (ActionKind::Remove, _) => "remove the selected object",
            (ActionKind::OpenMoreLogs, Problems) => "view logs of all affected services",
            (ActionKind::OpenMoreLogs, _) => "view logs of the whole stack",
            (ActionKind::Filter, KeyContext::Page) => "search the page",
            (ActionKind::Copy, Problems) => "copy the error",
            (ActionKind::Mark, Log) => "select a range of lines",
            (ActionKind::Mark, _) => "mark for bulk actions",
            (ActionKind::Enter, Log) => "expand the line",
            (ActionKind::Enter, _) => "drill down",
            (ActionKind::OnlyTask, Events) => "toggle filter by this object",
            (ActionKind::OnlyTask, _) => "toggle filter by this task",
            (ActionKind::OnlyStream, Events) => "toggle filter by this kind",
            (ActionKind::OnlyStream, _) => "cycle stdout, stderr, both",
            (ActionKind::OnlySeverity, Events) => "cycle changes, failures, all",
            (ActionKind::OnlySeverity, _) => "cycle warnings and errors, errors, all",
            _ => self.description,
        }
    }

    /// Returns the shortest text that names the action.
    pub fn label(&self) -> &'static str {
        self.footer.unwrap_or(self.id)
    }

    /// Returns true if the action can be run by name from the palette.
    pub fn is_in_palette(&self) -> bool {
        self.contexts.iter().any(|c| VIEWS.contains(c))
    }
}

/// The values of the fields that an entry leaves out. Every entry sets its own `kind`, `id`,
/// `description` and `contexts`.
pub(super) const DEFAULTS: Action = Action {
    kind: ActionKind::Redraw,
    id: "",
    description: "",
    contexts: &[],
    requires: Requirement::Nothing,
    writes: false,
    keys: &[],
    keys_in: &[],
    fixed: &[],
    footer: None,
};

/// Returns the action that opens `view`.
pub(super) fn open_view(view: View) -> Action {
    let kind = view.kind();
    // The problem strip stays visible above pages, so its key must work there too.
    let contexts = if view == View::Problems { SCREENS_AND_PAGES } else { SCREENS };
    Action {
        kind: ActionKind::GoTo(view),
        id: kind.id,
        keys: kind.keys,
        description: match view {
            View::Usage => "Usage: sort the list by memory",
            View::Map => "Map: the last tab of Nodes",
            View::Errors => "Errors: the second tab of Problems",
            _ => kind.name,
        },
        contexts,
        ..DEFAULTS
    }
}
