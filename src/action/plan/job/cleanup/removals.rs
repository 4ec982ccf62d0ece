//! The plan that lists what to remove from each node, and what stays.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use skep_base::{
    sort::SharedSort,
    text::{pluralize, shell_quote},
};
use skep_cluster::{
    NodeId, ServiceId, Store,
    grant::{CleanupGrant, ClusterNo},
    hosts::{
        CacheRecord, NodeDiskUsage, NodeListings, StoredContainer, StoredImage, StoredVolume,
        sum_bytes,
    },
};

use super::{
    disk_notes::DiskNotes,
    keep::{KeepReason, KeepRules, MissingSpecs},
};
use crate::plan::review::{ApprovalError, Approved, ConfirmMode, Confirmation};

/// An object that takes up space on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredObject {
    Image(StoredImage),
    Volume(StoredVolume),
    Container(StoredContainer),
    /// The build cache records that have not been used for some time, and their size in bytes.
    BuildCache {
        unused_for: Duration,
        size: u64,
    },
}

impl StoredObject {
    pub fn noun(&self) -> &'static str {
        match self {
            Self::Image(_) => "image",
            Self::Volume(_) => "volume",
            Self::Container(_) => "container",
            Self::BuildCache { .. } => "build cache",
        }
    }
}

/// The removal of one object from one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub node: NodeId,
    /// The node's name.
    pub host: String,
    pub object: StoredObject,
}

impl Removal {
    /// Returns the object's display name.
    pub fn name(&self) -> String {
        match &self.object {
            StoredObject::Image(image) => image.label(),
            StoredObject::Volume(volume) => volume.name.to_string(),
            StoredObject::Container(container) => container.name.to_string(),
            StoredObject::BuildCache { .. } => "build cache".into(),
        }
    }

    /// Estimates the number of bytes that the removal frees.
    pub fn size(&self) -> Option<u64> {
        match &self.object {
            StoredObject::Image(image) => Some(image.unique_size()),
            StoredObject::Volume(volume) => volume.size,
            StoredObject::Container(container) => container.size,
            StoredObject::BuildCache { size, .. } => Some(*size),
        }
    }

    /// Returns the equivalent command to run on the node.
    pub fn command(&self) -> String {
        match &self.object {
            StoredObject::Image(image) => {
                let names = image.extra_names().into_iter().chain([&*image.id]).map(shell_quote);
                format!("docker image rm {}", Vec::from_iter(names).join(" "))
            }
            StoredObject::BuildCache { unused_for, .. } => {
                let until = match unused_for.as_secs() {
                    seconds if seconds % 3_600 == 0 => format!("{}h", seconds / 3_600),
                    seconds => format!("{seconds}s"),
                };
                format!("docker builder prune --all --filter until={until}")
            }
            StoredObject::Container(container) => {
                format!("docker rm {}", shell_quote(&container.name))
            }
            StoredObject::Volume(volume) => {
                let containers = volume
                    .exited_tasks
                    .iter()
                    .map(|id| format!("docker rm {} && ", shell_quote(id.get(..12).unwrap_or(id))));
                format!(
                    "{}docker volume rm {}",
                    String::from_iter(containers),
                    shell_quote(&volume.name)
                )
            }
        }
    }
}

/// An image that stays on some nodes for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptImage {
    pub id: Arc<str>,
    pub name: String,
    pub reason: KeepReason,
    /// The names of the services whose specs refer to the image.
    pub services: Vec<Arc<str>>,
    /// The names of the nodes.
    pub hosts: Vec<String>,
}

/// A node that the plan leaves out, because it could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedNode {
    pub node: NodeId,
    /// The node's name.
    pub host: String,
    pub reason: String,
}

impl fmt::Display for SkippedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is skipped: {}", self.host, self.reason)
    }
}

