//! The images and volumes that are stored on nodes. Only a node's own engine can list them.

use std::{collections::BTreeMap, sync::Arc};

use crate::{NodeId, Timestamp};

/// The objects on each node that was queried, or the reason why the node could not be read.
pub type NodeListings<T> = BTreeMap<NodeId, Result<Vec<T>, String>>;

/// An image on one node. All of its strings are untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredImage {
    /// The ID, such as `sha256:…`.
    pub id: Arc<str>,
    /// The names without a digest, such as `shop/api:1.8`.
    pub tags: Vec<Arc<str>>,
    /// The names with a digest, such as `shop/api@sha256:…`.
    pub digests: Vec<Arc<str>>,
    /// The size in bytes, including layers that other images share.
    pub size: u64,
    /// The size of the shared layers in bytes. Engine 20.10 doesn't report it.
    pub shared_size: Option<u64>,
    /// The build date on the classic image store, and the time of the last pull or tag on the
    /// containerd store.
    pub date: Option<Timestamp>,
    /// True if the image is known to exist in a registry.
    pub is_from_registry: bool,
    /// The number of containers on the node that use the image, including stopped ones.
    pub containers: usize,
}

impl StoredImage {
    /// Returns the first 12 digits of the ID, as the Docker CLI prints it.
    pub fn short_id(&self) -> &str {
        short_digest(&self.id)
    }

    /// Returns a tag if the image has one, or else a name such as `shop/api@0123456789ab`, or else
    /// the short ID.
    pub fn label(&self) -> String {
        let pinned = self.digests.first().and_then(|name| name.split_once('@'));
        match (self.tags.first(), pinned) {
            (Some(tag), _) => tag.to_string(),
            (None, Some((name, digest))) => format!("{name}@{}", short_digest(digest)),
            (None, None) => self.short_id().to_owned(),
        }
    }

    /// Returns the tags, and then the names with a digest.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.tags.iter().chain(&self.digests).map(|name| &**name)
    }

    /// Returns the names that must be removed before the engine removes the image by ID without
    /// force. That requires a single repository and at most one tag.
    pub fn extra_names(&self) -> Vec<&str> {
        let mut distinct: Vec<&str> = Vec::new();
        for name in self.names() {
            let (repository, tag) = split_name(name);
            // The engine removes a name with a digest along with the tags of its repository.
            let covers = |other: &&str| {
                let (other_repository, other_tag) = split_name(other);
                other_repository == repository && (tag.is_none() || tag == other_tag)
            };
            if !distinct.iter().any(covers) {
                distinct.push(name);
            }
        }
        distinct.into_iter().skip(1).collect()
    }

    /// Returns the number of bytes that removing only this image frees.
    pub fn unique_size(&self) -> u64 {
        self.size.saturating_sub(self.shared_size.unwrap_or(0))
    }
}

/// An image on one node, with the containers that were created from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageInUse {
    pub image: StoredImage,
    /// The IDs of the containers. It is empty for an unused image.
    pub containers: Vec<Arc<str>>,
}

/// Returns a key that is equal for references that the engine resolves to the same image. This is
/// the digest if there is one, because the engine then ignores the tag.
pub fn reference_key(reference: &str) -> String {
    if let Some((_, digest)) = reference.split_once('@') {
        return digest.to_owned();
    }
    let mut name = reference;
    for prefix in ["docker.io/", "index.docker.io/", "library/"] {
        name = name.strip_prefix(prefix).unwrap_or(name);
    }
    let (repository, tag) = split_name(name);
    format!("{repository}:{}", tag.unwrap_or("latest"))
}

/// Splits a name into its repository and its tag, and ignores its digest. The containerd store has
/// names with both a tag and a digest.
fn split_name(name: &str) -> (&str, Option<&str>) {
    let name = name.split_once('@').map_or(name, |(name, _)| name);
    // A colon before the last slash introduces the registry's port, not a tag.
    match name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
        Some((repository, tag)) => (repository, Some(tag)),
        None => (name, None),
    }
}

/// Returns true if `reference` is an image ID, which names no registry.
pub fn is_image_id(reference: &str) -> bool {
    reference.starts_with("sha256:")
}

fn short_digest(digest: &str) -> &str {
    let digits = digest.strip_prefix("sha256:").unwrap_or(digest);
    digits.get(..12).unwrap_or(digits)
}

/// A volume that exists on one node. All of its strings are untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredVolume {
    pub name: Arc<str>,
    pub driver: Arc<str>,
    /// The file system type that the local driver mounts, or empty for a plain directory.
    pub filesystem: Arc<str>,
    /// The share or the host path behind the volume, or empty if the volume has its own files.
    pub device: Arc<str>,
    /// The creation time. Before Engine 23, it changes with the volume's top-level files.
    pub created: Option<Timestamp>,
    /// The size in bytes, if it has been measured.
    pub size: Option<u64>,
    /// The number of containers on the node that mount the volume, including stopped ones.
    pub containers: usize,
    /// The IDs of those containers that belong to tasks and have no process.
    pub exited_tasks: Vec<String>,
}

impl StoredVolume {
    /// Returns true if the volume only points to a share or a host path, which keeps the files.
    pub fn is_only_a_reference(&self) -> bool {
        &*self.driver == "local" && !self.device.is_empty() && &*self.filesystem != "tmpfs"
    }
}

/// A container, as far as its node's disk is concerned. All of its strings are untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredContainer {
    pub id: Arc<str>,
    pub name: Arc<str>,
    pub manager: ContainerManager,
    /// True if the container has no process, and is not about to get one.
    pub is_stopped: bool,
    /// The size of the writable layer in bytes. It is measured only for a removable container.
    pub size: Option<u64>,
    /// The names of the volumes that the container mounts.
    pub volumes: Vec<Arc<str>>,
}

/// What creates and removes a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerManager {
    Swarm,
    /// The container is a helper that gives skep access to a volume.
    Skep,
    /// A person, or a tool such as Docker Compose.
    User,
}

impl StoredContainer {
    pub fn is_removable(&self) -> bool {
        self.is_stopped && self.manager == ContainerManager::User
    }
}
