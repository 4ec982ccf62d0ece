//! Finds the services that run an older image than their tag names.
//!
//! A pinned service is compared with its registry. For an unpinned service, only the nodes know
//! which image each task runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    Manifest, NodeId, RegistryError, Service, ServiceId, Store, TagError, Task,
    hosts::{ImageInUse, NodeListings, StoredImage, reference_key},
};

use super::VersionCheck;
use crate::{
    plan::{change::Change, object::command::quote_arg},
    spec::image::{tagged_name, with_digest},
};

/// What a check needs to read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageQuery {
    /// The distinct tags of all services.
    pub tags: Vec<String>,
    /// The nodes that run tasks of unpinned services.
    pub nodes: Vec<NodeId>,
}

impl ImageQuery {
    pub fn new(store: &Store) -> Self {
        let tags: BTreeSet<String> =
            store.services().filter_map(|service| tagged_name(&service.image)).collect();
        let unpinned = store.services().filter(|service| !service.image.contains('@'));
        let tasks = unpinned.flat_map(|service| current_tasks(service, store));
        let nodes: BTreeSet<NodeId> = tasks.filter_map(|task| task.node.clone()).collect();
        Self { tags: tags.into_iter().collect(), nodes: nodes.into_iter().collect() }
    }
}

/// The responses to an [`ImageQuery`].
#[derive(Clone, Debug, Default)]
pub struct ImageFacts {
    /// The manifest of each tag.
    pub manifests: BTreeMap<String, Result<Manifest, RegistryError>>,
    pub nodes: NodeListings<ImageInUse>,
    /// The reasons why logins could not be read.
    pub login_errors: Vec<String>,
}

/// The result of checking one service, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImageStatus {
    /// The tag points to another image in the registry.
    Outdated,
    /// Some tasks run an older image than the tag names on their own node.
    StaleTasks,
    Unknown,
    Current,
    /// The service names its image by digest alone, so there is no tag to check.
    NoTag,
}

impl ImageStatus {
    /// Returns the value for JSON output, which must not change.
    pub fn id(self) -> &'static str {
        match self {
            Self::Outdated => "outdated",
            Self::StaleTasks => "stale-tasks",
            Self::Unknown => "unknown",
            Self::Current => "current",
            Self::NoTag => "no-tag",
        }
    }
}

/// The reason why a check is incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckGap {
    /// The service was unreadable, or changed its image during the check.
    NotChecked,
    Registry(RegistryError),
    /// The digest that this many unpinned tasks run is unknown.
    UnverifiedTasks(usize),
}

impl fmt::Display for CheckGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotChecked => f.write_str("the service is unreadable or has just changed"),
            Self::Registry(error) => write!(f, "{error}"),
            Self::UnverifiedTasks(count) => {
                let tasks = pluralize(*count, "task", "tasks");
                write!(f, "not pinned, and the digest of {tasks} can't be read from the nodes")
            }
        }
    }
}

/// How a service's image compares with its tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagCheck {
    pub service: ServiceId,
    pub name: Arc<str>,
    /// The image's name and tag, or its full reference if it has no tag.
    pub image: String,
    /// The digest in the service's spec.
    pub pinned_digest: Option<String>,
    /// The digest that the tag points to in the registry.
    pub latest_digest: Option<Arc<str>>,
    /// The names of the tasks that run an older image than the tag names on their node.
    pub stale_tasks: Vec<String>,
    pub gap: Option<CheckGap>,
    pub status: ImageStatus,
    /// The newer versions, once a [`super::TagSurvey`] has compared the tag with the others.
    pub versions: Option<VersionCheck>,
}

impl TagCheck {
    /// Checks every service that runs a container. The results are sorted by status and name.
    pub fn all(store: &Store, facts: &ImageFacts) -> Vec<Self> {
        let services = store.services().filter(|s| s.is_unreadable || !s.image.is_empty());
        let mut checks: Vec<Self> = services.map(|s| Self::new(s, store, facts)).collect();
        checks.shared_sort_by(|a, b| (a.status, &a.name).cmp(&(b.status, &b.name)));
        checks
    }

    fn new(service: &Service, store: &Store, facts: &ImageFacts) -> Self {
        let tag = tagged_name(&service.image);
        let pinned_digest = service.image.split_once('@').map(|(_, digest)| digest);
        let manifest = tag.as_ref().and_then(|tag| facts.manifests.get(tag));
        let latest = manifest.and_then(|manifest| Some(&*manifest.as_ref().ok()?.digest));
        let tasks = match pinned_digest {
            Some(_) => TaskImages::default(),
            None => TaskImages::compare(service, latest, store, facts),
        };
        let gap = match manifest {
            None if tag.is_none() && pinned_digest.is_some() => None,
            None => Some(CheckGap::NotChecked),
            Some(Err(error)) => Some(CheckGap::Registry(error.clone())),
            Some(Ok(_)) => {
                (tasks.unverified > 0).then_some(CheckGap::UnverifiedTasks(tasks.unverified))
            }
        };
        let has_moved = pinned_digest.zip(latest).is_some_and(|(pinned, latest)| pinned != latest);
        let status = if has_moved || tasks.has_outdated {
            ImageStatus::Outdated
        } else if !tasks.stale.is_empty() {
            ImageStatus::StaleTasks
        } else if gap.is_some() {
            ImageStatus::Unknown
        } else if tag.is_none() {
            ImageStatus::NoTag
        } else {
            ImageStatus::Current
        };
        Self {
            service: service.id.clone(),
            name: service.name.clone(),
            image: tag.unwrap_or_else(|| service.image.to_string()),
            pinned_digest: pinned_digest.map(str::to_owned),
            latest_digest: latest.map(Arc::from),
            stale_tasks: tasks.stale,
            gap,
            status,
            versions: None,
        }
    }

