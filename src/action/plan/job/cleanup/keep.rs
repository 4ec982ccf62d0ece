//! Decides which images a Swarm still needs.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{
    NodeId, Service, ServiceId, Store, Task, Timestamp,
    hosts::{CacheRecord, DiskScope, NodeListings, StoredImage, reference_key},
    spec::SpecVersion,
};

/// The number of distinct images that are kept from each service's spec history.
const HISTORY_DEPTH: usize = 3;

/// The user's choices for a prune.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PruneOptions {
    /// Images and build cache records that are newer than this are kept.
    pub older_than: Duration,
    /// Whether to remove images that may not exist in any registry.
    pub include_local: bool,
    /// Whether to prune the build cache as well.
    pub build_cache: bool,
}

impl PruneOptions {
    /// Returns what must be measured on the nodes to plan the prune.
    pub fn disk_scope(self) -> DiskScope {
        if self.build_cache { DiskScope::BuildCache } else { DiskScope::Quick }
    }
}

impl Default for PruneOptions {
    fn default() -> Self {
        Self {
            older_than: Duration::from_secs(7 * 86_400),
            include_local: false,
            build_cache: false,
        }
    }
}

/// The images that skep's own files refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetainedImages {
    /// The latest images in the spec history of each service.
    pub history: Vec<(ServiceId, Arc<str>)>,
    /// The first error from reading the spec history.
    pub history_error: Option<String>,
    /// The configured image for debug containers.
    pub debug_image: Option<String>,
}

impl RetainedImages {
    /// Adds the latest images from a service's `versions`, which are sorted oldest first. Versions
    /// that repeat an image don't count, so that scaling a service can't push its images out.
    pub fn add_history(&mut self, service: &ServiceId, versions: &[SpecVersion]) {
        let mut seen = HashSet::new();
        for version in versions.iter().rev() {
            if seen.len() < HISTORY_DEPTH && seen.insert(&version.image) {
                self.history.push((service.clone(), Arc::clone(&version.image)));
            }
        }
    }
}

/// The reason why an image is kept, most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeepReason {
    CurrentSpec,
    PreviousSpec,
    History,
    /// A container on some node uses the image.
    Container,
    DebugImage,
    Recent,
    /// The image may not exist in any registry.
    Local,
    /// Some specs are unreadable, and one of them may need the image.
    Unverified,
}

impl KeepReason {
    /// Returns the value for JSON output. These values must never change.
    pub fn id(self) -> &'static str {
        match self {
            Self::CurrentSpec => "current-spec",
            Self::PreviousSpec => "previous-spec",
            Self::History => "history",
            Self::Container => "container",
            Self::DebugImage => "debug-image",
            Self::Recent => "recent",
            Self::Local => "local",
            Self::Unverified => "unverified",
        }
    }

    pub fn label(self) -> &'static str {
        match self {
            Self::CurrentSpec => "current spec",
            Self::PreviousSpec => "previous spec",
            Self::History => "spec history",
            Self::Container => "has a container",
            Self::DebugImage => "debug image",
            Self::Recent => "recent",
            Self::Local => "may be local only",
            Self::Unverified => "specs unreadable",
        }
    }
}

/// The reason why skep can't tell which images the Swarm needs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MissingSpecs {
    #[error("the service list is incomplete or out of date")]
    Services,
    #[error("the spec history is unreadable: {0}")]
    History(String),
}

/// One reason to keep an image, and the name of the service that it concerns.
type Need = (KeepReason, Option<Arc<str>>);

/// An index of the image references that must stay available.
#[derive(Debug, Default)]
pub struct NeededImages {
    /// The needs by [`reference_key`].
    by_key: HashMap<String, BTreeSet<Need>>,
    /// The references that may be an abbreviated image ID.
    id_prefixes: Vec<(String, Need)>,
}

