//! Copies files between the local file system and a task's container.

mod destination;
mod mounted_files;
mod pack;
pub mod unpack;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail};
use futures_util::FutureExt;
use skep_action::{
    audit::Audited,
    plan::task::{CopyDirection, FileCopy, RemotePath, TaskRefusal},
};
use skep_base::text::{format_bytes, pluralize};
use skep_cluster::AuditResult;
use skep_engine::{ArchiveStream, Engine, EngineError};
use tokio::{sync::mpsc, task::spawn_blocking};

use self::{
    destination::{read_owners, reject_tmpfs},
    pack::Manifest,
    unpack::{ChunkReader, Staging, Unpacked},
};
use super::context::JobContext;
use crate::job::{CopyProgress, JobOutcome};

/// The number of chunks that are buffered between the disk and the network.
const CHANNEL_CAPACITY: usize = 8;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// How long a transfer may make no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of a finished transfer.
pub(super) struct Copied {
    pub bytes: u64,
    /// The number of devices, sockets and pipes that were left out.
    pub skipped: usize,
    /// What is missing from a download, each with the reason.
    omitted: Vec<String>,
}

pub(super) async fn run(context: &JobContext, copy: &FileCopy) -> JobOutcome {
    let engine = match context.node_engine(&copy.container).await {
        Ok(engine) => engine.for_shell(&context.services.shells.grant),
        Err(outcome) => return outcome,
    };
    if let Err(error) = reject_plugin_volume(&engine, copy).await {
        return JobOutcome::NotStarted(format!("{error:#}"));
    }

    let record = context.container_record("copy", &copy.container);
    let transfer = async {
        match copy.direction {
            CopyDirection::FromTask => download(context, &engine, copy).await,
            CopyDirection::ToTask => upload(context, &engine, copy).await,
        }
    };
    let CopyResult(result) = context.audited(&record, transfer.map(CopyResult).boxed()).await;
    let preposition = match copy.direction {
        CopyDirection::FromTask => "from",
        CopyDirection::ToTask => "to",
    };
    match result {
        Ok(Copied { bytes, skipped, omitted }) => {
            warn_about_special_files(context, skipped).await;
            let name = &copy.container.name;
            let copied = format!("copied {} {preposition} {name}", format_bytes(bytes));
            if omitted.is_empty() {
                return JobOutcome::Done(copied);
            }
            JobOutcome::Partial(format!("{copied}, but not {}", omitted.join(", or ")))
        }
        Err(error) => {
            if !error.is::<Interrupted>() {
                return failure(&error);
            }
            if error.is::<PartialUpload>() {
                context.warn(PartialUpload.to_string()).await;
            }
            JobOutcome::Canceled
        }
    }
}

fn failure(error: &anyhow::Error) -> JobOutcome {
    let reason = format!("{error:#}");
    if error.is::<PartialUpload>() {
        JobOutcome::Unknown(reason)
    } else {
        JobOutcome::NotStarted(reason)
    }
}

struct CopyResult(Result<Copied>);

impl Audited for CopyResult {
    fn audit_entry(&self) -> (AuditResult, String) {
        match &self.0 {
            Ok(_) => (AuditResult::Applied, String::new()),
            Err(error) => failure(error).audit_entry(),
        }
    }
}

/// For each archive, the engine mounts and unmounts all of the container's volumes. Some plugins
/// detach the disk at the first unmount, although the task still uses it.
async fn reject_plugin_volume(engine: &Engine, copy: &FileCopy) -> Result<()> {
    if copy.has_volumes
        && let Some(volume) = engine.plugin_volume_of(&copy.container.id).await?
    {
        bail!(TaskRefusal::PluginVolume { volume });
    }
    Ok(())
}

pub(super) async fn warn_about_special_files(context: &JobContext, skipped: usize) {
    if skipped > 0 {
        let files = pluralize(skipped, "special file", "special files");
        context.warn(format!("skipped {files}, such as devices and sockets")).await;
    }
}

#[derive(Debug, thiserror::Error)]
#[error("interrupted")]
pub(super) struct Interrupted;

#[derive(Debug, thiserror::Error)]
#[error("the container may have incomplete files")]
struct PartialUpload;

/// Opens `path`, following it if it is a symbolic link. Returns the path that was opened.
async fn open(
    engine: &Engine,
    copy: &FileCopy,
) -> Result<(RemotePath, ArchiveStream), EngineError> {
    let archive = engine.read_archive(&copy.container.id, copy.remote.as_str()).await?;
    if archive.stat.link_target.is_empty() {
        return Ok((copy.remote.clone(), archive));
    }
    let target = RemotePath::new(&archive.stat.link_target);
    drop(archive);
    let archive = engine.read_archive(&copy.container.id, target.as_str()).await?;
    Ok((target, archive))
}

