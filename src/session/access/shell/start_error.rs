//! Turns the engine's exec start errors into readable messages.

use skep_action::plan::ShellPlan;
use skep_base::text::truncate_message;
use skep_engine::EngineError;

use super::ShellError;

/// The prefix of a start error that the engine writes to the output stream.
pub(super) const OCI_ERROR_PREFIX: &str = "OCI runtime exec failed";

/// Returns true if the error message says that the executable does not exist.
pub(super) fn is_missing_executable(message: &str) -> bool {
    message.contains("executable file not found") || message.contains("no such file or directory")
}

/// Extracts a short reason from a start error that the engine wrote to the output stream.
pub(super) fn describe_start_error(message: &str) -> String {
    let message = message.trim();
    // … exec: "bash": executable file not found in $PATH: unknown
    let reason = message.rsplit_once("container process: ").map_or(message, |(_, reason)| reason);
    let reason = reason.strip_suffix(": unknown").unwrap_or(reason);
    let program = reason.split('"').nth(1).filter(|_| is_missing_executable(reason));
    match program {
        Some(program) => format!("'{}' not found in the container", truncate_message(program)),
        None => truncate_message(reason).into_owned(),
    }
}

/// Converts an API error from creating or starting a command into a user-facing error.
pub(super) fn from_engine_error(error: &EngineError, shell: &ShellPlan) -> ShellError {
    let name = &shell.name;
    let host = &shell.host;
    let id = shell.short_container_id();
    match error {
        error if error.is_container_not_found() => ShellError::NotStarted(format!(
            "{name}: container {id} no longer exists on {host}; the task may have been replaced"
        )),
        EngineError::Api { status: 409, message, .. } if message.contains("is paused") => {
            ShellError::NotStarted(format!(
                "{name}: the container is paused; run 'docker unpause {id}' on {host} first"
            ))
        }
        EngineError::Api { status: 409, message, .. } if message.contains("is not running") => {
            ShellError::NotStarted(format!("{name}: container {id} is no longer running"))
        }
        EngineError::Api { message, .. } => {
            ShellError::NotStarted(format!("{name}: Docker error on {host}: {message}"))
        }
        error if error.is_connection_error() => ShellError::Unreachable(format!("{host}: {error}")),
        error => ShellError::NotStarted(format!("{name}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oci_start_error_is_reduced_to_its_reason() {
        let message = format!(
            "{OCI_ERROR_PREFIX}: exec failed: unable to start container process: exec: \"bash\": \
             executable file not found in $PATH: unknown\r\n"
        );
        assert!(is_missing_executable(&message));
        assert_eq!(describe_start_error(&message), "'bash' not found in the container");
        let message = format!(
            "{OCI_ERROR_PREFIX}: exec failed: container_linux.go:380: starting container process \
             caused: exec: \"sh\": executable file not found in $PATH: unknown"
        );
        assert_eq!(describe_start_error(&message), "'sh' not found in the container");
        let message = format!(
            "{OCI_ERROR_PREFIX}: exec failed: unable to start container process: exec: \"/etc\": \
             is a directory: permission denied: unknown"
        );
        assert_eq!(
            describe_start_error(&message),
            "exec: \"/etc\": is a directory: permission denied"
        );
    }
}
