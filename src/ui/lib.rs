//! The terminal UI: state and updates ([`App`]), rendering ([`draw`]), and the event loop that
//! connects them to a session and a TTY ([`run()`]).
//!
//! `update` and `draw` never perform I/O or read the clock. All text from the cluster passes
//! through [`skep_base::text::clean`] before it reaches the screen.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod app;
mod chrome;
mod customize;
mod input;
mod names;
mod operate;
mod popup;
mod screen;
mod table;
mod terminal;
pub mod widget;

pub use app::{
    App, Appearance, AvailableCluster, Effect, Msg, OpenCluster, StartupOptions, cluster::Cluster,
    copying::CopyOutcome, draw::draw, message::PluginRun, message::ShellExit, model::Model,
    startup_options::Customization,
};
pub use customize::customize;
pub use input::{
    actions,
    keymap::{GLOBAL, KeyOverride, Keymap, KeymapError},
};
pub use screen::{kinds::View, wall::WallSettings};
pub use terminal::{
    event_loop::{ExitReason, TerminalOptions, run},
    external_editor::{EditRequest, EditResult, EditorError, EditorText},
    tty::{is_dark, is_terminal},
    user_files,
};
