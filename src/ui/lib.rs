//! The terminal UI: state and updates ([`App`]), rendering ([`draw`]), and the event loop that
//! connects them to a session and a TTY ([`run()`]).
//!
//! `update` and `draw` never perform I/O or read the clock. All text from the cluster passes
//! through [`skep_base::text::clean`] before it reaches the screen.
//!
//! Each folder imports only from those below it, and has all methods of its types. A layer that
//! needs a higher one returns a request: a `FollowUp` from a screen, a `PopupRequest` from a popup,
//! and an `Effect` from the app.
//!
//! | Folder | Subject |
//! |---|---|
//! | `terminal` | The event loop, the frame rate, the keyboard and the clipboard |
//! | `app` | Which cluster gets a message, and what is drawn where |
//! | `workspace` | What a key, a click or a palette command does |
//! | `chrome` | The header, the tabs, the footer, the demo's hints and the Actions panel |
//! | `operate` | The dialogs of a change, in order. It is the UI's front end to the life cycle. |
//! | `popup` | Each dialog's text and keys, including plans, forms and the palette |
//! | `screen` | Each view, the preview, the details of objects (`describe`) and the wall |
//! | `pane` | Borders, titles and scrolled text |
//! | `table` | The order of rows, the widths of columns, the cursor and the marks |
//! | `state` | What the UI knows about one cluster, including its running operations |
//! | `actions` | The actions and views, with their keys and their words in the palette |
//! | `names` | How names are shortened and ordered |
//! | `widget` | Small elements, such as the line editor, meters, charts and diffs |
//!
//! `App` holds one `Cluster` for each Swarm. Its screens and popups are stored beside it, so that
//! they can be borrowed separately. A `Workspace` borrows all three and handles one input. It
//! passes a key to the top popup, or else turns the key into an action for the current screen.
//!
//! A screen or a popup reads with `Cluster::call`, stores the `Reply`, and takes the result in its
//! `receive` method. An operation passes the reply to `Operator::wait`, together with its next step.
//! In both cases, closing the screen or the popup cancels the call.
//!
//! A screen names a color by its `Slot`, such as `Critical`, and the theme gives it a value.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod actions;
mod app;
mod chrome;
mod names;
mod operate;
mod pane;
mod popup;
mod screen;
mod state;
mod table;
mod terminal;
pub mod widget;
mod workspace;

pub use actions::{
    keymap::{GLOBAL, KeyOverride, Keymap, KeymapError},
    views::View,
};
pub use app::{
    App,
    customize::customize,
    draw::draw,
    message::{Failed, FileEvent, Msg},
    startup_options::{OpenCluster, StartupOptions},
};
pub use screen::wall::WallSettings;
pub use state::{
    cluster::Cluster,
    copying::CopyOutcome,
    effect::{Effect, PluginRun},
    external_edit::{EditRequest, EditResult, EditorError, EditorText},
    model::Model,
    other_clusters::AvailableCluster,
    settings::{Appearance, Customization},
    shells::ShellExit,
};
pub use terminal::{
    event_loop::{ExitReason, TerminalOptions, run},
    tty::{is_dark, is_terminal},
};
