//! Lists, previews and copies the files in a volume.
//!
//! A read takes the first route that works: a shell on the node, the node's programs in a helper
//! container, or the engine's archive. Only the archive can tell why a path is unreadable, so the
//! errors of the other routes are not reported. No route follows a link.

mod archive;

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use skep_action::plan::task::{ReadKind, RemotePath, VolumeRead};
use skep_base::text::format_bytes;
use skep_cluster::volumes::{DirectoryListing, FileStart, MAX_LISTED_ARCHIVE_BYTES, VolumeContent};
use skep_engine::{ArchiveStream, Engine, EngineError, HELPER_MOUNT};

use super::{
    JobEvent, JobOutcome,
    context::JobContext,
    copy::{Interrupted, LocalPath, read_archive, save_archive, warn_about_special_files},
    mountable::require_mountable,
    owner::{self, Owner},
    transfer::find_volume,
};

/// How long the node's programs may take for one read, before the next route is tried.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a helper may take to exit after its script has ended.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

struct Reader<'a> {
    context: &'a JobContext,
    engine: Engine,
    read: &'a VolumeRead,
    /// The label of this job's helper containers.
    owner: String,
}

pub(super) async fn run(context: &JobContext, read: &VolumeRead) -> JobOutcome {
    let services = &context.services;
    let engine = match context.unless_canceled(services.shells.nodes.engine(&read.site.id)).await {
        Some(Ok(engine)) => engine.for_transfer(&services.grant, &services.shells.grant),
        Some(Err(error)) => {
            let host = &read.site.name;
            return JobOutcome::NotStarted(format!(
                "can't reach {host}: {}; {}",
                error.reason, error.hint
            ));
        }
        None => return JobOutcome::Canceled,
    };

    let action = match read.kind {
        ReadKind::List => "list volume files",
        ReadKind::Preview => "preview volume file",
        ReadKind::CopyTo(_) => "copy from volume",
    };
    let record = context
        .record(action, Vec::new())
        .with("volume", read.volume.as_str())
        .with("path", read.path.as_str())
        .with("node", read.site.name.as_str())
        .with("node_id", read.site.id.as_str());

    let reader = Reader { context, engine, read, owner: owner::unique() };
    let mut is_interrupted = false;
    let work = async {
        let result = reader.perform().await;
        is_interrupted = result.as_ref().is_err_and(|error| error.is::<Interrupted>());
        if let Err(error) = reader.remove_helpers().await {
            let host = &read.site.name;
            let warning =
                format!("a helper container may remain on {host} until the next read: {error}");
            context.warn(warning).await;
        }
        result.map_or_else(|error| JobOutcome::NotStarted(format!("{error:#}")), JobOutcome::Done)
    };
    let outcome = context.audited(&record, Box::pin(work)).await;
    if is_interrupted { JobOutcome::Canceled } else { outcome }
}

