//! Exit codes, and how to attach one to an error.
//!
//! Commands return [`anyhow::Result`]. An error exits with [`FAILED`] unless it was given another
//! code with [`WithExitCode::exit_code`].

use std::fmt;

use skep_cluster::LookupError;

/// The command failed.
pub const FAILED: u8 = 1;
/// The state couldn't be determined. Monitoring plugins use this code for UNKNOWN.
pub const UNKNOWN: u8 = 3;
/// The command would make changes, but the cluster is read-only.
pub const READ_ONLY: u8 = 4;
/// The command line or config file is invalid (`EX_USAGE` in sysexits.h).
pub const USAGE: u8 = 64;
/// The engine that should run the command is unreachable. Docker uses the same code.
pub const UNREACHABLE: u8 = 125;
/// The command couldn't be started in the container. Docker uses the same code.
pub const NOT_STARTED: u8 = 126;

/// An error with an exit code. It displays exactly like the error that it wraps.
#[derive(Debug)]
struct CodedError {
    code: u8,
    error: anyhow::Error,
}

impl fmt::Display for CodedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.error)
    }
}

impl std::error::Error for CodedError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.error.source()
    }
}

/// An error whose `lines` are printed below its one-line `heading`.
#[derive(Debug, thiserror::Error)]
#[error("{heading}")]
pub struct ErrorWithDetails {
    pub heading: String,
    pub lines: Vec<String>,
}

/// Returns the lines that belong below the message of `error`.
pub fn details_of(error: &anyhow::Error) -> &[String] {
    match error.downcast_ref::<CodedError>() {
        Some(coded) => details_of(&coded.error),
        None => error.downcast_ref::<ErrorWithDetails>().map_or(&[], |error| &error.lines),
    }
}

/// Attaches an exit code to the error of a result.
pub trait WithExitCode<T> {
    /// Makes skep exit with `code` if this is an error. Replaces any code that was set earlier.
    fn exit_code(self, code: u8) -> anyhow::Result<T>;

    /// Like [`Self::exit_code`], but keeps a code that was set earlier.
    fn default_exit_code(self, code: u8) -> anyhow::Result<T>;
}

impl<T, E: Into<anyhow::Error>> WithExitCode<T> for Result<T, E> {
    fn exit_code(self, code: u8) -> anyhow::Result<T> {
        self.map_err(|error| CodedError { code, error: error.into() }.into())
    }

    fn default_exit_code(self, code: u8) -> anyhow::Result<T> {
        match self.map_err(Into::into) {
            Err(error) if error.is::<CodedError>() => Err(error),
            result => result.exit_code(code),
        }
    }
}

/// Returns `error` with [`USAGE`] as its code, unless the name could not be checked.
pub fn lookup_error(error: LookupError) -> anyhow::Error {
    let code = if matches!(error, LookupError::Unreadable { .. }) { FAILED } else { USAGE };
    CodedError { code, error: error.into() }.into()
}

/// Returns the code that skep exits with because of `error`.
pub fn exit_code_of(error: &anyhow::Error) -> u8 {
    error.downcast_ref::<CodedError>().map_or(FAILED, |error| error.code)
}

#[cfg(test)]
mod tests {
    use anyhow::{Context, anyhow};

    use super::*;

    fn failure() -> anyhow::Result<()> {
        Err(anyhow!("cause"))
    }

    #[test]
    fn error_without_a_code_exits_with_failed() {
        assert_eq!(exit_code_of(&failure().unwrap_err()), FAILED);
    }

    #[test]
    fn exit_code_survives_context_and_is_not_part_of_the_message() {
        let error = failure().context("inner").exit_code(USAGE).context("outer").unwrap_err();
        assert_eq!(exit_code_of(&error), USAGE);
        assert_eq!(format!("{error:#}"), "outer: inner: cause");
    }

    #[test]
    fn last_exit_code_wins() {
        let error = failure().exit_code(USAGE).exit_code(UNKNOWN).unwrap_err();
        assert_eq!(exit_code_of(&error), UNKNOWN);
    }
}
