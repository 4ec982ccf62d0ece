//! The messages that drive the app.

use std::path::PathBuf;

use crossterm::event::{KeyEvent, MouseEvent};
use ratatui::layout::Rect;
use skep_cluster::grant::ClusterNo;
use skep_session::{PluginReport, SessionEvent, Token, access::ShellWarning, job::JobOutcome};

use crate::state::{external_edit::EditResult, shells::ShellExit};

/// An event for the app to handle.
#[derive(Debug)]
pub enum Msg {
    Key(KeyEvent),
    Paste(String),
    /// A mouse event and the screen area at the time of the event.
    Mouse(MouseEvent, Rect),
    Session(SessionEvent),
    /// A plugin has ended. The token identifies the page that waits for its output.
    Plugin(Box<PluginReport>, Option<Token>),
    /// A shell in the given cluster has exited.
    ShellExit(ClusterNo, ShellExit),
    /// A job of the given cluster has returned the terminal.
    JobExit(ClusterNo, JobOutcome),
    /// A shell event other than its exit.
    ShellEvent(ShellWarning),
    /// The external editor that a popup of the given cluster opened has exited.
    Edited(ClusterNo, EditResult),
    /// The status of a file write that the user requested.
    File(FileEvent),
    /// Text has been sent to the clipboard.
    Copied(crate::state::copying::CopyOutcome),
    /// ssh has returned the terminal, whether or not it has logged in.
    LoginFinished,
    /// skep is running again after it was suspended.
    Resumed,
    /// The periodic timer fired.
    Tick,
}

/// A write failure. Nothing more is appended to the file after one.
#[derive(Debug)]
pub struct Failed {
    pub path: PathBuf,
    pub reason: String,
}

/// A status update for a file that the user requested.
#[derive(Debug)]
pub enum FileEvent {
    /// A new file was written. Holds the message to show, which may be empty.
    Written(String),
    /// The file could not be written.
    Failed(Failed),
    /// The write is still pending because the disk is not responding.
    Overdue(PathBuf),
}
