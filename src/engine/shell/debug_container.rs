//! Debug containers, which provide a shell for a container that has none by sharing its PID and
//! network namespaces.

use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::{
    exec::{Created, ExecState, TerminalSize},
    stream::ShellStream,
};
use crate::{
    engine::{client::Engine, error::Result, gate::Limits, lists::encode_text},
    text::brief,
};

/// The timeout for creating or starting a container.
const DEADLINE: Duration = Duration::from_secs(30);

/// The label set on every debug container.
const LABEL: &str = "skep.debug";

/// An image stored on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub id: String,
    /// The image's names, without digests. May be empty.
    names: Vec<String>,
    /// The image's tags and the digests that it was pulled by, such as `api:2` and `sha256:...`.
    pub marks: Vec<String>,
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
    pub fn is_called(&self, name: &str) -> bool {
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
        let body = self.get(path, DEADLINE, Limits::WHOLE).await?.whole().await?;
        let all: Vec<Wire> =
            serde_json::from_slice(&body).map_err(|e| self.garbage(path, &e.to_string()))?;
        let image = |wire: Wire| {
            let tags = wire.repo_tags.unwrap_or_default();
            let digests = wire.repo_digests.unwrap_or_default();
            let of_digest = |name: &String| name.split_once('@').map(|(_, digest)| digest.into());
            let marks = tags.iter().cloned().chain(digests.iter().filter_map(of_digest)).collect();
            let (tags, digests) = (tags.into_iter(), digests.into_iter());
            let names = tags.chain(digests).filter(|name| !name.contains("<none>"));
            // Swarm pulls images by digest, so they may have no tag.
            let names = names.map(|name| before_digest(&brief(&name)));
            Image { names: names.collect(), marks, id: wire.id, created: wire.created }
        };
        let mut images: Vec<Image> = all.into_iter().map(image).collect();
        images.sort_by_key(|image| std::cmp::Reverse(image.created));
        Ok(images)
    }

    /// Lists the images on the node, newest first, excluding the image that `container` runs.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn images_but_of(&self, container: &str) -> Result<Vec<Image>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Wire {
            image: String,
        }
        let path = format!("/containers/{}/json", encode_text(container));
        let body = self.get(&path, DEADLINE, Limits::OPTIONAL).await?.whole().await?;
        let own: Wire =
            serde_json::from_slice(&body).map_err(|e| self.garbage(&path, &e.to_string()))?;
        let mut images = self.images().await?;
        images.retain(|image| image.id != own.image);
        Ok(images)
    }

    /// Creates a debug container for the container `beside` without starting it. `mark` identifies
    /// the new container in its name and label.
    ///
    /// # Errors
    /// Fails if the engine rejects the request. A missing image is never pulled.
    pub async fn create_debug(
        &self,
        image: &Image,
        beside: &str,
        command: &[String],
        mark: &str,
    ) -> Result<DebugContainer> {
        let of = format!("container:{beside}");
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
            "Labels": { LABEL: mark },
            "HostConfig": { "PidMode": of, "NetworkMode": of, "CapAdd": ["SYS_PTRACE"] },
        });
        let path = format!("/containers/create?name=skep-debug-{}", encode_text(mark));
        let answer = self.post(&path, Bytes::from(body.to_string()), DEADLINE).await?;
        let Created { id } = serde_json::from_slice(&answer)
            .map_err(|e| self.garbage("/containers/create", &e.to_string()))?;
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
        let id = encode_text(&container.id);
        let path = format!("/containers/{id}/attach?stream=1&stdin=1&stdout=1&stderr=1");
        let upgraded = self.gate.upgrade(&path, Bytes::new(), DEADLINE).await?;
        self.post(&format!("/containers/{id}/start"), Bytes::new(), DEADLINE).await?;
        let _ = self.resize_debug(container, size).await;
        Ok(ShellStream::new(upgraded, true, self.endpoint().to_string()))
    }

    /// Resizes the debug container's TTY.
    ///
    /// # Errors
    /// Fails if the engine rejects the request.
    pub async fn resize_debug(&self, container: &DebugContainer, size: TerminalSize) -> Result<()> {
        let TerminalSize { columns, rows } = size;
        let id = encode_text(&container.id);
        let path = format!("/containers/{id}/resize?h={rows}&w={columns}");
        self.post(&path, Bytes::new(), DEADLINE).await.map(drop)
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
        let path = format!("/containers/{}/json", encode_text(&container.id));
        let body = self.get(&path, DEADLINE, Limits::OPTIONAL).await?.whole().await?;
        let wire: Wire =
            serde_json::from_slice(&body).map_err(|e| self.garbage(&path, &e.to_string()))?;
        Ok(wire.state)
    }

    /// Force-removes the debug container identified by `mark`. Succeeds if it is already gone.
    ///
    /// # Errors
    /// Fails if the engine rejects the request.
    pub async fn remove_debug(&self, mark: &str) -> Result<()> {
        let path = format!("/containers/skep-debug-{}?force=1&v=1", encode_text(mark));
        match self.delete(&path, DEADLINE).await {
            Err(error) if error.misses_container() => Ok(()),
            removed => removed,
        }
    }
}

/// Strips the digest from an image reference such as `nginx@sha256:...`.
fn before_digest(name: &str) -> String {
    name.split_once('@').map_or(name, |(name, _)| name).to_owned()
}
