//! Finds and reads the extended attributes and ACLs of a volume. The engine's own archives leave
//! them out, so this uses the GNU tar of the node's host: from a shell, or in a helper container
//! that mounts the host's programs.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};

use super::{
    command::{HostCommand, HostOutput, host_error},
    transfer::{HELPER_MOUNT, volume_mount},
};
use crate::{
    Output,
    client::Engine,
    error::{EngineError, Result},
    shell::ShellStream,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The directories that a host's programs need. Only some architectures have the last one.
const PROGRAM_DIRECTORIES: [&str; 4] = ["/usr", "/bin", "/lib", "/lib64"];
/// The maximum size of the error output that is kept.
const MAX_STDERR_BYTES: usize = 4 << 10;
/// Precedes the exit code of a helper's script in its error output.
const EXIT_MARKER: &str = "@exit ";

/// Succeeds if the host's tar can read extended attributes.
const CHECK_TAR: &str = "tar --xattrs --version | grep -q 'GNU tar'";
/// Prints tar's exit code, and the number of attributes in `$DIR` that [`is_portable_attribute`]
/// accepts. tar reads no contents for an archive at `/dev/null`.
const SCAN: &str = r#"{ { tar --xattrs --xattrs-include='*' -cvvvf /dev/null -C "$DIR" . \
    2>/dev/null; echo "@tar $?" >&4; } | \
    grep -E '^  x: [0-9]+ (user\.|trusted\.|security\.|system\.posix_acl_)' | \
    grep -Evc '^  x: [0-9]+ security\.(selinux$|capability$|ima$|evm$|SMACK64)'; } 4>&1 | cat"#;
/// Writes the archive of the volume at `$DIR`, in the layout of the engine's archives.
const ARCHIVE: &str = r#"tar --xattrs --xattrs-include='*' --numeric-owner --format=posix \
    --pax-option=delete=atime,delete=ctime -cf - -C / "${DIR#/}""#;

/// Returns true for the extended attributes that belong to the data, and that the engine's archives
/// lack. The others are labels of one host or one file system, and file capabilities.
pub fn is_portable_attribute(name: &[u8]) -> bool {
    if let Some(name) = name.strip_prefix(b"security.") {
        return !matches!(name, b"selinux" | b"capability" | b"ima" | b"evm")
            && !name.starts_with(b"SMACK64");
    }
    [&b"user."[..], b"trusted.", b"system.posix_acl_"].iter().any(|start| name.starts_with(start))
}

/// The result of looking for extended attributes and ACLs in a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttributeScan {
    pub has_attributes: bool,
    /// False if some file or directory could not be read.
    pub is_complete: bool,
}

/// The output of a script in a helper container. Dropping it stops and removes the container.
pub struct HelperOutput {
    stream: ShellStream,
    stderr: String,
    exit_code: Option<u32>,
}

impl Engine {
    /// Returns true if a shell on this node has shown that its tar can read extended attributes.
    pub async fn has_gnu_tar(&self) -> bool {
        if !self.shell_sees_host_files().await {
            return false;
        }
        let output = self.connector().run_on_host(&format!("{CHECK_TAR} && echo @gnu; true")).await;
        output.is_ok_and(|output| output.contains("@gnu"))
    }

    /// Scans `directory` from a shell on this node.
    ///
    /// # Errors
    /// Fails if there is no such shell, or if the host has no GNU tar.
    pub async fn scan_from_shell(&self, directory: &str) -> Result<AttributeScan> {
        if !self.shell_sees_host_files().await {
            return Err(host_error("skep has no shell on the node"));
        }

        let script = format!("{CHECK_TAR} && {}", one_line(SCAN));
        let mut command =
            HostCommand::start(self.connector(), &script, &[("DIR", directory)]).await?;
        let mut output = Vec::new();
        while let HostOutput::Lines(lines) = command.next().await? {
            output.extend(lines);
        }
        parse_scan(&output)
    }

    /// Scans `volume` in a helper container.
    ///
    /// # Errors
    /// Fails if the helper can't start, or if the host has no GNU tar.
    pub async fn scan_in_helper(&self, volume: &str, owner: &str) -> Result<AttributeScan> {
        let script = format!("{CHECK_TAR} && {SCAN}");
        parse_scan(&self.run_helper(Some(volume), owner, &script).await?.read_to_end().await?)
    }

    /// Checks that [`Self::read_with_attributes`] works on this node.
    ///
    /// # Errors
    /// Fails if a helper can't start, or if the host has no GNU tar.
    pub async fn check_tar_helper(&self, owner: &str) -> Result<()> {
        self.run_helper(None, owner, CHECK_TAR).await?.read_to_end().await.map(drop)
    }

