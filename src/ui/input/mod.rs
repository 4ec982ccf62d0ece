//! Translates keys, mouse events and palette commands into actions.

pub mod actions;
pub(in crate::ui) mod aliases;
pub(in crate::ui) mod availability;
pub(in crate::ui) mod chord;
pub(in crate::ui) mod commands;
pub(in crate::ui) mod deploy_args;
pub(in crate::ui) mod dispatch;
pub(in crate::ui) mod keymap;
pub(in crate::ui) mod line_editor;
pub(in crate::ui) mod mouse;
pub(in crate::ui) mod plugin;
mod presets;
pub(in crate::ui) mod search;
pub(in crate::ui) mod selection;
pub(in crate::ui) mod synonyms;