impl Reader<'_> {
    /// Performs the read, and returns a description of its result.
    async fn perform(&self) -> Result<String> {
        let VolumeRead { volume, site, kind, .. } = self.read;
        // Mounting a missing volume would create it.
        let found = self.context.unless_canceled(find_volume(&self.engine, volume)).await;
        let found = found.ok_or(Interrupted)??;
        let found = found.with_context(|| format!("{} has no volume {volume}", site.name))?;
        require_mountable(self.context, &found).await?;
        // A share is mounted only for a container.
        let mountpoint = if found.is_plain { found.mountpoint.as_deref() } else { None };

        let source = format!("{} on {}", self.read.location(), site.name);
        let content = match kind {
            ReadKind::List => VolumeContent::Directory(self.list(mountpoint).await?),
            ReadKind::Preview => VolumeContent::File(self.preview(mountpoint).await?),
            ReadKind::CopyTo(local) => {
                let size = format_bytes(self.copy_to(local).await?);
                return Ok(format!("copied {size} from {source}"));
            }
        };
        self.context.send(JobEvent::Content(content)).await;
        Ok(format!("read {source}"))
    }

    async fn list(&self, mountpoint: Option<&str>) -> Result<DirectoryListing> {
        let path = self.read.path.as_str();
        if let Some(mountpoint) = mountpoint
            && let Some(listing) =
                self.attempt(self.engine.list_from_shell(mountpoint, path)).await?
        {
            return Ok(listing);
        }
        let in_helper = self.engine.list_in_helper(&self.read.volume, &self.owner, path);
        if let Some(listing) = self.attempt(in_helper).await? {
            return Ok(listing);
        }

        let archive = self.open_archive().await?;
        ensure!(archive.stat.is_directory(), "{} is not a directory", self.read.location());
        let limit = format_bytes(MAX_LISTED_ARCHIVE_BYTES);
        let status = format!("reading up to {limit} of files, because the node can't list them");
        self.context.send(JobEvent::Status(status)).await;
        let list = |reader| archive::list(reader, MAX_LISTED_ARCHIVE_BYTES);
        Ok(read_archive(self.context, archive, None, list).await??)
    }

    async fn preview(&self, mountpoint: Option<&str>) -> Result<FileStart> {
        if let Some((mountpoint, (directory, name))) = mountpoint.zip(self.read.path.split()) {
            let from_shell = self.engine.read_from_shell(mountpoint, directory.as_str(), name);
            if let Some(start) = self.attempt(from_shell).await? {
                return Ok(start);
            }
        }

        let archive = self.open_archive().await?;
        let start = read_archive(self.context, archive, None, archive::read_start).await?;
        start.with_context(|| format!("can't read {}", self.read.location()))
    }

    /// Copies the path to `local`, and returns the size of its files.
    async fn copy_to(&self, local: &Path) -> Result<u64> {
        let archive = self.open_archive().await?;
        let (name, root) = match self.read.path.split() {
            Some((_, name)) => (name, name),
            None => (self.read.volume.as_str(), HELPER_MOUNT),
        };
        ensure!(!name.contains('/') && name != "..", "{name} can't be the name of a local file");

        let needs_directory = local.as_os_str().as_encoded_bytes().ends_with(b"/");
        let local = LocalPath { path: local, is_contents_only: false, needs_directory };
        let target = local.target(name, archive.stat.is_directory())?;
        let copied = save_archive(self.context, archive, root, &target).await?;
        warn_about_special_files(self.context, copied.skipped).await;
        Ok(copied.bytes)
    }

    /// Awaits one route's `read`. Returns `None` if that route doesn't work.
    async fn attempt<T>(
        &self,
        read: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<Option<T>> {
        let read = Box::pin(tokio::time::timeout(SCRIPT_TIMEOUT, read));
        let result = self.context.unless_canceled(read).await.ok_or(Interrupted)?;
        Ok(result.ok().and_then(Result::ok))
    }

    /// Starts to download the path through a helper container.
    async fn open_archive(&self) -> Result<ArchiveStream> {
        let VolumeRead { volume, site, path, .. } = self.read;
        let helper = self.engine.create_helper(volume, &self.owner, false).await;
        let helper = helper.with_context(|| format!("can't open {volume} on {}", site.name))?;

        let open = async {
            // The engine would follow a link in any part of the path but the last.
            let mut below = path.clone();
            while let Some((parent, _)) = below.split()
                && parent.split().is_some()
            {
                self.open_unless_link(&helper, &parent).await?;
                below = parent;
            }
            self.open_unless_link(&helper, path).await
        };
        self.context.unless_canceled(open).await.ok_or(Interrupted)?
    }

    async fn open_unless_link(&self, helper: &str, path: &RemotePath) -> Result<ArchiveStream> {
        let mounted = RemotePath::new(&format!("{HELPER_MOUNT}{}", path.as_str()));
        let shown = format!("{}:{}", self.read.volume, path.as_str());
        match self.engine.read_archive(helper, mounted.as_str()).await {
            Ok(archive) if archive.stat.link_target.is_empty() => Ok(archive),
            Ok(_) => bail!("{shown} is a symbolic link, which skep doesn't follow"),
            Err(error @ EngineError::NotFound { .. }) if !error.is_container_not_found() => {
                bail!("no such file or directory: {shown}")
            }
            Err(error) => Err(anyhow!("can't read {shown}: {}", error.brief())),
        }
    }

    /// Removes this job's helper containers, and those of any skep on this host that has died.
    async fn remove_helpers(&self) -> Result<(), EngineError> {
        let is_leftover = |label: &String| {
            // This process's plain label belongs to a transfer, which may be running.
            *label == self.owner || *label != owner::current() && Owner::of(label) == Owner::Free
        };
        let volumes = self.engine.volume_copies().await?;
        let users = volumes.iter().flat_map(|volume| &volume.users);
        let started_at = Instant::now();
        for helper in users.filter(|user| user.helper_owner.iter().any(is_leftover)) {
            loop {
                match self.engine.remove_container(&helper.id).await {
                    // A helper that runs a script removes itself.
                    Err(EngineError::Api { status: 409, .. })
                        if started_at.elapsed() < REMOVAL_TIMEOUT =>
                    {
                        tokio::time::sleep(POLL_INTERVAL).await;
                    }
                    removed => break removed?,
                }
            }
        }

        // This fails if the image is missing or another helper uses it, and both are harmless.
        let _ = self.engine.remove_helper_image().await;
        Ok(())
    }
}
