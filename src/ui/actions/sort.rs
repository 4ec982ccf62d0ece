//! Actions that sort a table by one column. Only a preset or the user gives them keys.

use crate::actions::{Action, ActionKind, KeyContext, Requirement, row::DEFAULTS};

/// What to sort by. Tables have different titles for the same kind of column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SortKey {
    Name,
    Status,
    Age,
    Restarts,
    Cpu,
    Memory,
}

impl SortKey {
    /// Returns the titles of the columns that hold this value, best match first. The health column
    /// has no title.
    pub(crate) fn titles(self) -> &'static [&'static str] {
        match self {
            Self::Name => &["NAME", "TASK", "SERVICE", "STACK", "IMAGE"],
            Self::Status => &["STATUS", "STATE", ""],
            Self::Age => &["AGE", "CHANGED"],
            Self::Restarts => &["HISTORY"],
            Self::Cpu => &["CPU"],
            Self::Memory => &["MEM"],
        }
    }
}

/// Returns the sort actions in the order that the help lists them.
pub(super) fn actions() -> [Action; 6] {
    [
        (SortKey::Name, "sort-name", "sort by name"),
        (SortKey::Status, "sort-status", "sort by status"),
        (SortKey::Age, "sort-age", "sort by age"),
        (SortKey::Restarts, "sort-restarts", "sort by the number of earlier tasks"),
        (SortKey::Cpu, "sort-cpu", "sort by CPU usage"),
        (SortKey::Memory, "sort-memory", "sort by memory usage"),
    ]
    .map(|(key, id, description)| Action {
        kind: ActionKind::SortBy(key),
        id,
        description,
        contexts: &[KeyContext::Table],
        requires: Requirement::Rows,
        ..DEFAULTS
    })
}
