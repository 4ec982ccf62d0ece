//! Runs the user's alert commands: the wall's `on_critical` hook and the monitor's command targets.

use std::{
    fmt, io,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use skep_base::text::{clean, truncate_middle};
use skep_cluster::logs::mask_credentials;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{ChildStderr, Command},
    sync::watch,
};

/// How long the command may run before it is killed.
const HOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// Environment values are truncated to this many bytes because object names can be of any length.
const MAX_ENV_VALUE_BYTES: usize = 1 << 10;

/// Only the end of the standard error is reported, because the cause usually comes last.
const MAX_STDERR_BYTES: usize = 1 << 10;

/// How long to wait for the rest of the standard error. A child of the command may keep it open.
const STDERR_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason that a command did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    #[error("can't run the command: {0}")]
    Io(#[from] io::Error),
    #[error("the command failed ({0}){1}")]
    Failed(ExitStatus, StderrTail),
    #[error("the command timed out and was killed{0}")]
    TimedOut(StderrTail),
}

/// The end of a command's standard error. It is displayed as a sanitized suffix for a message.
#[derive(Clone, Debug, Default)]
pub struct StderrTail {
    bytes: Vec<u8>,
    is_truncated: bool,
}

impl StderrTail {
    /// Reads `pipe` in the background until it is closed, so that no writer blocks or gets SIGPIPE.
    fn follow(pipe: Option<ChildStderr>) -> watch::Receiver<Self> {
        let (sender, receiver) = watch::channel(Self::default());
        let Some(mut pipe) = pipe else { return receiver };
        tokio::spawn(async move {
            let mut chunk = vec![0; 8 << 10];
            while let Ok(len @ 1..) = pipe.read(&mut chunk).await {
                sender.send_modify(|tail| tail.push(&chunk[..len]));
            }
        });
        receiver
    }

    fn push(&mut self, chunk: &[u8]) {
        self.bytes.extend_from_slice(chunk);
        let excess = self.bytes.len().saturating_sub(MAX_STDERR_BYTES);
        self.bytes.drain(..excess);
        self.is_truncated |= excess > 0;
    }

    /// Waits briefly for the pipe to close, and returns what has been read.
    async fn finish(mut receiver: watch::Receiver<Self>) -> Self {
        let closed = async { while receiver.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(STDERR_DRAIN_TIMEOUT, closed).await;
        receiver.borrow().clone()
    }
}

impl fmt::Display for StderrTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = String::from_utf8_lossy(&self.bytes);
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        if text.is_empty() {
            return Ok(());
        }
        let ellipsis = if self.is_truncated { "…" } else { "" };
        write!(f, ": {ellipsis}{}", clean(&mask_credentials(text.trim_end_matches('.'))))
    }
}

/// Runs `command` in the background. Failures are only logged.
pub fn spawn(command: Vec<String>, env: Vec<(&'static str, String)>) {
    tokio::spawn(async move {
        if let Err(error) = run(&command, &env, &[]).await {
            tracing::warn!(program = ?command.first(), %error, "on_critical failed");
        }
    });
}

/// Runs `command` without a shell, with `input` on its standard input, and waits for it to exit.
///
/// # Errors
/// Fails unless the command exits with code 0 in time.
pub async fn run(
    command: &[String],
    env: &[(&'static str, String)],
    input: &[u8],
) -> Result<(), HookError> {
    let Some((program, args)) = command.split_first() else { return Ok(()) };
    let mut process = Command::new(program);
    // On Linux, exec fails if an environment value exceeds 128 KiB.
    for (name, value) in env {
        process.env(name, &*truncate_middle(value, MAX_ENV_VALUE_BYTES));
    }
    let mut child = process
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        // A separate process group lets us kill the command's children too, and shields the command
        // from terminal signals.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()?;
    let stderr = StderrTail::follow(child.stderr.take());
    let exit = async {
        if let Some(mut stdin) = child.stdin.take() {
            // The command does not have to read its input.
            let _ = stdin.write_all(input).await;
        }
        child.wait().await
    };
    let Ok(status) = tokio::time::timeout(HOOK_TIMEOUT, exit).await else {
        let group = child.id().and_then(|id| i32::try_from(id).ok());
        if let Some(group) = group.and_then(rustix::process::Pid::from_raw) {
            let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
        }
        let _ = child.wait().await;
        return Err(HookError::TimedOut(StderrTail::finish(stderr).await));
    };
    match status? {
        status if status.success() => Ok(()),
        status => Err(HookError::Failed(status, StderrTail::finish(stderr).await)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn oversized_environment_value_is_truncated() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("called");
        let script = r#"printf '%s' "$SKEP_OBJECT" > "$0.new" && mv "$0.new" "$0""#;
        let command = ["sh", "-c", script, file.to_str().unwrap()].map(str::to_owned);
        spawn(command.to_vec(), vec![("SKEP_OBJECT", format!("shop_{}_web", "x".repeat(3 << 20)))]);
        let started_at = std::time::Instant::now();
        while !file.exists() {
            assert!(started_at.elapsed() < Duration::from_secs(60), "the hook did not run");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let output = std::fs::read_to_string(&file).unwrap();
        assert!(output.len() < 2 * MAX_ENV_VALUE_BYTES, "{}", output.len());
        assert!(output.starts_with("shop_xx") && output.ends_with("xx_web"), "{output}");
    }
}
