//! Holds the spec history of a read-only run, which must not copy variables to the disk.

use std::{
    collections::HashMap,
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::SystemTime,
};

use super::MAX_TOTAL_SIZE;

/// The files that would have been written, by their paths. Clones share them.
#[derive(Clone, Default)]
pub(super) struct MemoryFiles(Arc<Mutex<HashMap<PathBuf, MemoryFile>>>);

struct MemoryFile {
    bytes: Vec<u8>,
    modified_at: SystemTime,
}

impl MemoryFiles {
    fn files(&self) -> MutexGuard<'_, HashMap<PathBuf, MemoryFile>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the file at `path` if it was written after the time `than`.
    pub fn read_if_newer(&self, path: &Path, than: Option<SystemTime>) -> Option<Vec<u8>> {
        let files = self.files();
        let file = files.get(path).filter(|file| Some(file.modified_at) > than)?;
        Some(file.bytes.clone())
    }

    /// Replaces the file at `path`, and drops the oldest files beyond the size limit.
    pub fn write(&self, path: &Path, bytes: Vec<u8>) {
        let mut files = self.files();
        files.insert(path.to_owned(), MemoryFile { bytes, modified_at: SystemTime::now() });

        while files.values().map(|file| file.bytes.len() as u64).sum::<u64>() > MAX_TOTAL_SIZE {
            let oldest = files.values().map(|file| file.modified_at).min();
            files.retain(|_, file| Some(file.modified_at) > oldest);
        }
    }

    /// Returns when the file at `path` was written, or the last file in that directory.
    pub fn modified_at(&self, path: &Path) -> Option<SystemTime> {
        let files = self.files();
        if path.extension().is_some() {
            return files.get(path).map(|file| file.modified_at);
        }
        let inside = files.iter().filter(|(file, _)| file.parent() == Some(path));
        inside.map(|(_, file)| file.modified_at).max()
    }
}

impl fmt::Debug for MemoryFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryFiles").finish_non_exhaustive()
    }
}
