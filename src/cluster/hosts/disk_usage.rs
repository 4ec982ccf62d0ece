//! What Docker stores on a node's disk, by kind.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use skep_base::text::{format_bytes, shell_quote};

use super::Disk;
use crate::{NodeId, Timestamp};

/// The size at which a log without rotation is reported.
pub const LARGE_LOG_BYTES: u64 = 50 << 20;
/// The flags that limit a container's log to 30 MB.
pub const ROTATION_FLAGS: [(&str, &str); 3] =
    [("log-driver", "json-file"), ("log-opt", "max-size=10m"), ("log-opt", "max-file=3")];

/// The disk usage of each node that was queried, or the reason why it could not be measured.
pub type NodeDiskUsage = BTreeMap<NodeId, Result<DiskUsage, String>>;

/// How much to measure. The engine visits every file to measure volumes and writable layers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskScope {
    /// The logs, and the build cache if the engine can measure it alone. Engine 20.10 can't.
    Quick,
    /// The logs and the build cache.
    BuildCache,
    Full,
}

/// The disk usage of one node. Sizes are in bytes, and `None` if they were not measured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    pub images: Option<u64>,
    pub volumes: Option<u64>,
    /// The size of each volume that was measured.
    pub volume_sizes: HashMap<String, u64>,
    /// The files that containers have written outside of volumes.
    pub writable_layers: Option<u64>,
    /// The size of each container's writable layer, by ID.
    pub container_sizes: HashMap<String, u64>,
    /// The size of each container's log, by short ID.
    pub log_sizes: HashMap<String, u64>,
    pub build_cache: Option<Vec<CacheRecord>>,
    /// The logs, largest first, or the reason why they could not be measured.
    pub logs: Result<Vec<LogUsage>, String>,
}

/// One entry of a node's build cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheRecord {
    /// The size in bytes, or 0 if an image holds the same data.
    pub size: u64,
    /// True if a running build uses the record.
    pub is_in_use: bool,
    pub last_used: Option<Timestamp>,
}

/// The source of a log. Its name is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOwner {
    /// All of a service's containers on the node, including stopped ones.
    Service(Arc<str>),
    Container(Arc<str>),
}

/// The log files of a service or a standalone container on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogUsage {
    pub owner: LogOwner,
    pub size: u64,
    /// True if the log has at least [`LARGE_LOG_BYTES`] and is not rotated.
    pub needs_rotation: bool,
}

impl DiskUsage {
    pub fn build_cache_size(&self) -> Option<u64> {
        Some(sum_bytes(self.build_cache.as_ref()?.iter().map(|record| record.size)))
    }

    pub fn log_size(&self) -> Option<u64> {
        Some(sum_bytes(self.logs.as_ref().ok()?.iter().map(|log| log.size)))
    }

    /// Returns the label and the size of each kind of data.
    pub fn sizes(&self) -> [(&'static str, Option<u64>); 5] {
        [
            ("images", self.images),
            ("volumes", self.volumes),
            ("writable layers", self.writable_layers),
            ("build cache", self.build_cache_size()),
            ("container logs", self.log_size()),
        ]
    }

    /// Returns the used bytes of `disk` that belong to no measured kind.
    pub fn unexplained(&self, disk: Disk) -> u64 {
        disk.used().saturating_sub(sum_bytes(self.sizes().into_iter().filter_map(|(_, size)| size)))
    }

    /// Returns the large logs that are not rotated.
    pub fn unrotated_logs(&self) -> impl Iterator<Item = &LogUsage> {
        self.logs.iter().flatten().filter(|log| log.needs_rotation)
    }
}

impl LogOwner {
    pub fn name(&self) -> &str {
        match self {
            Self::Service(name) | Self::Container(name) => name,
        }
    }
}

impl LogUsage {
    /// Describes a log on `host` that is not rotated, and how to rotate it.
    pub fn rotation_advice(&self, host: &str) -> String {
        match self.rotation_advice_and_command(host) {
            (advice, Some(command)) => format!("{advice} {command}"),
            (advice, None) => advice,
        }
    }

    /// Like [`Self::rotation_advice`], but returns the command at its end separately.
    pub fn rotation_advice_and_command(&self, host: &str) -> (String, Option<String>) {
        let name = self.owner.name();
        let size = format_bytes(self.size);
        let finding = format!("The logs of {name} take {size} on {host} and grow without limit.");
        let options = ROTATION_FLAGS.map(|(flag, value)| format!("--{flag} {value}")).join(" ");
        match self.owner {
            LogOwner::Service(_) => (
                format!("{finding} To rotate them:"),
                Some(format!("docker service update {options} {}", shell_quote(name))),
            ),
            LogOwner::Container(_) => {
                (format!("{finding} Recreate the container with {options}"), None)
            }
        }
    }
}

/// Adds up sizes that come from a node, and therefore may overflow.
pub fn sum_bytes(sizes: impl Iterator<Item = u64>) -> u64 {
    sizes.fold(0, u64::saturating_add)
}
