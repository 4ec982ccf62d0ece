//! A deploy as the docker CLI sent it to the recording socket.

use std::{collections::HashSet, fmt, time::Duration};

use serde_json::Value;

use super::StackWarning;
use crate::{
    cluster::{NodeId, STACK_LABEL, ServiceId},
    text::quote,
};

/// Kind of an object that a stack has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StackObject {
    /// A network.
    Network,
    /// A secret.
    Secret,
    /// A config.
    Config,
    /// A service.
    Service,
}

impl StackObject {
    /// All kinds, in the order in which they are written.
    pub const ALL: [Self; 4] = [Self::Network, Self::Secret, Self::Config, Self::Service];

    /// All kinds, in the order in which they are removed.
    pub const REMOVED: [Self; 4] = [Self::Service, Self::Secret, Self::Config, Self::Network];

    /// `network`, `secret`, `config`, `service`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Network => "network",
            Self::Secret => "secret",
            Self::Config => "config",
            Self::Service => "service",
        }
    }

    /// The first part of its paths: `networks`.
    pub fn path(self) -> &'static str {
        match self {
            Self::Network => "networks",
            Self::Secret => "secrets",
            Self::Config => "configs",
            Self::Service => "services",
        }
    }

    /// The kind whose paths begin like this.
    pub fn of_path(part: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.path() == part)
    }
}

/// Credentials for a registry, as the CLI sends them to the engine. Never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials(pub String);

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(…)")
    }
}

/// The object that a recorded write is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteTarget {
    /// A new one, which the CLI was told to have this id.
    New(String),
    /// One that exists, at the version that the CLI read.
    Existing {
        /// Its id.
        id: String,
        /// The version.
        version: u64,
    },
    /// One to remove.
    Removed(String),
}

impl WriteTarget {
    /// Whether it goes.
    pub fn is_removed(&self) -> bool {
        matches!(self, Self::Removed(_))
    }
}

/// A write that the CLI sent.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordedWrite {
    /// Kind of the object.
    pub kind: StackObject,
    /// The object.
    pub target: WriteTarget,
    /// The spec; null where it is removed.
    pub body: Value,
    /// Credentials that came with it.
    pub credentials: Option<Credentials>,
}

/// Objects as the CLI read them, whole.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KnownObjects {
    objects: Vec<(StackObject, Value)>,
}

impl KnownObjects {
    /// Notes an object; the newer of two readings counts.
    pub fn note(&mut self, kind: StackObject, object: Value) {
        let id = id_of(&object).to_owned();
        self.objects.retain(|(of, old)| *of != kind || id_of(old) != id);
        self.objects.push((kind, object));
    }

    /// All of a kind.
    pub fn of(&self, kind: StackObject) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(move |(of, _)| *of == kind).map(|(_, object)| object)
    }

    /// The one with this id.
    pub fn by_id(&self, kind: StackObject, id: &str) -> Option<&Value> {
        self.of(kind).find(|object| id_of(object) == id)
    }

    /// The one with this name.
    pub fn by_name(&self, kind: StackObject, name: &str) -> Option<&Value> {
        self.of(kind).find(|object| name_of(object) == name)
    }
}

/// The id of an object as the engine lists it.
pub fn id_of(object: &Value) -> &str {
    object["ID"].as_str().or_else(|| object["Id"].as_str()).unwrap_or_default()
}

/// The name of an object as the engine lists it.
pub fn name_of(object: &Value) -> &str {
    object["Spec"]["Name"].as_str().or_else(|| object["Name"].as_str()).unwrap_or_default()
}

/// Images that a node has.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeImages {
    /// The node.
    pub node: NodeId,
    /// Their tags and digests: `api:2`, `sha256:…`.
    pub marks: HashSet<String>,
}

/// A network outside the stack that has the name of a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignNetwork {
    /// Its name.
    pub name: String,
    /// Its stack, if it has one.
    pub stack: Option<String>,
    /// Whether the whole Swarm has it, and not only the manager.
    pub is_of_swarm: bool,
}

