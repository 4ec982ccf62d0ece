//! The state of copies of volumes and images: what the nodes report, and what skep records in the
//! Swarm so that every client knows which copy of a volume must not be used.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::Value;

use super::Storage;
use crate::{
    Config, NodeId, Service, ServiceId, Store, Timestamp,
    scheduling::unmet_constraint,
    spec::{
        STOPPED_CONSTRAINT, TRANSFER_LABEL, TRANSFER_TARGET_LABEL, clean_path, is_stopped_spec,
        items,
    },
};

/// The label that marks a config as the record of a stale copy. Its value is the [`Staleness`].
const STALE_LABEL: &str = "skep.stale";
const VOLUME_LABEL: &str = "skep.stale.volume";
const NODE_LABEL: &str = "skep.stale.node";
const ORIGIN_LABEL: &str = "skep.stale.transfer";

/// What a transfer needs to know about some nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SurveyQuery {
    pub nodes: Vec<NodeId>,
    /// The image to look for. Without one, the volumes are listed and measured.
    pub image: Option<String>,
}

/// One node's response to a [`SurveyQuery`]. All of its strings are untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSurvey {
    pub volumes: Vec<VolumeCopy>,
    /// True if the query was for an image, so that the volumes were not listed.
    pub is_for_image: bool,
    pub image: Option<ImageBuild>,
    /// The free bytes on the disk that takes the copy, if the host's metrics can be read.
    pub free: Option<u64>,
    pub engine: EngineSetup,
    /// True if the node is known to have the tar that can copy extended attributes and ACLs.
    pub has_gnu_tar: bool,
}

/// The settings of an engine that affect a transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineSetup {
    /// True if the engine runs with `userns-remap`.
    pub remaps_users: bool,
    pub uses_containerd_store: bool,
}

/// A volume on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeCopy {
    pub name: String,
    /// True for an ordinary directory on the node. A volume with another driver or with driver
    /// options may be a share or a host path.
    pub is_plain: bool,
    /// The storage behind a volume that is not plain.
    pub storage: Option<Storage>,
    pub provider: Provider,
    /// The driver's options, which may contain a password.
    pub options: BTreeMap<String, String>,
    /// The volume's directory on its node.
    pub mountpoint: Option<String>,
    pub labels: BTreeMap<String, String>,
    /// The creation time, which is stable only from Engine 23.
    pub created: Option<Timestamp>,
    /// The size in bytes, if it has been measured.
    pub size: Option<u64>,
    /// The containers that mount the volume, including stopped ones.
    pub users: Vec<VolumeUser>,
}

/// What provides a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Provider {
    /// The engine's `local` driver, with or without options.
    #[default]
    Engine,
    /// A plugin. Mounting the volume may detach its disk from a running task.
    Plugin,
    /// A CSI plugin. A container that mounts the name gets a new local volume instead.
    Cluster,
}

impl VolumeCopy {
    /// Returns the path of `subpath` on the node, unless the volume is stored elsewhere.
    pub fn host_path(&self, subpath: &str) -> Option<String> {
        let root = match &self.storage {
            None | Some(Storage::Local(_)) => self.mountpoint.as_deref()?,
            Some(Storage::Path(path)) => path,
            Some(Storage::Share(_)) => return None,
        };
        Some(clean_path(&format!("{root}{subpath}")))
    }
}

/// A container that mounts a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeUser {
    pub id: String,
    pub name: String,
    /// True if the container has processes, even paused ones.
    pub is_running: bool,
    /// The service, if the container belongs to a task.
    pub service: Option<ServiceId>,
    /// The skep process that created the container, if it is a helper for a transfer.
    pub helper_owner: Option<String>,
}

/// The image that a tag names on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageBuild {
    pub layers: Vec<String>,
    pub created: Option<Timestamp>,
    pub os: String,
    pub arch: String,
    pub size: u64,
}

impl ImageBuild {
    /// Compares two builds. Their IDs can't be used, because each image store derives its own.
    pub fn is_same(&self, other: &Self) -> bool {
        self.layers == other.layers && self.created == other.created
    }
}

impl NodeSurvey {
    pub fn volume(&self, name: &str) -> Option<&VolumeCopy> {
        // A manager also lists a local volume that has the name of a cluster volume.
        let named = self.volumes.iter().filter(|volume| volume.name == name);
        named.max_by_key(|volume| volume.provider == Provider::Cluster)
    }
}

/// The reason why a copy of a volume must not be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Staleness {
    /// A transfer has started to write the copy and has not finished.
    Incomplete,
    /// The service has moved to another node with its data.
    Superseded,
    /// The service uses the copy on another node. This is derived, and never recorded.
    Unused,
}

