//! Command errors and exit codes.

/// The command line or config file is invalid (`EX_USAGE` in sysexits.h).
pub(super) const USAGE: u8 = 64;
/// The command failed.
pub(super) const FAILED: u8 = 1;
/// The state couldn't be determined. Monitoring plugins use this code for UNKNOWN.
pub(super) const UNKNOWN: u8 = 3;

/// The command would make changes, but the cluster is read-only.
pub(super) const READ_ONLY: u8 = 4;
/// The engine that should run the command is unreachable. Docker uses the same code.
pub(super) const UNREACHABLE: u8 = 125;
/// The command couldn't be started in the container. Docker uses the same code.
pub(super) const NOT_STARTED: u8 = 126;

/// An error to show to the user, with the exit code. It has one line, or one line per cluster.
pub(super) struct CommandError {
    pub lines: Vec<String>,
    pub code: u8,
}

/// Returns a function that turns a message into an error with the given exit code.
pub(super) fn error_with_code(code: u8) -> impl Fn(String) -> CommandError {
    move |message| CommandError { lines: vec![message], code }
}
