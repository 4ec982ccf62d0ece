//! skep's persistent state. All files and directories are private to the user, regardless of umask.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod alerts;
mod audit_entries;
mod deployed_files;
mod disk;
mod format;
mod image_volumes;
mod log_file;
mod own_file;
mod sent_requests;
mod shells;
mod swarm_ids;
mod timeline;
mod versions;
mod writer;

pub use deployed_files::DeployedFiles;
pub use disk::DISK;
pub use image_volumes::{ImageVolumes, SeenImages};
pub use log_file::LogFile;
pub use own_file::append_lines;
pub use sent_requests::SentRequest;
pub use shells::{LockedShell, RETENTION_DAYS, ShellStore, StoredShell};
pub use swarm_ids::{last_swarm_id, store_swarm_id};
pub use timeline::{History, LoadedHistory, Retention, read_stays};
pub use versions::{DeployProgressFile, SpecHistory};
pub use writer::{HistoryWriter, Record};

use std::{
    fs::{DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt},
    path::Path,
};

/// Clears the owner bits of the umask, and makes exceeding the file size limit an I/O error instead
/// of a fatal signal. Call this at startup, before any thread is spawned.
pub fn prepare_file_access() {
    use rustix::{fs::Mode, process::umask};
    umask(umask(Mode::empty()) - Mode::RWXU);
    // If registration fails, SIGXFSZ keeps its default action.
    let _ = signal_hook::flag::register(signal_hook::consts::SIGXFSZ, std::sync::Arc::default());
}

/// Creates a directory with mode 0700, along with any missing parents.
///
/// An existing directory is restricted to 0700, because earlier releases left it accessible to
/// others. If `dir` is a symlink, for example to another disk, its target is never modified and
/// must already be private.
///
/// # Errors
/// Returns an error if an I/O operation fails, if another user owns the directory, or if it is a
/// symlink to a directory that others can access.
pub fn ensure_private_dir(dir: &Path) -> io::Result<()> {
    let deny = |reason: &str| {
        let message = format!("{} {reason}", dir.display());
        Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
    };
    // Check first, because on a frozen file system `mkdir` blocks even if the directory exists.
    if !dir.is_dir() {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    let metadata = dir.metadata()?;
    if !is_trusted_owner(metadata.uid(), rustix::process::geteuid().as_raw()) {
        return deny("belongs to another user");
    }
    if metadata.permissions().mode() & 0o777 == 0o700 {
        return Ok(());
    }
    if dir.symlink_metadata()?.is_symlink() {
        return deny(
            "is a symlink to a directory that is not private. Run chmod 700 on the target",
        );
    }
    std::fs::set_permissions(dir, Permissions::from_mode(0o700))
}

/// Returns true if the user `euid` may use a file owned by `owner`. Under sudo, root may use a
/// user's directory.
fn is_trusted_owner(owner: u32, euid: u32) -> bool {
    owner == euid || owner == 0 || euid == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn created_files_and_directories_are_private() {
        let dir = tempfile::tempdir().unwrap();
        let old = dir.path().join("state");
        std::fs::create_dir(&old).unwrap();
        std::fs::set_permissions(&old, Permissions::from_mode(0o755)).unwrap();
        let file = old.join("timeline/swarm/hour.jsonl");
        append_lines(&file, "{}\n").unwrap();
        ensure_private_dir(&old).unwrap();
        assert_eq!(mode(&file), 0o600);
        for created in [&*old, file.parent().unwrap(), file.parent().unwrap().parent().unwrap()] {
            assert_eq!(mode(created), 0o700, "{}", created.display());
        }
    }
    #[test]
    fn symlinked_directory_is_used_only_if_already_private() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("disk");
        let link = dir.path().join("skep");
        std::fs::create_dir(&target).unwrap();
        std::os::unix::fs::symlink(&target, &link).unwrap();
        for (target_mode, allowed) in [(0o755, false), (0o770, false), (0o700, true)] {
            std::fs::set_permissions(&target, Permissions::from_mode(target_mode)).unwrap();
            let written = append_lines(&link.join("audit.jsonl"), "{}\n");
            assert_eq!(written.is_ok(), allowed, "{target_mode:o}: {written:?}");
            assert_eq!(mode(&target), target_mode, "the symlink target should not be modified");
            if let Err(error) = written {
                assert!(error.to_string().ends_with("chmod 700 on the target"), "{error}");
            }
        }
        assert_eq!(mode(&target.join("audit.jsonl")), 0o600);
    }

    #[test]
    fn files_of_other_users_are_rejected() {
        assert!(
            is_trusted_owner(1_000, 1_000)
                && is_trusted_owner(0, 1_000)
                && is_trusted_owner(1_000, 0)
        );
        assert!(!is_trusted_owner(1_001, 1_000));
    }
}
