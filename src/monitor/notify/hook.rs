//! Runs the user's alert commands: the wall's `on_critical` hook and the monitor's command targets.

use std::{
    io,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use skep_base::text::truncate_middle;
use tokio::{io::AsyncWriteExt, process::Command};

/// How long the command may run before it is killed.
const HOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// Environment values are truncated to this many bytes because object names can be of any length.
const MAX_ENV_VALUE_BYTES: usize = 1 << 10;

/// The reason that a command did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    #[error("can't run the command: {0}")]
    Io(#[from] io::Error),
    #[error("the command failed ({0})")]
    Failed(ExitStatus),
    #[error("the command timed out and was killed")]
    TimedOut,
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
        .stderr(Stdio::null())
        // A separate process group lets us kill the command's children too, and shields the command
        // from terminal signals.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()?;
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
        return Err(HookError::TimedOut);
    };
    match status? {
        status if status.success() => Ok(()),
        status => Err(HookError::Failed(status)),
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
