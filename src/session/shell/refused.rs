//! Turns the engine's exec start errors into readable messages.

use super::ShellFault;
use crate::{action::plan::ShellPlan, engine::EngineError, text::brief};

/// The prefix of a start error that the engine writes to the output stream.
pub(super) const OCI: &str = "OCI runtime exec failed";

/// Returns true if the error message says that the executable does not exist.
pub(super) fn is_missing(said: &str) -> bool {
    said.contains("executable file not found") || said.contains("no such file or directory")
}

/// Extracts a short reason from a start error that the engine wrote to the output stream.
pub(super) fn in_stream(said: &str) -> String {
    let said = said.trim();
    // … exec: "bash": executable file not found in $PATH: unknown
    let reason = said.rsplit_once("container process: ").map_or(said, |(_, reason)| reason);
    let reason = reason.strip_suffix(": unknown").unwrap_or(reason);
    let program = reason.split('"').nth(1).filter(|_| is_missing(reason));
    match program {
        Some(program) => format!("'{}' not found in the container", brief(program)),
        None => brief(reason).into_owned(),
    }
}

/// Converts an API error from creating or starting a command into a user-facing error.
pub(super) fn by_engine(error: &EngineError, shell: &ShellPlan) -> ShellFault {
    let (name, host, id) = (&shell.name, &shell.host, shell.short_container());
    match error {
        error if error.misses_container() => ShellFault::NotStarted(format!(
            "{name}: container {id} no longer exists on {host}; the task may have been replaced"
        )),
        EngineError::Refusal { status: 409, said, .. } if said.contains("is paused") => {
            ShellFault::NotStarted(format!(
                "{name}: the container is paused; run 'docker unpause {id}' on {host} first"
            ))
        }
        EngineError::Refusal { status: 409, said, .. } if said.contains("is not running") => {
            ShellFault::NotStarted(format!("{name}: container {id} is no longer running"))
        }
        EngineError::Refusal { said, .. } => {
            ShellFault::NotStarted(format!("{name}: Docker error on {host}: {said}"))
        }
        error if error.is_connection() => ShellFault::NotReached(format!("{host}: {error}")),
        error => ShellFault::NotStarted(format!("{name}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oci_start_error_is_reduced_to_its_reason() {
        let said = format!(
            "{OCI}: exec failed: unable to start container process: exec: \"bash\": executable file not found in $PATH: unknown\r\n"
        );
        assert!(is_missing(&said));
        assert_eq!(in_stream(&said), "'bash' not found in the container");
        let said = format!(
            "{OCI}: exec failed: container_linux.go:380: starting container process caused: exec: \"sh\": executable file not found in $PATH: unknown"
        );
        assert_eq!(in_stream(&said), "'sh' not found in the container");
        let said = format!(
            "{OCI}: exec failed: unable to start container process: exec: \"/etc\": is a directory: permission denied: unknown"
        );
        assert_eq!(in_stream(&said), "exec: \"/etc\": is a directory: permission denied");
    }
}
