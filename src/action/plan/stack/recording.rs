//! The requests of a deploy, as the Docker CLI sent them to the recording socket.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    time::Duration,
};

use serde_json::Value;
use skep_base::{sort::SharedSort, text::shell_quote};
use skep_cluster::{Drift, STACK_LABEL, ServiceId};

use super::{Blocker, Dependency, SilenceRequest, UnsetReference};
use crate::{
    plan::{
        object::{Credentials, id_of, name_of},
        risk::{Warning, WarningId},
    },
    spec::{PrivateValues, StackObject},
};

/// The object that a recorded write applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteTarget {
    /// A new object, with the placeholder ID that was returned to the CLI.
    New(String),
    /// An existing object, at the version that the CLI read.
    Existing { id: String, version: u64 },
    /// An object to remove, by ID.
    Removed(String),
}

impl WriteTarget {
    /// Returns true if the write removes the object.
    pub fn is_removed(&self) -> bool {
        matches!(self, Self::Removed(_))
    }
}

/// A write that the CLI sent.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordedWrite {
    pub kind: StackObject,
    pub target: WriteTarget,
    /// The spec, or null for a removal.
    pub body: Value,
    /// The registry credentials that were sent with the request.
    pub credentials: Option<Credentials>,
}

/// The full JSON of the objects that the CLI read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KnownObjects {
    objects: Vec<(StackObject, Value)>,
}

impl KnownObjects {
    /// Adds an object, replacing any earlier copy with the same ID.
    pub fn insert(&mut self, kind: StackObject, object: Value) {
        let id = id_of(&object).to_owned();
        self.objects.retain(|(other_kind, old)| *other_kind != kind || id_of(old) != id);
        self.objects.push((kind, object));
    }

    /// Adds a list of objects that are not known yet.
    pub fn extend(&mut self, kind: StackObject, objects: Vec<Value>) {
        self.objects.extend(objects.into_iter().map(|object| (kind, object)));
    }

    /// Returns all objects of the given kind.
    pub fn of_kind(&self, kind: StackObject) -> impl Iterator<Item = &Value> {
        self.objects
            .iter()
            .filter(move |(other_kind, _)| *other_kind == kind)
            .map(|(_, object)| object)
    }

    pub fn by_id(&self, kind: StackObject, id: &str) -> Option<&Value> {
        self.of_kind(kind).find(|object| id_of(object) == id)
    }

    pub fn by_name(&self, kind: StackObject, name: &str) -> Option<&Value> {
        self.of_kind(kind).find(|object| name_of(object) == name)
    }
}

/// A network outside the stack that has the same name as a network that the deploy creates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignNetwork {
    pub name: String,
    /// The stack that owns the network, if any.
    pub stack: Option<String>,
    /// Whether the network has Swarm scope, as opposed to being local to the manager.
    pub is_swarm_scoped: bool,
}

/// The request that a [`Recording`] stands for. Each has its own builder in `build.rs`.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Purpose {
    /// Deploys Compose files, or removes a stack.
    #[default]
    Deploy,
    /// Undoes the deploy that wrote these services, each with its version before that deploy.
    Undo(Vec<(ServiceId, u64)>),
    /// Undoes a deploy without reinstating the previous one. A recreated service, for example, has
    /// an ID that was not part of that deploy.
    Rollback,
    /// Restores the specs of an earlier deploy from the history.
    PastDeploy,
    /// Restores the original update policies, during or after a canary rollout.
    RestorePolicies,
    /// Creates or rotates one secret or config.
    Content,
    UndoRotation,
    /// Creates and removes the configs that store silences.
    Silence(Box<SilenceRequest>),
}

impl Purpose {
    /// Returns true if the specs came from the engine, so that they are written unmodified.
    pub(super) fn is_rollback(&self) -> bool {
        matches!(
            self,
            Self::Undo(_)
                | Self::Rollback
                | Self::PastDeploy
                | Self::RestorePolicies
                | Self::UndoRotation
        )
    }

    /// Returns true if the request is about a secret or config, and not about a stack.
    pub fn is_standalone(&self) -> bool {
        matches!(self, Self::Content | Self::UndoRotation | Self::Silence(_))
    }

    /// Returns true if the services of each round must converge before the next write is sent.
    pub(super) fn is_one_at_a_time(&self) -> bool {
        matches!(self, Self::Content | Self::Silence(_))
    }
}