impl NeededImages {
    /// Indexes the current and previous specs of `services`, even of those that have no tasks.
    ///
    /// Unreadable services are skipped, so callers must check for them.
    pub fn of_services<'s>(services: impl Iterator<Item = &'s Service>) -> Self {
        let mut needed = Self::default();
        for service in services {
            needed.add(&service.image, (KeepReason::CurrentSpec, Some(service.name.clone())));
            if let Some(image) = previous_image(service) {
                needed.add(&image, (KeepReason::PreviousSpec, Some(service.name.clone())));
            }
        }
        needed
    }

    fn add(&mut self, reference: &str, need: Need) {
        let digits = id_digits(reference);
        if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            self.id_prefixes.push((digits.to_owned(), need.clone()));
        }
        self.by_key.entry(reference_key(reference)).or_default().insert(need);
    }

    fn needs(&self, image: &StoredImage) -> Vec<&Need> {
        let mut needs = Vec::new();
        for name in std::iter::once(&image.id).chain(&image.tags).chain(&image.digests) {
            needs.extend(self.by_key.get(&reference_key(name)).into_iter().flatten());
        }
        for (prefix, need) in &self.id_prefixes {
            if id_digits(&image.id).starts_with(prefix.as_str()) {
                needs.push(need);
            }
        }
        needs
    }

    /// Returns the most important reason why `image` is needed.
    pub fn reason(&self, image: &StoredImage) -> Option<KeepReason> {
        self.needs(image).into_iter().map(|need| need.0).min()
    }
}

fn previous_image(service: &Service) -> Option<String> {
    let spec: Value = serde_json::from_str(service.previous.as_deref()?).ok()?;
    spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().map(str::to_owned)
}

fn id_digits(id: &str) -> &str {
    id.strip_prefix("sha256:").unwrap_or(id)
}

/// An image and its copies on all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwarmImage {
    /// The most recent copy.
    pub image: StoredImage,
    /// The nodes that have the image.
    pub nodes: Vec<NodeId>,
    /// The names of the services whose current, previous or stored specs refer to the image.
    pub services: Vec<Arc<str>>,
    /// The reason why a prune keeps the image, or `None` if it removes the image from some node.
    pub keep: Option<KeepReason>,
}

/// Decides for each image whether a prune keeps it. An image that is needed anywhere is kept on
/// every node, because a task can move to any node.
#[derive(Debug)]
pub struct KeepRules {
    needed: NeededImages,
    missing: Option<MissingSpecs>,
    options: PruneOptions,
    now: Timestamp,
}

impl KeepRules {
    pub fn new(
        store: &Store,
        listings: &NodeListings<StoredImage>,
        retained: &RetainedImages,
        options: PruneOptions,
        now: Timestamp,
    ) -> Self {
        let mut needed = NeededImages::of_services(store.services());
        for (service, image) in &retained.history {
            let name = store.service(service).map(|service| service.name.clone());
            needed.add(image, (KeepReason::History, name));
        }
        if let Some(image) = &retained.debug_image {
            needed.add(image, (KeepReason::DebugImage, None));
        }
        for image in listings.values().flatten().flatten().filter(|image| image.containers > 0) {
            // The two image stores give the same image different IDs, but the same digest.
            for name in std::iter::once(&image.id).chain(&image.digests) {
                let needs = needed.by_key.entry(reference_key(name)).or_default();
                needs.insert((KeepReason::Container, None));
            }
        }
        for image in task_images(store, listings) {
            needed.add(image, (KeepReason::Container, None));
        }
        let has_all_services = store.is_loaded()
            && store.services_known()
            && store.leaderless().is_none()
            && store.services().all(|service| !service.is_unreadable);
        let missing = if has_all_services {
            retained.history_error.clone().map(MissingSpecs::History)
        } else {
            Some(MissingSpecs::Services)
        };
        Self { needed, missing, options, now }
    }

    /// Returns the reason why these rules can't allow any removal.
    pub fn missing_specs(&self) -> Option<&MissingSpecs> {
        self.missing.as_ref()
    }

