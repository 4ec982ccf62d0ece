//! Identifies the process that runs a job, so that another skep can detect that it has died.

use std::{fs, os::unix::fs::MetadataExt, path::Path, process::Command, sync::LazyLock};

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

/// Identifies the boot and the PID namespace in which this process's ID is unique. If they are
/// unknown, the value is random, so every other process counts as remote.
static HOST: LazyLock<String> = LazyLock::new(|| {
    host_id(Path::new("/proc"), Command::new("/usr/sbin/sysctl"))
        .unwrap_or_else(|| format!("{:016x}", fastrand::u64(..)))
});

/// Returns an ID that is equal for two processes only if they can see each other's PIDs. It
/// consists of the boot ID and, on Linux, the PID namespace.
fn host_id(proc: &Path, mut sysctl: Command) -> Option<String> {
    if let Ok(boot) = fs::read_to_string(proc.join("sys/kernel/random/boot_id")) {
        return Some(format!("{boot:.8}.{}", fs::metadata(proc.join("self/ns/pid")).ok()?.ino()));
    }
    let output = sysctl.args(["-n", "kern.bootsessionuuid"]).output().ok()?;
    let boot = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !boot.is_empty()).then_some(boot)
}

/// Returns the owner label of this process, in the form `PID@HOST`.
pub(super) fn current() -> String {
    format!("{}@{}", std::process::id(), *HOST)
}

/// Returns a label in the form `PID@HOST/ID` for the helpers of one short job. Other jobs of this
/// process take them for another living process's, and so leave them alone.
pub(super) fn unique() -> String {
    format!("{}/{:08x}", current(), fastrand::u32(..))
}

impl Owner {
    pub fn of(label: &str) -> Self {
        let process = label.split_once('/').map_or(label, |(process, _)| process);
        let local = process.split_once('@').filter(|(_, other)| *other == HOST.as_str());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_without_proc_is_identified_by_its_boot_session() {
        let empty = tempfile::tempdir().unwrap();
        let with_sysctl = |script: &str| {
            let mut sysctl = Command::new("sh");
            sysctl.args(["-c", script]);
            host_id(empty.path(), sysctl)
        };
        assert_eq!(with_sysctl("echo 5A1B-77").as_deref(), Some("5A1B-77"));
        assert_eq!(with_sysctl("echo unknown oid; exit 1"), None);
        assert_eq!(with_sysctl("true"), None);
    }

    #[test]
    fn all_processes_on_this_host_have_the_same_host_id() {
        let host = host_id(Path::new("/proc"), Command::new("/usr/sbin/sysctl")).unwrap();
        assert_eq!(Owner::of(&format!("1@{host}")), Owner::Alive);
    }

    #[test]
    fn helper_of_another_job_in_this_process_is_not_free() {
        assert_eq!([Owner::of(&current()), Owner::of(&unique())], [Owner::Free, Owner::Alive]);
    }
}