    /// Starts to download `volume` with its extended attributes and ACLs.
    ///
    /// # Errors
    /// Fails if the helper can't start.
    pub async fn read_with_attributes(&self, volume: &str, owner: &str) -> Result<HelperOutput> {
        // tar exits with 1 if a file changes while it is read, which a live backup accepts.
        self.run_helper(Some(volume), owner, &format!("{ARCHIVE}; [ $? -le 1 ]")).await
    }

    /// Runs `script` with the host's programs, without a network or any writable mount.
    async fn run_helper(
        &self,
        volume: Option<&str>,
        owner: &str,
        script: &str,
    ) -> Result<HelperOutput> {
        let create = async |directories: &[&str]| {
            self.create_helper_container(helper_config(volume, directories, script), owner).await
        };
        let name = match create(&PROGRAM_DIRECTORIES).await {
            Err(EngineError::Api { status: 400, .. }) => create(&PROGRAM_DIRECTORIES[..3]).await?,
            created => created?,
        };

        let start = async {
            let attach = format!("/containers/{name}/attach?stream=1&stdin=1&stdout=1&stderr=1");
            let upgraded = self.gate.upgrade(&attach, Bytes::new(), REQUEST_TIMEOUT).await?;
            self.post(&format!("/containers/{name}/start"), Bytes::new(), REQUEST_TIMEOUT).await?;
            Ok(ShellStream::new(upgraded, false, self.endpoint().to_string()))
        };
        match start.await {
            Ok(stream) => Ok(HelperOutput { stream, stderr: String::new(), exit_code: None }),
            Err(error) => {
                let _ = self.remove_container(&name).await;
                Err(error)
            }
        }
    }
}

/// Returns the configuration of a helper that runs `script`. The helper exits when its input has a
/// line or ends, so it doesn't outlive skep.
fn helper_config(volume: Option<&str>, directories: &[&str], script: &str) -> Value {
    let bind =
        |path: &&str| json!({ "Type": "bind", "Source": path, "Target": path, "ReadOnly": true });
    let mounts = directories.iter().map(bind).chain(volume.map(|name| volume_mount(name, false)));
    let script = format!(r#"( {script}; printf '\n{EXIT_MARKER}%s\n' $? >&2 ) & read -r _"#);
    json!({
        "Entrypoint": ["/bin/sh", "-c", script],
        "Env": ["LC_ALL=C", "PATH=/usr/bin:/bin", format!("DIR=/{HELPER_MOUNT}")],
        "OpenStdin": true,
        "StdinOnce": true,
        "AttachStdin": true,
        "HostConfig": {
            "NetworkMode": "none",
            "Mounts": Vec::from_iter(mounts),
            "AutoRemove": true,
            "ReadonlyRootfs": true,
            "CapDrop": ["ALL"],
            // The kernel shows `trusted.*` attributes only to a process with `SYS_ADMIN`.
            "CapAdd": ["DAC_READ_SEARCH", "DAC_OVERRIDE", "SYS_ADMIN"],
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
        Err(host_error(reason.unwrap_or("the node has no GNU tar")))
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

    async fn read_to_end(mut self) -> Result<Vec<u8>> {
        let mut output = Vec::new();
        while let Some(chunk) = self.next().await? {
            output.extend(chunk);
        }
        Ok(output)
    }
}

/// Joins the continued lines of a script.
fn one_line(script: &str) -> String {
    script.replace("\\\n", "")
}

fn parse_scan(output: &[u8]) -> Result<AttributeScan> {
    let output = String::from_utf8_lossy(output);
    let exit_code = output.lines().find_map(|line| line.strip_prefix("@tar ")?.parse::<u32>().ok());
    let count = output.lines().next_back().and_then(|line| line.parse::<u64>().ok());
    let Some((exit_code, count)) = exit_code.zip(count) else {
        return Err(host_error("the node has no GNU tar"));
    };

    // tar exits with 1 if a file changes while it is read.
    Ok(AttributeScan { has_attributes: count > 0, is_complete: exit_code <= 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_of_a_host_or_a_file_system_are_not_portable() {
        for name in ["user.meta", "trusted.gfid", "security.NTACL", "system.posix_acl_default"] {
            assert!(is_portable_attribute(name.as_bytes()), "{name}");
        }
        for name in
            ["security.selinux", "security.capability", "system.nfs4_acl", "btrfs.compression"]
        {
            assert!(!is_portable_attribute(name.as_bytes()), "{name}");
        }
    }

    #[test]
    fn scan_is_incomplete_if_tar_has_failed_and_unknown_if_it_has_not_run() {
        let scan =
            |has_attributes, is_complete| Some(AttributeScan { has_attributes, is_complete });
        assert_eq!(parse_scan(b"Welcome\n@tar 0\n0\n").ok(), scan(false, true));
        assert_eq!(parse_scan(b"@tar 1\n12\n").ok(), scan(true, true));
        assert_eq!(parse_scan(b"@tar 2\n0\n").ok(), scan(false, false));
        assert_eq!(parse_scan(b"").ok(), None);
    }
}
