//! Writes a volume to a compressed archive.

use std::{
    fs::{self, File},
    io::{self, BufReader, BufWriter, Write},
    os::fd::AsFd,
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use flate2::{Compression, bufread::MultiGzDecoder, write::GzEncoder};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use tempfile::NamedTempFile;
use tokio::task::spawn_blocking;

use super::{
    Run,
    archive::{Manifest, Root},
    stream::{CHUNK_LEN, HELPER_ROOT, Pipes},
};
use crate::{
    action::plan::transfer::Backup,
    text::{format_bytes, pluralize},
};

const PARTIAL_PREFIX: &str = ".skep-";
const PARTIAL_SUFFIX: &str = ".partial";

/// Describes the contents of an archive or a volume.
pub(super) fn describe(manifest: &Manifest) -> String {
    format!("{}, {}", pluralize(manifest.len(), "entry", "entries"), format_bytes(manifest.bytes))
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates the file that becomes the archive once it is complete, with mode 0600. Returns `None` for
/// a backup to standard output.
fn create_partial(backup: &Backup) -> Result<Option<NamedTempFile>> {
    let Some(path) = &backup.output else { return Ok(None) };
    let is_replaceable = path.symlink_metadata().map_or(true, |metadata| metadata.is_file());
    let is_directory = path.as_os_str().as_encoded_bytes().ends_with(b"/");
    ensure!(is_replaceable && !is_directory, "{} is not a regular file", path.display());
    ensure!(
        !(backup.may_lack_data && path.exists()),
        "{} may have data that the copy on {} lacks, so it is not replaced. Choose another file name",
        path.display(),
        backup.site.name
    );
    let mut builder = tempfile::Builder::new();
    let file =
        builder.prefix(PARTIAL_PREFIX).suffix(PARTIAL_SUFFIX).tempfile_in(directory_of(path));
    let file = file.with_context(|| format!("can't write to {}", path.display()))?;
    // If locks are unsupported, `remove_abandoned` can't lock the file either, and skips it.
    let _ = flock(&file, FlockOperation::NonBlockingLockExclusive);
    Ok(Some(file))
}

/// Removes the partial files next to `path` that no running backup has locked.
fn remove_abandoned(path: &Path) {
    for entry in fs::read_dir(directory_of(path)).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(PARTIAL_PREFIX)
            && name.ends_with(PARTIAL_SUFFIX)
            && entry.file_type().is_ok_and(|kind| kind.is_file())
            && let Ok(file) = File::options().write(true).open(entry.path())
            && flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok()
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Fails if the backup could not write its archive.
pub(super) fn check_output(backup: &Backup) -> Result<()> {
    create_partial(backup).map(drop)
}

impl Run<'_> {
    pub(super) async fn back_up(self, backup: &Backup) -> Result<String> {
        let Backup { volume, site, holds, output, .. } = backup;
        output.as_deref().into_iter().for_each(remove_abandoned);
        let partial = create_partial(backup)?;
        let file = match &partial {
            Some(partial) => partial.as_file().try_clone()?,
            None => File::from(io::stdout().as_fd().try_clone_to_owned()?),
        };
        self.remove_helpers(site, &[volume]).await?;
        let written = self.write_archive(backup, file).await;
        // Start the services before verifying the archive. The backup is stored even if they fail
        // to start.
        let started = self.start_all(holds).await;
        if started.is_ok() {
            self.context.mark_undone();
        }
        self.clean_up_helpers(site).await;
        let manifest = match written {
            Ok(manifest) => Arc::new(manifest),
            Err(error) => {
                self.warn_on_error(started).await;
                return Err(error.context("the backup has failed"));
            }
        };
        if let Some((partial, path)) = partial.zip(output.clone()) {
            self.status(format!("verifying {}", path.display())).await;
            let (file, expected) = (partial.reopen()?, Arc::clone(&manifest));
            let verify = move |pipes: Pipes| {
                let archive = MultiGzDecoder::new(BufReader::with_capacity(CHUNK_LEN, file));
                expected.verify(pipes.meter.count(archive), Root::CONTENTS)
            };
            let verified = self.stream((None, None), Some(manifest.bytes), verify).await;
            verified.context("the backup has failed")?;
            let install = move || {
                sync(partial.as_file(), File::sync_all)?;
                partial.persist(&path)?;
                match sync(&File::open(directory_of(&path))?, File::sync_all) {
                    // Some network file systems can't sync a directory at all.
                    Err(error) if is_unsupported(&error) => Ok(()),
                    result => result,
                }
            };
            spawn_blocking(install).await?.context("can't store the archive")?;
        }
        started.context("the backup is complete")?;
        let caveat = match backup.may_omit_directories {
            true => ", except any directory that its engine can't read",
            false => "",
        };
        Ok(format!("backed up {volume} from {} ({}){caveat}", site.name, describe(&manifest)))
    }

    async fn write_archive(self, backup: &Backup, file: File) -> Result<Manifest> {
        let helper = self.open(&backup.volume, &backup.site).await?;
        let held = self.stop_all(&backup.holds, &[&helper]).await?;
        let before = helper.users().await?;
        if !backup.is_live {
            helper.require_unused(&before).await?;
        }
        self.status(format!("reading {} on {}", helper.volume, helper.host)).await;
        let compress = move |pipes: Pipes| {
            let file = BufWriter::with_capacity(CHUNK_LEN, file);
            let mut archive = GzEncoder::new(file, Compression::fast());
            let download = pipes.meter.count(pipes.download);
            let manifest = Manifest::copy(download, HELPER_ROOT, &mut archive, Root::CONTENTS)?;
            archive.finish()?.flush().map(|()| manifest)
        };
        let manifest = self.stream((Some(&helper), None), backup.size, compress).await?;
        self.require_complete(&helper, &manifest).await?;
        let is_doubtful = backup.may_omit_directories && manifest.is_empty();
        if let Some(path) = backup.output.as_ref().filter(|path| is_doubtful && path.exists()) {
            bail!(
                "{} is empty, or the engine can't read its directories. To replace {} with an empty \
                 archive, remove that file first",
                backup.volume,
                path.display()
            );
        }
        if !backup.is_live {
            helper.require_unused(&before).await?;
        }
        for (hold, held) in backup.holds.iter().zip(&held) {
            self.require_held(hold, held).await?;
        }
        Ok(manifest)
    }
}

/// Flushes `file` with `full_sync`, or with `fsync` if the file system rejects that. On macOS,
/// [`File::sync_all`] uses `F_FULLFSYNC`, which SMB shares don't support.
fn sync(file: &File, full_sync: impl Fn(&File) -> std::io::Result<()>) -> std::io::Result<()> {
    match full_sync(file) {
        Err(error) if is_unsupported(&error) => Ok(rustix::fs::fsync(file)?),
        result => result,
    }
}

fn is_unsupported(error: &std::io::Error) -> bool {
    let codes = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::INVAL];
    Errno::from_io_error(error).is_some_and(|code| codes.contains(&code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_falls_back_only_if_a_full_sync_is_unsupported() {
        let file = tempfile::tempfile().unwrap();
        assert!(sync(&file, |_| Err(Errno::NOTSUP.into())).is_ok());
        // A second attempt could succeed although the data is lost.
        assert!(sync(&file, |_| Err(Errno::IO.into())).is_err());
    }
}
