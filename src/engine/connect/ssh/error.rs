//! SSH failures, and their classification from ssh's output.

use std::{io, time::Instant};

use skep_base::text::shell_quote;

use crate::connect::SshTarget;

/// What an [`SshError`] means for the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SshErrorKind {
    /// sshd rejected the user or the keys.
    Denied,
    UnknownHostKey,
    ChangedHostKey,
    /// The server held the login until it timed out, as it does while it waits for an approval.
    Waiting,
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
        use SshErrorKind::{Denied, UnknownHostKey, Waiting};
        matches!(self.kind, Denied | UnknownHostKey | Waiting)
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

/// What an error can suggest to the user.
#[derive(Debug)]
pub(in crate::connect) struct LoginAdvice {
    /// A command with which the user can try the same login.
    pub command: String,
    /// False if the login is known not to use a key from the agent.
    pub may_lack_key: bool,
    /// True if the manager is the jump host.
    pub is_behind_manager: bool,
}

/// Returns true if a line of ssh's output asks the user to open a URL or to touch a security key.
pub(in crate::connect) fn is_request_to_user(line: &str) -> bool {
    line.contains("https://") || line.starts_with("Confirm user presence")
}

/// Returns the error for a login that the server has held until it timed out.
pub(in crate::connect) fn waiting_error(advice: &LoginAdvice) -> SshError {
    let message = format!(
        "the login timed out, and may be waiting for an approval. Try '{}'",
        advice.command
    );
    SshError::new(SshErrorKind::Waiting, message)
}

/// Turns ssh's stderr into a one-line error with a hint.
pub(in crate::connect) fn error_from_stderr(
    stderr_lines: &[String],
    target: &SshTarget,
    advice: &LoginAdvice,
) -> SshError {
    let login = &advice.command;
    let lines = || stderr_lines.iter().map(|line| line.trim()).filter(|line| !line.is_empty());
    let find = |needle: &str| lines().find(|line| line.contains(needle));
    let has = |needle: &str| find(needle).is_some();
    if has("REMOTE HOST IDENTIFICATION HAS CHANGED") {
        let fix = host_key_removal(stderr_lines);
        let message = format!(
            "the host key HAS CHANGED. Someone may be intercepting the connection. If you expected \
             this, {fix}, then run {login}"
        );
        return SshError::new(SshErrorKind::ChangedHostKey, message);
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
        // The parentheses list the methods that the server accepts.
        let accepts_keys = reason.contains("publickey") || !reason.contains("Permission denied (");
        let hint = if advice.may_lack_key && accepts_keys {
            format!("load the key with ssh-add, or try '{login}'")
        } else {
            format!("try '{login}'")
        };
        let message = format!("{}: {hint}", reason.trim_end_matches('.'));
        return SshError::new(SshErrorKind::Denied, message);
    }
    // A host that is down times out before it has sent its version.
    let is_timeout =
        |line: &str| line.starts_with("Connection to ") && line.ends_with(" timed out");
    let has_server_responded = !has("during banner exchange") || lines().any(is_request_to_user);
    if lines().any(is_timeout) && has_server_responded {
        return waiting_error(advice);
    }
    if let Some((_, cause)) =
        find("open failed: ").and_then(|line| line.split_once("open failed: "))
    {
        let host = &target.host;
        return ssh_error(if advice.is_behind_manager {
            format!("the jump host can't connect to {host}: {cause}")
        } else {
            // ssh names neither end, and the user's config can have several jump hosts.
            format!("a jump host can't connect to {host} or to the next jump host: {cause}")
        });
    }
    // The last line holds the error, and earlier lines only report progress. Behind a jump host,
    // every failure ends with the same lines, so the cause comes before those.
    let is_proxied = has("UNKNOWN port 65535");
    let is_generic = |line: &&str| {
        is_proxied
            && (line.contains("UNKNOWN port") || line.contains("kex_exchange_identification"))
    };
    match lines().rfind(|line| !is_generic(line)) {
        Some(line) if line.contains("kex_exchange_identification") => {
            SshError::new(SshErrorKind::Throttled, line)
        }
        Some(line) => ssh_error(line),
        None if is_proxied => ssh_error(format!(
            "the jump host or {} closed the connection. Try '{login}'",
            target.host
        )),
        None => ssh_error(format!("ssh exited without output. Try '{login}'")),
    }
}