    /// Returns the newest tag of the same variant, if it is newer than the service's.
    pub fn newest_version(&self) -> Option<&str> {
        self.versions.as_ref()?.newer.newest()
    }

    /// Returns the newest patch, minor and major version. `?` stands for one that is unknown.
    pub fn version_cells(&self) -> [&str; 3] {
        let Some(VersionCheck { newer, gap }) = &self.versions else { return [""; 3] };
        let missing = if gap.is_some() { "?" } else { "-" };
        [&newer.patch, &newer.minor, &newer.major].map(|tag| tag.as_deref().unwrap_or(missing))
    }

    /// Returns the reason why newer versions may be missing.
    pub fn version_gap(&self) -> Option<&TagError> {
        self.versions.as_ref()?.gap.as_ref()
    }

    /// Returns the change that makes the service run the image that its tag names.
    pub fn update(&self) -> Option<Change> {
        match (self.status, &self.latest_digest) {
            (ImageStatus::Outdated, Some(digest)) => {
                Some(Change::Image(with_digest(&self.image, digest)))
            }
            (ImageStatus::StaleTasks, _) => Some(Change::Force),
            _ => None,
        }
    }

    /// Returns the `docker` command that is equivalent to [`Self::update`].
    pub fn update_command(&self) -> Option<String> {
        let flags = match self.status {
            ImageStatus::Outdated => {
                format!("--with-registry-auth --image {}", quote_arg(&self.image))
            }
            ImageStatus::StaleTasks => "--force".to_owned(),
            _ => return None,
        };
        Some(format!("docker service update {flags} {}", quote_arg(&self.name)))
    }

    /// Explains the status in one line.
    pub fn detail(&self) -> String {
        match (self.status, &self.gap) {
            (ImageStatus::Outdated, _) => "the tag points to a newer image".into(),
            (ImageStatus::StaleTasks, _) => format!(
                "{} {} an older image than the tag names on the node",
                name_list(self.stale_tasks.iter().map(String::as_str)),
                if self.stale_tasks.len() == 1 { "runs" } else { "run" },
            ),
            (_, Some(gap)) => gap.to_string(),
            (ImageStatus::NoTag, None) => "pinned by digest, without a tag".into(),
            (_, None) => String::new(),
        }
    }
}

/// Returns the running tasks that use the service's current image.
fn current_tasks<'s>(service: &'s Service, store: &'s Store) -> impl Iterator<Item = &'s Task> {
    let tasks = store.tasks_of(&service.id);
    tasks.filter(move |task| store.is_running(task) && task.spec.image == service.image)
}

/// How the tasks of an unpinned service compare with its tag.
#[derive(Default)]
struct TaskImages {
    /// True if a task runs an image that was pulled from the registry and has since been replaced.
    has_outdated: bool,
    stale: Vec<String>,
    unverified: usize,
}

impl TaskImages {
    fn compare(service: &Service, latest: Option<&str>, store: &Store, facts: &ImageFacts) -> Self {
        let key = reference_key(&service.image);
        let has_tag = |image: &StoredImage| image.tags.iter().any(|tag| reference_key(tag) == key);
        let mut result = Self::default();
        for task in current_tasks(service, store) {
            let listing = task.node.as_ref().and_then(|node| facts.nodes.get(node)?.as_ref().ok());
            let images = listing.map_or(&[][..], Vec::as_slice);
            let runs_task = |entry: &&ImageInUse| {
                task.container.as_ref().is_some_and(|id| entry.containers.contains(id))
            };
            let Some(ImageInUse { image: running, .. }) = images.iter().find(runs_task) else {
                result.unverified += 1;
                continue;
            };
            if !has_tag(running) && images.iter().any(|entry| has_tag(&entry.image)) {
                result.stale.push(store.task_name(task));
            }
            match latest {
                Some(latest) if running.digests.iter().any(|name| name.ends_with(latest)) => {}
                Some(_) if !running.digests.is_empty() => result.has_outdated = true,
                _ => result.unverified += 1,
            }
        }
        if !store.tasks_known() {
            result.unverified += service.counts.as_ref().map_or(1, |c| c.running as usize);
        }
        result.stale.shared_sort();
        result
    }
}

/// Summarizes the checks, as in `7 services: 2 to update, 1 unknown`.
pub fn summarize_tag_checks(checks: &[TagCheck]) -> String {
    let updates = checks.iter().filter(|check| check.update().is_some()).count();
    let is_unknown =
        |check: &&TagCheck| check.status == ImageStatus::Unknown || check.version_gap().is_some();
    let unknown = checks.iter().filter(is_unknown).count();
    let newer = checks.iter().filter(|check| check.newest_version().is_some()).count();

    let mut parts = Vec::new();
    parts.extend((updates + unknown > 0).then(|| format!("{updates} to update")));
    parts.extend((newer > 0).then(|| format!("{newer} with newer versions")));
    parts.extend((unknown > 0).then(|| format!("{unknown} unknown")));

    let summary = if parts.is_empty() { "nothing to update".to_owned() } else { parts.join(", ") };
    format!("{}: {summary}", pluralize(checks.len(), "service", "services"))
}
