//! The side effects that an update asks the event loop to perform.

use std::path::PathBuf;

use skep_action::plan::{Approved, PluginPlan};
use skep_cluster::grant::ClusterNo;
use skep_session::{Command, LoginRequest, Token, access::ShellHandle, job::Job};
use tokio::sync::oneshot;

use crate::state::external_edit::EditRequest;

/// How the event loop runs a plugin.
#[derive(Debug)]
pub enum PluginRun {
    Foreground,
    Background,
    /// Captures the output for the page that has `token`. `closed` completes when that page closes.
    Pager {
        token: Token,
        closed: oneshot::Receiver<()>,
    },
}

/// A side effect for the event loop to perform.
#[derive(Debug)]
pub enum Effect {
    /// Sends a command to a cluster's session.
    Session(ClusterNo, Command),
    /// Starts the session of a cluster that was opened after startup.
    Open(ClusterNo),
    /// Probes the endpoint of a cluster that is not open.
    Probe(ClusterNo),
    /// Runs a plugin.
    Plugin(Box<Approved<PluginPlan>>, PluginRun),
    /// Hands the terminal over to a shell until the shell exits.
    HandOver(ClusterNo, Box<ShellHandle>),
    /// Hands the terminal over to the user's editor until the editor exits.
    Edit(ClusterNo, EditRequest),
    /// Hands the terminal over to a command or a copy until it ends.
    RunTask(ClusterNo, Box<Job>),
    /// Hands the terminal over to ssh until it has logged in.
    LogIn(LoginRequest),
    /// Copies text to the terminal's clipboard.
    Copy(String),
    /// Starts the next incident of the demo.
    NextIncident,
    /// Rings the terminal bell.
    Bell,
    /// Repaints the whole screen, for example after another program has written to it.
    Redraw,
    /// Runs a program without waiting for it to exit.
    Run {
        /// The program and its arguments.
        command: Vec<String>,
        /// Additional environment variables.
        env: Vec<(&'static str, String)>,
    },
    /// Writes text to a file.
    Write {
        path: PathBuf,
        text: String,
        /// If true, the file must not exist yet. Otherwise, the text is appended.
        create_new: bool,
        /// Message to show after a new file is written. If empty, nothing is shown.
        success_message: String,
    },
    /// Exits skep.
    Quit,
}
