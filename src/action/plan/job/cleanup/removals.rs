//! The plan that lists what to remove from each node, and what stays.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use skep_base::{
    sort::SharedSort,
    text::{format_bytes, name_list, pluralize, shell_quote},
};
use skep_cluster::{
    NodeId, Store,
    grant::{CleanupGrant, ClusterNo},
    hosts::{CacheRecord, NodeDiskUsage, NodeListings, StoredImage, StoredVolume, sum_bytes},
    volumes::{Staleness, VolumeUse},
};

use super::{
    disk_notes::DiskNotes,
    keep::{KeepReason, KeepRules, MissingSpecs},
};
use crate::plan::{
    review::{ApprovalError, ConfirmMode, Confirmation, OutlineLine, PlanOutline},
    risk::Severity,
};

/// A plan with more removals lists them only in its details.
const MAX_LISTED_REMOVALS: usize = 8;

/// An object that takes up space on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredObject {
    Image(StoredImage),
    Volume(StoredVolume),
    /// The build cache records that have not been used for some time, and their size in bytes.
    BuildCache {
        unused_for: Duration,
        size: u64,
    },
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
            StoredObject::BuildCache { .. } => "build cache".into(),
        }
    }

    /// Estimates the number of bytes that the removal frees.
    pub fn size(&self) -> Option<u64> {
        match &self.object {
            StoredObject::Image(image) => Some(image.unique_size()),
            StoredObject::Volume(volume) => volume.size,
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

/// The reason why a volume can't be removed from a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{volume} is in use on {host} by {}. Stopped containers count too, until they are removed",
    pluralize(*.containers, "container", "containers")
)]
pub struct VolumeInUse {
    pub volume: Arc<str>,
    pub host: String,
    pub containers: usize,
}

/// An outline of removals from one or more nodes, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct CleanupPlan {
    cluster: ClusterNo,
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
}

/// A cleanup plan that the user has confirmed. Only [`CleanupPlan::approve`] can create one.
#[derive(Clone, Debug)]
pub struct ApprovedCleanup {
    plan: CleanupPlan,
    grant: CleanupGrant,
}

impl ApprovedCleanup {
    pub fn plan(&self) -> &CleanupPlan {
        &self.plan
    }

