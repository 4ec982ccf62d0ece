//! Stacks, which are groups of services that are deployed together.

use std::{collections::BTreeSet, sync::Arc};

use crate::{ConfigId, NetworkId, SecretId, ServiceId};

/// The label that `docker stack deploy` puts on every object that it creates.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The label in which a deploy records the image as written in the Compose file.
pub const IMAGE_LABEL: &str = "com.docker.stack.image";

/// Returns the stack name from an object's labels.
pub(super) fn stack_of(labels: &[(Arc<str>, Arc<str>)]) -> Option<&Arc<str>> {
    labels.iter().find(|(key, _)| &**key == STACK_LABEL).map(|(_, stack)| stack)
}

/// A stack, derived from the specs of its services. Services without a stack form an unnamed one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stack {
    /// The stack name, or empty for the group of services without a stack.
    pub name: Arc<str>,
    /// The stack's services, sorted by name.
    pub services: Vec<ServiceId>,
    /// Each distinct image version in the stack, sorted by name.
    pub images: Vec<ImageUse>,
    /// The networks that the services are attached to.
    pub networks: BTreeSet<NetworkId>,
    /// The secrets that the services use.
    pub secrets: BTreeSet<SecretId>,
    /// The configs that the services use.
    pub configs: BTreeSet<ConfigId>,
    /// The names of the volumes that the services mount.
    pub volumes: BTreeSet<Arc<str>>,
}

/// A version of an image, and the services that run it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageUse {
    /// The image name without a tag or digest, such as `registry:5000/shop/api`.
    pub repository: Arc<str>,
    /// The tag, or the digest if there is no tag.
    pub version: Arc<str>,
    /// The services that run this version, sorted by name.
    pub services: Vec<ServiceId>,
}

/// Splits an image reference into its repository and version. The version is the tag if there is
/// one, then the digest, and otherwise `latest`.
pub fn image_parts(image: &str) -> (&str, &str) {
    let (name, digest) = image.split_once('@').unwrap_or((image, ""));
    // A colon before the last slash introduces the registry's port, not a tag.
    let name_start = name.rfind('/').map_or(0, |slash| slash + 1);
    match (name[name_start..].split_once(':'), digest) {
        (Some((short, tag)), _) => (&name[..name_start + short.len()], tag),
        (None, "") => (name, "latest"),
        (None, digest) => (name, digest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_image_into_repository_and_version() {
        for (image, repository, version) in [
            ("postgres:16", "postgres", "16"),
            ("shop/api:1.8@sha256:0123", "shop/api", "1.8"),
            ("registry:5000/shop/api:1.8", "registry:5000/shop/api", "1.8"),
            ("registry:5000/shop/api", "registry:5000/shop/api", "latest"),
            ("registry:5000/shop/api@sha256:01", "registry:5000/shop/api", "sha256:01"),
            ("", "", "latest"),
        ] {
            assert_eq!(image_parts(image), (repository, version), "{image}");
        }
    }
}
