//! The images and volumes that are stored on nodes. Only a node's own engine can list them.

use std::{collections::BTreeMap, sync::Arc};

use super::{NodeId, Timestamp};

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

    /// Returns true if the image has several tags or belongs to several repositories. The engine
    /// doesn't remove such an image by ID without force.
    pub fn has_several_names(&self) -> bool {
        let tagged = self.tags.iter().filter_map(|name| name.rsplit_once(':'));
        let pinned = self.digests.iter().filter_map(|name| name.split_once('@'));
        let mut repositories = tagged.chain(pinned).map(|(repository, _)| repository);
        let first = repositories.next();
        self.tags.len() > 1 || repositories.any(|repository| Some(repository) != first)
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
    // A colon before the last slash introduces the registry's port, not a tag.
    let has_tag = name.rsplit('/').next().is_some_and(|last| last.contains(':'));
    if has_tag { name.to_owned() } else { format!("{name}:latest") }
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
    /// The size in bytes, if it has been measured.
    pub size: Option<u64>,
    /// The number of containers on the node that mount the volume, including stopped ones.
    pub containers: usize,
}
