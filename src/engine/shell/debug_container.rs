//! Debug containers, which provide a shell for a container that has none by sharing its PID and
//! network namespaces.

use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::{
    exec::{CreateResponse, ExecState, TerminalSize},
    stream::ShellStream,
};
use crate::{
    engine::{client::Engine, error::Result, gate::Limits, lists::percent_encode},
    text::truncate_message,
};

/// The timeout for creating or starting a container.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The label set on every debug container.
const LABEL: &str = "skep.debug";

/// An image stored on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub id: String,
    /// The image's names, without digests. May be empty.
    names: Vec<String>,
    /// The image's tags and the digests that it was pulled by, such as `api:2` and `sha256:...`.
    pub references: Vec<String>,
    /// The build time in seconds since the Unix epoch.
    created: i64,
}

/// A container that shares another container's PID and network namespaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DebugContainer {
    pub id: String,
}

impl Image {
    /// Returns the image's first name, or its short ID if it has no name.
    pub fn label(&self) -> String {
        let id = self.id.strip_prefix("sha256:").unwrap_or(&self.id);
        self.names.first().cloned().unwrap_or_else(|| id.chars().take(12).collect())
    }

    /// Returns true if `name` is the image's ID or one of its names. The `:latest` tag may be
    /// omitted.
    pub fn has_name(&self, name: &str) -> bool {
        let latest = format!("{name}:latest");
        self.label() == name
            || self.id == name
            || self.names.iter().any(|n| *n == name || *n == latest)
    }
}

impl Engine {
    /// Lists the images on the node, newest first.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn images(&self) -> Result<Vec<Image>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Wire {
            id: String,
            repo_tags: Option<Vec<String>>,
            repo_digests: Option<Vec<String>>,
            #[serde(default)]
            created: i64,
        }
        let path = "/images/json";
        let body = self.get(path, REQUEST_TIMEOUT, Limits::BUFFERED).await?.read_body().await?;
        let all: Vec<Wire> = serde_json::from_slice(&body)
            .map_err(|e| self.invalid_response(path, &e.to_string()))?;
        let image = |wire: Wire| {
            let tags = wire.repo_tags.unwrap_or_default();
            let digests = wire.repo_digests.unwrap_or_default();
            let digest_of = |name: &String| name.split_once('@').map(|(_, digest)| digest.into());
            let references =
                tags.iter().cloned().chain(digests.iter().filter_map(digest_of)).collect();
            let (tags, digests) = (tags.into_iter(), digests.into_iter());
            let names = tags.chain(digests).filter(|name| !name.contains("<none>"));
            // Swarm pulls images by digest, so they may have no tag.
            let names = names.map(|name| strip_digest(&truncate_message(&name)));
            Image { names: names.collect(), references, id: wire.id, created: wire.created }
        };
        let mut images: Vec<Image> = all.into_iter().map(image).collect();
        images.sort_by_key(|image| std::cmp::Reverse(image.created));
        Ok(images)
    }

    /// Lists the images on the node, newest first, excluding the image that `container` runs.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn images_except_used_by(&self, container: &str) -> Result<Vec<Image>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Wire {
            image: String,
        }
        let path = format!("/containers/{}/json", percent_encode(container));
        let body = self.get(&path, REQUEST_TIMEOUT, Limits::OPTIONAL).await?.read_body().await?;
        let inspected: Wire = serde_json::from_slice(&body)
            .map_err(|e| self.invalid_response(&path, &e.to_string()))?;
        let mut images = self.images().await?;
        images.retain(|image| image.id != inspected.image);
        Ok(images)
    }

    /// Creates a debug container for the container `target` without starting it. `debug_id` identifies
    /// the new container in its name and label.
    ///
    /// # Errors
    /// Fails if the engine rejects the request. A missing image is never pulled.
    pub async fn create_debug(
        &self,
        image: &Image,
        target: &str,
        command: &[String],
        debug_id: &str,
    ) -> Result<DebugContainer> {
        let namespace_mode = format!("container:{target}");
        let (first, rest) = command.split_first().map_or(("sh", [].as_slice()), |(f, r)| (f, r));
        let body = json!({
            "Image": image.id,
            "Entrypoint": [first],
            "Cmd": rest,
            "User": "0:0",
            "Env": ["TERM=xterm-256color"],
            "Tty": true,
            "OpenStdin": true,
            "StdinOnce": true,
            "AttachStdin": true,
            "AttachStdout": true,
            "AttachStderr": true,
            "Healthcheck": { "Test": ["NONE"] },
            "Labels": { LABEL: debug_id },
            "HostConfig": { "PidMode": namespace_mode, "NetworkMode": namespace_mode, "CapAdd": ["SYS_PTRACE"] },
        });
        let path = format!("/containers/create?name=skep-debug-{}", percent_encode(debug_id));
        let response = self.post(&path, Bytes::from(body.to_string()), REQUEST_TIMEOUT).await?;
        let CreateResponse { id } = serde_json::from_slice(&response)
            .map_err(|e| self.invalid_response("/containers/create", &e.to_string()))?;
        Ok(DebugContainer { id })
    }

    /// Attaches to a newly created debug container and starts it.
    ///
    /// # Errors
    /// Fails if the engine rejects the request, most often because the image lacks the program.
    pub async fn start_debug(
        &self,
        container: &DebugContainer,
        size: TerminalSize,
    ) -> Result<ShellStream> {
        let id = percent_encode(&container.id);
        let path = format!("/containers/{id}/attach?stream=1&stdin=1&stdout=1&stderr=1");
        let upgraded = self.gate.upgrade(&path, Bytes::new(), REQUEST_TIMEOUT).await?;
        self.post(&format!("/containers/{id}/start"), Bytes::new(), REQUEST_TIMEOUT).await?;
        let _ = self.resize_debug(container, size).await;
        Ok(ShellStream::new(upgraded, true, self.endpoint().to_string()))
    }

    /// Resizes the debug container's TTY.
    ///
    /// # Errors
    /// Fails if the engine rejects the request.
    pub async fn resize_debug(&self, container: &DebugContainer, size: TerminalSize) -> Result<()> {
        let TerminalSize { columns, rows } = size;
        let id = percent_encode(&container.id);
        let path = format!("/containers/{id}/resize?h={rows}&w={columns}");
        self.post(&path, Bytes::new(), REQUEST_TIMEOUT).await.map(drop)
    }

    /// Fetches the state of a debug container.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn debug_state(&self, container: &DebugContainer) -> Result<ExecState> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Wire {
            state: ExecState,
        }
        let path = format!("/containers/{}/json", percent_encode(&container.id));
        let body = self.get(&path, REQUEST_TIMEOUT, Limits::OPTIONAL).await?.read_body().await?;
        let wire: Wire = serde_json::from_slice(&body)
            .map_err(|e| self.invalid_response(&path, &e.to_string()))?;
        Ok(wire.state)
    }

    /// Force-removes the debug container identified by `debug_id`. Succeeds if it is already gone.
    ///
    /// # Errors
    /// Fails if the engine rejects the request.
    pub async fn remove_debug(&self, debug_id: &str) -> Result<()> {
        let path = format!("/containers/skep-debug-{}?force=1&v=1", percent_encode(debug_id));
        match self.delete(&path, REQUEST_TIMEOUT).await {
            Err(error) if error.is_container_not_found() => Ok(()),
            removed => removed,
        }
    }
}

/// Strips the digest from an image reference such as `nginx@sha256:...`.
fn strip_digest(name: &str) -> String {
    name.split_once('@').map_or(name, |(name, _)| name).to_owned()
}