    /// Returns the grant that the plan was approved with.
    pub fn grant(&self) -> &CleanupGrant {
        &self.grant
    }
}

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

    /// Plans the removal of one volume from one node. The user must type the volume's name.
    ///
    /// # Errors
    /// Fails if a container on the node mounts the volume, except for the exited tasks of services
    /// that use another copy.
    pub fn remove_volume(
        cluster: ClusterNo,
        node: &NodeId,
        volume: &StoredVolume,
        store: &Store,
    ) -> Result<Self, VolumeInUse> {
        let host = store.node_label(node);
        let usage = VolumeUse::new(&volume.name, store);
        // A service that is between two tasks still needs its copy.
        let removable = if usage.users_on(node).is_empty() { volume.exited_tasks.len() } else { 0 };
        if volume.containers > removable {
            let (volume, containers) = (volume.name.clone(), volume.containers);
            return Err(VolumeInUse { volume, host, containers });
        }
        let mut warnings = vec![CleanupWarning::DataLoss];
        if &*volume.driver != "local" {
            warnings.push(CleanupWarning::SharedDriver(volume.driver.clone()));
        }
        let staleness = usage.staleness(node);
        let superseded = store
            .stale_copies()
            .filter(|copy| *copy.volume == *volume.name && copy.staleness == Staleness::Superseded);
        let superseded: Vec<String> = superseded.map(|copy| store.node_label(&copy.node)).collect();
        if usage.is_left_behind(node) {
            warnings.push(CleanupWarning::LeftBehind);
        } else if staleness.is_none() && !superseded.is_empty() && !superseded.contains(&host) {
            warnings.push(CleanupWarning::CurrentCopy(name_list(
                superseded.iter().map(String::as_str),
            )));
        } else if staleness.is_none() && usage.is_current(node) {
            warnings.push(CleanupWarning::LastUsed);
        }
        // No plan lets a task start on a copy that is recorded as stale.
        let is_blocked = staleness.is_some_and(|staleness| staleness != Staleness::Unused);
        if let Some(mounted) = store.relations().volume(&volume.name).filter(|_| !is_blocked) {
            let services = mounted.services.iter().filter_map(|id| store.service(id));
            warnings.push(CleanupWarning::Mounted(name_list(services.map(|s| &*s.name))));
        }
        let object = StoredObject::Volume(volume.clone());
        Ok(Self {
            cluster,
            title: match staleness.map(Staleness::as_str) {
                Some(staleness) => format!("remove {staleness} volume {} from {host}", volume.name),
                None => format!("remove volume {} from {host}", volume.name),
            },
            removals: vec![Removal { node: node.clone(), host, object }],
            kept: Vec::new(),
            skipped: Vec::new(),
            warnings,
            notes: DiskNotes::default(),
            confirm: ConfirmMode::Type(volume.name.to_string()),
        })
    }

    pub fn outline(&self) -> PlanOutline {
        let dangers = self.warnings.iter().map(|warning| (Severity::Danger, warning.to_string()));
        let skipped = self.skipped.iter().map(|node| (Severity::Caution, node.to_string()));
        let mut outline = PlanOutline {
            warnings: dangers.chain(skipped).collect(),
            commands: self.commands(),
            confirm: (!self.removals.is_empty()).then(|| self.confirm.clone()),
            confirm_name: Some(count_objects(&self.removals)),
            verb: "remove",
            ..PlanOutline::new(&self.title, &self.summary())
        };
        (outline.changes, outline.details) = match self.removals.len() {
            0 => (self.kept_lines(), Vec::new()),
            1..=MAX_LISTED_REMOVALS => (self.removal_lines(), self.kept_lines()),
            _ => {
                let node_line = |removals: &[Removal]| {
                    let count = count_objects(removals);
                    let size = size_suffix(total_size(removals));
                    OutlineLine::Removed(format!("{}: {count}{size}", removals[0].host))
                };
                let lines = self.removals_by_node().map(node_line).collect();
                (lines, [self.removal_lines(), self.kept_lines()].concat())
            }
        };
        self.notes.add_to(&mut outline);
        outline
    }

    /// Returns the removals of each node.
    pub fn removals_by_node(&self) -> impl Iterator<Item = &[Removal]> {
        self.removals.chunk_by(|a, b| a.node == b.node)
    }

    /// Estimates the number of bytes that the plan frees.
    pub fn reclaimable(&self) -> Option<u64> {
        total_size(&self.removals)
    }

    /// Describes the plan's effect in one sentence.
    pub fn summary(&self) -> String {
        if self.removals.is_empty() {
            return "Nothing to remove.".into();
        }
        let nodes = pluralize(self.removals_by_node().count(), "node", "nodes");
        let freed =
            self.reclaimable().map(|bytes| format!(" and frees about {}", format_bytes(bytes)));
        let objects = count_objects(&self.removals);
        format!("Removes {objects} from {nodes}{}.", freed.unwrap_or_default())
    }

    /// Lists what the plan removes. The text is not sanitized.
    fn removal_lines(&self) -> Vec<OutlineLine> {
        let mut lines = Vec::new();
        for removals in self.removals_by_node() {
            let host = &removals[0].host;
            let size = size_suffix(total_size(removals));
            lines.push(OutlineLine::Heading(format!("Remove from {host}{size}")));
            for removal in removals {
                let mut names = vec![removal.name()];
                if let StoredObject::Image(image) = &removal.object {
                    names.extend(image.tags.iter().skip(1).map(ToString::to_string));
                }
                let size = size_suffix(removal.size());
                lines.push(OutlineLine::Removed(format!("{}{size}", names.join(", "))));
                if let StoredObject::Volume(volume) = &removal.object
                    && !volume.exited_tasks.is_empty()
                {
                    let count = volume.exited_tasks.len();
                    lines.push(OutlineLine::Removed(pluralize(
                        count,
                        "exited task container",
                        "exited task containers",
                    )));
                }
            }
        }
        lines
    }

    /// Lists the images that stay, by reason.
    fn kept_lines(&self) -> Vec<OutlineLine> {
        let mut lines = Vec::new();
        for images in self.kept.chunk_by(|a, b| a.reason == b.reason) {
            lines.push(OutlineLine::Heading(format!("Keep: {}", images[0].reason.label())));
            for image in images {
                let hosts = name_list(image.hosts.iter().map(String::as_str));
                let mut text = format!("{} on {hosts}", image.name);
                if !image.services.is_empty() {
                    let services = name_list(image.services.iter().map(|name| &**name));
                    text += &format!(" (for {services})");
                }
                lines.push(OutlineLine::Kept(text));
            }
        }
        lines
    }

    /// Returns the equivalent commands to run on the nodes.
    fn commands(&self) -> Vec<String> {
        if let [removal] = self.removals.as_slice() {
            return vec![format!("{}  # on {}", removal.command(), removal.host)];
        }
        let image = self.removals.iter().find(|r| matches!(r.object, StoredObject::Image(_)));
        let cache =
            self.removals.iter().find(|r| matches!(r.object, StoredObject::BuildCache { .. }));
        let image = image.map(|_| "docker image rm ID  # for each image, on its node".to_owned());
        let cache = cache.map(|removal| format!("{}  # on each node", removal.command()));
        image.into_iter().chain(cache).collect()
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
        Ok(ApprovedCleanup { plan: self, grant: grant.clone() })
    }
}

fn size_suffix(size: Option<u64>) -> String {
    size.map_or_else(String::new, |bytes| format!(" ({})", format_bytes(bytes)))
}

/// Formats the number of removals, such as `3 images`.
pub(super) fn count_objects(removals: &[Removal]) -> String {
    let mut nouns = Vec::from_iter(removals.iter().map(|removal| match removal.object {
        StoredObject::Image(_) => "image",
        StoredObject::Volume(_) => "volume",
        StoredObject::BuildCache { .. } => "build cache",
    }));
    nouns.dedup();
    let noun = if let [noun] = nouns[..] { noun } else { "item" };
    pluralize(removals.len(), noun, &format!("{noun}s"))
}

/// Returns the bytes that `removals` free, or `None` if any size is unknown.
fn total_size(removals: &[Removal]) -> Option<u64> {
    removals.iter().try_fold(0_u64, |sum, removal| Some(sum.saturating_add(removal.size()?)))
}
