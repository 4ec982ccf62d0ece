//! Runs a script in a helper container that mounts the programs of the node's host, so that it needs
//! no image with a shell.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};

use super::{
    command::host_error,
    transfer::{HELPER_MOUNT, new_helper_name, volume_mount},
};
use crate::{
    Output,
    client::Engine,
    error::{EngineError, Result},
    shell::ShellStream,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The directories that a host's programs need. Only some architectures have the last one.
pub(crate) static PROGRAM_DIRECTORIES: [&str; 4] = ["/usr", "/bin", "/lib", "/lib64"];
/// The maximum size of the error output that is kept.
const MAX_STDERR_BYTES: usize = 4 << 10;
/// Precedes the exit code of a helper's script in its error output.
const EXIT_MARKER: &str = "@exit ";

/// A script for a helper container. `$DIR` is the directory of the volume.
#[derive(Clone, Copy)]
pub(super) struct HelperScript<'a> {
    pub text: &'a str,
    /// Further environment variables.
    pub inputs: &'a [(&'static str, &'a str)],
    pub capabilities: &'static [&'static str],
    /// The program that is reported as missing if the script fails without a message.
    pub program: &'static str,
}

/// The output of a script in a helper container. Dropping it stops and removes the container.
pub struct HelperOutput {
    stream: ShellStream,
    stderr: String,
    exit_code: Option<u32>,
    program: &'static str,
}

impl Engine {
    /// Runs `script` with the host's programs, without a network or any writable mount.
    pub(super) async fn run_helper(
        &self,
        volume: Option<&str>,
        owner: &str,
        script: HelperScript<'_>,
    ) -> Result<HelperOutput> {
        let config = |directories: &[&str]| helper_config(volume, directories, script);
        let stream = self.start_helper_container(None, owner, config).await?;
        Ok(HelperOutput { stream, stderr: String::new(), exit_code: None, program: script.program })
    }

    /// Starts a container from the helper image, and returns its streams. `config` receives the
    /// directories of the host's programs. Without a `name`, the container gets a random one.
    pub(crate) async fn start_helper_container(
        &self,
        name: Option<&str>,
        owner: &str,
        config: impl Fn(&[&str]) -> Value,
    ) -> Result<ShellStream> {
        let name = name.map_or_else(new_helper_name, str::to_owned);
        let create = |directories| self.create_named_helper(&name, config(directories), owner);
        match create(&PROGRAM_DIRECTORIES).await {
            Err(EngineError::Api { status: 400, .. }) => create(&PROGRAM_DIRECTORIES[..3]).await?,
            created => created?,
        }
        self.attach_and_start(&name).await
    }

    /// Starts the container `name` and returns its streams. Removes it if it doesn't start.
    pub(crate) async fn attach_and_start(&self, name: &str) -> Result<ShellStream> {
        let start = async {
            let attach = format!("/containers/{name}/attach?stream=1&stdin=1&stdout=1&stderr=1");
            let upgraded = self.gate.upgrade(&attach, Bytes::new(), REQUEST_TIMEOUT).await?;
            self.post(&format!("/containers/{name}/start"), Bytes::new(), REQUEST_TIMEOUT).await?;
            Ok(ShellStream::new(upgraded, false, self.endpoint().to_string()))
        };
        let started = start.await;
        if started.is_err() {
            let _ = self.remove_container(name).await;
        }
        started
    }
}

/// Returns the configuration of a helper that runs `script`. The helper exits when its input has a
/// line or ends, so it doesn't outlive skep.
fn helper_config(volume: Option<&str>, directories: &[&str], script: HelperScript<'_>) -> Value {
    let bind =
        |path: &&str| json!({ "Type": "bind", "Source": path, "Target": path, "ReadOnly": true });
    let mounts = directories.iter().map(bind).chain(volume.map(|name| volume_mount(name, false)));
    let text = script.text;
    let mut env = vec![
        "LC_ALL=C".to_owned(),
        "PATH=/usr/bin:/bin".to_owned(),
        format!("DIR=/{HELPER_MOUNT}"),
    ];
    env.extend(script.inputs.iter().map(|(name, value)| format!("{name}={value}")));
    let guarded = format!(r#"( {text}; printf '\n{EXIT_MARKER}%s\n' $? >&2 ) & read -r _"#);
    json!({
        "Entrypoint": ["/bin/sh", "-c", guarded],
        "Env": env,
        "OpenStdin": true,
        "StdinOnce": true,
        "AttachStdin": true,
        "HostConfig": {
            "NetworkMode": "none",
            "Mounts": Vec::from_iter(mounts),
            "AutoRemove": true,
            "ReadonlyRootfs": true,
            "CapDrop": ["ALL"],
            "CapAdd": script.capabilities,
            "SecurityOpt": ["no-new-privileges", "label=disable"],
            "LogConfig": { "Type": "none" },
        },
    })
}

impl HelperOutput {
    /// Returns the next part of the script's standard output, or `None` at its end.
    ///
    /// # Errors
    /// Fails if the connection is lost, or if the script fails.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        while let Some(chunks) = self.stream.reader.next().await? {
            let mut stdout = Vec::new();
            for (output, chunk) in chunks {
                if output == Output::Stdout {
                    stdout.extend_from_slice(&chunk);
                } else {
                    self.accept_stderr(&chunk).await?;
                }
            }
            if !stdout.is_empty() {
                return Ok(Some(stdout.into()));
            }
        }

        if self.exit_code == Some(0) {
            return Ok(None);
        }
        let mut lines = self.stderr.lines();
        let reason = lines.find(|line| !line.is_empty() && !line.starts_with(EXIT_MARKER));
        Err(host_error(
            reason.map_or_else(|| format!("the node has no {}", self.program), str::to_owned),
        ))
    }

    /// Lets the helper exit once its script has ended.
    async fn accept_stderr(&mut self, chunk: &[u8]) -> Result<()> {
        self.stderr += &String::from_utf8_lossy(chunk);
        let excess = self.stderr.len().saturating_sub(MAX_STDERR_BYTES);
        if let Some((start, _)) = self.stderr.char_indices().find(|(index, _)| *index >= excess) {
            self.stderr.drain(..start);
        }

        let last_line = self.stderr.strip_suffix('\n').and_then(|text| text.lines().next_back());
        let code = last_line.and_then(|line| line.strip_prefix(EXIT_MARKER)?.parse().ok());
        if code.is_some() {
            self.exit_code = code;
            self.stream.writer.send(b"\n").await?;
        }
        Ok(())
    }

    pub(super) async fn read_to_end(mut self) -> Result<Vec<u8>> {
        let mut output = Vec::new();
        while let Some(chunk) = self.next().await? {
            output.extend(chunk);
        }
        Ok(output)
    }
}
