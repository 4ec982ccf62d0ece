//! The images that are stored on a node.

use std::{sync::Arc, time::Duration};

use bollard::{
    Docker,
    models::{ImageConfig, ImageInspectMetadata, ImageSummary},
    query_parameters::ListImagesOptions,
};
use serde::Deserialize;
use skep_base::{sort::SharedSort, text::truncate_message};
use skep_cluster::Platform;

use super::{client::Engine, error::Result, gate::Limits, lists::percent_encode};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// An image stored on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub id: String,
    /// The image's names, without digests. May be empty.
    pub names: Vec<String>,
    /// The build time in seconds since the Unix epoch.
    created: i64,
}

impl Image {
    /// Returns the image's first name, or its short ID if it has no name.
    pub fn label(&self) -> String {
        let id = self.id.strip_prefix("sha256:").unwrap_or(&self.id);
        self.names.first().cloned().unwrap_or_else(|| id.chars().take(12).collect())
    }

    /// Returns true if `name` is the image's ID or one of its names.
    /// The `:latest` tag may be omitted.
    pub fn has_name(&self, name: &str) -> bool {
        let latest = format!("{name}:latest");
        self.label() == name
            || self.id == name
            || self.names.iter().any(|n| *n == name || *n == latest)
    }
}

impl From<ImageSummary> for Image {
    fn from(image: ImageSummary) -> Self {
        let tags = image.repo_tags;
        let digests = image.repo_digests;
        // Swarm pulls images by digest, so they may have no tag.
        let names = tags.iter().chain(&digests).filter(|name| !name.contains("<none>"));
        let names = names.map(|name| strip_digest(&truncate_message(name))).collect();
        Self { id: image.id, names, created: image.created }
    }
}

/// The part of `GET /images/{id}/json` that skep uses. bollard's type requires `RootFS.Type`, which
/// the containerd store can omit.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ImageDetails {
    config: Option<ImageConfig>,
    os: Option<String>,
    architecture: Option<String>,
    pub metadata: Option<ImageInspectMetadata>,
}

impl Engine {
    /// Lists the images on the node, newest first.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn images(&self) -> Result<Vec<Image>> {
        let list =
            |docker: Docker| async move { docker.list_images(None::<ListImagesOptions>).await };
        let summaries = self.call(REQUEST_TIMEOUT, Limits::BUFFERED, list).await?;
        let mut images: Vec<Image> = summaries.into_iter().map(Image::from).collect();
        images.shared_sort_by_key(|image| std::cmp::Reverse(image.created));
        Ok(images)
    }

    /// Returns the entrypoint of an image on this node, which is empty if the image has none.
    ///
    /// # Errors
    /// Fails if the request fails or the node does not have the image.
    pub async fn image_entrypoint(&self, image: &str) -> Result<Vec<String>> {
        let image = self.image_details(image).await?;
        Ok(image.config.and_then(|config| config.entrypoint).unwrap_or_default())
    }

    /// Returns the platform and the `USER` of an image on this node.
    ///
    /// # Errors
    /// Fails if the request fails or the node does not have the image.
    pub async fn image_platform_and_user(&self, image: &str) -> Result<(Platform, Arc<str>)> {
        let image = self.image_details(image).await?;
        let text = |text: Option<String>| Arc::from(truncate_message(&text.unwrap_or_default()));
        let platform = Platform { os: text(image.os), arch: text(image.architecture) };
        Ok((platform, text(image.config.and_then(|config| config.user))))
    }

    /// Returns the `VOLUME`s of an image on this node.
    ///
    /// # Errors
    /// Fails if the request fails or the node does not have the image.
    pub async fn image_volumes(&self, image: &str) -> Result<Vec<Arc<str>>> {
        let volumes = self.image_details(image).await?.config.and_then(|config| config.volumes);
        Ok(volumes.into_iter().flatten().map(Arc::from).collect())
    }

    /// Inspects an image on this node.
    pub(super) async fn image_details(&self, image: &str) -> Result<ImageDetails> {
        let path = format!("/images/{}/json", percent_encode(image));
        let body = self.get(&path, REQUEST_TIMEOUT, Limits::OPTIONAL).await?.read_body().await?;
        serde_json::from_slice(&body)
            .map_err(|error| self.invalid_response("/images/{id}/json", &error.to_string()))
    }

    /// Lists the images on the node, newest first, excluding the image that `container` runs.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn images_except_used_by(&self, container: &str) -> Result<Vec<Image>> {
        let used = self.container_details(container, REQUEST_TIMEOUT).await?.image;
        let mut images = self.images().await?;
        images.retain(|image| Some(&image.id) != used.as_ref());
        Ok(images)
    }
}

/// Strips the digest from an image reference such as `nginx@sha256:...`.
fn strip_digest(name: &str) -> String {
    name.split_once('@').map_or(name, |(name, _)| name).to_owned()
}