/// Everything that was recorded for one deploy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recording {
    pub purpose: Purpose,
    /// The name of the stack, or of the object if the purpose is standalone.
    pub stack: String,
    /// The writes of the CLI, in the order in which it sent them.
    ///
    /// Every network in the Compose files is included. The CLI is told that none exists yet,
    /// because it sends no request for an existing network.
    pub writes: Vec<RecordedWrite>,
    /// The objects that the CLI read.
    pub known_objects: KnownObjects,
    /// Networks outside the stack whose names conflict with new networks.
    pub foreign_networks: Vec<ForeignNetwork>,
    /// The images whose digest could not be resolved, each with the reason.
    pub unresolved: Vec<(String, String)>,
    pub warnings: Vec<Warning>,
    /// The settings in the Compose files that prevent the deploy.
    pub blockers: Vec<Blocker>,
    /// The dependencies of each service that the deploy honors, by the service's name.
    pub dependencies: BTreeMap<String, Vec<Dependency>>,
    /// The `container_name` values in the Compose files, each with the name of its service.
    pub container_names: Vec<(String, String)>,
    /// The names of the stack's services that belong to inactive profiles.
    pub inactive_services: Vec<String>,
    /// The names of the services that would change, but that the user has excluded.
    pub excluded: Vec<String>,
    /// The services whose `env_file` Docker reads, each with the names in its `environment`.
    pub env_file_users: BTreeMap<String, BTreeSet<String>>,
    /// The secrets that the user wants as the files have them, by full name or by key.
    pub requested_secrets: Vec<String>,
    /// The names of the secrets whose hash shows that they have the content of their files.
    pub compared_secrets: Vec<String>,
    /// The values that were substituted into the Compose files.
    pub private_values: PrivateValues,
    /// The settings whose variables are not set.
    pub unset_references: Vec<UnsetReference>,
    /// The IDs of services that are known to have the recorded registry credentials already.
    pub current_credentials: HashSet<String>,
    /// How the stack differed from its last deploy when it was read, if it did.
    pub drift: Option<Drift>,
    /// The stored specs that could not be read to find that drift.
    pub history_errors: Vec<String>,
    /// The command that was recorded.
    pub command: String,
    /// The names of the migrations that the deploy being undone created.
    pub new_migrations: Vec<String>,
    /// For each service that an undo writes, the names of the migrations that depend on it.
    pub needed_by: BTreeMap<String, Vec<String>>,
    /// How long each task is monitored, if this is a canary rollout.
    pub watch: Option<Duration>,
}

impl Recording {
    /// Returns the IDs of the stack's networks if the stack has no services. The networks of a
    /// removed stack remain until its last task has stopped.
    pub fn leftover_networks(&self) -> Vec<String> {
        let is_own = |object: &&Value| object["Labels"][STACK_LABEL].as_str() == Some(&self.stack);
        match self.known_objects.of_kind(StackObject::Service).next() {
            Some(_) => Vec::new(),
            None => {
                let own = self.known_objects.of_kind(StackObject::Network).filter(is_own);
                own.map(|network| id_of(network).to_owned()).collect()
            }
        }
    }

    /// Returns the names of the networks that the deploy creates.
    pub fn new_networks(&self) -> Vec<String> {
        let created = self.writes.iter().filter(|write| {
            write.kind == StackObject::Network && matches!(write.target, WriteTarget::New(_))
        });
        let names = created.map(|write| name_of(&write.body));
        let is_new = |name: &&str| self.known_objects.by_name(StackObject::Network, name).is_none();
        names.filter(is_new).map(str::to_owned).collect()
    }

    /// Returns the stack's services to which the deploy sends no spec.
    fn unlisted_services(&self) -> impl Iterator<Item = &Value> {
        self.known_objects.of_kind(StackObject::Service).filter(|service| {
            let is_its_write = |write: &RecordedWrite| {
                write.kind == StackObject::Service && name_of(&write.body) == name_of(service)
            };
            service["Spec"]["Labels"][STACK_LABEL] == self.stack.as_str()
                && !self.writes.iter().any(is_its_write)
        })
    }

    /// Returns true if the stack has a service to which the deploy sends no spec.
    pub fn has_unlisted_services(&self) -> bool {
        self.unlisted_services().next().is_some()
    }

    /// Leaves alone the services of inactive profiles, which `--prune` would remove. `defined`
    /// holds the names of the services of all profiles.
    pub fn keep_inactive(&mut self, defined: &BTreeSet<String>) {
        let inactive = self.unlisted_services().filter(|s| defined.contains(name_of(s)));
        let (removals, names): (Vec<WriteTarget>, Vec<String>) = inactive
            .map(|s| (WriteTarget::Removed(id_of(s).into()), name_of(s).to_owned()))
            .unzip();
        self.writes.retain(|write| !removals.contains(&write.target));
        self.inactive_services = names;
    }

    /// Builds the writes that `docker stack rm` would send for a stack with these objects.
    pub fn removal(stack: &str, known_objects: KnownObjects) -> Self {
        let all = StackObject::REMOVE_ORDER.into_iter().flat_map(|kind| {
            let ids = known_objects.of_kind(kind).map(|object| id_of(object).to_owned());
            ids.map(move |id| RecordedWrite {
                kind,
                target: WriteTarget::Removed(id),
                body: Value::Null,
                credentials: None,
            })
            .collect::<Vec<_>>()
        });
        let writes = all.collect();
        let command = format!("docker stack rm {}", shell_quote(stack));
        let volumes = volumes(&known_objects);
        let mut warnings = Vec::new();
        if !volumes.is_empty() {
            let text = format!("Volumes stay on their nodes: {}", volumes.join(", "));
            warnings.push(Warning::note(WarningId::VolumesRemain, text));
        }
        Self {
            stack: stack.to_owned(),
            writes,
            known_objects,
            warnings,
            command,
            ..Self::default()
        }
    }
}

/// Returns the sorted names of the volumes that the services mount.
fn volumes(objects: &KnownObjects) -> Vec<String> {
    let mounts = objects.of_kind(StackObject::Service).filter_map(|service| {
        service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array()
    });
    let volumes = mounts.flatten().filter(|mount| mount["Type"] == "volume");
    let mut names: Vec<String> =
        volumes.filter_map(|mount| mount["Source"].as_str()).map(str::to_owned).collect();
    names.shared_sort();
    names.dedup();
    names
}
