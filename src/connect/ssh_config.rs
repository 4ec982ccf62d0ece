//! Reads settings from the user's SSH configuration.

use std::{process::Stdio, time::Duration};

use tokio::process::Command;

/// Evaluating the config can run `Match exec` commands and DNS lookups, which may hang.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns true if the user configured `StrictHostKeyChecking accept-new` for `destination`, given
/// as ssh arguments. Returns false if the config can't be read.
///
/// skep overrides every other value, because `no` would also connect after a host key has changed.
pub(super) async fn accepts_new_host_keys(destination: &[String]) -> bool {
    let mut ssh = Command::new("ssh");
    ssh.arg("-G").args(destination).stdin(Stdio::null()).kill_on_drop(true);
    let Ok(Ok(output)) = tokio::time::timeout(TIMEOUT, ssh.output()).await else { return false };
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .any(|line| line == "stricthostkeychecking accept-new")
}