    /// Returns the reason to keep `image`, or `None` if a prune removes it.
    pub fn reason(&self, image: &StoredImage) -> Option<KeepReason> {
        let is_recent = image.date.is_none_or(|date| date.age(self.now) < self.options.older_than);
        let is_local = !image.is_from_registry && !self.options.include_local;
        self.needed
            .reason(image)
            .or(is_recent.then_some(KeepReason::Recent))
            .or(is_local.then_some(KeepReason::Local))
            .or(self.missing.is_some().then_some(KeepReason::Unverified))
    }

    pub fn options(&self) -> PruneOptions {
        self.options
    }

    /// Returns true if a prune removes the build cache record.
    pub fn removes_cache(&self, record: &CacheRecord) -> bool {
        let is_old = record.last_used.is_none_or(|at| at.age(self.now) >= self.options.older_than);
        self.options.build_cache && is_old && !record.is_in_use
    }

    /// Returns the sorted names of the services whose specs refer to `image`.
    pub fn services(&self, image: &StoredImage) -> Vec<Arc<str>> {
        let names: BTreeSet<Arc<str>> =
            self.needed.needs(image).into_iter().filter_map(|need| need.1.clone()).collect();
        names.into_iter().collect()
    }

    /// Estimates the bytes that a prune frees on a node with these images.
    pub fn reclaimable(&self, images: &[StoredImage]) -> Option<u64> {
        let unused = images.iter().filter(|image| self.reason(image).is_none());
        let bytes = unused.map(StoredImage::unique_size).fold(0, u64::saturating_add);
        self.missing.is_none().then_some(bytes)
    }

    /// Groups the images of all nodes by ID, and sorts them by name.
    pub fn summarize(&self, listings: &NodeListings<StoredImage>) -> Vec<SwarmImage> {
        let mut by_id: BTreeMap<Arc<str>, SwarmImage> = BTreeMap::new();
        for (node, listing) in listings {
            for image in listing.iter().flatten() {
                let keep = self.reason(image);
                let entry = by_id.entry(image.id.clone()).or_insert_with(|| SwarmImage {
                    image: image.clone(),
                    nodes: Vec::new(),
                    services: Vec::new(),
                    keep,
                });
                if image.date > entry.image.date {
                    entry.image = image.clone();
                }
                entry.nodes.push(node.clone());
                entry.services.extend(self.services(image));
                // `None` sorts first, so one removable copy makes the image removable.
                entry.keep = entry.keep.min(keep);
            }
        }
        let mut images: Vec<SwarmImage> = by_id.into_values().collect();
        for image in &mut images {
            image.services.shared_sort();
            image.services.dedup();
        }
        images.shared_sort_by_cached_key(|entry| entry.image.label());
        images
    }
}

/// Returns the images of live tasks, and of terminated tasks whose containers may still exist on a
/// node that was not read.
fn task_images<'s>(store: &'s Store, listings: &NodeListings<StoredImage>) -> HashSet<&'s str> {
    let was_read = |node: &NodeId| listings.get(node).is_some_and(Result::is_ok);
    let may_have_container = |task: &Task| {
        !task.state.is_terminal()
            || task.container.is_some() && !task.node.as_ref().is_some_and(was_read)
    };
    // Tasks share their specs, and comparing addresses is much cheaper than hashing image names.
    let mut seen = hashbrown::HashSet::new();
    // The tasks of a service that has never been updated have its current image, which is kept anyway.
    let was_updated = |service: &&Service| service.previous.is_some() || service.update.is_some();
    let tasks =
        store.services().filter(was_updated).flat_map(|service| store.tasks_of(&service.id));
    tasks
        .filter(|task| may_have_container(task))
        .filter(|task| seen.insert(Arc::as_ptr(&task.spec)))
        .map(|task| &*task.spec.image)
        .collect()
}
