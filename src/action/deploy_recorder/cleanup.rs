//! Cleans up the recording directories and Docker CLI processes that a killed skep left behind.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::Path,
    time::Duration,
};

use rustix::{
    fs::{FlockOperation, flock},
    process::{Pid, Signal, kill_process_group},
};
use skep_engine::connect::private_dirs;

/// File name of the recording socket.
pub(super) const SOCKET_NAME: &str = "docker.sock";
/// Name of the PID file, which is in the same directory as the socket.
const PID_FILE_NAME: &str = "docker.pid";
/// Age at which a directory with an empty PID file counts as stale. Until then, the CLI may still
/// be starting.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(60);

/// A file that holds the Docker CLI's process group ID. It stays locked while skep is recording.
pub(super) struct PidFile(File);

impl PidFile {
    /// Creates and locks the PID file in `dir`.
    pub fn create(dir: &Path) -> io::Result<Self> {
        let file = File::create_new(dir.join(PID_FILE_NAME))?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Self(file))
    }

    /// Writes the process group ID.
    pub fn write(&self, group: Option<Pid>) {
        let group = group.map_or_else(String::new, |pid| pid.as_raw_nonzero().to_string());
        if let Err(error) = (&self.0).write_all(group.as_bytes()) {
            tracing::warn!(%error, "cannot write the PID file of the recording");
        }
    }
}

/// Removes stale recording directories and kills their processes. The Docker CLI normally exits
/// when its socket closes, but not if it is blocked on something else.
pub fn clean_up_stale_recordings() {
    for dir in private_dirs() {
        let Ok(mut pid_file) = File::open(dir.join(PID_FILE_NAME)) else { continue };
        let mut group = String::new();
        let is_read = Read::by_ref(&mut pid_file).take(20).read_to_string(&mut group).is_ok();
        let age = pid_file
            .metadata()
            .and_then(|metadata| metadata.modified())
            .ok()
            .and_then(|at| at.elapsed().ok());
        let is_starting = group.is_empty() && age.is_none_or(|age| age < STARTUP_GRACE_PERIOD);
        if !is_read
            || is_starting
            || flock(&pid_file, FlockOperation::NonBlockingLockExclusive).is_err()
        {
            continue;
        }
        if let Some(group) = group.parse().ok().and_then(Pid::from_raw)
            && uses_socket_in(group, &dir)
        {
            let _ = kill_process_group(group, Signal::KILL);
        }
        if let Err(error) = fs::remove_dir_all(&dir) {
            tracing::warn!(%error, "cannot remove a stale recording directory");
        }
    }
}

/// Returns true if `process` was started with the socket in `dir`. This guards against PID reuse.
fn uses_socket_in(process: Pid, dir: &Path) -> bool {
    let environment = fs::read(format!("/proc/{}/environ", process.as_raw_nonzero()));
    let host = format!("DOCKER_HOST=unix://{}", dir.join(SOCKET_NAME).display());
    environment.is_ok_and(|bytes| bytes.split(|b| *b == 0).any(|entry| entry == host.as_bytes()))
}
