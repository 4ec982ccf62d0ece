//! Uses a ControlMaster that the user has opened, for example with a one-time code.
//!
//! skep never closes that master. The holder process only links to its socket, and cancels skep's
//! forward when skep exits.

use std::{io, path::Path, process::Stdio, time::Duration};

use tokio::{net::UnixStream, process::Command, time::timeout};

use super::{
    Route,
    master::{Master, forward_request, multiplexed_ssh},
};
use crate::connect::SshTarget;

/// How long the master has to run a command. After a change of network, it can hang for hours.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the engine has to respond before the master is checked by itself.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(1);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);
/// The exit code of ssh for its own errors.
const SSH_FAILED: i32 = 255;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unusable {
    /// No master is running, or it can't open a session.
    Unavailable,
    Hung,
}

/// Uses the master on the socket `control`, if it can reach `target`.
pub(super) async fn borrow(control: &Path, target: &SshTarget) -> Result<Master, Unusable> {
    if !control.exists() {
        return Err(Unusable::Unavailable);
    }
    let master = Master::borrow(target, control).await.ok_or(Unusable::Unavailable)?;

    // The engine's response is the fastest proof. Without it, the master may still run commands.
    if timeout(FORWARD_TIMEOUT, master.test_forward(true)).await == Ok(true) {
        let _ = master.route.set(Route::Forward);
        return Ok(master);
    }

    let mut ssh = multiplexed_ssh(control, target);
    ssh.arg("true").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    match timeout(CHECK_TIMEOUT, ssh.kill_on_drop(true).status()).await {
        Ok(Ok(status)) if status.code() != Some(SSH_FAILED) => Ok(master),
        Ok(_) => Err(Unusable::Unavailable),
        Err(_) => Err(Unusable::Hung),
    }
}

/// Waits until the master on the socket `control` exits.
/// Meanwhile, `ControlPersist` doesn't expire.
pub(super) async fn wait_for_exit(control: &Path) -> io::Result<()> {
    let mut master = UnixStream::connect(control).await?;
    tokio::io::copy(&mut master, &mut tokio::io::sink()).await.map(drop)
}

/// Cancels the forward of the `remote` socket that skep may have requested for `dir`.
pub(super) async fn cancel_forward(dir: &Path, remote: &str) {
    let mut request: Command = forward_request("cancel", dir, remote);
    let _ = timeout(CANCEL_TIMEOUT, request.kill_on_drop(true).status()).await;
}
