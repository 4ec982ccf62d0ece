//! Terminal I/O: the event loop, terminal modes, input decoding, and output. Also runs the hooks
//! and writes the files that the UI requests.

mod abort;
pub(in crate::ui) mod ascii;
mod clipboard;
pub(in crate::ui) mod event_loop;
pub(in crate::ui) mod external_editor;
mod foreground;
pub(crate) mod handover;
pub(in crate::ui) mod keyboard;
pub(in crate::ui) mod performance;
mod plugin;
pub(in crate::ui) mod ssh_backlog;
mod task_handover;
pub(in crate::ui) mod tty;
pub mod user_files;
pub(in crate::ui) mod writer;
