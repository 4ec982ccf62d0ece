//! The built-in keymaps, each defined by how it differs from the default keys.

use crate::actions::{
    ActionKind, KeyContext, SortKey,
    table::{LIST_VIEWS, VIEWS},
    views::View,
};

/// A built-in keymap.
pub(crate) struct Preset {
    /// The value of `preset` in the config file.
    pub name: &'static str,
    /// The actions whose keys are replaced, and the contexts in which that happens.
    pub bindings: &'static [(ActionKind, &'static [KeyContext], &'static [&'static str])],
    /// A key of the scale action that opens a shell instead if a task or container is selected.
    pub task_shell_key: Option<&'static str>,
}

const EVERYWHERE: &[KeyContext] = &KeyContext::ALL;

pub(crate) const PRESETS: &[Preset] = &[
    Preset { name: "default", bindings: &[], task_shell_key: None },
    Preset {
        name: "k9s",
        bindings: &[
            (ActionKind::Remove, EVERYWHERE, &["Ctrl-d", "Delete"]),
            (ActionKind::Scale, EVERYWHERE, &["s", "Ctrl-s"]),
            (ActionKind::Force, EVERYWHERE, &["r", "f"]),
            (ActionKind::PreviousLog, EVERYWHERE, &["p"]),
            (ActionKind::GoTo(View::All), EVERYWHERE, &["Ctrl-a", "0"]),
            (ActionKind::LastView, EVERYWHERE, &["-"]),
            (ActionKind::SortBy(SortKey::Name), EVERYWHERE, &["N"]),
            (ActionKind::SortBy(SortKey::Restarts), EVERYWHERE, &["T"]),
            // k9s uses Shift with these letters too, but those keys have other meanings here.
            (ActionKind::SortBy(SortKey::Status), EVERYWHERE, &["Alt-s"]),
            (ActionKind::SortBy(SortKey::Age), EVERYWHERE, &["Alt-a"]),
            (ActionKind::SortBy(SortKey::Cpu), EVERYWHERE, &["Alt-c"]),
            (ActionKind::SortBy(SortKey::Memory), EVERYWHERE, &["Alt-m"]),
            // These actions lose their default keys to the ones above.
            (ActionKind::HalfDown, LIST_VIEWS, &["Ctrl-f"]),
            (ActionKind::Form, LIST_VIEWS, &["Ctrl-e"]),
            (ActionKind::Rollback, EVERYWHERE, &["Ctrl-o"]),
            (ActionKind::BrowseVolume, &[KeyContext::Table], &["Alt-o"]),
            (ActionKind::Pause, VIEWS, &["Ctrl-p"]),
            (ActionKind::Demote, EVERYWHERE, &["_"]),
        ],
        task_shell_key: Some("s"),
    },
];
