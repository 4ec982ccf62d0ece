//! Runs the user's `on_critical` command when a new critical finding appears.

use std::{process::Stdio, time::Duration};

use tokio::process::Command;

use crate::text::truncate_middle;

/// How long the command may run before it is killed.
const HOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// Environment values are truncated to this many bytes because object names can be of any length.
const MAX_ENV_VALUE_BYTES: usize = 1 << 10;

/// Runs `command` in the background, without a shell. Failures are only logged.
pub(in crate::ui) fn run(command: &[String], env: Vec<(&'static str, String)>) {
    let Some((program, args)) = command.split_first() else { return };
    let child =
        Command::new(program)
            .args(args)
            // On Linux, exec fails if an environment value exceeds 128 KiB.
            .envs(env.iter().map(|(name, value)| {
                (name, truncate_middle(value, MAX_ENV_VALUE_BYTES).into_owned())
            }))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A separate process group lets us kill the command's children too, and shields the command
            // from terminal signals.
            .process_group(0)
            .kill_on_drop(true)
            .spawn();
    let program = program.clone();
    let mut child = match child {
        Ok(child) => child,
        Err(error) => return tracing::error!(%program, %error, "failed to start on_critical"),
    };
    tokio::spawn(async move {
        match tokio::time::timeout(HOOK_TIMEOUT, child.wait()).await {
            Ok(Ok(status)) if status.success() => {}
            Ok(Ok(status)) => tracing::warn!(%program, %status, "on_critical failed"),
            Ok(Err(error)) => tracing::warn!(%program, %error, "failed to wait for on_critical"),
            Err(_) => {
                tracing::warn!(%program, "on_critical timed out and was killed");
                let group = child.id().and_then(|id| i32::try_from(id).ok());
                if let Some(group) = group.and_then(rustix::process::Pid::from_raw) {
                    let kill = rustix::process::Signal::KILL;
                    let _ = rustix::process::kill_process_group(group, kill);
                }
                let _ = child.wait().await;
            }
        }
    });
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
        run(&command, vec![("SKEP_OBJECT", format!("shop_{}_web", "x".repeat(3 << 20)))]);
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
