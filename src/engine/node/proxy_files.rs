//! Reads the YAML and TOML files that are mounted into a container.
//!
//! The Engine API could only send a whole directory, including the keys and logs that it may hold.

use std::path::{Component, Path, PathBuf};

use skep_cluster::{
    Node,
    wiring::{MAX_PROXY_FILE_BYTES, MAX_PROXY_FILES, ProxyFiles},
};

use super::command::{HostCommand, HostOutput, host_error};
use crate::{Engine, error::Result, probe::PROBE_TIMEOUT};

const MAX_TOTAL_BYTES: usize = 4 << 20;

/// A file's path in the container, and its content unless the file is unreadable.
type MountedFile = (PathBuf, Option<String>);

impl Engine {
    /// Reads the file or the directory at `path` in a container on `node`, as far as
    /// mounts supply it.
    ///
    /// # Errors
    /// Fails without a shell on the node, and if the files exceed the limits.
    pub async fn mounted_configuration(
        &self,
        (node, container): (&Node, &str),
        path: &Path,
    ) -> Result<Vec<MountedFile>> {
        let mounts =
            self.container_details(container, PROBE_TIMEOUT).await?.mounts.into_iter().flatten();
        let mounts = Vec::from_iter(
            mounts.filter_map(|m| Some((PathBuf::from(m.destination?), PathBuf::from(m.source?)))),
        );
        // Either the path lies in a mount, or mounts lie below the path, or both.
        let outer = mounts
            .iter()
            .filter_map(|(target, source)| Some((source, path.strip_prefix(target).ok()?)));
        let outer = outer
            .min_by_key(|(_, rest)| rest.as_os_str().len())
            .map(|(source, rest)| (path, source, rest));
        let inner = mounts.iter().filter(|(target, _)| target.starts_with(path) && target != path);
        let mut files = Vec::new();
        for (target, source, rest) in outer
            .into_iter()
            .chain(inner.map(|(target, source)| (&**target, source, Path::new(""))))
        {
            if self.is_elsewhere(node) {
                return Err(host_error("this needs a shell on the node"));
            }
            if !source.is_absolute() || rest.components().any(|part| part == Component::ParentDir) {
                continue;
            }
            let source = PathBuf::from_iter(source.components().chain(rest.components()));
            files.extend(self.read_configuration(&source, target).await?);
        }
        Ok(files)
    }

    /// Reads the host path `source`, which the container sees as `target`.
    async fn read_configuration(&self, source: &Path, target: &Path) -> Result<Vec<MountedFile>> {
        // A file that is mounted by itself can have any name on the host. Links in a directory are
        // not followed, because they could lead to any file of the host.
        let is_file = ProxyFiles::is_configuration(&target.to_string_lossy());
        let filter = if is_file {
            "-maxdepth 0"
        } else {
            r"\( -name '*.yml' -o -name '*.yaml' -o -name '*.toml' \)"
        };
        let script = format!(
            r#"find -H "$ROOT" {filter} -type f | sort | awk '/\.(ya?ml|toml)$/ || $0 == ENVIRON["ROOT"] {{ print "F" $0; size = 0; while (size <= {MAX_PROXY_FILE_BYTES} && (ok = (getline line < $0)) > 0) {{ print "L" line; size += length(line) + 1 }} if (ok < 0) print "E"; close($0) }}'"#
        );
        let mut command =
            HostCommand::start(self.connector(), &script, &[("ROOT", &source.to_string_lossy())])
                .await?;
        let mut output = Vec::new();
        let stderr = loop {
            match command.next().await? {
                HostOutput::Lines(lines) if output.len() + lines.len() <= MAX_TOTAL_BYTES => {
                    output.extend(lines)
                }
                HostOutput::Lines(_) => return Err(host_error("the files are larger than 4 MiB")),
                HostOutput::Exited { stderr, .. } => break stderr,
            }
        };
        let mut files: Vec<MountedFile> = Vec::new();
        for line in String::from_utf8_lossy(&output).lines() {
            match (line.split_at_checked(1), files.last_mut()) {
                (Some(("F", name)), _) => {
                    let rest = Path::new(name)
                        .strip_prefix(source)
                        .map_err(|_| host_error("a file has an invalid name"))?;
                    files.push((
                        target.components().chain(rest.components()).collect(),
                        Some(String::new()),
                    ));
                }
                (Some(("L", text)), Some((_, Some(content)))) => content.extend([text, "\n"]),
                (Some(("E", _)), Some((_, content))) => *content = None,
                _ => {}
            }
        }
        match files.len() {
            0 if !stderr.is_empty() => Err(host_error(stderr.lines().next().unwrap_or_default())),
            0..=MAX_PROXY_FILES => Ok(files),
            _ => Err(host_error(format!("there are more than {MAX_PROXY_FILES} files"))),
        }
    }
}
