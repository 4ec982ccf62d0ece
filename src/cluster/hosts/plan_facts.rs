//! What a plan needs to know that only the nodes' own engines can report: their images, the volumes
//! of their containers, and whether they can pull an image.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use skep_base::text::name_list;

use super::{DataLookups, MountedVolume, PathFacts, StoppingTask, StoredImage, reference_key};
use crate::{
    NodeId, Platform, Store, Task,
    scheduling::Replacement,
    volumes::{NodeSurvey, SurveyQuery, VolumeCopy},
    wiring::{SocketCheck, SocketQuery},
};

/// The lookups that a plan needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeQuery {
    /// The nodes without which the operation can't run.
    pub required: Vec<NodeId>,
    /// The nodes whose images and containers are read.
    pub nodes: BTreeSet<NodeId>,
    /// The images that some of those nodes must have or be able to pull.
    pub images: BTreeMap<Arc<str>, ImageNeed>,
    /// The host paths that must exist on each node.
    pub paths: BTreeMap<NodeId, BTreeSet<Arc<str>>>,
    /// The locations whose contents are read on each node.
    pub data: BTreeMap<NodeId, DataLookups>,
    /// The nodes on which a location counts as data only because skep could not look.
    pub unknown_data: BTreeSet<NodeId>,
    /// The images whose platform and user are read on each node that has them.
    pub inspections: BTreeMap<NodeId, BTreeSet<Arc<str>>>,
    /// The IDs of the containers whose memory usage is read on each node.
    pub memory: BTreeMap<NodeId, BTreeSet<Arc<str>>>,
    /// The tasks whose anonymous volumes are checked for files, by the ID of their container.
    pub stopping: BTreeMap<Arc<str>, StoppingTask>,
    /// What a backup, a restore, a move or an image copy needs to know.
    pub survey: Option<SurveyQuery>,
    /// The surveyed nodes on which a transfer looks for extended attributes and ACLs.
    pub attributes: BTreeSet<NodeId>,
    /// The tasks whose listening sockets are read.
    pub sockets: Vec<SocketQuery>,
    /// The tasks whose replacements need their image. It is downloaded after the confirmation.
    pub replacements: Vec<Replacement>,
}

/// Where an image is needed, and where it runs now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageNeed {
    pub nodes: BTreeSet<NodeId>,
    /// The nodes on which a task runs the image.
    pub running_on: BTreeSet<NodeId>,
    /// The IDs of containers that were created from the image, whose name may be gone since.
    pub containers: BTreeSet<Arc<str>>,
}

/// The results of a [`NodeQuery`]. A lookup that failed or timed out has no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeFacts {
    /// The required nodes that can't be reached, each with the reason and a hint.
    pub unreachable: BTreeMap<NodeId, String>,
    pub nodes: BTreeMap<NodeId, NodeContents>,
    /// The registry's response for each image that some node lacks.
    pub pulls: BTreeMap<Arc<str>, Pull>,
    /// The `VOLUME`s of the images of stopping tasks.
    pub image_volumes: BTreeMap<Arc<str>, Vec<Arc<str>>>,
    /// The anonymous volumes of stopping tasks, by the ID of their container.
    pub anonymous_volumes: BTreeMap<Arc<str>, Vec<MountedVolume>>,
    /// Each surveyed node's response, or the reason why it could not be read.
    pub surveys: BTreeMap<NodeId, Result<NodeSurvey, String>>,
    pub sockets: Vec<SocketCheck>,
}

/// The images, volumes and containers on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeContents {
    pub images: Vec<StoredImage>,
    /// The volumes by name, without their users.
    pub volumes: BTreeMap<Arc<str>, VolumeCopy>,
    /// The image ID of each container, including stopped ones.
    pub containers: HashMap<Arc<str>, Arc<str>>,
    /// The requested host paths and volume directories. One that could not be checked has no entry.
    pub paths: BTreeMap<Arc<str>, PathFacts>,
    /// The platform of each inspected image.
    pub image_platforms: BTreeMap<Arc<str>, Platform>,
    /// The `USER` of each inspected image. Empty means root.
    pub image_users: BTreeMap<Arc<str>, Arc<str>>,
    /// The bytes of memory that each requested container uses, without its inactive cache.
    pub memory: BTreeMap<Arc<str>, u64>,
}

