//! Checks whether paths exist on the host of an engine, whether they have files, and whether they
//! are on shared storage. The engine has no API for that.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    path::Path,
    sync::Arc,
};

use skep_base::text::shell_quote;
use skep_cluster::hosts::{PathFacts, PathKind};

use super::host_metrics::engine_pid;
use crate::{Engine, connect::Endpoint};

/// The maximum number of paths that are checked on one host.
const MAX_PATHS: usize = 64;
/// Longer paths are not checked.
const MAX_PATH_BYTES: usize = 1_024;
/// Defines `check INDEX PATH`, which prints `@KIND INDEX CHECKSUM REAL_PATH`.
const DEFINE_CHECK: &str = include_str!("host_paths.sh");
/// Prints the host's mounts, without those that each container adds.
const LIST_MOUNTS: &str = "grep -Ev ' - (overlay|nsfs) ' /proc/self/mountinfo; true";
/// The network and cluster file systems. Any other type may still be replicated by other means.
const SHARED_FILESYSTEMS: [&str; 12] = [
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "ceph",
    "ocfs2",
    "gfs2",
    "lustre",
    "fuse.glusterfs",
    "fuse.ceph-fuse",
    "fuse.juicefs",
    "fuse.mfs",
];

/// What a host shows about some paths.
pub type HostPaths = BTreeMap<Arc<str>, PathFacts>;

impl Engine {
    /// Checks the absolute `paths` on this node. A path has no entry if its state is unknown, as it
    /// is over TCP or below a directory that the user can't read.
    pub async fn check_paths(&self, paths: &BTreeSet<Arc<str>>) -> HostPaths {
        let is_supported = |path: &&Arc<str>| {
            path.starts_with('/')
                && path.len() <= MAX_PATH_BYTES
                && !path.contains(char::is_control)
        };
        let paths: Vec<&Arc<str>> = paths.iter().filter(is_supported).take(MAX_PATHS).collect();
        if paths.is_empty() || !self.shell_sees_host_files().await {
            return HostPaths::default();
        }
        let output = self.connector().run_on_host(&command(&paths)).await;
        parse(&output.unwrap_or_default(), &paths)
    }

    /// Returns true if skep can run a shell that sees the same files as this engine.
    pub(super) async fn shell_sees_host_files(&self) -> bool {
        match self.endpoint() {
            Endpoint::Unix(socket) => shares_mounts(socket).await,
            Endpoint::Ssh(_) => true,
            Endpoint::Tcp { .. } | Endpoint::Tls { .. } => false,
        }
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
        let _ = write!(command, "check {index} {}; ", shell_quote(path));
    }
    command + LIST_MOUNTS
}

fn parse(output: &str, paths: &[&Arc<str>]) -> HostPaths {
    let parse_line = |line: &str| {
        let mut fields = line.splitn(4, ' ');
        let kind = match fields.next()? {
            "@missing" => PathKind::Missing,
            "@empty" => PathKind::Empty,
            "@directory" => PathKind::Directory,
            "@file" => PathKind::File,
            _ => return None,
        };
        let path = paths.get(fields.next()?.parse::<usize>().ok()?)?;
        let mut next_text = || fields.next().filter(|text| !text.is_empty()).map(Arc::<str>::from);
        let checksum = next_text();
        let real_path = next_text();

        let is_shared = real_path.as_deref().is_some_and(|real| is_shared(Path::new(real), output));
        Some((Arc::clone(path), PathFacts { kind, checksum, real_path, is_shared }))
    };
    output.lines().filter_map(parse_line).collect()
}

/// Returns true if `mountinfo` shows a shared file system at `path`, which has no symbolic links.
fn is_shared(path: &Path, mountinfo: &str) -> bool {
    let mounts = mountinfo.lines().filter_map(|line| {
        let (mount, filesystem) = line.split_once(" - ")?;
        let point = mount.split(' ').nth(4)?.replace(r"\040", " ");
        path.starts_with(&point).then_some((point.len(), filesystem.split(' ').next()?))
    });
    // The innermost mount holds the path. Among equals, the last one hides the others.
    mounts
        .max_by_key(|(depth, _)| *depth)
        .is_some_and(|(_, kind)| SHARED_FILESYSTEMS.contains(&kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the check on this machine.
    fn check(paths: &[&Arc<str>]) -> HostPaths {
        let output = std::process::Command::new("sh").args(["-c", &command(paths)]).output();
        parse(&String::from_utf8(output.unwrap().stdout).unwrap(), paths)
    }

    #[test]
    fn path_is_shared_only_if_its_innermost_mount_is() {
        let output = "@file 0  /mnt/a b/db\n@file 1  /mnt/a b/local/db\n@file 2  /mnt/a bc\n\
            1 0 8:1 / / rw - ext4 /dev/sda rw\n\
            2 1 0:2 / /mnt/a\\040b rw - autofs systemd rw\n\
            3 2 0:3 / /mnt/a\\040b rw shared:1 - nfs4 nas:/ rw\n\
            4 3 8:2 / /mnt/a\\040b/local rw - xfs /dev/sdb rw";
        let paths = ["/link", "/nested", "/sibling"].map(Arc::<str>::from);
        let found = parse(output, &paths.each_ref());
        assert_eq!(paths.map(|path| found[&path].is_shared), [true, false, false]);
    }

    #[test]
    fn directory_is_empty_only_if_no_file_is_below_it() {
        use PathKind::{Directory, Empty, File, Missing};

        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| Arc::<str>::from(format!("{}/{name}", dir.path().display()));
        std::fs::create_dir_all(&*path("empty/mount-point")).unwrap();
        std::os::unix::net::UnixListener::bind(&*path("empty/s")).unwrap();
        std::fs::create_dir_all(&*path("full/base")).unwrap();
        std::fs::write(&*path("full/base/rows"), "").unwrap();
        std::os::unix::fs::symlink("empty", &*path("link")).unwrap();

        let paths = ["empty", "link", "empty/s", "full", "full/base/rows", "missing"].map(path);
        let found = check(&paths.each_ref());
        let kinds = paths.each_ref().map(|path| found[path].kind);
        assert_eq!(kinds, [Empty, Empty, Empty, Directory, File, Missing]);
        assert_eq!(found[&path("link")].real_path, found[&path("empty")].real_path);
    }

    #[test]
    fn files_have_the_same_checksum_only_with_the_same_content() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [("a", "x: 1"), ("b", "x: 1"), ("c", "x: 2")].map(|(name, content)| {
            std::fs::write(dir.path().join(name), content).unwrap();
            Arc::<str>::from(format!("{}/{name}", dir.path().display()))
        });
        let found = check(&paths.each_ref());
        let [first, copy, other] = paths.map(|path| found[&path].checksum.clone().unwrap());
        assert_eq!(first, copy);
        assert_ne!(first, other);
    }

    #[test]
    fn only_paths_that_certainly_do_not_exist_are_missing() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| Arc::<str>::from(format!("{}/{name}", dir.path().display()));
        let present = path("it's $(here)");
        let missing = path("a; b");
        let unreadable = path("loop/x");
        std::fs::write(&*present, "").unwrap();
        // A permission would not stop root, so use a link that can't be followed.
        std::os::unix::fs::symlink("loop", &*path("loop")).unwrap();

        let paths = [&present, &missing, &unreadable];
        let found = check(&paths);
        let kinds = paths.map(|path| found.get(path).map(|facts| facts.kind));
        assert_eq!(kinds, [Some(PathKind::File), Some(PathKind::Missing), None]);
    }
}