impl Staleness {
    /// Describes the copy. One that a service has left without a move may have the only data.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Incomplete => "stale (incomplete)",
            Self::Superseded => "stale (superseded)",
            Self::Unused => "left behind (may have data)",
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Incomplete => "incomplete",
            Self::Superseded => "superseded",
            Self::Unused => "unused",
        }
    }
}

/// The record of a copy that must not be used. It is stored in the labels of a config, because
/// volume labels are immutable and a deploy erases service labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StaleCopy {
    /// The name of the config.
    pub config: String,
    pub volume: String,
    pub node: NodeId,
    pub staleness: Staleness,
    /// The ID of the transfer that wrote the record.
    pub transfer: String,
}

impl StaleCopy {
    /// Reads a record from a config. Returns `None` for any other config.
    pub fn from_config(config: &Config) -> Option<Self> {
        let label = |name: &str| {
            config.labels.iter().find(|(key, _)| &**key == name).map(|(_, value)| &**value)
        };
        let state = label(STALE_LABEL)?;
        let states = [Staleness::Incomplete, Staleness::Superseded];
        Some(Self {
            staleness: states.into_iter().find(|staleness| staleness.as_str() == state)?,
            config: config.name.to_string(),
            volume: label(VOLUME_LABEL)?.to_owned(),
            node: label(NODE_LABEL)?.into(),
            transfer: label(ORIGIN_LABEL).unwrap_or_default().to_owned(),
        })
    }

    /// Returns the labels that store the record in a config.
    pub fn labels(&self) -> BTreeMap<&'static str, &str> {
        BTreeMap::from([
            (STALE_LABEL, self.staleness.as_str()),
            (VOLUME_LABEL, self.volume.as_str()),
            (NODE_LABEL, self.node.as_str()),
            (ORIGIN_LABEL, self.transfer.as_str()),
        ])
    }

    pub fn is_about(&self, volume: &str, node: &NodeId) -> bool {
        self.volume == volume && self.node == *node
    }

    /// Returns true if the transfer with the ID `transfer` has started this copy and
    /// not finished it.
    pub fn is_unfinished_part_of(&self, transfer: &str) -> bool {
        self.staleness == Staleness::Incomplete && self.transfer == transfer
    }

    /// Returns true if a task with the service spec `spec` could start on this copy.
    pub fn is_reachable_by(&self, spec: &Value, store: &Store) -> bool {
        let template = &spec["TaskTemplate"];
        let is_mounted = items(&template["ContainerSpec"]["Mounts"])
            .iter()
            .any(|mount| mount["Type"] == "volume" && mount["Source"] == self.volume.as_str());
        let constraints = items(&template["Placement"]["Constraints"]).iter();
        let constraints: Vec<Arc<str>> =
            constraints.filter_map(Value::as_str).map(Arc::from).collect();
        is_mounted
            && spec["Mode"]["Replicated"]["Replicas"].as_u64() != Some(0)
            && constraints.iter().all(|constraint| &**constraint != STOPPED_CONSTRAINT)
            && store.node(&self.node).is_some_and(|n| unmet_constraint(&constraints, n).is_none())
    }
}

impl Store {
    /// Returns the records of the copies that must not be used.
    pub fn stale_copies(&self) -> impl Iterator<Item = StaleCopy> {
        self.configs().filter_map(StaleCopy::from_config)
    }

    /// Returns the record of the copy of `volume` on `node`, if that copy is stale.
    pub fn stale_copy(&self, volume: &str, node: &NodeId) -> Option<StaleCopy> {
        let records = self.stale_copies().filter(|copy| copy.is_about(volume, node));
        records.min_by_key(|copy| copy.staleness)
    }
}

impl Service {
    /// Returns the ID of the transfer that has stopped the service and not yet started it again.
    pub fn transfer(&self) -> Option<&str> {
        let id = self.label(TRANSFER_LABEL).filter(|_| self.is_stopped())?;
        // The label outlives a start by other means, which the previous spec then reveals.
        let previous = self.previous.as_deref().and_then(|spec| serde_json::from_str(spec).ok());
        let has_run = |spec: Value| spec["Labels"][TRANSFER_LABEL] == id && !is_stopped_spec(&spec);
        (!previous.is_some_and(has_run)).then_some(id)
    }

    /// Returns the destination of an unfinished move.
    pub fn transfer_target(&self) -> Option<NodeId> {
        self.transfer().and(self.label(TRANSFER_TARGET_LABEL)).map(NodeId::from)
    }
}