async fn download(context: &JobContext, engine: &Engine, copy: &FileCopy) -> Result<Copied> {
    let itself = [PathBuf::new()];
    let checked = context.unless_canceled(reject_tmpfs(engine, copy, &copy.remote, &itself)).await;
    checked.ok_or(Interrupted)??;
    let mounted = read_mounted_files(engine, copy);
    let mounted = context.unless_canceled(mounted).await.ok_or(Interrupted)??;
    let opened = context.unless_canceled(open(engine, copy)).await.ok_or(Interrupted)?;
    let (source, archive) = opened?;
    let ((_, name), (_, root)) =
        copy.remote.split().zip(source.split()).context("can't copy a container's root")?;
    let is_directory = archive.stat.is_directory();
    if copy.is_contents_only && !is_directory {
        bail!("{} is not a directory", source.as_str());
    }
    let local = LocalPath {
        path: &copy.local,
        is_contents_only: copy.is_contents_only,
        needs_directory: copy.needs_directory,
    };
    let target = local.target(name, is_directory)?;
    let mut unpacked = unpack_archive(context, archive, root, &target).await?;

    let mut omitted = Vec::new();
    for MountedFile { path, relative, content } in mounted {
        if copy.mounts.tmpfs_of(&path).is_some() {
            continue;
        }
        unpacked.replace_file(&relative, content.as_deref().ok()).context("nothing was copied")?;
        if let Err(reason) = content {
            let path = path.as_str();
            if !is_directory {
                bail!("can't copy the secret or config {path}: {reason}");
            }
            omitted.push(format!("the secret or config {path} ({reason})"));
        }
    }
    let tmpfs = Vec::from_iter(copy.mounts.tmpfs_below(&source).map(RemotePath::as_str));
    if !tmpfs.is_empty() {
        omitted.push(format!(
            "the files in {}. Docker can't copy from a tmpfs. Use 'skep exec TASK -- tar'",
            tmpfs.join(", ")
        ));
    }
    Ok(Copied { omitted, ..install(unpacked).await? })
}

/// A secret or a config that is part of a download.
struct MountedFile {
    path: RemotePath,
    /// The path below the root of the download.
    relative: PathBuf,
    content: Result<Vec<u8>>,
}

async fn read_mounted_files(engine: &Engine, copy: &FileCopy) -> Result<Vec<MountedFile>> {
    let mut files = Vec::new();
    for (path, relative) in mounted_files::find_below(engine, copy, &copy.remote).await? {
        let content = mounted_files::read(engine, copy, &path).await;
        files.push(MountedFile { path, relative, content });
    }
    Ok(files)
}

/// Downloads `archive`, whose only top-level entry is `root`, and stores that entry as `target`.
pub(super) async fn save_archive(
    context: &JobContext,
    archive: ArchiveStream,
    root: &str,
    target: &Path,
) -> Result<Copied> {
    install(unpack_archive(context, archive, root, target).await?).await
}

async fn unpack_archive(
    context: &JobContext,
    archive: ArchiveStream,
    root: &str,
    target: &Path,
) -> Result<Unpacked> {
    let staging =
        Staging::new(target).with_context(|| format!("can't write to {}", target.display()))?;
    let root = root.to_owned();
    let total = (!archive.stat.is_directory()).then_some(archive.stat.size);
    let unpacked =
        read_archive(context, archive, total, move |reader| staging.unpack(reader, &root));
    unpacked.await?.context("nothing was copied")
}

async fn install(unpacked: Unpacked) -> Result<Copied> {
    let copied = Copied { bytes: unpacked.bytes, skipped: unpacked.skipped, omitted: Vec::new() };
    spawn_blocking(move || unpacked.install()).await?.context("the copy is incomplete")?;
    Ok(copied)
}

/// Passes `archive` to `read` on a thread of its own, and reports the progress. The download ends
/// when `read` returns.
pub(super) async fn read_archive<T: Send + 'static>(
    context: &JobContext,
    mut archive: ArchiveStream,
    total: Option<u64>,
    read: impl FnOnce(ChunkReader) -> T + Send + 'static,
) -> Result<T> {
    let (chunks, receiver) = mpsc::channel(CHANNEL_CAPACITY);
    let reading = spawn_blocking(move || read(ChunkReader::new(receiver)));
    let received = &AtomicU64::new(0);
    let transfer = async move {
        while let Some(chunk) = archive.next().await? {
            received.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            if chunks.send(chunk).await.is_err() {
                break;
            }
        }
        Ok::<(), EngineError>(())
    };
    let transferred = monitor(context, transfer, received, total).await;
    // Wait even after a failure, so that a staging directory is removed before skep exits.
    let result = reading.await?;
    transferred??;
    Ok(result)
}

/// The destination of a download, as the user gave it.
pub(super) struct LocalPath<'a> {
    pub path: &'a Path,
    pub is_contents_only: bool,
    pub needs_directory: bool,
}

