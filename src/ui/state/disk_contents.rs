//! What fills one node's disk, by kind, and how much of each kind can be freed.

use skep_action::plan::cleanup::Candidate;
use skep_base::text::{format_bytes, pluralize};
use skep_cluster::{
    NodeId,
    hosts::{Disk, DiskUsage, StoredContainer, sum_bytes},
};
use skep_config::Slot;

use crate::state::{model::Model, storage::DiskMeasurement};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskKind {
    Images,
    Volumes,
    Logs,
    BuildCache,
    /// The writable layers.
    Containers,
}

impl DiskKind {
    pub const ALL: [Self; 5] =
        [Self::Images, Self::Volumes, Self::Logs, Self::BuildCache, Self::Containers];

    pub fn name(self) -> &'static str {
        match self {
            Self::Images => "Images",
            Self::Volumes => "Volumes",
            Self::Logs => "Logs",
            Self::BuildCache => "Build cache",
            Self::Containers => "Containers",
        }
    }

    /// Returns the kind's color. None of them is a color that asks for attention.
    pub fn slot(self) -> Slot {
        match self {
            Self::Images => Slot::Info,
            Self::Volumes => Slot::Marked,
            Self::Logs => Slot::Title,
            Self::BuildCache => Slot::Ok,
            Self::Containers => Slot::Text,
        }
    }
}

/// A node's finished measurement.
pub(crate) struct DiskContents<'m> {
    node: &'m NodeId,
    model: &'m Model,
    pub usage: &'m DiskUsage,
}

/// Returns the sum of the disks that hold Docker's data on `node`.
pub(crate) fn disk_of(node: &NodeId, model: &Model) -> Option<Disk> {
    let host = model.store().usage().host(node).filter(|host| host.is_current(model.now))?;
    host.machine.combined_disk()
}

impl<'m> DiskContents<'m> {
    pub fn of(node: &'m NodeId, model: &'m Model) -> Option<Self> {
        match model.storage.disk_measurements.get(node)? {
            DiskMeasurement::Finished(Ok(usage), _) => Some(Self { node, model, usage }),
            DiskMeasurement::Finished(Err(_), _) | DiskMeasurement::InProgress => None,
        }
    }

    pub fn size(&self, kind: DiskKind) -> Option<u64> {
        match kind {
            DiskKind::Images => self.usage.images,
            DiskKind::Volumes => self.usage.volumes,
            DiskKind::Logs => self.usage.log_size(),
            DiskKind::BuildCache => self.usage.build_cache_size(),
            DiskKind::Containers => self.usage.writable_layers,
        }
    }

    /// Returns the used bytes that belong to no measured kind.
    pub fn rest(&self) -> Option<u64> {
        Some(self.usage.unexplained(disk_of(self.node, self.model)?))
    }

    /// Returns the sizes of the writable layer and of the log of the container `id`.
    pub fn sizes_of(&self, id: &str) -> (Option<u64>, Option<u64>) {
        let log_size = id.get(..12).and_then(|short| self.usage.log_sizes.get(short)).copied();
        let log_size = self.usage.logs.is_ok().then(|| log_size.unwrap_or(0));
        (self.usage.container_sizes.get(id).copied(), log_size)
    }

    /// Returns the bytes of `kind` that can be freed, and a remark on them.
    pub fn freeable(&self, kind: DiskKind) -> (Option<u64>, String) {
        let sizes = self.freeable_sizes(kind);
        let bytes = Some(sum_bytes(sizes.iter().copied()));
        let count = sizes.len();
        match kind {
            DiskKind::Logs => (bytes.filter(|bytes| *bytes > 0), self.describe_logs(count)),
            _ if count == 0 => (None, String::new()),
            DiskKind::Images => (bytes, format!("{count} that nothing needs")),
            DiskKind::Volumes => (bytes, format!("{count} unused")),
            DiskKind::BuildCache => (bytes, pluralize(count, "idle record", "idle records")),
            DiskKind::Containers => (bytes, format!("{count} stopped outside Swarm")),
        }
    }

    fn describe_logs(&self, stopped: usize) -> String {
        if let Err(reason) = &self.usage.logs {
            return reason.clone();
        }
        let Some(log) = self.usage.unrotated_logs().next() else {
            let containers = pluralize(stopped, "stopped container", "stopped containers");
            return if stopped == 0 { String::new() } else { format!("of {containers}") };
        };
        format!(
            "never rotated: {} of {}",
            format_bytes(log.size),
            self.model.names.unique_part(log.owner.name())
        )
    }

    /// Returns the size of each object of `kind` that a clean-up removes, or offers to.
    fn freeable_sizes(&self, kind: DiskKind) -> Vec<u64> {
        let storage = &self.model.storage;
        let listing = storage.containers.get(self.node);
        let containers = listing.and_then(|listing| listing.as_deref().ok()).unwrap_or_default();
        match kind {
            DiskKind::Images => {
                let images = storage.images.on(self.node).unwrap_or_default().iter();
                let unused = images
                    .filter(|image| storage.overview.verdict(self.node, &image.id) == Some(None));
                unused.map(|image| image.unique_size()).collect()
            }
            DiskKind::Volumes => {
                let volumes = storage.volumes.on(self.node).unwrap_or_default().iter();
                let unused = volumes.filter(|volume| {
                    Candidate::of_volume(self.node, volume, containers, self.model.store()).is_ok()
                });
                unused
                    .map(|volume| self.usage.volume_sizes.get(&*volume.name).copied().unwrap_or(0))
                    .collect()
            }
            DiskKind::Logs => {
                let stopped = containers.iter().filter(|container| container.is_stopped);
                stopped
                    .filter_map(|container| self.sizes_of(&container.id).1)
                    .filter(|size| *size > 0)
                    .collect()
            }
            DiskKind::BuildCache => {
                let records = self.usage.build_cache.iter().flatten();
                records
                    .filter(|record| record.size > 0 && !record.is_in_use)
                    .map(|record| record.size)
                    .collect()
            }
            DiskKind::Containers => {
                let stopped = containers.iter().filter(|container| container.is_removable());
                stopped
                    .map(|container| self.sizes_of(&container.id).0.or(container.size).unwrap_or(0))
                    .collect()
            }
        }
    }
}

/// Returns `container` with a size that includes its log, if the node's disk has been measured.
pub(crate) fn with_measured_size(
    node: &NodeId,
    container: &StoredContainer,
    model: &Model,
) -> StoredContainer {
    let contents = DiskContents::of(node, model);
    let (layer, log) = contents.map(|disk| disk.sizes_of(&container.id)).unwrap_or_default();
    let size = container.size.or(layer).into_iter().chain(log).reduce(u64::saturating_add);
    StoredContainer { size, ..container.clone() }
}
