//! What fills one node's disk, by kind, and how much of each kind can be freed.

use std::{cmp::Reverse, collections::HashSet, sync::Arc};

use skep_action::plan::cleanup::{Candidate, StoredObject};
use skep_base::{
    sort::SharedSort,
    text::{format_bytes, pluralize},
};
use skep_cluster::{
    ContainerId, NodeId,
    hosts::{ContainerManager, Disk, DiskUsage, LogOwner, sum_bytes},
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

/// The object behind an item, if a key can act on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ItemObject {
    Volume(Arc<str>),
    Container(ContainerId),
    /// The log of the service with this name, which is not rotated.
    UnrotatedLog(Arc<str>),
}

/// One object that takes up space. Its name is untrusted.
pub(crate) struct DiskItem {
    pub name: String,
    pub size: Option<u64>,
    pub status: &'static str,
    /// True if a prune removes the item, or offers to.
    pub is_freeable: bool,
    pub object: Option<ItemObject>,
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

    /// Returns the bytes of `kind` that can be freed, and a remark on them.
    pub fn freeable(&self, kind: DiskKind) -> (Option<u64>, String) {
        let mut items = self.items(kind);
        items.retain(|item| item.is_freeable);
        let count = items.len();
        let remark = match kind {
            DiskKind::Logs => return (None, self.describe_logs()),
            _ if count == 0 => return (None, String::new()),
            DiskKind::Images => format!("{count} that nothing needs"),
            DiskKind::Volumes => format!("{count} unused"),
            DiskKind::BuildCache => pluralize(count, "idle record", "idle records"),
            DiskKind::Containers => format!("{count} stopped outside Swarm"),
        };
        (Some(sum_bytes(items.iter().filter_map(|item| item.size))), remark)
    }

    fn describe_logs(&self) -> String {
        if let Err(reason) = &self.usage.logs {
            return reason.clone();
        }
        let Some(log) = self.usage.unrotated_logs().next() else { return String::new() };
        format!(
            "never rotated: {} of {}",
            format_bytes(log.size),
            self.model.names.unique_part(log.owner.name())
        )
    }

    /// Returns the items of `kind`, the largest first.
    pub fn items(&self, kind: DiskKind) -> Vec<DiskItem> {
        let mut items = match kind {
            DiskKind::Images => self.images(),
            DiskKind::Volumes => self.volumes(),
            DiskKind::Logs => self.logs(),
            DiskKind::BuildCache => self.build_cache(),
            DiskKind::Containers => self.containers(),
        };
        items.shared_sort_by_key(|item| Reverse(item.size));
        items
    }

    fn images(&self) -> Vec<DiskItem> {
        let storage = &self.model.storage;
        let mut items = Vec::new();
        for image in storage.images.on(self.node).unwrap_or_default() {
            let verdict = storage.overview.verdict(self.node, &image.id);
            items.push(DiskItem {
                name: image.label(),
                size: Some(image.unique_size()),
                status: verdict.map_or("", |keep| keep.map_or("unused", |reason| reason.label())),
                is_freeable: verdict == Some(None),
                object: None,
            });
        }
        items
    }

    fn volumes(&self) -> Vec<DiskItem> {
        let storage = &self.model.storage;
        let store = self.model.store();
        let nodes = std::slice::from_ref(self.node);
        let candidates =
            Candidate::list(nodes, &storage.volumes.by_node, &storage.containers, store);
        let unused: HashSet<&str> = HashSet::from_iter(candidates.iter().filter_map(|candidate| {
            match &candidate.removal.object {
                StoredObject::Volume(volume) => Some(&*volume.name),
                _ => None,
            }
        }));

        let mut items = Vec::new();
        for volume in storage.volumes.on(self.node).unwrap_or_default() {
            let is_freeable = unused.contains(&*volume.name);
            let status = if is_freeable {
                "unused"
            } else if !store.services_with_volume(&volume.name).is_empty() {
                "mounted by a service"
            } else {
                "in use"
            };
            items.push(DiskItem {
                name: volume.name.to_string(),
                size: self.usage.volume_sizes.get(&*volume.name).copied(),
                status,
                is_freeable,
                object: Some(ItemObject::Volume(volume.name.clone())),
            });
        }
        items
    }

    fn logs(&self) -> Vec<DiskItem> {
        let mut items = Vec::new();
        for log in self.usage.logs.iter().flatten() {
            let (status, object) = match (&log.owner, log.needs_rotation) {
                (LogOwner::Service(name), true) => {
                    ("never rotated", Some(ItemObject::UnrotatedLog(name.clone())))
                }
                (LogOwner::Container(_), true) => ("never rotated, outside Swarm", None),
                (_, false) => ("", None),
            };
            let name = log.owner.name().to_owned();
            items.push(DiskItem { name, size: Some(log.size), status, is_freeable: false, object });
        }
        items
    }

    fn build_cache(&self) -> Vec<DiskItem> {
        let records = self.usage.build_cache.iter().flatten().filter(|record| record.size > 0);
        let items = records.map(|record| DiskItem {
            name: format!("last used {} ago", self.model.age(record.last_used)),
            size: Some(record.size),
            status: if record.is_in_use { "in use" } else { "idle" },
            is_freeable: !record.is_in_use,
            object: None,
        });
        items.collect()
    }

    fn containers(&self) -> Vec<DiskItem> {
        let listing = self.model.storage.containers.get(self.node);
        let containers = listing.and_then(|listing| listing.as_deref().ok()).unwrap_or_default();
        let items = containers.iter().map(|container| DiskItem {
            name: container.name.to_string(),
            size: self.usage.container_sizes.get(&*container.id).copied().or(container.size),
            status: match (container.manager, container.is_stopped) {
                (ContainerManager::Swarm, _) => "task",
                (ContainerManager::Skep, _) => "helper of skep",
                (ContainerManager::User, true) => "stopped",
                (ContainerManager::User, false) => "running",
            },
            is_freeable: container.is_removable(),
            object: Some(ItemObject::Container(ContainerId::from(&*container.id))),
        });
        items.collect()
    }
}
