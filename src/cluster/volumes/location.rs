//! Resolves the mounts of a task to the places that store its files, and tells what they hold.

use std::path::Path;

use serde_json::Value;

use crate::{
    Mount, Node, NodeId, Service, Store,
    hosts::{NodeContents, NodeQuery, PathFacts, PathKind},
    object::is_node_local_filesystem,
    spec::{Placeholders, clean_path, items},
};

/// The extensions of files that programs read, and that people edit.
const CONFIG_EXTENSIONS: [&str; 18] = [
    "cfg",
    "cnf",
    "conf",
    "crt",
    "env",
    "html",
    "ini",
    "js",
    "key",
    "pem",
    "properties",
    "sh",
    "sql",
    "template",
    "toml",
    "xml",
    "yaml",
    "yml",
];

static MISSING: PathFacts = PathFacts::of_kind(PathKind::Missing);

/// Identifies the storage behind a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// A local volume with this name. Each node has a copy of its own.
    Local(String),
    /// A host path or a device. No spec shows whether the nodes share it.
    Path(String),
    /// Storage that all nodes reach, identified by its server and path or by its driver and name.
    Share(String),
}

impl Storage {
    /// Identifies a volume. `device` is the result of [`Self::device`].
    pub fn of_volume(name: &str, driver: &str, filesystem: &str, device: &str) -> Self {
        let is_local_driver = matches!(driver, "" | "local");
        match (is_local_driver && is_node_local_filesystem(filesystem), device) {
            _ if filesystem == "tmpfs" => Self::Local(name.to_owned()),
            (true, "") => Self::Local(name.to_owned()),
            (true, _) => Self::Path(device.to_owned()),
            (false, "") => Self::Share(format!("{driver}:{name}")),
            (false, _) => Self::Share(device.to_owned()),
        }
    }

    /// Normalizes the driver options `device` and `o`. NFS names its server in either of them.
    pub fn device(device: &str, options: &str) -> String {
        let server = options.split(',').find_map(|option| option.strip_prefix("addr="));
        let server = server.filter(|_| device.starts_with(':')).unwrap_or_default();
        let trimmed = device.trim_end_matches('/');
        format!("{server}{}", if trimmed.is_empty() { device } else { trimmed })
    }
}

impl Mount {
    /// Returns the mounts of the service spec `spec`.
    pub fn all_in(spec: &Value) -> Vec<Self> {
        items(&spec["TaskTemplate"]["ContainerSpec"]["Mounts"])
            .iter()
            .map(Self::from_spec)
            .collect()
    }

    fn from_spec(spec: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().into();
        let driver = &spec["VolumeOptions"]["DriverConfig"];
        let option = |key: &str| driver["Options"][key].as_str().unwrap_or_default();
        Self {
            kind: text(&spec["Type"]),
            source: text(&spec["Source"]),
            target: text(&spec["Target"]),
            read_only: spec["ReadOnly"] == true,
            driver: text(&driver["Name"]),
            filesystem: option("type").to_ascii_lowercase().into(),
            device: Storage::device(option("device"), option("o")).into(),
            subpath: text(&spec["VolumeOptions"]["Subpath"]),
            creates_source: spec["BindOptions"]["CreateMountpoint"] == true,
        }
    }

    /// Returns the storage of a named volume or a bind mount.
    pub fn storage(&self) -> Option<Storage> {
        let Self { source, driver, filesystem, device, .. } = self;
        match &*self.kind {
            _ if source.is_empty() || &**filesystem == "tmpfs" => None,
            "bind" => Some(Storage::Path(Storage::device(source, ""))),
            "volume" => Some(Storage::of_volume(source, driver, filesystem, device)),
            "cluster" => Some(Storage::Share(source.to_string())),
            _ => None,
        }
    }

