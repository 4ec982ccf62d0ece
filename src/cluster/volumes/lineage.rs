//! Identifies a copy of a volume, and the copies whose data it has taken over. Archives and volume
//! labels store these types, so their serde names must not change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Staleness, Storage, VolumeCopy};
use crate::{Node, NodeId, Store, Timestamp};

/// The label that lists the origins of a volume that a move or a restore has created.
const ORIGIN_LABEL: &str = "skep.origin";
/// The maximum number of origins in a label. The oldest are dropped.
const MAX_ORIGINS: usize = 16;
/// Before this major version, a volume's creation time changes with its top-level files.
const FIRST_ENGINE_WITH_STABLE_CREATION: u32 = 23;

/// One copy of a volume, as it was at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub volume: String,
    pub node: NodeId,
    pub host: String,
    /// The volume's creation time, if the engine reports a stable one.
    pub created: Option<Timestamp>,
    /// The move that has taken the data away from the node, if any.
    pub vacated_by: Option<String>,
    /// The time of the move or restore that has filled the volume, if any.
    pub filled_at: Option<Timestamp>,
    /// The share or the host path behind the volume.
    pub device: Option<String>,
    /// True if all nodes are known to reach the same data through `device`.
    pub shared: bool,
    pub at: Timestamp,
}

impl Source {
    /// Returns true if both sources are the same copy, at any time.
    fn is_same_copy(&self, other: &Self) -> bool {
        let is_same_node = self.node == other.node;
        if self.volume != other.volume || self.device != other.device {
            return false;
        }
        match self.created.zip(other.created) {
            // The data on a device outlives the volume that points to it.
            _ if self.device.is_some() => is_same_node || self.shared && other.shared,
            // A node that joins the Swarm again gets a new ID and keeps its volumes.
            Some((first, second)) => first == second && (is_same_node || self.host == other.host),
            // The volume may have been created again after a move, or by a restore.
            None => {
                is_same_node
                    && self.vacated_by == other.vacated_by
                    && self.filled_at == other.filled_at
            }
        }
    }
}

/// A copy, and the copies from which moves and restores have passed data on to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    pub source: Source,
    /// The earlier copies, newest first.
    pub origins: Vec<Source>,
}

impl Lineage {
    /// Identifies `copy`, which is on `node`.
    pub fn of(copy: &VolumeCopy, node: &NodeId, store: &Store, at: Timestamp) -> Self {
        let contents = store.node_facts().nodes.get(node);
        let (device, shared) = match &copy.storage {
            Some(Storage::Share(device)) => (Some(device.clone()), true),
            Some(Storage::Path(path)) => {
                let facts = contents.and_then(|contents| contents.paths.get(&**path));
                (Some(path.clone()), facts.is_some_and(|facts| facts.is_shared))
            }
            Some(Storage::Local(_)) | None => (None, false),
        };
        let version = store.node(node).and_then(Node::engine_major);
        let record = store.stale_copy(&copy.name, node);
        let origins = read_origins(&copy.labels);
        let source = Source {
            volume: copy.name.clone(),
            node: node.clone(),
            host: store.hostname(node).to_owned(),
            created: copy.created.filter(|_| version >= Some(FIRST_ENGINE_WITH_STABLE_CREATION)),
            vacated_by: record.filter(|r| r.staleness == Staleness::Superseded).map(|r| r.transfer),
            filled_at: origins.first().map(|origin| origin.at),
            device,
            shared,
            at,
        };
        Self { source, origins }
    }

    /// Returns true if this copy is `earlier`, or has taken over its data. Whatever an origin has
    /// received since it was copied is not in this copy.
    pub fn continues(&self, earlier: &Source) -> bool {
        self.source.is_same_copy(earlier) || includes(&self.origins, earlier)
    }

    /// Returns true if this copy was made from `other`, which may have changed since.
    pub fn descends_from(&self, other: &Self) -> bool {
        self.origins.iter().any(|origin| origin.is_same_copy(&other.source))
    }

    /// Returns the creation time of the oldest local copy that the data has passed through, unless
    /// any of those times is unknown.
    pub fn first_created(&self) -> Option<Timestamp> {
        let origins = self.origins.iter().filter(|origin| origin.volume == self.source.volume);
        // The data on a device can be older than the volume that points to it.
        let created = |copy: &Source| copy.created.filter(|_| copy.device.is_none());
        origins.chain([&self.source]).map(created).min().flatten()
    }

    /// Removes the origins from `labels`, unless they include the data of this copy.
    pub fn remove_unrelated_origins(&self, labels: &mut BTreeMap<String, String>) {
        let origins = read_origins(labels);
        // A restore gives the new volume and the safety volume the same record of the old copy.
        let is_safety_copy = self
            .origins
            .first()
            .is_some_and(|saved| saved.volume != self.source.volume && origins.contains(saved));
        if !is_safety_copy && !includes(&origins, &self.source) {
            labels.remove(ORIGIN_LABEL);
        }
    }

    /// Returns `labels` for a new volume that takes over the data of this copy.
    pub fn pass_on(self, mut labels: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut origins = vec![self.source];
        for origin in read_origins(&labels).into_iter().chain(self.origins) {
            if origins.len() < MAX_ORIGINS && !origins.contains(&origin) {
                origins.push(origin);
            }
        }
        labels.extend(serde_json::to_string(&origins).map(|json| (ORIGIN_LABEL.to_owned(), json)));
        labels
    }
}

fn includes(origins: &[Source], earlier: &Source) -> bool {
    origins.iter().any(|origin| origin.is_same_copy(earlier) && earlier.at <= origin.at)
}

fn read_origins(labels: &BTreeMap<String, String>) -> Vec<Source> {
    let origins = labels.get(ORIGIN_LABEL).and_then(|json| serde_json::from_str(json).ok());
    let mut origins: Vec<Source> = origins.unwrap_or_default();
    origins.truncate(MAX_ORIGINS);
    origins
}

impl Node {
    /// Returns the major version of the node's engine.
    pub fn engine_major(&self) -> Option<u32> {
        self.engine.split('.').next()?.parse().ok()
    }
}
