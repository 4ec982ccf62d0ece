//! Debug containers, which provide a shell for a container that has none by sharing its PID and
//! network namespaces.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;

use super::{
    exec::{CreateResponse, ExecState, TerminalSize},
    stream::ShellStream,
};
use crate::{client::Engine, error::Result, images::Image, lists::percent_encode};

/// The timeout for creating or starting a container.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The label set on every debug container.
const LABEL: &str = "skep.debug";

/// A container that shares another container's PID and network namespaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DebugContainer {
    pub id: String,
}

impl Engine {
    /// Creates a debug container for the container `target` without starting it. `debug_id`
    /// identifies the new container in its name and label.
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
        let details = self.container_details(&container.id, REQUEST_TIMEOUT).await?;
        let missing =
            || self.invalid_response("/containers/{id}/json", "the container has no state");
        let state = details.state.ok_or_else(missing)?;
        Ok(ExecState::new(state.running, state.exit_code, state.pid))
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
