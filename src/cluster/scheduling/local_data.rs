//! Determines which of a service's mounts hold data, and which tasks may have written to them.

use std::{path::Path, time::Duration};

use crate::{
    Mode, Mount, Node, Service, Store, Task, TaskState, scheduling::Constraint, spec::clean_path,
};

/// A failed task that ran longer than this is assumed to have written data.
const MIN_TIME_TO_WRITE: Duration = Duration::from_secs(10);
/// A task that exits with code 0 within this time is assumed to be a run of periodic work.
const MAX_PERIODIC_RUN: Duration = Duration::from_secs(3_600);

/// The label that states whether two copies of a service may run at the same time.
pub const OVERLAP_LABEL: &str = "skep.overlap";
/// The label that marks a service whose data can be lost.
pub const DISPOSABLE_LABEL: &str = "skep.disposable";
/// The label that states whether all nodes share the host paths of a service.
pub const STORAGE_LABEL: &str = "skep.storage";
/// The label that lists the paths in a service's containers whose data can be lost.
pub const DISCARD_LABEL: &str = "skep.discard";
/// The host directories that hold no application data at any depth. Services often mount them
/// without `:ro`.
const SYSTEM_TREES: [&str; 24] = [
    "/bin",
    "/boot",
    "/dev",
    "/etc/ca-certificates",
    "/etc/pki",
    "/etc/ssl/certs",
    "/lib",
    "/lib64",
    "/proc",
    "/run",
    "/sbin",
    "/sys",
    "/usr/bin",
    "/usr/lib",
    "/usr/libexec",
    "/usr/local/bin",
    "/usr/local/share/ca-certificates",
    "/usr/sbin",
    "/usr/share/ca-certificates",
    "/usr/share/zoneinfo",
    "/usr/src/kernels",
    "/var/lib/docker/containers",
    "/var/log/journal",
    "/var/run",
];
/// The host paths that belong to the system, although an application may have data below them.
const SYSTEM_PATHS: [&str; 18] = [
    "/",
    "/etc",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/os-release",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/etc/ssl",
    "/etc/timezone",
    "/tmp",
    "/usr",
    "/usr/src",
    "/var/lib/docker",
    "/var/lib/docker/volumes",
    "/var/log",
];
/// The directories in [`SYSTEM_TREES`] below which desktop systems mount disks.
const DISK_TREES: [&str; 2] = ["/run/media", "/run/desktop/mnt"];

/// Whether two copies of a service may run at the same time, according to its label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    Never,
    /// Two copies may share the service's storage.
    Allow,
    /// The service's mounts decide.
    Unspecified,
}

/// Returns true if the host path `path` is a socket, or belongs to the operating system.
fn is_system_path(path: &str) -> bool {
    let path = clean_path(path);
    let is_below = |tree: &&str| Path::new(&path).starts_with(tree);

    path.ends_with(".sock")
        || path.ends_with(".socket")
        || SYSTEM_PATHS.contains(&path.as_str())
        || SYSTEM_TREES.iter().any(is_below) && !DISK_TREES.iter().any(is_below)
}

impl Mount {
    /// Returns true if tasks can store data in the mount. They can't if it is read-only, a socket,
    /// a system path or in memory.
    pub fn holds_data(&self) -> bool {
        let is_storage = match &*self.kind {
            "bind" => !is_system_path(&self.source),
            "volume" | "cluster" => &*self.filesystem != "tmpfs",
            _ => false,
        };
        is_storage && !self.read_only
    }

    /// Returns the path behind a bind mount, or behind a volume with `o: bind`.
    pub fn host_path(&self) -> Option<&str> {
        let is_bound = matches!(&*self.driver, "" | "local")
            && matches!(&*self.filesystem, "" | "none" | "bind")
            && !self.device.is_empty();
        match &*self.kind {
            "bind" => Some(&self.source),
            "volume" if is_bound => Some(&self.device),
            _ => None,
        }
    }

    /// Returns true for a volume that each task gets anew.
    pub fn is_anonymous_volume(&self) -> bool {
        &*self.kind == "volume" && self.source.is_empty()
    }

    /// Returns true if a template gives each replica its own source.
    pub fn is_per_slot(&self) -> bool {
        !self.is_per_task() && [&self.source, &self.device].iter().any(|s| s.contains(".Task.Slot"))
    }

    /// Returns true if each task gets storage of its own, which its replacement doesn't get.
    pub fn is_per_task(&self) -> bool {
        self.is_anonymous_volume()
            || [".Task.ID", ".Task.Name"].iter().any(|field| self.source.contains(field))
    }
}

