//! Helper containers for port forwards. A helper shares a task's network namespace, and relays each
//! connection with BusyBox's `nc`.

use std::{sync::Mutex, time::Duration};

use bytes::Bytes;
use serde_json::json;

use super::{
    exec::{CreateResponse, Exec, ExecSpec},
    stream::ShellStream,
};
use crate::{client::Engine, error::Result, lists::percent_encode};

/// The timeout for creating or starting a container.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The label set on every helper. Its value is the ID of the task's container.
const LABEL: &str = "skep.forward";

/// A running helper. It exits and removes itself when this value is dropped or skep dies.
pub struct ForwardHelper {
    id: String,
    /// The helper's main process waits for the end of this stream. The mutex only makes it `Sync`.
    _lifeline: Mutex<ShellStream>,
}

impl Engine {
    /// Starts a helper from `image` in the network namespace of the container `target`.
    ///
    /// # Errors
    /// Fails if the engine rejects a request, most often because the image has no BusyBox.
    pub async fn start_forward_helper(&self, image: &str, target: &str) -> Result<ForwardHelper> {
        let body = json!({
            "Image": image,
            "Entrypoint": ["busybox"],
            "Cmd": ["cat"],
            "User": "65534",
            "WorkingDir": "/",
            "OpenStdin": true,
            "StdinOnce": true,
            "AttachStdin": true,
            "Healthcheck": { "Test": ["NONE"] },
            "Labels": { LABEL: target },
            "HostConfig": {
                "NetworkMode": format!("container:{target}"),
                "AutoRemove": true,
                "ReadonlyRootfs": true,
                "CapDrop": ["ALL"],
                "SecurityOpt": ["no-new-privileges"],
                "LogConfig": { "Type": "none" },
            },
        });
        let path = "/containers/create";
        let response = self.post(path, Bytes::from(body.to_string()), REQUEST_TIMEOUT).await?;
        let CreateResponse { id } = serde_json::from_slice(&response)
            .map_err(|error| self.invalid_response(path, &error.to_string()))?;
        let container = format!("/containers/{}", percent_encode(&id));
        let start = async {
            let attach = format!("{container}/attach?stream=1&stdin=1&stdout=1");
            let upgraded = self.gate.upgrade(&attach, Bytes::new(), REQUEST_TIMEOUT).await?;
            self.post(&format!("{container}/start"), Bytes::new(), REQUEST_TIMEOUT).await?;
            Ok(ShellStream::new(upgraded, false, self.endpoint().to_string()))
        };
        match start.await {
            Ok(lifeline) => Ok(ForwardHelper { id, _lifeline: Mutex::new(lifeline) }),
            Err(error) => {
                let _ = self.delete(&format!("{container}?force=1&v=1"), REQUEST_TIMEOUT).await;
                Err(error)
            }
        }
    }

    /// Starts a BusyBox applet in `helper`. `applet` is its name and its arguments.
    ///
    /// # Errors
    /// Fails if the helper has stopped or a request fails.
    pub async fn run_in_helper(
        &self,
        helper: &ForwardHelper,
        applet: Vec<String>,
    ) -> Result<(Exec, ShellStream)> {
        let command = ["busybox".to_owned()].into_iter().chain(applet).collect();
        let container = helper.id.clone();
        let spec = ExecSpec { container, command, env: Vec::new(), size: None, stdin: true };
        let exec = self.create_exec(&spec).await?;
        let stream = self.start_exec(&exec).await?;
        Ok((exec, stream))
    }
}