/// A risk that the user should know about before confirming.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CleanupWarning {
    #[error("{} may not exist in any registry and can't be restored.", pluralize(*.0, "image", "images"))]
    LocalImages(usize),
    #[error("The volume's data is deleted and can't be restored.")]
    DataLoss,
    #[error("The data in {0} volumes is deleted and can't be restored.")]
    DataLossInSeveral(usize),
    #[error("The files in {0} stay. The volume only points there.")]
    FilesStay(String),
    #[error("A rollback of {0} would start with an empty volume.")]
    NeededForRollback(String),
    #[error("The files that {0} wrote outside of volumes are deleted, and so is the log.")]
    WritableLayerLoss(String),
    #[error("The driver {0} may delete the data for all nodes.")]
    SharedDriver(Arc<str>),
    #[error("The volume is mounted by {0}. New tasks on this node start with an empty volume.")]
    Mounted(String),
    #[error("This is the current copy. The data has moved here from {0}.")]
    CurrentCopy(String),
    #[error("This copy has the current data of a service.")]
    LastUsed,
    #[error("This may be the only copy of its data. The service went to another node without it.")]
    LeftBehind,
}

/// An outline of removals from one or more nodes, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct CleanupPlan {
    pub(super) cluster: ClusterNo,
    /// A short description, such as `prune images`.
    pub title: String,
    /// The removals, grouped by node.
    pub removals: Vec<Removal>,
    /// The images that stay, sorted by reason.
    pub kept: Vec<KeptImage>,
    pub skipped: Vec<SkippedNode>,
    pub warnings: Vec<CleanupWarning>,
    pub notes: DiskNotes,
    pub confirm: ConfirmMode,
    /// True if the plan removes a volume together with stopped containers, and the user has only
    /// asked for the volume.
    pub is_blocked_by_containers: bool,
    /// The services whose use of a volume the plan has shown.
    pub known_users: Vec<ServiceId>,
}

pub type ApprovedCleanup = Approved<CleanupPlan, CleanupGrant>;

impl CleanupPlan {
    /// Plans the removal of every image on `nodes` that `rules` don't keep.
    ///
    /// # Errors
    /// Fails if some specs are unknown, because any image could then be needed.
    pub fn prune(
        cluster: ClusterNo,
        nodes: &[NodeId],
        listings: &NodeListings<StoredImage>,
        rules: &KeepRules,
        store: &Store,
    ) -> Result<Self, MissingSpecs> {
        if let Some(missing) = rules.missing_specs() {
            return Err(missing.clone());
        }
        let mut hosts: Vec<(String, &NodeId)> =
            nodes.iter().map(|node| (store.node_label(node), node)).collect();
        hosts.shared_sort();
        hosts.dedup();
        let mut removals = Vec::new();
        let mut skipped = Vec::new();
        let mut kept: BTreeMap<(KeepReason, String, Arc<str>), KeptImage> = BTreeMap::new();
        for (host, node) in hosts {
            let images = match listings.get(node) {
                Some(Ok(images)) => images,
                unread => {
                    let error = unread.and_then(|listing| listing.as_ref().err());
                    let reason = error.map_or("it was not read", String::as_str).to_owned();
                    skipped.push(SkippedNode { node: node.clone(), host, reason });
                    continue;
                }
            };
            // The engine lists the newest first, so an image is removed before its base image.
            for image in images {
                let Some(reason) = rules.reason(image) else {
                    let object = StoredObject::Image(image.clone());
                    removals.push(Removal { node: node.clone(), host: host.clone(), object });
                    continue;
                };
                let key = (reason, image.label(), image.id.clone());
                let entry = kept.entry(key).or_insert_with(|| KeptImage {
                    id: image.id.clone(),
                    name: image.label(),
                    reason,
                    services: rules.services(image),
                    hosts: Vec::new(),
                });
                entry.hosts.push(host.clone());
            }
        }
        let mut plan = Self {
            cluster,
            title: "prune images".into(),
            removals,
            kept: kept.into_values().collect(),
            skipped,
            warnings: Vec::new(),
            notes: DiskNotes::default(),
            confirm: ConfirmMode::Yes,
            is_blocked_by_containers: false,
            known_users: Vec::new(),
        };
        plan.warn_about_local_images();
        Ok(plan)
    }

