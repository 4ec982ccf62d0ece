//! SSH failures, and their classification from ssh's output.

use std::{io, time::Instant};

use crate::connect::SshTarget;

/// What an [`SshError`] means for the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SshErrorKind {
    /// sshd rejected the user or the keys.
    Denied,
    UnknownHostKey,
    /// sshd dropped the connection because of too many concurrent logins.
    Throttled,
    /// The user pressed Ctrl-c at a prompt.
    Canceled,
    /// The connection works, but sshd allows no further session.
    SessionLimit,
    Other,
}

/// An SSH failure with a one-line message.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct SshError {
    pub(in crate::connect) message: String,
    pub kind: SshErrorKind,
    /// When the failure happened. The same error is returned until another attempt is due.
    pub at: Instant,
}

impl SshError {
    pub(in crate::connect) fn new(kind: SshErrorKind, message: impl Into<String>) -> Self {
        Self { message: message.into(), kind, at: Instant::now() }
    }

    /// Returns true if an interactive login might succeed.
    pub fn needs_prompt(&self) -> bool {
        matches!(self.kind, SshErrorKind::Denied | SshErrorKind::UnknownHostKey)
    }
}

impl From<SshError> for io::Error {
    fn from(error: SshError) -> Self {
        Self::other(error)
    }
}

pub(in crate::connect) fn ssh_error(message: impl Into<String>) -> SshError {
    SshError::new(SshErrorKind::Other, message)
}

/// Turns ssh's stderr into a one-line error with a hint.
pub(in crate::connect) fn error_from_stderr(
    stderr_lines: &[String],
    target: &SshTarget,
    login: &str,
) -> SshError {
    let has = |needle: &str| stderr_lines.iter().any(|w| w.contains(needle));
    let find = |needle: &str| {
        stderr_lines.iter().find(|w| w.contains(needle)).map(|w| w.trim().to_owned())
    };
    if has("REMOTE HOST IDENTIFICATION HAS CHANGED") {
        let fix =
            find("ssh-keygen -f").unwrap_or_else(|| format!("ssh-keygen -R '{}'", target.host));
        return ssh_error(format!(
            "the host key HAS CHANGED. Someone may be intercepting the connection. If you expected this, run {fix}, then {login}"
        ));
    }
    if has("Host key verification failed") || has("host key is known for") {
        // "No ED25519 host key is known for n2 and you have requested strict checking."
        let detail = find("host key is known for");
        let detail = detail.and_then(|w| Some(format!(" ({})", w.split(" and you have ").next()?)));
        let detail = detail.unwrap_or_default();
        let hint = format!("Run '{login}' once and verify the fingerprint");
        let message = format!("unknown host key{detail}. {hint}");
        return SshError::new(SshErrorKind::UnknownHostKey, message);
    }
    if let Some(reason) = find("Permission denied (").or_else(|| find("authentication failures")) {
        let hint = format!("load the key with ssh-add, or try '{login}'");
        let message = format!("{}: {hint}", reason.trim_end_matches('.'));
        return SshError::new(SshErrorKind::Denied, message);
    }
    // The last line holds the error. Earlier lines only report progress.
    match stderr_lines.iter().rev().map(|w| w.trim()).find(|w| !w.is_empty()) {
        Some(line) if line.contains("kex_exchange_identification") => {
            SshError::new(SshErrorKind::Throttled, line)
        }
        Some(line) => ssh_error(line),
        None => ssh_error(format!("ssh exited without output. Try '{login}'")),
    }
}

/// Explains why `docker system dial-stdio` printed `stdout` and `stderr` instead of a response.
pub(in crate::connect) fn engine_error(target: &SshTarget, stdout: &str, stderr: &str) -> SshError {
    if !stdout.is_empty() {
        let text = stdout.trim().lines().next().unwrap_or_default();
        return ssh_error(format!(
            "a login script on that host prints text ({text:?}), which corrupts Docker's responses. Make it print only in interactive shells"
        ));
    }
    let user = target.user.as_deref().unwrap_or("this user");
    let hint = if target.sudo && stderr.contains("sudo") {
        format!("Allow {user} to run docker with sudo, without a password or a terminal")
    } else if !target.sudo && stderr.contains("permission denied") {
        format!(
            "Add {user} to the docker group, or set sudo = true under [nodes] in the config file"
        )
    } else {
        format!("Check the socket path and that {user} can access Docker on that host")
    };
    let lines = Vec::from_iter(stderr.lines().map(str::trim).filter(|line| !line.is_empty()));
    let reason = match lines.is_empty() {
        true => "tried socket forwarding and 'docker system dial-stdio'".to_owned(),
        false => lines.join("; "),
    };
    ssh_error(format!("logged in, but the engine did not respond: {reason}. {hint}"))
}
