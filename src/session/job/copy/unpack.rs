//! Extracts an untrusted tar archive without writing outside its destination.
//!
//! The archive is extracted into a new private directory, which the `tar` crate does not let it
//! leave. Only a complete archive is then moved into place, and moving never follows a link.

use std::{
    fs::{self, Permissions},
    io::{self, Read, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Component, Path, PathBuf},
};

use bytes::{Buf, Bytes};
use tar::{Archive, EntryType};
use tempfile::TempDir;
use tokio::sync::mpsc;

/// The permission bits that extracted files never get: write access for the group and for others.
const MODE_MASK: u32 = 0o022;

/// A private directory on the file system of the target. Dropping it removes the directory.
pub struct Staging {
    dir: TempDir,
    target: PathBuf,
}

/// A complete archive that is ready to be moved to its target.
pub struct Unpacked {
    staging: Staging,
    root: PathBuf,
    /// The total size of the regular files.
    pub bytes: u64,
    /// The number of devices and pipes, which are left out.
    pub skipped: usize,
}

fn unsafe_entry(path: &Path) -> io::Error {
    let message = format!("the archive contains an unsafe entry: {}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn is_real_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir())
}

impl Staging {
    /// Prepares to create or update the file or directory `target`.
    ///
    /// # Errors
    /// Fails if the directory that will hold the files is missing or not writable.
    pub fn new(target: &Path) -> io::Result<Self> {
        let parent = if is_real_directory(target) { Some(target) } else { target.parent() };
        let dir = tempfile::Builder::new()
            .prefix(".skep-cp-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent.ok_or(io::ErrorKind::NotFound)?)?;
        Ok(Self { dir, target: target.to_owned() })
    }

    /// Extracts `archive`, which must hold a single file or directory named `root`.
    ///
    /// # Errors
    /// Fails if the archive is malformed or truncated, or has an entry outside `root`.
    pub fn unpack(self, archive: impl Read, root: &str) -> io::Result<Unpacked> {
        let mut bytes = 0;
        let mut skipped = 0;
        let mut archive = Archive::new(RejectEof(archive));
        archive.set_mask(MODE_MASK);
        for entry in archive.entries()? {
            let mut entry = entry?;
            let path = entry.path()?.into_owned();
            let kind = entry.header().entry_type();
            let is_plain = path.components().all(|part| matches!(part, Component::Normal(_)));
            // A link in place of the root would redirect the next copy to the same destination.
            let is_root_link =
                path == Path::new(root) && (kind.is_symlink() || kind.is_hard_link());
            if !is_plain || !path.starts_with(root) || is_root_link {
                return Err(unsafe_entry(&path));
            }
            if !matches!(
                kind,
                EntryType::Regular | EntryType::Directory | EntryType::Symlink | EntryType::Link
            ) {
                skipped += 1;
                continue;
            }
            entry.unpack_in(self.dir.path())?;
            bytes += entry.size();
            if kind.is_dir() {
                // The owner must be able to fill, move and remove the directory.
                let mode = entry.header().mode()? & 0o777 & !MODE_MASK | 0o700;
                fs::set_permissions(self.dir.path().join(&path), Permissions::from_mode(mode))?;
            }
        }
        let root = self.dir.path().join(root);
        if !root.exists() {
            return Err(io::Error::other("the source is not a regular file or a directory"));
        }
        Ok(Unpacked { staging: self, root, bytes, skipped })
    }
}

impl Unpacked {
    /// Removes the file at `relative` to the root, and creates a private one if there is `content`.
    ///
    /// # Errors
    /// Fails if the archive has no directory for the file.
    pub fn replace_file(&mut self, relative: &Path, content: Option<&[u8]>) -> io::Result<()> {
        let path = PathBuf::from_iter(self.root.components().chain(relative.components()));
        let mut directories =
            path.ancestors().skip(1).take_while(|dir| dir.starts_with(&self.root));
        if !directories.all(is_real_directory) {
            return Err(unsafe_entry(relative));
        }
        if let Ok(placeholder) = path.symlink_metadata() {
            self.bytes = self.bytes.saturating_sub(placeholder.len());
            fs::remove_file(&path)?;
        }

        let Some(content) = content else { return Ok(()) };
        self.bytes += content.len() as u64;
        fs::File::options().write(true).create_new(true).mode(0o600).open(path)?.write_all(content)
    }

    /// Moves the files to the target, merging them into directories that already exist.
    ///
    /// # Errors
    /// Fails if a file would replace a directory or the reverse, or can't be moved.
    pub fn install(self) -> io::Result<()> {
        let mut pending = vec![(self.root.clone(), self.staging.target.clone())];
        while let Some((from, to)) = pending.pop() {
            if is_real_directory(&from) && is_real_directory(&to) {
                for child in fs::read_dir(&from)? {
                    let child = child?;
                    pending.push((child.path(), to.join(child.file_name())));
                }
            } else if let Err(error) = fs::rename(&from, &to) {
                return Err(io::Error::new(error.kind(), format!("{}: {error}", to.display())));
            }
        }
        Ok(())
    }
}

/// Fails at the end of the input. A complete archive ends with a marker, but the `tar` crate also
/// accepts input that stops between two entries.
pub(in crate::job) struct RejectEof<R>(pub R);

impl<R: Read> Read for RejectEof<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if !buffer.is_empty() => {
                Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the archive is incomplete"))
            }
            count => Ok(count),
        }
    }
}

/// Reads the chunks that arrive on a channel. It blocks, so it needs a thread of its own.
pub(in crate::job) struct ChunkReader {
    chunks: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl ChunkReader {
    pub fn new(chunks: mpsc::Receiver<Bytes>) -> Self {
        Self { chunks, current: Bytes::new() }
    }
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(chunk) = self.chunks.blocking_recv() else { return Ok(0) };
            self.current = chunk;
        }
        let count = buffer.len().min(self.current.len());
        self.current.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}
