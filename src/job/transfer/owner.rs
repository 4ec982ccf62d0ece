//! Identifies the process that runs a transfer, so that another can tell whether it has died.

use std::{fs, os::unix::fs::MetadataExt, sync::LazyLock};

use rustix::{
    io::Errno,
    process::{Pid, test_kill_process},
};

/// The process that created a helper container or stopped a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// This process, or one on this host that has exited.
    Free,
    /// Another process on this host.
    Alive,
    /// A process on another host, which may or may not be running.
    Remote,
}

/// Identifies the space in which this process's ID is unique. Only Linux provides that, so every
/// other process counts as remote on other systems.
static HOST: LazyLock<String> = LazyLock::new(|| {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id");
    match (boot, fs::metadata("/proc/self/ns/pid")) {
        (Ok(boot), Ok(namespace)) => format!("{boot:.8}.{}", namespace.ino()),
        _ => format!("{:016x}", fastrand::u64(..)),
    }
});

/// Returns the label value for this process.
pub(super) fn current() -> String {
    format!("{}@{}", std::process::id(), *HOST)
}

impl Owner {
    pub fn of(label: &str) -> Self {
        let local = label.split_once('@').filter(|(_, other)| *other == HOST.as_str());
        let Some(pid) = local.and_then(|(pid, _)| pid.parse::<i32>().ok()).filter(|pid| *pid > 0)
        else {
            return Self::Remote;
        };
        match Pid::from_raw(pid).map(test_kill_process) {
            _ if label == current() => Self::Free,
            Some(Err(Errno::SRCH)) | None => Self::Free,
            Some(_) => Self::Alive,
        }
    }
}