/// Whether a node can pull an image. The text is the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pull {
    Possible,
    Impossible(String),
    /// The registry requires a login or did not respond in time.
    Unknown(String),
}

impl NodeQuery {
    /// The maximum number of [`Self::nodes`] that are read for one plan.
    pub const MAX_NODES: usize = 32;

    pub fn is_empty(&self) -> bool {
        self.required.is_empty()
            && self.nodes.is_empty()
            && self.data.is_empty()
            && self.stopping.is_empty()
            && self.survey.is_none()
            && self.sockets.is_empty()
    }

    /// Requests whether `path` exists on `node`.
    pub fn add_path(&mut self, node: &NodeId, path: &str) {
        self.nodes.insert(node.clone());
        self.paths.entry(node.clone()).or_default().insert(path.into());
    }

    /// Requests the platform and the user of `image` on `node`.
    pub fn add_inspection(&mut self, node: &NodeId, image: &Arc<str>) {
        self.nodes.insert(node.clone());
        self.inspections.entry(node.clone()).or_default().insert(Arc::clone(image));
    }

    /// Requests the memory usage of `container` on `node`.
    pub fn add_memory(&mut self, node: &NodeId, container: &Arc<str>) {
        self.nodes.insert(node.clone());
        self.memory.entry(node.clone()).or_default().insert(Arc::clone(container));
    }

    /// Adds the lookups of `other`.
    pub fn merge(&mut self, other: Self) {
        self.required.extend(other.required);
        self.nodes.extend(other.nodes);
        self.sockets.extend(other.sockets);
        self.replacements.extend(other.replacements);
        self.unknown_data.extend(other.unknown_data);
        self.stopping.extend(other.stopping);
        self.attributes.extend(other.attributes);
        self.survey = self.survey.take().or(other.survey);
        for (node, paths) in other.paths {
            self.paths.entry(node).or_default().extend(paths);
        }
        for (node, lookups) in other.data {
            let merged = self.data.entry(node).or_default();
            merged.paths.extend(lookups.paths);
            merged.volumes.extend(lookups.volumes);
            merged.is_decisive |= lookups.is_decisive;
        }
        for (node, images) in other.inspections {
            self.inspections.entry(node).or_default().extend(images);
        }
        for (node, containers) in other.memory {
            self.memory.entry(node).or_default().extend(containers);
        }
        while self.inspections.len() > Self::MAX_NODES {
            self.inspections.pop_last();
        }
        for (image, need) in other.images {
            let merged = self.images.entry(image).or_default();
            merged.nodes.extend(need.nodes);
            merged.running_on.extend(need.running_on);
            merged.containers.extend(need.containers);
            // Further nodes are never read, and would make a rebalance grow with nodes times services.
            if let Some(first_unread) = merged.nodes.iter().nth(Self::MAX_NODES).cloned() {
                merged.nodes.split_off(&first_unread);
            }
        }
    }

    /// Names the lookups that have no result in the store and could change the plan, in one line.
    pub fn describe_gaps(&self, store: &Store) -> Option<String> {
        let facts = store.node_facts();
        let unchecked = self.paths.iter().filter(|(node, paths)| {
            let checked = facts.nodes.get(*node).map(|contents| &contents.paths);
            !checked.is_some_and(|checked| paths.iter().all(|path| checked.contains_key(path)))
        });
        let describe = |subject: &str, nodes: Vec<&NodeId>| {
            let mut hosts: Vec<String> = nodes.iter().map(|node| store.node_label(node)).collect();
            hosts.sort_unstable();
            hosts.dedup();
            let names = name_list(hosts.iter().map(String::as_str));
            (!hosts.is_empty()).then(|| format!("{subject} on {names}"))
        };
        let mut gaps = Vec::from_iter(describe("the data", self.unknown_data.iter().collect()));
        let for_volumes = self.nodes_with_unknown_volumes(facts);
        let for_images = self.nodes_that_may_lack_an_image(store);
        let subject = match (for_images.is_empty(), for_volumes.is_empty()) {
            (true, _) => "anonymous volumes",
            (false, true) => "images",
            (false, false) => "images and volumes",
        };
        gaps.extend(describe(subject, [for_volumes, for_images].concat()));
        gaps.extend(describe("bind sources", unchecked.map(|(node, _)| node).collect()));
        let has_gnu_tar = |node: &NodeId| matches!(facts.surveys.get(node), Some(Ok(survey)) if survey.has_gnu_tar);
        let without_tar = self.attributes.iter().filter(|node| !has_gnu_tar(node));
        gaps.extend(describe("extended attributes and ACLs", without_tar.collect()));
        let unsampled = self.memory.iter().filter(|(node, containers)| {
            let sampled = facts.nodes.get(*node).map(|contents| &contents.memory);
            !sampled.is_some_and(|sampled| containers.iter().all(|id| sampled.contains_key(id)))
        });
        gaps.extend(describe("memory usage", unsampled.map(|(node, _)| node).collect()));
        let unread = self.sockets.iter().filter(|query| facts.sockets_of(query).is_none());
        gaps.extend(describe(
            "whether the new port is open",
            unread.map(|query| &query.node).collect(),
        ));
        let mut unknown = self.images.keys().filter_map(|image| match facts.pulls.get(image)? {
            Pull::Unknown(reason) => Some((image.split('@').next()?, reason)),
            _ => None,
        });
        if let Some((first, reason)) = unknown.next() {
            let images = name_list([first].into_iter().chain(unknown.map(|(image, _)| image)));
            gaps.push(format!("whether {images} can be pulled ({reason})"));
        }
        (!gaps.is_empty()).then(|| format!("Not checked: {}.", gaps.join(", and ")))
    }