    /// Returns the innermost of `mounts` that contains `path`, which is a path in the container.
    pub fn containing<'m>(mounts: &'m [Self], path: &str) -> Option<&'m Self> {
        let outer = mounts.iter().filter(|mount| Path::new(path).starts_with(&*mount.target));
        outer.max_by_key(|mount| Path::new(&*mount.target).components().count())
    }

    /// Returns true if the mount is at `path` in the container.
    pub fn is_at(&self, path: &str) -> bool {
        Path::new(&*self.target) == Path::new(path)
    }

    /// Returns true for a bind mount that is named like a configuration file.
    pub fn is_config_file(&self) -> bool {
        &*self.kind == "bind" && has_config_extension(&self.source)
    }

    /// Returns true if the mount gives the volume `name` to a task of `service` on one of `nodes`.
    /// A volume that is named after one task is of no use to any other, and never matches.
    pub fn names_volume<'n>(
        &self,
        name: &str,
        service: &Service,
        nodes: impl IntoIterator<Item = &'n Node>,
    ) -> bool {
        if !self.is_named_volume() || self.is_per_task() {
            return false;
        }
        let Some((prefix, _)) = self.source.split_once("{{") else { return *self.source == *name };
        if !name.starts_with(prefix) {
            return false;
        }

        let slots = Vec::from_iter(numbers_in(name).chain([0]));
        nodes.into_iter().any(|node| {
            slots.iter().any(|&slot| {
                let placeholders = Placeholders { service, slot, task: None, node: Some(node) };
                may_evaluate_to(&placeholders.resolve(&self.source), name)
            })
        })
    }
}

/// Returns each number that ends where a run of digits in `text` ends.
fn numbers_in(text: &str) -> impl Iterator<Item = u64> {
    let runs = text.split(|c: char| !c.is_ascii_digit());
    runs.flat_map(|run| (0..run.len()).filter_map(|start| run[start..].parse().ok()))
}

/// Returns true if `template` is `text`, or has expressions that only the engine can evaluate.
fn may_evaluate_to(template: &str, text: &str) -> bool {
    match template.split_once("{{").zip(template.rsplit_once("}}")) {
        Some(((prefix, _), (_, suffix))) => text.starts_with(prefix) && text.ends_with(suffix),
        None => template == text,
    }
}

fn has_config_extension(path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, extension)| CONFIG_EXTENSIONS.contains(&extension))
}

impl Service {
    /// Returns the service's mount of the named volume `name`, whose name may be a template.
    pub fn volume(&self, name: &str, store: &Store) -> Option<&Mount> {
        self.mounts.iter().find(|mount| mount.names_volume(name, self, store.nodes()))
    }

    /// Returns true if a rollback would mount the volume `name` on `node`.
    pub fn had_volume(&self, name: &str, node: &Node) -> bool {
        let may_have_volume = |spec: &&str| spec.contains(name) || spec.contains("{{");
        let previous = self.previous.as_deref().filter(may_have_volume);
        let previous = previous.and_then(|spec| serde_json::from_str(spec).ok());
        let mounts = Mount::all_in(&previous.unwrap_or_default());
        mounts.iter().any(|mount| mount.names_volume(name, self, [node]))
    }
}

/// What a [`Location`] holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    Data,
    Nothing,
    /// skep could not look. This counts as data.
    Unknown,
}

/// The place that stores the files which a task on `node` has at one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    pub node: NodeId,
    /// The name of the volume, unless the mount is a bind mount.
    pub volume: Option<String>,
    pub storage: Storage,
    /// The absolute path below the root of `storage`.
    subpath: String,
}

impl Location {
    /// Returns the location of `path` in a container on `node` that has `mount`, whose templates
    /// must be resolved. Returns `None` if the files don't outlast the container.
    pub fn of(mount: &Mount, path: &str, node: &NodeId, store: &Store) -> Option<Self> {
        let below = Path::new(path).strip_prefix(&*mount.target).ok()?;
        let volume = mount.is_named_volume().then(|| mount.source.to_string());

        // A volume that exists keeps its options, whatever the spec says.
        let existing = volume.as_deref().filter(|_| &*mount.kind == "volume").and_then(|name| {
            let copy = store.node_facts().nodes.get(node)?.volumes.get(name)?;
            Some(copy.storage.clone().unwrap_or_else(|| Storage::Local(name.to_owned())))
        });
        let specified = mount.storage()?;
        Some(Self {
            node: node.clone(),
            volume,
            storage: existing.unwrap_or(specified),
            subpath: clean_path(&format!("/{}/{}", mount.subpath, below.display())),
        })
    }

    /// Names the location without its node, such as `the volume data` or `/srv/db`.
    pub fn describe(&self) -> String {
        match &self.volume {
            Some(name) => format!("the volume {name}{}", self.subpath.trim_end_matches('/')),
            None => self.full_name(),
        }
    }

    /// Returns the name or the path of the storage, followed by the subpath.
    fn full_name(&self) -> String {
        let (Storage::Local(root) | Storage::Path(root) | Storage::Share(root)) = &self.storage;
        clean_path(format!("{root}{}", self.subpath).trim_end_matches('/'))
    }

