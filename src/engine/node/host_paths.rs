//! Checks whether paths exist on the host of an engine, which has no API for that.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    path::Path,
    sync::Arc,
};

use super::host_metrics::{engine_pid, run_remote};
use crate::{connect::Endpoint, engine::Engine, text::shell_quote};

/// The maximum number of paths that are checked on one host.
const MAX_PATHS: usize = 64;
/// Longer paths are not checked.
const MAX_PATH_BYTES: usize = 1_024;
/// Defines `check INDEX PATH`. Unlike `test -e`, `ls` tells a missing path from an unreadable one.
const DEFINE_CHECK: &str = "echo; check() { case $(LC_ALL=C ls -dL \"$2\" 2>&1 >/dev/null) in \
    '') echo \"@present $1\";; *': No such file or directory') echo \"@missing $1\";; esac; }";

impl Engine {
    /// Returns whether each of the absolute `paths` exists on this node. A path has no entry if that
    /// is unknown, as it is over TCP or below a directory that the user can't read.
    pub async fn existing_paths(&self, paths: &BTreeSet<Arc<str>>) -> BTreeMap<Arc<str>, bool> {
        let is_supported = |path: &&Arc<str>| {
            path.starts_with('/')
                && path.len() <= MAX_PATH_BYTES
                && !path.contains(char::is_control)
        };
        let paths: Vec<&Arc<str>> = paths.iter().filter(is_supported).take(MAX_PATHS).collect();
        let mut found = BTreeMap::new();
        match self.endpoint() {
            _ if paths.is_empty() => {}
            Endpoint::Unix(socket) if shares_mounts(socket).await => {
                for path in paths {
                    let exists = tokio::fs::try_exists(&**path).await.ok();
                    found.extend(exists.map(|exists| (Arc::clone(path), exists)));
                }
            }
            Endpoint::Unix(_) => {}
            _ => {
                found = parse(&run_remote(self, &command(&paths)).await.unwrap_or_default(), &paths)
            }
        }
        found
    }
}

/// Returns true if the engine behind `socket` sees the same files as this process. It does not if
/// either runs in a container or a virtual machine. Mount IDs differ between mount namespaces.
async fn shares_mounts(socket: &Path) -> bool {
    let Some(pid) = engine_pid(socket).await else { return false };
    let first_mount = |process: &str| {
        let mounts = std::fs::read_to_string(format!("/proc/{process}/mountinfo")).ok()?;
        mounts.lines().next().map(str::to_owned)
    };
    first_mount("self").is_some_and(|own| first_mount(&pid.to_string()) == Some(own))
}

fn command(paths: &[&Arc<str>]) -> String {
    let mut command = DEFINE_CHECK.to_owned();
    for (index, path) in paths.iter().enumerate() {
        let _ = write!(command, "; check {index} {}", shell_quote(path));
    }
    command
}

fn parse(output: &str, paths: &[&Arc<str>]) -> BTreeMap<Arc<str>, bool> {
    let entry = |line: &str| {
        let (state, index) = line.split_once(' ')?;
        let path = paths.get(index.parse::<usize>().ok()?)?;
        matches!(state, "@present" | "@missing").then(|| (Arc::clone(path), state == "@present"))
    };
    output.lines().filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_that_certainly_do_not_exist_are_missing() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| Arc::<str>::from(format!("{}/{name}", dir.path().display()));
        let (present, missing, unreadable) = (path("it's $(here)"), path("a; b"), path("loop/x"));
        std::fs::write(&*present, "").unwrap();
        // A permission would not stop root, so use a link that can't be followed.
        std::os::unix::fs::symlink("loop", &*path("loop")).unwrap();
        let paths = [&present, &missing, &unreadable];
        let output = std::process::Command::new("sh").args(["-c", &command(&paths)]).output();
        let found = parse(&String::from_utf8(output.unwrap().stdout).unwrap(), &paths);
        assert_eq!(found, BTreeMap::from([(present, true), (missing, false)]));
    }
}
