//! Streams an archive from, to or between helper containers, in constant memory.

use std::{
    io::{self, BufWriter, Read, Write},
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use futures_util::FutureExt;
use skep_base::text::clean;
use skep_engine::HELPER_MOUNT;
use tokio::{sync::mpsc, task::spawn_blocking};

use super::{
    Run,
    archive::{Manifest, Root},
    volume::{Helper, find_volume},
};
use crate::job::copy::{Interrupted, monitor, unpack::ChunkReader};

/// The layout of the archives that a helper container sends and accepts.
pub(super) const HELPER_ROOT: Root = Root(HELPER_MOUNT);
/// The number of chunks that are buffered in each direction.
pub(super) const CHANNEL_CAPACITY: usize = 8;
pub(super) const CHUNK_LEN: usize = 128 << 10;
/// How long to wait for the engine's error response after the engine has closed an upload.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The reader, writer and progress meter that the blocking thread of a stream uses.
pub(super) struct Pipes {
    pub download: ChunkReader,
    pub upload: BufWriter<ChunkWriter>,
    pub meter: Meter,
}

pub(super) struct ChunkWriter(mpsc::Sender<io::Result<Bytes>>);

impl Write for ChunkWriter {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(buffer)));
        sent.map(|()| buffer.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Counts the bytes of a stream for its progress bar.
pub(super) struct Meter(Weak<AtomicU64>);

impl Meter {
    /// Returns a reader that counts the bytes of `input`, and fails once the stream is abandoned.
    pub fn count<R: Read>(self, input: R) -> impl Read {
        Metered(self, input)
    }
}

struct Metered<R>(Meter, R);

impl<R: Read> Read for Metered<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let counter = self.0.0.upgrade().ok_or(io::ErrorKind::ConnectionAborted)?;
        let count = self.1.read(buffer)?;
        counter.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// The longest path of a directory in a volume whose entries all fit into the 4,096 bytes that the
/// engine can read. This leaves room for a name of 255 bytes, and for the helper's mount point.
const MAX_DIRECTORY_LEN: usize = 4_096 - 256 - 64;

impl Run<'_> {
    /// Runs `work` on a blocking thread. Its pipes download from the volume of `from` and upload to
    /// the volume of `to`.
    pub(super) async fn stream<T: Send + 'static>(
        self,
        (from, to): (Option<&Helper>, Option<&Helper>),
        total: Option<u64>,
        work: impl FnOnce(Pipes) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let (downloaded, download) = mpsc::channel(CHANNEL_CAPACITY);
        let (upload, uploaded) = mpsc::channel(CHANNEL_CAPACITY);
        let counter = Arc::new(AtomicU64::new(0));
        // Keep the upload open until `work` returns, so that an error from `work` is reported
        // instead of the engine's error about a truncated upload.
        let open_upload = upload.clone();
        let pipes = Pipes {
            download: ChunkReader::new(download),
            upload: BufWriter::with_capacity(CHUNK_LEN, ChunkWriter(upload)),
            meter: Meter(Arc::downgrade(&counter)),
        };
        let receive = async move {
            let Some(helper) = from else { return Ok(()) };
            let received = self.download(helper, &downloaded).await;
            received.with_context(|| format!("can't read from {}", helper.host))
        };
        let send = async move {
            let Some(helper) = to else { return Ok(()) };
            let sent = helper.engine.write_archive(&helper.name, "/", uploaded).await;
            sent.with_context(|| format!("can't write to {}", helper.host))
        };
        let process = async move {
            let result = spawn_blocking(move || work(pipes)).await?;
            if result.is_err() && to.is_some() && open_upload.is_closed() {
                tokio::time::sleep(RESPONSE_TIMEOUT).await;
            }
            drop(open_upload);
            anyhow::Ok(result?)
        };
        let all = async { tokio::try_join!(receive, send, process) }.boxed();
        let ((), (), output) = monitor(self.context, all, &counter, total).await??;
        Ok(output)
    }

    /// Sends the archive of the volume of `helper` to `chunks`, until their receiver is dropped.
    async fn download(self, helper: &Helper, chunks: &mpsc::Sender<Bytes>) -> Result<()> {
        if helper.reads_attributes {
            let mut archive =
                helper.engine.read_with_attributes(&helper.volume, self.owner).await?;
            while let Some(chunk) = archive.next().await?
                && chunks.send(chunk).await.is_ok()
            {}
        } else {
            let path = format!("/{HELPER_MOUNT}");
            let mut archive = helper.engine.read_archive(&helper.name, &path).await?;
            while let Some(chunk) = archive.next().await?
                && chunks.send(chunk).await.is_ok()
            {}
        }
        Ok(())
    }

    /// Copies the volume of `from` to the empty volume of `to`, and verifies the copy.
    pub(super) async fn copy_volume(
        self,
        from: &Helper,
        to: &Helper,
        size: Option<u64>,
    ) -> Result<Arc<Manifest>> {
        let message =
            format!("copying {} on {} to {} on {}", from.volume, from.host, to.volume, to.host);
        self.status(message).await;
        let copy = |Pipes { download, upload, meter }| {
            Manifest::copy(meter.count(download), HELPER_ROOT, upload, HELPER_ROOT)
        };
        let manifest = Arc::new(self.stream((Some(from), Some(to)), size, copy).await?);
        // Only a plain volume is copied, so no directory is in doubt.
        self.require_complete(from, &manifest).await?;
        self.verify(to, &manifest).await?;
        Ok(manifest)
    }

    /// Fails if a directory is empty in `manifest` only because the engine can't read it, as on NFS
    /// with `root_squash`. The engine archives such a directory without an error, but fails to look
    /// up a path inside it.
    ///
    /// Returns an empty directory that the engine may enter but perhaps not list, if there is one.
    pub(super) async fn require_complete(
        self,
        helper: &Helper,
        manifest: &Manifest,
    ) -> Result<Option<String>> {
        if !helper.reads_attributes && manifest.deepest_directory.len() > MAX_DIRECTORY_LEN {
            let start = String::from_utf8_lossy(&manifest.deepest_directory[..60]);
            bail!(
                "the engine leaves out paths of over 4,096 bytes, and {} on {} has a directory \
                 that deep below {}…",
                helper.volume,
                helper.host,
                clean(&start)
            );
        }

        let mut doubtful = None;
        let volume = find_volume(&helper.engine, &helper.volume).await?;
        let is_plain = volume.is_some_and(|volume| volume.is_plain);
        for (path, mode) in &manifest.empty_directories {
            // Save a request. The engine can always read a world-readable directory on
            // a local disk.
            if is_plain && mode & 0o005 == 0o005 {
                continue;
            }
            let path = format!("{}/", String::from_utf8_lossy(path));
            let lookup = format!("{path}.skep-{}", self.id);
            let found = self.interruptible(helper.has_entry(&lookup)).await?;
            let place = format!("{} in {} on {}", clean(&path), helper.volume, helper.host);
            found.with_context(|| format!("the engine can't read {place}"))?;
            if !is_plain && mode & 0o005 == 0o001 {
                doubtful = Some(place);
            }
        }
        Ok(doubtful)
    }

    /// Reads the volume of `helper` and compares it with `manifest`.
    pub(super) async fn verify(self, helper: &Helper, manifest: &Arc<Manifest>) -> Result<()> {
        self.status(format!("verifying {} on {}", helper.volume, helper.host)).await;
        let failure = format!("{} on {} is not verified", helper.volume, helper.host);
        let mut attribute_failure = None;
        if manifest.has_attributes() {
            let helper = Helper { reads_attributes: true, ..helper.clone() };
            let expected = Arc::clone(manifest);
            let verify = move |pipes: Pipes| {
                expected.verify_with_attributes(pipes.meter.count(pipes.download), HELPER_ROOT)
            };
            match self.stream((Some(&helper), None), Some(manifest.bytes), verify).await {
                Err(error) if !error.is::<Interrupted>() => {
                    attribute_failure = Some(format!("{failure}: {error:#}"));
                }
                verified => return verified.context(failure),
            }
        }

        let expected = Arc::clone(manifest);
        let verify =
            move |pipes: Pipes| expected.verify(pipes.meter.count(pipes.download), HELPER_ROOT);
        self.stream((Some(helper), None), Some(manifest.bytes), verify).await.context(failure)?;

        // The files are intact, so only their attributes are in doubt.
        match attribute_failure {
            Some(loss) => self.require_consent(loss).await,
            None => Ok(()),
        }
    }
}