/// A whole deploy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recording {
    /// Name of the stack.
    pub stack: String,
    /// The CLI's writes, in its order. All networks of the files are among them: to the CLI
    /// none exists yet, since it says nothing of those that do.
    pub writes: Vec<RecordedWrite>,
    /// Objects that it read.
    pub read: KnownObjects,
    /// Networks outside the stack that have the names of new ones.
    pub foreign_networks: Vec<ForeignNetwork>,
    /// Images whose digest the registry told, or could not be asked for, and why.
    pub unresolved: Vec<(String, String)>,
    /// Images of the nodes within reach.
    pub images: Vec<NodeImages>,
    /// Its warnings.
    pub warnings: Vec<StackWarning>,
    /// The IDs of services that are known to have the recorded registry credentials already.
    pub current_credentials: HashSet<String>,
    /// The command that was recorded.
    pub command: String,
    /// It brings back objects as they were: specs are the engine's own and written as they are, and services
    /// that are not among them are left alone without a word.
    pub is_way_back: bool,
    /// The services that the deploy wrote which it undoes, each with its version before that; none if it undoes no
    /// deploy, or makes services again: those are others to the engine, and the deploy before did not have them.
    pub undone: Option<Vec<(ServiceId, u64)>>,
    /// It only gives services their own update policies back, after a careful rollout or in the middle of it.
    pub restores_policies: bool,
    /// The watch time of each task, if the services are to be rolled out carefully.
    pub watch: Option<Duration>,
}

impl Recording {
    /// The IDs of the stack's networks if it has no services: those of a stack that was removed stay until its last
    /// task has ended.
    pub fn networks_alone(&self) -> Vec<String> {
        let is_own = |object: &&Value| object["Labels"][STACK_LABEL].as_str() == Some(&self.stack);
        match self.read.of(StackObject::Service).next() {
            Some(_) => Vec::new(),
            None => {
                let own = self.read.of(StackObject::Network).filter(is_own);
                own.map(|network| id_of(network).to_owned()).collect()
            }
        }
    }

    /// Names of the networks that it makes.
    pub fn new_networks(&self) -> Vec<String> {
        let made = self.writes.iter().filter(|write| {
            write.kind == StackObject::Network && matches!(write.target, WriteTarget::New(_))
        });
        let names = made.map(|write| name_of(&write.body));
        let is_new = |name: &&str| self.read.by_name(StackObject::Network, name).is_none();
        names.filter(is_new).map(str::to_owned).collect()
    }

    /// The removal of a stack that has these objects, as `docker stack rm` removes it.
    pub fn removal(stack: &str, read: KnownObjects) -> Self {
        let all = StackObject::REMOVED.into_iter().flat_map(|kind| {
            let ids = read.of(kind).map(|object| id_of(object).to_owned());
            ids.map(move |id| RecordedWrite {
                kind,
                target: WriteTarget::Removed(id),
                body: Value::Null,
                credentials: None,
            })
            .collect::<Vec<_>>()
        });
        let writes = all.collect();
        let command = format!("docker stack rm {}", quote(stack));
        let volumes = volumes(&read);
        let warning = (!volumes.is_empty()).then_some(StackWarning::VolumesRemain(volumes));
        let warnings = Vec::from_iter(warning);
        Self { stack: stack.to_owned(), writes, read, warnings, command, ..Self::default() }
    }
}

/// Names of the volumes that services mount.
fn volumes(read: &KnownObjects) -> Vec<String> {
    let mounts = read.of(StackObject::Service).filter_map(|service| {
        service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array()
    });
    let volumes = mounts.flatten().filter(|mount| mount["Type"] == "volume");
    let mut names: Vec<String> =
        volumes.filter_map(|mount| mount["Source"].as_str()).map(str::to_owned).collect();
    names.sort();
    names.dedup();
    names
}
