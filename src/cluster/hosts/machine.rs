//! Host and engine details, as reported by the node itself.

use std::{sync::Arc, time::Duration};

/// Details of a node's host and engine. Unknown values are `None`, never 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Machine {
    /// Engine version.
    pub engine: Option<Arc<str>>,
    /// Kernel release.
    pub kernel: Option<Arc<str>>,
    /// Operating system name, such as `Debian GNU/Linux 12 (bookworm)`.
    pub os: Option<Arc<str>>,
    /// CPU architecture, such as `x86_64` or `aarch64`.
    pub arch: Option<Arc<str>>,
    /// Storage driver.
    pub storage: Option<Arc<str>>,
    /// The cgroup version, either `1` or `2`.
    pub cgroup: Option<Arc<str>>,
    /// True for a Windows host, where the metrics below can't be read.
    pub is_windows: bool,
    /// Number of CPUs.
    pub cpus: Option<u64>,
    /// Total memory in bytes.
    pub memory: Option<u64>,
    /// Memory available to new processes, in bytes.
    pub available_memory: Option<u64>,
    /// The CPU time since the host booted. Two readings give the share that is in use.
    pub cpu_time: Option<CpuTime>,
    /// Load averages over the last 1, 5 and 15 minutes.
    pub load: Option<[f64; 3]>,
    /// Time since the host booted.
    pub uptime: Option<Duration>,
    /// The percentage of the last 10 seconds in which some process was stalled on each resource.
    pub pressure: Pressures,
    /// Size and free space of the file system that holds Docker's root directory.
    pub disk: Option<Disk>,
    /// The inodes of that file system.
    pub inodes: Option<Inodes>,
    /// The file system that holds containerd's root directory, if the node uses the containerd
    /// image store and that file system is not [`Self::disk`].
    pub containerd_disk: Option<Disk>,
    /// The reason why the missing details could not be read.
    pub read_error: Option<Arc<str>>,
}

/// Linux pressure stall information (PSI), in percent. Older kernels do not provide it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Pressures {
    pub cpu: Option<f64>,
    pub memory: Option<f64>,
    pub io: Option<f64>,
}

/// The time that all of a host's CPUs have spent, in clock ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CpuTime {
    pub busy: u64,
    pub total: u64,
}

impl CpuTime {
    /// Returns the share of the time since `earlier` in which the CPUs were busy, from 0 to 1.
    /// Returns `None` if no time has passed, or if the host has restarted.
    pub fn share_since(self, earlier: Self) -> Option<f64> {
        let total = self.total.checked_sub(earlier.total).filter(|total| *total > 0)?;
        let busy = self.busy.checked_sub(earlier.busy)?;
        Some(busy.min(total) as f64 / total as f64)
    }
}

/// The size and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// Total size in bytes.
    pub total: u64,
    /// Available space in bytes.
    pub free: u64,
    /// The bytes that hold no data but are not available, such as ext4's reserve for root.
    pub reserved: u64,
}

/// The number of files that a file system can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inodes {
    pub total: u64,
    pub free: u64,
}

impl Disk {
    /// Returns the size without the reserve. `df` computes the used share from it.
    pub fn usable(self) -> u64 {
        self.total.saturating_sub(self.reserved)
    }

    pub fn used(self) -> u64 {
        self.usable().saturating_sub(self.free)
    }

    /// Returns true if writes are likely to fail. The free space may never reach 0, because a
    /// database frees a little after each failed write.
    pub fn is_full(self) -> bool {
        self.free < (self.total / 100).min(32 << 20)
    }
}

impl Inodes {
    /// Returns `None` for a file system without a limit, which reports a total of 0.
    pub fn parse(total: &str, free: &str) -> Option<Self> {
        Some(Self {
            total: total.parse().ok().filter(|total| *total > 0)?,
            free: free.parse().ok()?,
        })
    }

    /// Returns the share that is in use in percent, rounded up as by `df -i`.
    pub fn used_percent(self) -> u64 {
        let used = u128::from(self.total.saturating_sub(self.free));
        u64::try_from((used * 100).div_ceil(u128::from(self.total.max(1)))).unwrap_or(100)
    }

    pub fn are_used_up(self) -> bool {
        self.free <= (self.total / 100).min(100)
    }
}

impl Machine {
    /// Returns the bytes of memory that are not available to new processes.
    pub fn used_memory(&self) -> Option<u64> {
        Some(self.memory?.saturating_sub(self.available_memory?))
    }

    /// Returns the share of the memory that is in use, from 0 to 1.
    pub fn memory_share(&self) -> Option<f64> {
        share(self.used_memory()?, self.memory?)
    }

    /// Returns the share of the fullest disk that is in use, from 0 to 1.
    pub fn disk_share(&self) -> Option<f64> {
        let disk = self.fullest_disk()?;
        share(disk.used(), disk.usable())
    }

    /// Returns the disks with Docker's and with containerd's root directory.
    pub fn disks(&self) -> [Option<Disk>; 2] {
        [self.disk, self.containerd_disk]
    }

    /// Returns the sum of [`Self::disks`].
    pub fn combined_disk(&self) -> Option<Disk> {
        let add = |a: Disk, b: Disk| Disk {
            total: a.total.saturating_add(b.total),
            free: a.free.saturating_add(b.free),
            reserved: a.reserved.saturating_add(b.reserved),
        };
        self.disks().into_iter().flatten().reduce(add)
    }

    /// Returns the disk with the smallest share of free space.
    pub fn fullest_disk(&self) -> Option<Disk> {
        let free_ppm =
            |disk: &Disk| u128::from(disk.free) * 1_000_000 / u128::from(disk.usable().max(1));
        self.disks().into_iter().flatten().min_by_key(free_ppm)
    }

    /// Returns the host's versions in the order that [`super::version_matrix`] expects.
    pub fn versions(&self) -> [Option<&str>; 5] {
        [&self.engine, &self.kernel, &self.os, &self.storage, &self.cgroup].map(Option::as_deref)
    }
}

fn share(used: u64, total: u64) -> Option<f64> {
    (total > 0).then(|| used as f64 / total as f64)
}
