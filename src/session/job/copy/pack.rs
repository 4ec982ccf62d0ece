//! Streams local files as a tar archive.

use std::{
    fs::{self, File, Metadata},
    io::{self, BufWriter, Read, Write},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use tar::{Builder, Header};
use tokio::sync::mpsc;

use super::destination::{Owners, Ownership};

const CHUNK_LEN: usize = 64 << 10;

/// The files to upload. Listing them first finds unreadable files before anything is sent.
pub(super) struct Manifest {
    source: PathBuf,
    /// The paths relative to `source`, each directory before its contents.
    entries: Vec<(PathBuf, Metadata)>,
    pub is_directory: bool,
    /// The total size of the regular files.
    pub bytes: u64,
    /// The number of devices, sockets and pipes, which are left out.
    pub skipped: usize,
}

/// Joins two paths without leaving a trailing slash if `relative` is empty.
fn join(base: &Path, relative: &Path) -> PathBuf {
    base.components().chain(relative.components()).collect()
}

fn at_path(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

impl Manifest {
    /// Lists `source`, which is followed if it is a symbolic link. Links below it are not followed.
    pub fn read(source: &Path) -> io::Result<Self> {
        let metadata = fs::metadata(source).map_err(at_path(source))?;
        if !metadata.is_dir() && !metadata.is_file() {
            return Err(at_path(source)(io::Error::other("not a regular file or a directory")));
        }
        let mut manifest = Self {
            source: source.to_owned(),
            entries: Vec::new(),
            is_directory: metadata.is_dir(),
            bytes: 0,
            skipped: 0,
        };
        let mut pending = vec![(PathBuf::new(), metadata)];
        while let Some((relative, metadata)) = pending.pop() {
            let path = join(source, &relative);
            if metadata.is_dir() {
                for child in fs::read_dir(&path).map_err(at_path(&path))? {
                    let child = child.map_err(at_path(&path))?;
                    let metadata = child.metadata().map_err(at_path(&child.path()))?;
                    pending.push((relative.join(child.file_name()), metadata));
                }
            } else if metadata.is_file() {
                File::open(&path).map_err(at_path(&path))?;
                manifest.bytes += metadata.len();
            } else if !metadata.is_symlink() {
                manifest.skipped += 1;
                continue;
            }
            manifest.entries.push((relative, metadata));
        }
        Ok(manifest)
    }

    /// Returns the names in the archive if the source is named `root`.
    pub fn names(&self, root: &Path) -> Vec<PathBuf> {
        let names = self.entries.iter().map(|(relative, _)| join(root, relative));
        names.filter(|name| !name.as_os_str().is_empty()).collect()
    }

    /// Sends the archive to `chunks` and adds the bytes sent to `counter`. The source is named
    /// `root` in the archive. An error is sent too, which aborts the upload.
    pub fn pack(
        &self,
        root: &Path,
        owners: &Owners,
        chunks: &mpsc::Sender<io::Result<Bytes>>,
        counter: &AtomicU64,
    ) -> io::Result<()> {
        let writer = BufWriter::with_capacity(CHUNK_LEN, ChunkWriter { chunks, counter });
        let mut builder = Builder::new(writer);
        for (relative, metadata) in &self.entries {
            let path = join(&self.source, relative);
            let name = join(root, relative);
            if name.as_os_str().is_empty() {
                continue;
            }
            if let Err(error) = append(&mut builder, &path, &name, metadata, owners.get(&name)) {
                let _ = chunks.blocking_send(Err(error.kind().into()));
                return Err(at_path(&path)(error));
            }
        }
        builder.into_inner()?.flush()
    }
}

fn append(
    builder: &mut Builder<impl Write>,
    path: &Path,
    name: &Path,
    metadata: &Metadata,
    existing: Option<&Ownership>,
) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_metadata(metadata);
    // Local user IDs mean nothing in the container, so new files belong to root.
    header.set_uid(existing.map_or(0, |owner| owner.uid));
    header.set_gid(existing.map_or(0, |owner| owner.gid));
    if let Some(mode) = existing.and_then(|owner| owner.directory_mode) {
        header.set_mode(mode);
    }
    if metadata.is_symlink() {
        return builder.append_link(&mut header, name, fs::read_link(path)?);
    }
    if metadata.is_dir() {
        return builder.append_data(&mut header, name, io::empty());
    }
    let mut contents = File::open(path)?.take(metadata.len());
    builder.append_data(&mut header, name, &mut contents)?;
    match contents.limit() {
        0 => Ok(()),
        _ => Err(io::Error::other("the file became shorter while it was being read")),
    }
}

struct ChunkWriter<'a> {
    chunks: &'a mpsc::Sender<io::Result<Bytes>>,
    counter: &'a AtomicU64,
}

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.chunks.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        self.counter.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
