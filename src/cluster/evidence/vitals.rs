//! What the kernel shows about a running task: its connections, and how close it is to its limits.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use skep_base::text::{format_bytes, format_cpus, pluralize};

use crate::{
    Task, TaskId, Timestamp,
    hosts::{Disk, Inodes},
};

/// How long a reading stays valid. The time is short, because load can drop at any moment.
pub const VITALS_VALIDITY: Duration = Duration::from_secs(90);

/// Higher than the usual threshold of 25%, which one request can exceed in a one-second sample.
const MIN_THROTTLED_PERCENT: u8 = 50;
const MIN_PROCESSES_PERCENT: u64 = 90;
const MIN_OPEN_FILES_PERCENT: u64 = 95;
/// The usage from which a limit on processes or files counts as reached.
const REACHED_PERCENT: u64 = 98;

/// The vitals of one task, or the reason that they could not be read.
#[derive(Clone, Debug)]
pub struct TaskVitals {
    pub task: TaskId,
    pub read_at: Timestamp,
    pub vitals: Result<Vitals, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Vitals {
    /// The node's storage driver and the ID of the image, which depends on that driver.
    pub image: Option<(Arc<str>, Arc<str>)>,
    /// The share of scheduler periods in which the task reached its CPU limit.
    pub throttled_percent: Option<u8>,
    pub processes: Option<LimitUsage>,
    /// The process that is closest to its limit.
    pub open_files: Option<LimitUsage>,
    /// The file systems of the writable mounts.
    pub mounts: Vec<MountSpace>,
    /// The host paths of the bind-mounted files that were written last, each with that time.
    pub files: Vec<(String, Timestamp)>,
    /// `None` if the node's `/proc` can't be read, or if the task uses the node's network.
    pub sockets: Option<SocketTable>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitUsage {
    pub used: u64,
    pub limit: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountSpace {
    /// The path inside the container.
    pub target: Arc<str>,
    pub disk: Option<Disk>,
    pub inodes: Option<Inodes>,
}

/// A summary of a task's TCP sockets. Each count is the lower of two readings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SocketTable {
    /// The connections that wait to be accepted.
    pub queued: u64,
    /// The incoming connections with data or a hangup that the task has not read.
    pub unattended: u64,
    /// The addresses that have connected to the task within the last minute.
    pub clients: Vec<IpAddr>,
    /// The clients that don't acknowledge the task's responses.
    pub silent_clients: Vec<IpAddr>,
    pub servers: Vec<Connections>,
}

/// A task's connections to one address. The kernel lists closed ones for another minute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connections {
    pub server: SocketAddr,
    pub open: u64,
    /// The number of connections whose SYN or data the server's kernel has not acknowledged.
    pub unacknowledged: u64,
    /// How long the task has been waiting for a reply on each connection.
    /// Reading this requires root.
    pub waits: Option<Vec<Duration>>,
}

/// A limit that a task has reached or is close to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReachedLimit {
    Space {
        target: Arc<str>,
        disk: Disk,
    },
    Inodes {
        target: Arc<str>,
    },
    /// The kernel has killed processes of a container that still runs. `limit` is 0 if
    /// there is none.
    Memory {
        kills: usize,
        limit: u64,
    },
    Processes(LimitUsage),
    OpenFiles(LimitUsage),
    Cpu {
        percent: u8,
        nano_cpus: u64,
    },
    /// This many connections wait to be accepted, so every worker is busy.
    Workers(u64),
}

impl LimitUsage {
    pub fn percent(self) -> u64 {
        self.used.saturating_mul(100).checked_div(self.limit).unwrap_or(0)
    }
}

impl Vitals {
    /// Returns the limits that `task` has reached, with possible causes before their effects.
    pub fn reached_limits(&self, task: &Task) -> Vec<ReachedLimit> {
        let mut limits = Vec::from_iter(self.mounts.iter().filter_map(MountSpace::reached_limit));
        let processes = self.processes.filter(|usage| usage.percent() >= MIN_PROCESSES_PERCENT);
        limits.extend(processes.map(ReachedLimit::Processes));
        let files = self.open_files.filter(|usage| usage.percent() >= MIN_OPEN_FILES_PERCENT);
        limits.extend(files.map(ReachedLimit::OpenFiles));
        let nano_cpus = task.spec.limits.nano_cpus;
        let throttled = self.throttled_percent.filter(|percent| *percent >= MIN_THROTTLED_PERCENT);
        limits.extend(throttled.map(|percent| ReachedLimit::Cpu { percent, nano_cpus }));
        let queued = self.sockets.as_ref().map(|table| table.queued).filter(|count| *count > 0);
        limits.extend(queued.map(ReachedLimit::Workers));
        limits
    }
}

impl MountSpace {
    fn reached_limit(&self) -> Option<ReachedLimit> {
        let target = self.target.clone();
        match (self.disk, self.inodes) {
            (Some(disk), _) if disk.is_full() => Some(ReachedLimit::Space { target, disk }),
            (_, Some(inodes)) if inodes.are_used_up() => Some(ReachedLimit::Inodes { target }),
            _ => None,
        }
    }
}

impl ReachedLimit {
    /// Returns true if some room is left. A pool of a fixed size can stay that close for good.
    pub fn is_only_near(&self) -> bool {
        matches!(self, Self::Processes(usage) | Self::OpenFiles(usage) if usage.percent() < REACHED_PERCENT)
    }

    /// Returns a phrase without numbers to put after the service's name, such as
    /// `is out of inodes`.
    pub fn condition(&self) -> &'static str {
        match self {
            Self::Space { .. } => "is out of disk space",
            Self::Inodes { .. } => "is out of inodes",
            Self::Memory { .. } => "runs out of memory",
            Self::Processes(_) if self.is_only_near() => "is close to its process limit",
            Self::OpenFiles(_) if self.is_only_near() => "is close to its limit of open files",
            Self::Processes(_) => "has reached its process limit",
            Self::OpenFiles(_) => "has reached its limit of open files",
            Self::Cpu { .. } => "is throttled by its CPU limit",
            Self::Workers(_) => "is stuck or overloaded",
        }
    }
}

/// Formats the measurement as a phrase to put after the service's name.
impl fmt::Display for ReachedLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Space { target, disk } => {
                let [free, total] = [disk.free, disk.total].map(format_bytes);
                write!(f, "has {free} of {total} free at {target}")
            }
            Self::Inodes { target } => write!(f, "has no inodes left for new files at {target}"),
            Self::Memory { kills, limit } => {
                write!(f, "had {} killed ", pluralize(*kills, "process", "processes"))?;
                match limit {
                    0 => f.write_str("for lack of memory on its node"),
                    _ => write!(f, "at its memory limit of {}", format_bytes(*limit)),
                }
            }
            Self::Processes(LimitUsage { used, limit }) => {
                write!(f, "runs {used} of at most {limit} processes and threads")
            }
            Self::OpenFiles(LimitUsage { used, limit }) => {
                write!(f, "has {used} of at most {limit} files open")
            }
            Self::Cpu { percent, nano_cpus } => {
                let limit = format_cpus(*nano_cpus);
                write!(f, "is throttled at {limit} CPU in {percent}% of the scheduler's periods")
            }
            Self::Workers(queued) => {
                let connections = pluralize(*queued, "connection", "connections");
                write!(f, "has {connections} waiting to be accepted")
            }
        }
    }
}