impl LocalPath<'_> {
    /// Returns the local path that the downloaded file or directory `name` will have.
    pub fn target(&self, name: &str, is_directory: bool) -> Result<PathBuf> {
        let shown = self.path.display();
        // Links in the path that the user gave are followed. Links below it never are.
        match self.path.canonicalize() {
            Ok(path) if path.is_dir() && self.is_contents_only => Ok(path),
            Ok(path) if path.is_dir() => Ok(path.join(name)),
            Ok(path) if path.is_file() && !is_directory => Ok(path),
            Ok(_) if is_directory => bail!("can't copy a directory onto the file {shown}"),
            Ok(_) => bail!("{shown} is not a regular file"),
            Err(error) if error.kind() != io::ErrorKind::NotFound => bail!("{shown}: {error}"),
            Err(_) if self.path.is_symlink() => bail!("{shown} is not a regular file"),
            Err(_) if self.needs_directory && !is_directory => bail!("no such directory: {shown}"),
            Err(_) => Ok(std::path::absolute(self.path)?.components().collect()),
        }
    }
}

async fn upload(context: &JobContext, engine: &Engine, copy: &FileCopy) -> Result<Copied> {
    let prepared = context.unless_canceled(prepare_upload(engine, copy)).await;
    let (manifest, directory, root) = prepared.ok_or(Interrupted)??;
    let names = manifest.names(&root);
    let inspect = async {
        reject_tmpfs(engine, copy, &directory, &names).await?;
        let mounted = mounted_files::find_below(engine, copy, &directory).await?;
        if let Some((file, _)) = mounted.iter().find(|(_, relative)| names.contains(relative)) {
            bail!("{} is a secret or a config, which can't be overwritten", file.as_str());
        }
        read_owners(engine, copy, &directory, &names).await
    };
    let owners = context.unless_canceled(inspect).await.ok_or(Interrupted)??;
    let copied = Copied { bytes: manifest.bytes, skipped: manifest.skipped, omitted: Vec::new() };

    let (chunks, receiver) = mpsc::channel(CHANNEL_CAPACITY);
    let sent = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&sent);
    let packing = spawn_blocking(move || manifest.pack(&root, &owners, &chunks, &counter));
    let transfer = engine.write_archive(&copy.container.id, directory.as_str(), receiver);
    let transferred = monitor(context, transfer, &sent, Some(copied.bytes)).await;
    match (transferred.context(PartialUpload)?, packing.await?) {
        // A broken pipe only means that the request has ended.
        (_, Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(error).context(PartialUpload)
        }
        (Err(error), _) if error.is_outcome_unknown() => Err(error).context(PartialUpload),
        (Err(error), _) => Err(error.into()),
        (Ok(()), packed) => packed.map(|()| copied).context(PartialUpload),
    }
}

/// Lists the local files. Returns them with the remote directory to extract them into, and the name
/// that the source gets there. That name is empty if only a directory's contents are copied.
async fn prepare_upload(
    engine: &Engine,
    copy: &FileCopy,
) -> Result<(Manifest, RemotePath, PathBuf)> {
    let source = copy.local.clone();
    let manifest = spawn_blocking(move || Manifest::read(&source)).await??;
    let (path, is_directory) = match open(engine, copy).await {
        Ok((path, archive)) => (path, Some(archive.stat.is_directory())),
        Err(error @ EngineError::NotFound { .. }) if !error.is_container_not_found() => {
            (copy.remote.clone(), None)
        }
        Err(error) => return Err(error.into()),
    };
    let shown = path.as_str();
    match is_directory {
        Some(true) => {
            let name = copy.local.file_name().filter(|_| !copy.is_contents_only);
            return Ok((manifest, path, name.map(PathBuf::from).unwrap_or_default()));
        }
        Some(false) if manifest.is_directory => {
            bail!("can't copy a directory onto the file {shown}");
        }
        _ if copy.needs_directory && !manifest.is_directory => bail!("no such directory: {shown}"),
        _ => {}
    }
    let (parent, name) = path.split().context("the container has no root directory")?;
    Ok((manifest, parent, name.into()))
}

/// Awaits `transfer` and reports `counter` as its progress. Fails if the transfer stalls or the
/// operation is canceled.
pub(super) async fn monitor<T>(
    context: &JobContext,
    transfer: impl Future<Output = T>,
    counter: &AtomicU64,
    total: Option<u64>,
) -> Result<T> {
    let stall = async {
        let started_at = Instant::now();
        let mut last = 0;
        let mut advanced_at = started_at;
        while advanced_at.elapsed() < STALL_TIMEOUT {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            let done = counter.load(Ordering::Relaxed);
            if std::mem::replace(&mut last, done) != done {
                advanced_at = Instant::now();
                context.report_progress(CopyProgress {
                    done,
                    total,
                    elapsed: started_at.elapsed(),
                });
            }
        }
    };
    tokio::select! {
        output = context.unless_canceled(transfer) => Ok(output.ok_or(Interrupted)?),
        () = stall => Err(anyhow!("the transfer has stalled")),
    }
}