impl Service {
    /// Returns the value of a service label.
    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.iter().find(|(name, _)| &**name == key).map(|(_, value)| &**value)
    }

    pub fn overlap(&self) -> Overlap {
        match self.label(OVERLAP_LABEL) {
            Some("never") => Overlap::Never,
            Some("allow") => Overlap::Allow,
            _ => Overlap::Unspecified,
        }
    }

    /// Returns the value of the overlap label if it has no meaning, as after a typo.
    pub fn unknown_overlap_value(&self) -> Option<&str> {
        match self.overlap() {
            Overlap::Unspecified => self.label(OVERLAP_LABEL),
            Overlap::Never | Overlap::Allow => None,
        }
    }

    /// Returns true if the service is labeled as having no data worth a warning.
    pub fn is_disposable(&self) -> bool {
        self.label(DISPOSABLE_LABEL) == Some("true")
    }

    /// Returns true if a label states that the data at `path` in the containers can be lost.
    pub fn discards(&self, path: &str) -> bool {
        let mut listed = self.label(DISCARD_LABEL).into_iter().flat_map(|paths| paths.split(','));
        self.is_disposable() || listed.any(|other| clean_path(other.trim()) == clean_path(path))
    }

    /// Returns true if a label states that every node has the same files in the service's host paths.
    pub fn has_shared_storage(&self) -> bool {
        self.label(STORAGE_LABEL) == Some("shared") || self.overlap() == Overlap::Allow
    }

    /// Returns the mounts with data that one task has to itself and passes on to its replacement.
    /// Replicas that already share a mount are built for that.
    pub fn exclusive_mounts(&self) -> impl Iterator<Item = &Mount> {
        self.mounts.iter().filter(|mount| {
            let has_one_user = match self.mode {
                Mode::Replicated(replicas) => replicas == 1 || mount.is_per_slot(),
                Mode::Global => mount.is_local_volume() || mount.host_path().is_some(),
                Mode::ReplicatedJob { .. } | Mode::GlobalJob | Mode::Other(_) => false,
            };
            mount.holds_data()
                && has_one_user
                && !mount.is_per_task()
                && !self.discards(&mount.target)
        })
    }
}

/// Returns the tasks that had `volume`, each with whether it may have written data worth keeping.
/// This includes tasks that the manager deleted while skep was watching.
pub fn volume_users<'s>(
    service: &Service,
    volume: &Mount,
    store: &'s Store,
) -> Vec<(&'s Task, bool)> {
    let all = || known_tasks(service, store);
    let is_live = |task: &Task| task.is_wanted() && !task.state.is_terminal();
    let Some(current) = all().max_by_key(|task| (is_live(task), task.created)) else {
        return Vec::new();
    };

    let source_json = format!("\"Source\":\"{}\"", volume.source);
    let previous_has_volume =
        service.previous.as_ref().is_some_and(|spec| spec.contains(&source_json));
    // A task with a different spec may not have had this volume.
    let had_volume =
        |task: &Task| previous_has_volume || task.spec.template == current.spec.template;

    // The replicas that were scaled away ran next to the remaining one, which never had their data.
    let slot_since = all().filter(|t| t.slot == current.slot).filter_map(|t| t.created).min();
    let is_predecessor = |task: &Task| {
        service.has_several_replicas() || task.slot == current.slot || task.since <= slot_since
    };

    let users = all().filter(|task| had_volume(task) && is_predecessor(task));
    users.map(|task| (task, may_have_written(task, service, store))).collect()
}

/// Returns the service's tasks, including those that the manager deleted while skep was watching.
fn known_tasks<'s>(service: &Service, store: &'s Store) -> impl Iterator<Item = &'s Task> {
    store.tasks_of(&service.id).chain(store.observations().removed_tasks(&service.id))
}

/// Returns true if `task` may have written data worth keeping.
fn may_have_written(task: &Task, service: &Service, store: &Store) -> bool {
    let lifetime = task.created.zip(task.since).map(|(created, end)| created.age(end));

    // A task that failed at startup wrote nothing, unlike one that failed with its node.
    if task.state.is_failure() {
        return lifetime.is_some_and(|time| time > MIN_TIME_TO_WRITE);
    }

    // The replacement of a failed task does not start until its restart delay has passed.
    let ended_within_delay = lifetime.is_some_and(|time| time <= task.spec.restart.delay);
    if task.state == TaskState::Shutdown && ended_within_delay {
        let follows_failure = known_tasks(service, store)
            .any(|other| other.state.is_failure() && other.spec.template == task.spec.template);
        return !follows_failure;
    }

    // Periodic work is restarted on any free node.
    if task.state == TaskState::Complete {
        return !task.spec.restart.is_periodic()
            && lifetime.is_some_and(|time| time > MAX_PERIODIC_RUN);
    }

    task.state.is_terminal() || task.state == TaskState::Running
}

/// Returns a constraint that only `node` satisfies, by hostname if possible.
pub fn pin_constraint(node: &Node, store: &Store) -> String {
    let by_hostname = format!("node.hostname=={}", node.hostname);
    let matching = Constraint::parse(&by_hostname)
        .map(|constraint| store.nodes().filter(|other| constraint.matches(other)).count());
    if matching == Some(1) { by_hostname } else { format!("node.id=={}", node.id) }
}
