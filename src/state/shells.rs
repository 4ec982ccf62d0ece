//! Records running shells so that none is left behind. If skep is killed, the next skep process
//! finds its shells and cleans them up.
//!
//! Each shell has a file `shells/<mark>.json`, locked by the process that owns the shell. An
//! unlocked file therefore belongs to an orphaned shell.

use std::{
    fs::{self, File, OpenOptions},
    io::{Read, Write},
    path::{Path, PathBuf},
};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::{DISK, ensure_private_dir, format, own_file::open_private};

/// Maximum size of a record in bytes.
const MAX_RECORD_SIZE: u64 = 64 << 10;

/// Number of days to retain the record of a shell that cannot be cleaned up.
pub const RETENTION_DAYS: u64 = 30;

/// The stored record of a shell in a task's container or in a debug container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredShell {
    /// A unique marker, set in the environment of the shell's processes or used as the name of its
    /// debug container.
    pub mark: String,
    /// ID of the Swarm.
    pub swarm: String,
    /// ID of the node.
    pub node: String,
    /// The task's name, for display.
    pub task: String,
    /// The container that the shell runs in, or `None` for a debug container.
    pub container: Option<String>,
    /// The exec ID on that container's engine.
    #[serde(default)]
    pub exec: Option<String>,
}

/// The directory of shell records. In demo mode, nothing is stored.
#[derive(Clone, Debug)]
pub struct ShellStore {
    dir: Option<PathBuf>,
}

/// A shell record that this process keeps locked until the value is dropped.
#[derive(Debug)]
pub struct LockedShell {
    record: Box<StoredShell>,
    /// The locked file, or `None` if the record could not be written.
    file: Option<(PathBuf, File)>,
}

impl LockedShell {
    pub fn record(&self) -> &StoredShell {
        &self.record
    }

    /// Returns true if the record is older than the retention period.
    pub fn is_expired(&self) -> bool {
        self.file.as_ref().is_some_and(|(_, file)| is_expired(file))
    }

    /// Deletes the record after the shell has ended.
    pub fn remove(self) {
        if let Some(path) = self.file.as_ref().map(|(path, _)| path.clone())
            && let Err(error) = DISK.run(move || fs::remove_file(path), drop)
        {
            tracing::error!(%error, "cannot remove a shell record");
        }
    }
}

impl Drop for LockedShell {
    /// Unlocks explicitly, because a child process that is being spawned may also have
    /// the file open.
    fn drop(&mut self) {
        if let Some((_, file)) = &self.file {
            let _ = flock(file, FlockOperation::Unlock);
        }
    }
}

impl ShellStore {
    /// Creates a store in `dir`. With `None`, nothing is stored.
    pub fn new(dir: Option<PathBuf>) -> Self {
        Self { dir }
    }

    /// Records and locks a shell that is about to start. A write error is returned alongside the
    /// record, so that a full disk does not prevent the shell from starting.
    pub fn register(&self, note: StoredShell) -> (LockedShell, Option<String>) {
        let Some(dir) = &self.dir else {
            return (LockedShell { record: Box::new(note), file: None }, None);
        };
        let path = dir.join(format!("{}.json", note.mark));
        let dir = dir.clone();
        let text = format::write(&note);
        let write = move || {
            ensure_private_dir(&dir)?;
            let mut file = open_private(OpenOptions::new().create_new(true).write(true), &path)?;
            // Lock before writing, because an unlocked record is treated as orphaned.
            flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            file.write_all(text?.as_bytes())?;
            Ok((path, file))
        };
        match DISK.run(write, |(path, _)| drop(fs::remove_file(path))) {
            Ok(file) => (LockedShell { record: Box::new(note), file: Some(file) }, None),
            Err(error) => {
                (LockedShell { record: Box::new(note), file: None }, Some(error.to_string()))
            }
        }
    }

