//! Runs commands in task containers. A command starts on the task's node, is attached to the local
//! terminal, and is terminated when that terminal goes away.

mod cleanup;
mod exec_output;
mod host;
mod open_shells;
mod run;
mod start;
mod start_error;

use bytes::Bytes;
use tokio::sync::{mpsc, watch};

pub use self::open_shells::{OpenShells, ShellWarning, ShellWarningKind};
pub use self::start::ShellStarter;

use skep_action::audit::ShellRecord;
use skep_cluster::AuditResult;
use skep_engine::{Output, TerminalSize};

/// The local terminal or pipes that a command is attached to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShellIo {
    /// The terminal size, or `None` if there is no TTY.
    pub size: Option<TerminalSize>,
    /// Whether to attach stdin.
    pub stdin: bool,
}

/// A handle to a running command. Dropping it terminates the command.
#[derive(Debug)]
pub struct ShellHandle {
    pub input: mpsc::Sender<ShellInput>,
    pub output: mpsc::Receiver<ShellOutput>,
    /// Resizes the command's terminal.
    pub size: watch::Sender<Option<TerminalSize>>,
    /// The name of the task that the command runs in.
    pub name: String,
}

/// A message to a running command.
#[derive(Debug, PartialEq, Eq)]
pub enum ShellInput {
    /// Data for stdin.
    Bytes(Vec<u8>),
    /// Closes stdin.
    Eof,
    /// Terminates the command.
    Terminate,
}

/// A message from a running command.
#[derive(Debug)]
pub enum ShellOutput {
    /// Data from stdout or stderr.
    Data(Output, Bytes),
    /// The command has ended. Any cleanup of leftover processes happens after this message.
    Ended(ShellOutcome),
}

/// How a command ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShellOutcome {
    /// The command exited, with its exit code if known.
    Exited(Option<i64>),
    /// The command failed to start, for the given reason.
    NotStarted(String),
    /// The connection was lost, for the given reason.
    Lost(String),
    /// The user or caller terminated the command.
    Terminated,
}

impl ShellOutcome {
    /// Returns how the audit log records this end.
    fn to_record(&self) -> ShellRecord {
        let (result, exit, detail) = match self {
            Self::Exited(exit) => (AuditResult::Exited, *exit, String::new()),
            Self::NotStarted(reason) => (AuditResult::Rejected, None, reason.clone()),
            Self::Lost(reason) => (AuditResult::Disconnected, None, reason.clone()),
            Self::Terminated => (AuditResult::Detached, None, String::new()),
        };
        ShellRecord { result, exit, detail }
    }
}

/// An error from starting a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShellError {
    /// The node is unreachable, or the response to the start request was lost.
    Unreachable(String),
    /// The command was rejected or failed to start.
    NotStarted(String),
    /// The container has no shell. Holds the images on the node that a debug container could use,
    /// in the order in which they are tried.
    NoShell(Vec<String>),
}

impl std::fmt::Display for ShellError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unreachable(reason) | Self::NotStarted(reason) => f.write_str(reason),
            Self::NoShell(_) => f.write_str("there is no shell in the container"),
        }
    }
}
