//! Finds the volumes of a container, and tells whether volumes have files, without mounting them.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use skep_cluster::{
    hosts::{MountedVolume, PathFacts, PathKind},
    spec::clean_path,
    volumes::VolumeCopy,
};

use super::host_paths::HostPaths;
use crate::{client::Engine, error::Result};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The volumes of one container.
pub struct ContainerVolumes {
    /// The `VOLUME`s of the container's image.
    pub declared: Vec<Arc<str>>,
    /// The writable volumes, each with its path in the container.
    mounted: Vec<(String, VolumeCopy)>,
}

impl Engine {
    /// Reads the volumes of a container on this node.
    ///
    /// # Errors
    /// Fails if the request fails or the node does not have the container.
    pub async fn container_volumes(&self, container: &str) -> Result<ContainerVolumes> {
        let details = self.container_details(container, REQUEST_TIMEOUT).await?;
        let declared = details.config.and_then(|config| config.volumes).unwrap_or_default();

        let writable = details.mounts.into_iter().flatten().filter(|mount| mount.rw == Some(true));
        let mounted = writable.filter_map(|mount| {
            let is_local = mount.driver.as_deref() == Some("local");
            let mountpoint = if is_local { mount.source } else { None };
            let volume = VolumeCopy { name: mount.name?, mountpoint, ..VolumeCopy::default() };
            Some((clean_path(&mount.destination?), volume))
        });
        Ok(ContainerVolumes {
            declared: declared.into_iter().map(Arc::from).collect(),
            mounted: mounted.collect(),
        })
    }

    /// Returns the name of a volume that a plugin has mounted for the container, if there is one.
    ///
    /// # Errors
    /// Fails if the request fails or the node does not have the container.
    pub async fn plugin_volume_of(&self, container: &str) -> Result<Option<String>> {
        let details = self.container_details(container, REQUEST_TIMEOUT).await?;
        let mut mounts = details.mounts.into_iter().flatten();
        let of_plugin =
            mounts.find(|mount| !matches!(mount.driver.as_deref(), None | Some("" | "local")));
        Ok(of_plugin.and_then(|mount| mount.name))
    }

    /// Looks into the volumes that each container has at the paths that go with it.
    pub async fn check_mounted_volumes(
        &self,
        containers: &[(ContainerVolumes, BTreeSet<String>)],
    ) -> Vec<Vec<MountedVolume>> {
        let selected = Vec::from_iter(containers.iter().map(|(volumes, paths)| {
            Vec::from_iter(volumes.mounted.iter().filter(|(path, _)| paths.contains(path)))
        }));
        let roots = Vec::from_iter(selected.iter().flatten().map(|(_, volume)| (volume, "/")));
        let found = self.check_volumes(&roots).await;

        let describe = |(path, volume): &&(String, VolumeCopy)| {
            let facts = volume.host_path("/").and_then(|root| found.get(root.as_str()));
            MountedVolume {
                path: path.as_str().into(),
                name: volume.name.as_str().into(),
                is_empty: facts.is_some_and(|facts| facts.kind == PathKind::Empty),
            }
        };
        selected.iter().map(|volumes| volumes.iter().map(describe).collect()).collect()
    }

    /// Checks an absolute path in each of `volumes`. The results are stored by their host paths.
    pub async fn check_volumes(&self, volumes: &[(&VolumeCopy, &str)]) -> HostPaths {
        let paths = volumes.iter().flat_map(|(volume, subpath)| {
            ["/", subpath].into_iter().filter_map(|path| volume.host_path(path))
        });
        let mut found = self.check_paths(&paths.map(Arc::from).collect()).await;

        // Most logins can't read the engine's directory, and a shell outside of the engine's virtual
        // machine doesn't find it. The engine can still measure the volume.
        let is_unseen = |(volume, _): &&(&VolumeCopy, &str)| {
            let Some(root) = volume.host_path("/") else { return false };
            let facts = found.get(root.as_str());
            volume.storage.is_none() && facts.is_none_or(|facts| facts.kind == PathKind::Missing)
        };
        let unseen = Vec::from_iter(volumes.iter().filter(is_unseen));
        if unseen.is_empty() {
            return found;
        }

        let sizes = self.volume_sizes().await.unwrap_or_default();
        for (volume, subpath) in unseen {
            let Some(path) = volume.host_path(subpath) else { continue };
            let kind = match (sizes.get(&volume.name), *subpath) {
                (Some(0), _) => Some(PathKind::Empty),
                (Some(_), "/") => Some(PathKind::Directory),
                _ => None,
            };
            found.remove(path.as_str());
            found.extend(kind.map(|kind| (path.into(), PathFacts::of_kind(kind))));
        }
        found
    }
}