    fn node_contents<'s>(&self, store: &'s Store) -> Option<&'s NodeContents> {
        store.node_facts().nodes.get(&self.node)
    }

    /// Returns what a look at the location has shown, or `None` if there was none.
    pub fn facts<'s>(&self, store: &'s Store) -> Option<&'s PathFacts> {
        if self.full_name().contains("{{") {
            return None;
        }
        let contents = self.node_contents(store)?;
        let path = match &self.storage {
            Storage::Path(_) => self.full_name(),
            Storage::Local(name) => match contents.volumes.get(name.as_str()) {
                Some(copy) => copy.host_path(&self.subpath)?,
                None => return Some(&MISSING),
            },
            Storage::Share(_) => return None,
        };
        contents.paths.get(path.as_str())
    }

    /// Adds the lookups for [`Self::facts`] to `query`.
    pub fn request(&self, query: &mut NodeQuery) {
        let lookups = query.data.entry(self.node.clone()).or_default();
        if let Some(name) = &self.volume {
            lookups.volumes.insert((name.as_str().into(), self.subpath.as_str().into()));
        }
        if matches!(self.storage, Storage::Path(_)) {
            lookups.paths.insert(self.full_name().into());
        }
    }

    /// Returns the same path or volume on `node`.
    #[must_use]
    pub fn on(&self, node: &NodeId) -> Self {
        Self { node: node.clone(), ..self.clone() }
    }

    /// Returns true if the location is known not to exist.
    pub fn is_missing(&self, store: &Store) -> bool {
        self.facts(store).is_some_and(|facts| facts.kind == PathKind::Missing)
    }

    /// Returns true if the location is known to be on a network or cluster file system.
    pub fn is_shared(&self, store: &Store) -> bool {
        matches!(self.storage, Storage::Share(_))
            || self.facts(store).is_some_and(|facts| facts.is_shared)
    }

    /// Tells what the location holds, for a service whose tasks may run on `eligible`.
    pub fn contents(&self, eligible: &[&Node], store: &Store) -> Contents {
        let Some(facts) = self.facts(store) else { return Contents::Unknown };
        match facts.kind {
            PathKind::Missing | PathKind::Empty => Contents::Nothing,
            PathKind::Directory => Contents::Data,
            PathKind::File => self.contents_of_file(facts, eligible, store),
        }
    }

    /// A single file holds no data if each node that may run the service has the same file.
    fn contents_of_file(&self, file: &PathFacts, eligible: &[&Node], store: &Store) -> Contents {
        let mut has_copy = false;
        for node in eligible.iter().filter(|node| node.id != self.node) {
            let Some(other) = self.on(&node.id).facts(store) else { return Contents::Unknown };
            // Swarm starts no task on a node that lacks the file.
            if other.kind == PathKind::Missing {
                continue;
            }
            if !other.has_same_files(file) {
                return Contents::Data;
            }
            has_copy = true;
        }

        // Without a second copy, only its name tells a configuration file from a database.
        if has_copy || has_config_extension(&self.full_name()) {
            Contents::Nothing
        } else {
            Contents::Data
        }
    }

    /// Returns true if a task that has `other` is known to find the files of this location.
    pub fn is_reached_through(&self, other: &Self, store: &Store) -> bool {
        let is_same_node = self.node == other.node;
        if is_same_node && self.volume.is_some() && self.volume == other.volume {
            return self.subpath == other.subpath;
        }

        let is_same_kind =
            std::mem::discriminant(&self.storage) == std::mem::discriminant(&other.storage);
        let is_same_name = is_same_kind && self.full_name() == other.full_name();
        if is_same_name && (is_same_node || matches!(self.storage, Storage::Share(_))) {
            return true;
        }

        let Some(there) = other.facts(store) else { return false };
        let here = self.facts(store);
        if is_same_node {
            return here.is_some_and(|here| here.is_same_path_or_file(there));
        }
        is_same_name && is_same_share(here, there)
    }
}

/// Returns true if one path leads to the same shared files on two nodes.
fn is_same_share(here: Option<&PathFacts>, there: &PathFacts) -> bool {
    match here {
        // A node that exports a directory has it on a local disk. So has a node that has failed to
        // mount the share, but that node has other files.
        Some(here) if here.is_shared != there.is_shared => here.has_same_files(there),
        Some(here) => here.is_shared && here.kind == there.kind,
        None => there.is_shared && there.kind != PathKind::Empty,
    }
}
