//! Translates keys, mouse events and palette commands into actions.

pub mod actions;
pub(crate) mod aliases;
pub(crate) mod availability;
pub(crate) mod chord;
pub(crate) mod commands;
pub(crate) mod deploy_args;
pub(crate) mod dispatch;
pub(crate) mod keymap;
pub(crate) mod line_editor;
pub(crate) mod mouse;
pub(crate) mod plugin;
mod presets;
pub(crate) mod search;
pub(crate) mod selection;
pub(crate) mod synonyms;