    /// Returns the nodes of the stopping tasks whose images may declare a `VOLUME`.
    fn nodes_with_unknown_volumes(&self, facts: &NodeFacts) -> Vec<&NodeId> {
        let tasks = self.stopping.values();
        let unknown = tasks.filter(|task| !facts.image_volumes.contains_key(&task.image));
        unknown.map(|task| &task.node).collect()
    }

    /// Returns the unread nodes that need an image which may exist in no registry.
    fn nodes_that_may_lack_an_image(&self, store: &Store) -> Vec<&NodeId> {
        let facts = store.node_facts();
        let mut nodes = Vec::new();
        for (image, need) in &self.images {
            if image.contains('@') || facts.pulls.get(image) == Some(&Pull::Possible) {
                continue;
            }
            let unread = need.nodes.iter().filter(|node| !facts.nodes.contains_key(*node));
            nodes.extend(unread.filter(|node| !need.running_on.contains(*node)));
        }
        nodes
    }
}

impl NodeFacts {
    /// Returns the sockets of the query's task, if they could be read.
    pub fn sockets_of(&self, query: &SocketQuery) -> Option<&SocketCheck> {
        self.sockets
            .iter()
            .find(|check| check.query.container == query.container && check.listeners.is_ok())
    }

    /// Returns whether `node` has `image`, or `None` if the node was not read.
    pub fn has_image(&self, node: &NodeId, image: &str) -> Option<bool> {
        Some(self.nodes.get(node)?.image(image).is_some())
    }

    /// Returns true if some node has `image`, or if it is known whether nodes can pull it.
    pub fn settles(&self, image: &str) -> bool {
        matches!(self.pulls.get(image), Some(Pull::Possible | Pull::Impossible(_)))
            || self.nodes.values().any(|node| node.image(image).is_some())
    }

    /// Returns the image ID of the container of `task`, if its node was read and still has it.
    pub fn image_id_of(&self, task: &Task) -> Option<&Arc<str>> {
        self.nodes.get(task.node.as_ref()?)?.containers.get(task.container.as_ref()?)
    }

    /// Returns true if `image` exists on some node and no copy of it came from a registry.
    pub fn is_built_locally(&self, image: &str, need: &ImageNeed) -> bool {
        let mut copies = Vec::new();
        for node in self.nodes.values() {
            let containers = need.containers.iter().filter_map(|id| node.containers.get(id));
            copies.extend(containers.filter_map(|image_id| node.image(image_id)));
            copies.extend(node.image(image));
        }
        !image.contains('@')
            && !copies.is_empty()
            && copies.iter().all(|copy| copy.digests.is_empty())
    }
}

impl NodeContents {
    /// Returns the image that the engine resolves `reference` to. The reference may be an ID.
    pub fn image(&self, reference: &str) -> Option<&StoredImage> {
        let key = reference_key(reference);
        self.images.iter().find(|image| {
            let mut names = image.tags.iter().chain(&image.digests);
            *image.id == *reference || names.any(|name| reference_key(name) == key)
        })
    }
}