/// Returns the step that removes a changed host key. Only ssh knows the entry: it looks a key up by
/// the real host name, the port and `HostKeyAlias`, and the key may be that of a jump host.
fn host_key_removal(stderr_lines: &[String]) -> String {
    let entry = stderr_lines.iter().find_map(|line| {
        let (_, rest) = line.split_once("ost key for ")?;
        Some(rest.split_once(" has changed")?.0)
    });
    // "Offending ED25519 key in /home/ops/.ssh/known_hosts:3"
    let location = stderr_lines.iter().find_map(|line| {
        let (_, location) = line.strip_prefix("Offending ")?.split_once(" key in ")?;
        location.rsplit_once(':')
    });
    match (entry, location) {
        (Some(entry), Some((file, _))) => {
            format!("run ssh-keygen -f {} -R {}", shell_quote(file), shell_quote(entry))
        }
        (Some(entry), None) => format!("run ssh-keygen -R {}", shell_quote(entry)),
        (None, Some((file, line))) => format!("delete line {line} of {file}"),
        (None, None) => "remove the old key from known_hosts".to_owned(),
    }
}

/// Explains why `docker system dial-stdio` printed `stdout` and `stderr` instead of a response.
pub(in crate::connect) fn engine_error(target: &SshTarget, stdout: &str, stderr: &str) -> SshError {
    if !stdout.is_empty() {
        let text = stdout.trim().lines().next().unwrap_or_default();
        return ssh_error(format!(
            "a login script on that host prints text ({text:?}), which corrupts Docker's \
             responses. Make it print only in interactive shells"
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
    let reason = if lines.is_empty() {
        "tried socket forwarding and 'docker system dial-stdio'".to_owned()
    } else {
        lines.join("; ")
    };
    ssh_error(format!("logged in, but the engine did not respond: {reason}. {hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::Endpoint;

    fn error(stderr: &str) -> SshError {
        let Ok(Endpoint::Ssh(target)) = "ssh://prod".parse() else { panic!() };
        let advice = LoginAdvice {
            command: "ssh prod".into(),
            may_lack_key: true,
            is_behind_manager: false,
        };
        error_from_stderr(&Vec::from_iter(stderr.lines().map(str::to_owned)), &target, &advice)
    }

    #[test]
    fn only_a_timeout_after_the_server_has_responded_needs_the_user() {
        let timeout = "Connection to 10.0.0.1 port 22 timed out";
        let early = format!("Connection timed out during banner exchange\n{timeout}");
        assert_eq!(error(timeout).kind, SshErrorKind::Waiting);
        assert_eq!(error(&format!("Visit https://a.invalid\n{early}")).kind, SshErrorKind::Waiting);
        assert_eq!(error(&early).kind, SshErrorKind::Other);
        let down = "ssh: connect to host prod port 22: Connection timed out";
        assert_eq!(error(down).kind, SshErrorKind::Other);
    }

    #[test]
    fn failure_of_a_jump_host_is_named_instead_of_the_closed_pipe() {
        let cause = "ssh: connect to host bastion port 22: No route to host";
        let closed = "kex_exchange_identification: Connection closed by remote host\n\
                      Connection closed by UNKNOWN port 65535";
        assert_eq!(error(&format!("{cause}\n{closed}")).to_string(), cause);
    }

    #[test]
    fn changed_host_key_without_an_entry_is_not_attributed_to_the_target() {
        let stderr = "@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\n\
                      Offending ED25519 key in /home/ops/known:3";
        let message = error(stderr).to_string();
        assert!(message.contains("line 3 of /home/ops/known"), "{message}");
    }

    #[test]
    fn changed_host_key_is_removed_under_the_name_that_ssh_looked_up() {
        let stderr = "@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nOffending ED25519 key \
            in /home/ops/known:3\nHost key for [10.0.0.1]:2222 has changed and you have requested \
            strict checking.";
        let message = error(stderr).to_string();
        assert!(
            message.contains("ssh-keygen -f /home/ops/known -R '[10.0.0.1]:2222'"),
            "{message}"
        );
    }
}
