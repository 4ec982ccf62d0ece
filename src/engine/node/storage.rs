//! Lists and removes the images, volumes and containers on a node.
//!
//! Objects are removed one at a time and never with force. The engine's prune endpoints for images
//! and volumes don't know what a Swarm still needs, so they are not on the allow-list.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bollard::{
    Docker,
    models::{ContainerSummary, ImageSummary},
    query_parameters::{
        ListContainersOptions, ListImagesOptions, ListVolumesOptions, RemoveVolumeOptions,
    },
};
use skep_base::text::truncate_message;
use skep_cluster::{
    Timestamp,
    hosts::{
        ContainerManager, ImageInUse, NodeContents, StoredContainer, StoredImage, StoredVolume,
    },
    volumes::Provider,
};

use super::transfer::HELPER_LABEL;
use crate::{
    client::Engine,
    error::{EngineError, Result},
    gate::Limits,
    lists::percent_encode,
};

const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for measuring or deleting data, for which the engine visits every file.
pub(super) const DISK_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum number of containers whose IDs are sent in one request.
const MAX_MEASURED_CONTAINERS: usize = 500;

impl Engine {
    /// Lists the images on this node, with the number of containers that use each.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn stored_images(&self) -> Result<Vec<StoredImage>> {
        let options = ListImagesOptions { shared_size: true, ..ListImagesOptions::default() };
        let list = |docker: Docker| async move { docker.list_images(Some(options)).await };
        // The image list has its own container counts only since API 1.51.
        let (summaries, containers) = tokio::try_join!(
            self.call(LIST_TIMEOUT, Limits::BUFFERED, list),
            self.container_summaries()
        )?;
        let mut users: HashMap<String, usize> = HashMap::new();
        for container in containers {
            *users.entry(container.image_id.unwrap_or_default()).or_default() += 1;
        }
        let mut images = Vec::with_capacity(summaries.len());
        for summary in summaries {
            let mut image = stored_image(&summary);
            image.containers = users.get(&summary.id).copied().unwrap_or(0);
            if is_in_containerd_store(&summary) {
                image.date = self.last_tag_time(&summary.id).await?;
            }
            images.push(image);
        }
        Ok(images)
    }

    /// Lists the images on this node, with the IDs of the containers that use each.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn images_in_use(&self) -> Result<Vec<ImageInUse>> {
        let mut users: HashMap<String, Vec<Arc<str>>> = HashMap::new();
        for container in self.container_summaries().await? {
            let ids = users.entry(container.image_id.unwrap_or_default()).or_default();
            ids.extend(container.id.map(Arc::from));
        }
        let list =
            |docker: Docker| async move { docker.list_images(None::<ListImagesOptions>).await };
        let summaries = self.call(LIST_TIMEOUT, Limits::BUFFERED, list).await?;
        let in_use = |summary: &ImageSummary| ImageInUse {
            image: stored_image(summary),
            containers: users.remove(&summary.id).unwrap_or_default(),
        };
        Ok(summaries.iter().map(in_use).collect())
    }

    /// Lists the images and volumes on this node, and the image of each container.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn contents(&self) -> Result<NodeContents> {
        let list =
            |docker: Docker| async move { docker.list_images(None::<ListImagesOptions>).await };
        let images = self.call(LIST_TIMEOUT, Limits::BUFFERED, list);
        let (images, volumes, containers) =
            tokio::try_join!(images, self.listed_volumes(), self.container_summaries())?;
        let image_of =
            |container: ContainerSummary| Some((container.id?.into(), container.image_id?.into()));
        let own = volumes.into_iter().filter(|volume| volume.provider != Provider::Cluster);
        Ok(NodeContents {
            images: images.iter().map(stored_image).collect(),
            volumes: own.map(|volume| (volume.name.as_str().into(), volume)).collect(),
            containers: containers.into_iter().filter_map(image_of).collect(),
            ..NodeContents::default()
        })
    }

    /// Returns when an image was last pulled or tagged, or `None` if the engine doesn't know.
    async fn last_tag_time(&self, id: &str) -> Result<Option<Timestamp>> {
        match self.image_details(id).await {
            Ok(image) => {
                let time = image.metadata.and_then(|metadata| metadata.last_tag_time);
                Ok(time.and_then(|time| Timestamp::parse(&time)))
            }
            // The image was removed after it was listed.
            Err(EngineError::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn container_summaries(&self) -> Result<Vec<ContainerSummary>> {
        let options = ListContainersOptions { all: true, ..ListContainersOptions::default() };
        let list = |docker: Docker| async move { docker.list_containers(Some(options)).await };
        self.call(LIST_TIMEOUT, Limits::BUFFERED, list).await
    }

    /// Lists the containers on this node, and measures those that can be removed.
    ///
    /// # Errors
    /// Fails if the containers can't be listed. A size that can't be measured is unknown.
    pub async fn stored_containers(&self) -> Result<Vec<StoredContainer>> {
        let summaries = self.container_summaries().await?;
        let mut containers = Vec::from_iter(summaries.into_iter().map(stored_container));
        let removable = containers.iter().filter(|container| container.is_removable());
        let ids = Vec::from_iter(removable.take(MAX_MEASURED_CONTAINERS).map(|c| c.id.to_string()));
        if ids.is_empty() {
            return Ok(containers);
        }

        let filters = Some(HashMap::from([("id".to_owned(), ids)]));
        let options = ListContainersOptions { all: true, size: true, filters, limit: None };
        let list = |docker: Docker| async move { docker.list_containers(Some(options)).await };
        let measured = self.call(DISK_TIMEOUT, Limits::BUFFERED, list).await.unwrap_or_default();
        // The engine omits a size of 0.
        let sizes: HashMap<String, i64> =
            measured.into_iter().filter_map(|c| Some((c.id?, c.size_rw.unwrap_or(0)))).collect();
        for container in containers.iter_mut().filter(|container| container.is_removable()) {
            container.size = sizes.get(&*container.id).and_then(|size| u64::try_from(*size).ok());
        }
        Ok(containers)
    }

    /// Lists the volumes on this node, except for CSI cluster volumes, which belong to the Swarm.
    /// With `with_sizes`, the engine also measures every volume, which can take minutes.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn stored_volumes(&self, with_sizes: bool) -> Result<Vec<StoredVolume>> {
        let list =
            |docker: Docker| async move { docker.list_volumes(None::<ListVolumesOptions>).await };
        let sizes =
            async { if with_sizes { self.volume_sizes().await } else { Ok(HashMap::new()) } };
        let (listed, containers, sizes) = tokio::try_join!(
            self.call(LIST_TIMEOUT, Limits::BUFFERED, list),
            self.container_summaries(),
            sizes
        )?;

        let mut users: HashMap<String, usize> = HashMap::new();
        let mut exited: HashMap<String, Vec<String>> = HashMap::new();
        for container in containers.into_iter().map(stored_container) {
            for name in &container.volumes {
                *users.entry(name.to_string()).or_default() += 1;
                if container.manager == ContainerManager::Swarm && container.is_stopped {
                    exited.entry(name.to_string()).or_default().push(container.id.to_string());
                }
            }
        }
        let volumes = listed.volumes.unwrap_or_default().into_iter();
        Ok(volumes
            .filter(|volume| volume.cluster_volume.is_none())
            .map(|volume| StoredVolume {
                name: volume.name.as_str().into(),
                driver: volume.driver.as_str().into(),
                filesystem: volume.options.get("type").map_or("", String::as_str).into(),
                device: volume.options.get("device").map_or("", String::as_str).into(),
                created: volume.created_at.as_deref().and_then(Timestamp::parse),
                size: sizes.get(&volume.name).copied(),
                containers: users.get(&volume.name).copied().unwrap_or(0),
                exited_tasks: exited.remove(&volume.name).unwrap_or_default(),
            })
            .collect())
    }

    /// Removes an image by ID, or one of its names. The engine removes a name even while the image
    /// is in use, so the caller must check that first.
    ///
    /// # Errors
    /// Fails without a cleanup grant, or if the engine rejects the request.
    pub async fn remove_image(&self, id_or_name: &str) -> Result<()> {
        // bollard leaves the slashes in a name unescaped, but the gate allows only one segment.
        self.delete(&format!("/images/{}", percent_encode(id_or_name)), DISK_TIMEOUT).await
    }

    /// Removes a volume and its data.
    ///
    /// # Errors
    /// Fails without a cleanup grant, or if the engine rejects the request.
    pub async fn remove_volume(&self, name: &str) -> Result<()> {
        let remove = |docker: Docker| async move {
            docker.remove_volume(name, None::<RemoveVolumeOptions>).await
        };
        self.call(DISK_TIMEOUT, Limits::BUFFERED, remove).await
    }
}

/// Returns true if the image is in the containerd store, where its ID is its manifest digest. Older
/// API versions omit the descriptor.
fn is_in_containerd_store(image: &ImageSummary) -> bool {
    image.descriptor.is_some() || image.repo_digests.iter().any(|name| name.ends_with(&image.id))
}

fn stored_container(container: ContainerSummary) -> StoredContainer {
    let has_label = |key| container.labels.as_ref().is_some_and(|labels| labels.contains_key(key));
    let manager = if has_label("com.docker.swarm.service.id") {
        ContainerManager::Swarm
    } else if has_label(HELPER_LABEL) {
        ContainerManager::Skep
    } else {
        ContainerManager::User
    };
    let id = container.id.unwrap_or_default();
    // A legacy link adds a name such as `/client/alias`.
    let mut names = container.names.iter().flatten().map(|name| name.trim_start_matches('/'));
    let name = names.find(|name| !name.contains('/')).unwrap_or(&id);
    let volumes = container.mounts.into_iter().flatten().filter_map(|mount| mount.name);

    StoredContainer {
        name: truncate_message(name).into(),
        id: id.as_str().into(),
        manager,
        is_stopped: container.state.is_some_and(|state| match state.as_ref() {
            // Swarm creates a task's container before it starts the task.
            "created" => manager != ContainerManager::Swarm,
            state => matches!(state, "exited" | "dead"),
        }),
        size: None,
        volumes: volumes.filter(|name| !name.is_empty()).map(Arc::from).collect(),
    }
}

fn stored_image(image: &ImageSummary) -> StoredImage {
    // The containerd store lists an image that was pulled by digest under `RepoTags`.
    let (pulled_by_digest, tags): (Vec<Arc<str>>, Vec<Arc<str>>) =
        real_names(&image.repo_tags).partition(|name| name.contains('@'));
    let repo_digests: Vec<Arc<str>> =
        real_names(&image.repo_digests).filter(|name| name.contains('@')).collect();
    // The containerd store also gives a digest to images that were built or loaded on the node.
    let is_from_registry =
        !pulled_by_digest.is_empty() || !is_in_containerd_store(image) && !repo_digests.is_empty();
    let mut digests = [pulled_by_digest, repo_digests].concat();
    digests.dedup();
    StoredImage {
        id: image.id.as_str().into(),
        tags,
        digests,
        size: u64::try_from(image.size).unwrap_or(0),
        shared_size: u64::try_from(image.shared_size).ok(),
        date: Some(Timestamp::from_secs(image.created.max(0))),
        is_from_registry,
        containers: 0,
    }
}

/// Skips the placeholders that older API versions list for an unnamed image.
fn real_names(names: &[String]) -> impl Iterator<Item = Arc<str>> {
    names.iter().filter(|name| !name.starts_with("<none>")).map(|name| Arc::from(name.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(id: &str, tags: &[&str], digests: &[&str]) -> StoredImage {
        stored_image(&ImageSummary {
            id: id.into(),
            repo_tags: tags.iter().map(ToString::to_string).collect(),
            repo_digests: digests.iter().map(ToString::to_string).collect(),
            size: 100,
            shared_size: -1,
            ..ImageSummary::default()
        })
    }

    #[test]
    fn classic_image_is_from_a_registry_if_it_has_a_digest() {
        let pulled = image("sha256:aa", &[], &["app@sha256:bb"]);
        assert!(pulled.is_from_registry);
        assert_eq!((pulled.label().as_str(), pulled.shared_size), ("app@bb", None));
        assert!(!image("sha256:aa", &["app:1"], &[]).is_from_registry);
        let unnamed = image("sha256:aa", &["<none>:<none>"], &["<none>@<none>"]);
        assert!(!unnamed.is_from_registry && unnamed.tags.is_empty());
    }

    #[test]
    fn containerd_image_is_from_a_registry_only_if_it_was_pulled_by_digest() {
        let pulled = image("sha256:aa", &["app@sha256:aa"], &["app@sha256:aa"]);
        assert!(pulled.is_from_registry && pulled.tags.is_empty());
        assert_eq!(pulled.digests.len(), 1);
        assert!(!image("sha256:aa", &["app:1"], &["app@sha256:aa"]).is_from_registry);
        assert!(!image("sha256:aa", &[], &["sha256:aa"]).is_from_registry);
    }
}
