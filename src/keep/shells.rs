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

use super::{DISK, format, own_file::private_file, private_dir};

/// Maximum size of a record in bytes.
const LIMIT: u64 = 64 << 10;

/// Number of days to retain the record of a shell that cannot be cleaned up.
pub const MOST_DAYS: u64 = 30;

/// The stored record of a shell in a task's container or in a debug container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShellNote {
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
pub struct Shells {
    dir: Option<PathBuf>,
}

/// A shell record that this process keeps locked until the value is dropped.
#[derive(Debug)]
pub struct HeldNote {
    note: ShellNote,
    /// The locked file, or `None` if the record could not be written.
    file: Option<(PathBuf, File)>,
}

impl HeldNote {
    pub fn note(&self) -> &ShellNote {
        &self.note
    }

    /// Returns true if the record is older than the retention period.
    pub fn is_old(&self) -> bool {
        self.file.as_ref().is_some_and(|(_, file)| is_old(file))
    }

    /// Deletes the record after the shell has ended.
    pub fn forget(self) {
        if let Some(path) = self.file.as_ref().map(|(path, _)| path.clone())
            && let Err(error) = DISK.run(move || fs::remove_file(path), drop)
        {
            tracing::error!(%error, "cannot remove a shell record");
        }
    }
}

impl Drop for HeldNote {
    /// Unlocks explicitly, because a child process that is being spawned may also have the file
    /// open.
    fn drop(&mut self) {
        if let Some((_, file)) = &self.file {
            let _ = flock(file, FlockOperation::Unlock);
        }
    }
}

impl Shells {
    /// Creates a store in `dir`. With `None`, nothing is stored.
    pub fn new(dir: Option<PathBuf>) -> Self {
        Self { dir }
    }

    /// Records and locks a shell that is about to start. A write error is returned alongside the
    /// record, so that a full disk does not prevent the shell from starting.
    pub fn hold(&self, note: ShellNote) -> (HeldNote, Option<String>) {
        let Some(dir) = &self.dir else { return (HeldNote { note, file: None }, None) };
        let path = dir.join(format!("{}.json", note.mark));
        let (dir, text) = (dir.clone(), format::write(&note));
        let write = move || {
            private_dir(&dir)?;
            let mut file = private_file(OpenOptions::new().create_new(true).write(true), &path)?;
            // Lock before writing, because an unlocked record is treated as orphaned.
            flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            file.write_all(text?.as_bytes())?;
            Ok((path, file))
        };
        match DISK.run(write, |(late, _)| drop(fs::remove_file(late))) {
            Ok(file) => (HeldNote { note, file: Some(file) }, None),
            Err(error) => (HeldNote { note, file: None }, Some(error.to_string())),
        }
    }

    /// Finds the orphaned shells of a Swarm and locks their records.
    pub fn left(&self, swarm: &str) -> Vec<HeldNote> {
        let files = self.dir.as_ref().and_then(|dir| fs::read_dir(dir).ok());
        let files = files.into_iter().flatten().flatten().map(|file| file.path());
        let notes = files.filter(|path| path.extension().is_some_and(|of| of == "json"));
        notes.filter_map(|path| left_over(&path, swarm)).collect()
    }
}

/// Locks and returns the record at `path` if it belongs to `swarm` and no process holds it.
fn left_over(path: &Path, swarm: &str) -> Option<HeldNote> {
    let mut file = private_file(OpenOptions::new().read(true), path).ok()?;
    let mut text = String::new();
    Read::by_ref(&mut file).take(LIMIT).read_to_string(&mut text).ok()?;
    let note: ShellNote = format::read(&text)?;
    let is_note = path.file_stem().is_some_and(|stem| *stem == *note.mark);
    let is_ours = note.swarm == swarm;
    // Expired records of other Swarms are deleted, because those Swarms may no longer exist.
    let is_lost = !is_ours && is_old(&file);
    if !is_note
        || !(is_ours || is_lost)
        || flock(&file, FlockOperation::NonBlockingLockExclusive).is_err()
    {
        return None;
    }
    // The owning process may have removed the file before the lock was acquired.
    let held = path.exists().then(|| HeldNote { note, file: Some((path.to_owned(), file)) })?;
    if is_lost {
        held.forget();
        return None;
    }
    Some(held)
}

fn is_old(file: &File) -> bool {
    let modified = file.metadata().and_then(|metadata| metadata.modified()).ok();
    let age = modified.and_then(|at| at.elapsed().ok());
    age.is_some_and(|age| age.as_secs() > MOST_DAYS * 24 * 60 * 60)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn note(mark: &str) -> ShellNote {
        ShellNote {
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
        let shells = Shells::new(Some(dir.path().join("shells")));
        let (open, why) = shells.hold(note("a"));
        assert_eq!(why, None);
        let (killed, _) = shells.hold(note("b"));
        let file = dir.path().join("shells/a.json");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(shells.left("swarm").is_empty(), "both shells are still open");
        drop(killed);
        assert!(shells.left("another").is_empty());
        let left = shells.left("swarm");
        assert_eq!(left.iter().map(HeldNote::note).collect::<Vec<_>>(), [&note("b")]);
        assert!(shells.left("swarm").is_empty(), "the first caller holds the lock");
        left.into_iter().for_each(HeldNote::forget);
        open.forget();
        assert_eq!(fs::read_dir(dir.path().join("shells")).unwrap().count(), 0);
    }

    #[test]
    fn record_from_an_earlier_release_is_read() {
        let text = r#"{"format":1,"mark":"a","swarm":"swarm","node":"node","task":"web.1","container":"c1"}"#;
        assert_eq!(format::read(text), Some(ShellNote { exec: None, ..note("a") }));
    }

    #[test]
    fn write_failure_is_returned_with_the_record() {
        let dir = tempfile::tempdir().unwrap();
        let taken = dir.path().join("taken");
        fs::write(&taken, "").unwrap();
        let (held, why) = Shells::new(Some(taken)).hold(note("a"));
        assert_eq!(held.note(), &note("a"));
        assert!(why.is_some_and(|why| !why.is_empty()));
        assert_eq!(Shells::new(None).hold(note("a")).1, None);
    }
}