    /// Finds the orphaned shells of a Swarm and locks their records.
    pub fn claim_orphaned(&self, swarm: &str) -> Vec<LockedShell> {
        let files = self.dir.as_ref().and_then(|dir| fs::read_dir(dir).ok());
        let files = files.into_iter().flatten().flatten().map(|file| file.path());
        let records =
            files.filter(|path| path.extension().is_some_and(|extension| extension == "json"));
        records.filter_map(|path| claim_if_orphaned(&path, swarm)).collect()
    }
}

/// Locks and returns the record at `path` if it belongs to `swarm` and no process holds it.
fn claim_if_orphaned(path: &Path, swarm: &str) -> Option<LockedShell> {
    let mut file = open_private(OpenOptions::new().read(true), path).ok()?;
    let mut text = String::new();
    Read::by_ref(&mut file).take(MAX_RECORD_SIZE).read_to_string(&mut text).ok()?;
    let note: StoredShell = format::read(&text)?;
    let name_matches = path.file_stem().is_some_and(|stem| *stem == *note.mark);
    let is_same_swarm = note.swarm == swarm;
    // Expired records of other Swarms are deleted, because those Swarms may no longer exist.
    let is_abandoned = !is_same_swarm && is_expired(&file);
    if !name_matches
        || !(is_same_swarm || is_abandoned)
        || flock(&file, FlockOperation::NonBlockingLockExclusive).is_err()
    {
        return None;
    }
    // The owning process may have removed the file before the lock was acquired.
    let locked = path
        .exists()
        .then(|| LockedShell { record: Box::new(note), file: Some((path.to_owned(), file)) })?;
    if is_abandoned {
        locked.remove();
        return None;
    }
    Some(locked)
}

fn is_expired(file: &File) -> bool {
    let modified = file.metadata().and_then(|metadata| metadata.modified()).ok();
    let age = modified.and_then(|at| at.elapsed().ok());
    age.is_some_and(|age| age.as_secs() > RETENTION_DAYS * 24 * 60 * 60)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn record(mark: &str) -> StoredShell {
        StoredShell {
            mark: mark.into(),
            swarm: "swarm".into(),
            node: "node".into(),
            task: "web.1".into(),
            container: Some("c1".into()),
            exec: Some("e1".into()),
        }
    }

    #[test]
    fn orphaned_shells_are_found_once_and_open_shells_are_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let shells = ShellStore::new(Some(dir.path().join("shells")));
        let (open, error) = shells.register(record("a"));
        assert_eq!(error, None);
        let (killed, _) = shells.register(record("b"));
        let file = dir.path().join("shells/a.json");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(shells.claim_orphaned("swarm").is_empty(), "both shells are still open");
        drop(killed);
        assert!(shells.claim_orphaned("another").is_empty());
        let left = shells.claim_orphaned("swarm");
        assert_eq!(left.iter().map(LockedShell::record).collect::<Vec<_>>(), [&record("b")]);
        assert!(shells.claim_orphaned("swarm").is_empty(), "the first caller holds the lock");
        left.into_iter().for_each(LockedShell::remove);
        open.remove();
        assert_eq!(fs::read_dir(dir.path().join("shells")).unwrap().count(), 0);
    }

    #[test]
    fn record_from_an_earlier_release_is_read() {
        let text = r#"{"format":1,"mark":"a","swarm":"swarm","node":"node","task":"web.1","container":"c1"}"#;
        assert_eq!(format::read(text), Some(StoredShell { exec: None, ..record("a") }));
    }

    #[test]
    fn write_failure_is_returned_with_the_record() {
        let dir = tempfile::tempdir().unwrap();
        let not_a_dir = dir.path().join("taken");
        fs::write(&not_a_dir, "").unwrap();
        let (locked, error) = ShellStore::new(Some(not_a_dir)).register(record("a"));
        assert_eq!(locked.record(), &record("a"));
        assert!(error.is_some_and(|error| !error.is_empty()));
        assert_eq!(ShellStore::new(None).register(record("a")).1, None);
    }
}