    /// Adds the build cache of `nodes` to a prune, if `rules` remove it, and notes what else takes
    /// up space there.
    #[must_use]
    pub fn with_disk_usage(
        mut self,
        nodes: &[NodeId],
        usage: &NodeDiskUsage,
        rules: &KeepRules,
        store: &Store,
    ) -> Self {
        let options = rules.options();
        let mut measured = Vec::from_iter(usage.iter().filter_map(|(node, usage)| {
            let is_skipped = self.skipped.iter().any(|skipped| skipped.node == *node);
            (nodes.contains(node) && !is_skipped).then(|| (store.node_label(node), node, usage))
        }));
        measured.shared_sort_by(|a, b| a.0.cmp(&b.0));
        for (host, node, usage) in measured {
            if !usage.as_ref().is_ok_and(|usage| usage.logs.is_ok()) {
                self.notes.unmeasured.push(host.clone());
            }
            let usage = match usage {
                Ok(usage) => usage,
                Err(error) if options.build_cache => {
                    let reason = format!("its build cache can't be measured: {error}");
                    self.skipped.push(SkippedNode { node: node.clone(), host, reason });
                    self.removals.retain(|removal| removal.node != *node);
                    continue;
                }
                Err(_) => continue,
            };
            let logs = usage.unrotated_logs().map(|log| (host.clone(), log.clone()));
            self.notes.unrotated_logs.extend(logs);
            let (removed, kept): (Vec<&CacheRecord>, Vec<&CacheRecord>) =
                usage.build_cache.iter().flatten().partition(|record| rules.removes_cache(record));
            let size = |records: &[&CacheRecord]| sum_bytes(records.iter().map(|r| r.size));
            if size(&kept) > 0 {
                self.notes.kept_cache.push((host.clone(), size(&kept)));
            }
            if !removed.is_empty() {
                let unused_for = options.older_than;
                let size = size(&removed);
                let object = StoredObject::BuildCache { unused_for, size };
                self.removals.push(Removal { node: node.clone(), host, object });
            }
        }
        if options.build_cache {
            self.title = "prune images and build cache".into();
            self.notes.is_cache_pruned = true;
        }
        // The sort is stable, so each node's build cache follows the images that share its data.
        self.removals.shared_sort_by(|a, b| (&a.host, &a.node).cmp(&(&b.host, &b.node)));
        self.warn_about_local_images();
        self
    }

    /// Requires a typed confirmation if a prune removes images that can't be pulled again.
    fn warn_about_local_images(&mut self) {
        let is_local = |removal: &&Removal| matches!(&removal.object, StoredObject::Image(image) if !image.is_from_registry);
        (self.warnings, self.confirm) = match self.removals.iter().filter(is_local).count() {
            0 => (Vec::new(), ConfirmMode::Yes),
            count => (
                vec![CleanupWarning::LocalImages(count)],
                ConfirmMode::Type(count_objects(&self.removals)),
            ),
        };
    }

    /// Returns the removals of each node.
    pub fn removals_by_node(&self) -> impl Iterator<Item = &[Removal]> {
        self.removals.chunk_by(|a, b| a.node == b.node)
    }

    /// Estimates the number of bytes that the plan frees.
    pub fn reclaimable(&self) -> Option<u64> {
        total_size(&self.removals)
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster, the confirmation is wrong, or the plan is empty.
    pub fn approve(
        self,
        grant: &CleanupGrant,
        confirmation: &Confirmation,
    ) -> Result<ApprovedCleanup, ApprovalError> {
        self.confirm.for_grant(grant, &count_objects(&self.removals)).check(
            self.cluster,
            grant,
            confirmation,
        )?;
        if self.removals.is_empty() {
            return Err(ApprovalError::NotConfirmed);
        }
        if self.is_blocked_by_containers {
            return Err(ApprovalError::NotApplicable);
        }
        Ok(Approved::with_grant(self, grant.clone()))
    }
}

/// Formats the number of removals, such as `3 images`.
pub(super) fn count_objects(removals: &[Removal]) -> String {
    let mut nouns = Vec::from_iter(removals.iter().map(|removal| removal.object.noun()));
    nouns.dedup();
    let noun = if let [noun] = nouns[..] { noun } else { "item" };
    pluralize(removals.len(), noun, &format!("{noun}s"))
}

/// Returns the bytes that `removals` free, or `None` if any size is unknown.
pub(super) fn total_size<'r>(removals: impl IntoIterator<Item = &'r Removal>) -> Option<u64> {
    removals.into_iter().try_fold(0_u64, |sum, removal| Some(sum.saturating_add(removal.size()?)))
}
