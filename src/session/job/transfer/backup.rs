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
use rustix::{
    fs::{FlockOperation, flock},
    io::Errno,
};
use skep_action::plan::{
    Warning, WarningId,
    task::TaskPlan,
    transfer::{ArchiveInfo, Backup, SecondFile, backup_command, soften_doubt},
};
use skep_base::text::{format_bytes, pluralize};
use tempfile::NamedTempFile;
use tokio::task::spawn_blocking;

use super::{
    Run,
    archive::{Manifest, Root},
    attributes::Examination,
    restore::read_file_info,
    stream::{CHUNK_LEN, HELPER_ROOT, Pipes},
};

const PARTIAL_PREFIX: &str = ".skep-";
const PARTIAL_SUFFIX: &str = ".partial";

/// An archive that has been read from a volume.
struct Written {
    manifest: Manifest,
    /// Describes what the archive lacks or may lack.
    gaps: Vec<String>,
}

/// Describes the contents of an archive or a volume.
pub(super) fn describe(manifest: &Manifest) -> String {
    format!("{}, {}", pluralize(manifest.len(), "entry", "entries"), format_bytes(manifest.bytes))
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates the file that becomes the archive once it is complete, with mode 0600. Returns `None`
/// for a backup to standard output.
fn create_partial(backup: &Backup) -> Result<Option<NamedTempFile>> {
    let Some(path) = &backup.output else { return Ok(None) };
    let is_replaceable = path.symlink_metadata().map_or(true, |metadata| metadata.is_file());
    let is_directory = path.as_os_str().as_encoded_bytes().ends_with(b"/");
    ensure!(is_replaceable && !is_directory, "{} is not a regular file", path.display());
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

/// Describes the file at `path`. Returns `None` if nothing is there that could be lost.
fn read_existing(path: &Path) -> io::Result<Option<ArchiveInfo>> {
    let info = path.symlink_metadata().and_then(|metadata| match metadata.len() {
        _ if !metadata.is_file() => Ok(Some(ArchiveInfo::default())),
        0 => Ok(None),
        _ => read_file_info(File::open(path)?).map(Some),
    });
    info.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(None),
        kind => Err(io::Error::new(kind, format!("can't read {}: {error}", path.display()))),
    })
}

async fn find_second_file(backup: &Backup, has_files: bool) -> Result<Option<SecondFile>> {
    let backup = backup.clone();
    Ok(spawn_blocking(move || backup.second_file(has_files, read_existing)).await??)
}

/// Returns true if the backup's file is an archive of this volume. Only a backup of the same copy
/// replaces such a file, so the user has accepted that copy.
fn replaces_archive_of_same_volume(backup: &Backup) -> bool {
    let existing = backup.output.as_deref().and_then(|path| read_existing(path).ok()?);
    existing.is_some_and(|old| backup.is_of_same_volume(&old))
}

/// Adjusts a backup's plan to the archive that already has its name.
///
/// # Errors
/// Fails if that archive can't be read.
pub fn review_output(backup: &Backup, plan: &mut TaskPlan) -> Result<()> {
    let TaskPlan { warnings, details, command, .. } = plan;
    let Some(path) = &backup.output else { return Ok(()) };
    // Soften the warning if the existing archive records this volume as its source. A backup of
    // another copy never overwrites such an archive.
    if read_existing(path)?.is_some_and(|old| backup.is_of_same_volume(&old)) {
        warnings.iter_mut().for_each(soften_doubt);
    }
    if let Some(second) = backup.second_file(true, read_existing)? {
        *command = backup_command(&backup.volume, Some(&second.path));
        for (_, file) in details.iter_mut().filter(|(key, _)| *key == "to") {
            *file = second.path.display().to_string();
        }
        warnings.retain(|w| w.id != WarningId::PinnedToCopy);
        warnings.push(Warning::note(WarningId::SecondFile, format!("{second}.")));
    }
    Ok(())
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
        let mut second = find_second_file(backup, true).await?;
        let is_accepted_copy = replaces_archive_of_same_volume(backup);
        self.remove_helpers(site, &[volume]).await?;
        let written = self.write_archive(backup, file).await;
        let mut holds = holds.clone();
        let is_suspect = match &written {
            Ok(Written { manifest, .. }) if !manifest.has_files() => {
                !matches!(find_second_file(backup, false).await, Ok(None))
            }
            _ => second.is_some(),
        };
        holds.iter_mut().for_each(|hold| hold.is_pin_temporary |= is_suspect);
        if backup.is_from_plugin {
            // A helper that unmounts the volume later would take the disk from the new task.
            self.clean_up_helpers(site).await;
        }
        // Start the services before verifying the archive. The backup is stored even if they fail
        // to start.
        let started = self.start_all(&holds).await;
        if started.is_ok() {
            self.context.mark_undone();
        }
        self.clean_up_helpers(site).await;
        let (manifest, gaps) = match written {
            Ok(Written { manifest, gaps }) => (Arc::new(manifest), gaps),
            Err(error) => {
                self.warn_on_error(started).await;
                return Err(error.context("the backup has failed"));
            }
        };
        if let Some((partial, path)) = partial.zip(output.clone()) {
            self.status("verifying the archive".to_owned()).await;
            let file = partial.reopen()?;
            let expected = Arc::clone(&manifest);
            let verify = move |pipes: Pipes| {
                let archive = MultiGzDecoder::new(BufReader::with_capacity(CHUNK_LEN, file));
                expected.verify_with_attributes(pipes.meter.count(archive), Root::CONTENTS)
            };
            // The downtime has been spent, so an interruption must not discard the archive.
            let run = self.uncancelable();
            let verified = run.stream((None, None), Some(manifest.bytes), verify).await;
            verified.context("the backup has failed")?;
            // Another backup may have written the file in the meantime.
            second = find_second_file(backup, manifest.has_files()).await?;
            let path = second.as_ref().map_or(path, |second| second.path.clone());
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
        if let Some(second) = second {
            self.warn_on_error(started).await;
            bail!(backup.describe_diversion(&second));
        }
        started.context("the backup is complete")?;
        if let Some(doubt) = backup.doubt_about_copy(manifest.has_files(), is_accepted_copy) {
            self.require_consent(doubt).await.context("the archive is written")?;
        }
        if !gaps.is_empty() {
            let accepted = self.require_consent(gaps.join(", and ")).await;
            accepted.context("the archive is written, but may be incomplete")?;
        }
        Ok(format!("backed up {volume} from {} ({})", site.name, describe(&manifest)))
    }

    async fn write_archive(self, backup: &Backup, file: File) -> Result<Written> {
        // The look at a volume precedes the downtime, unless it could take the disk from a task.
        let mut held = Vec::new();
        if backup.is_from_plugin {
            held = self.stop_all(&backup.holds, &[]).await?;
        }
        let mut helper = self.open(&backup.volume, &backup.site).await?;
        let Examination { loss, is_readable } = self.examine(&mut helper).await?;
        if !backup.is_from_plugin {
            held = self.stop_all(&backup.holds, &[&helper]).await?;
        }
        let before = helper.users().await?;
        if !backup.is_live {
            helper.require_unused(&before).await?;
        }
        self.status(format!("reading {} on {}", helper.volume, helper.host)).await;
        let lineage = backup.lineage.clone();
        let compress = move |pipes: Pipes| {
            let file = BufWriter::with_capacity(CHUNK_LEN, file);
            let mut archive = GzEncoder::new(file, Compression::fast());
            let download = pipes.meter.count(pipes.download);
            let manifest = Manifest::export(download, HELPER_ROOT, &mut archive, &lineage)?;
            archive.finish()?.flush().map(|()| manifest)
        };
        let manifest = self.stream((Some(&helper), None), backup.size, compress).await?;
        // The whole volume has been read, so the checks finish even after an interruption.
        let run = self.uncancelable();
        let unlisted = run.require_complete(&helper, &manifest).await?;
        let may_omit_directories = backup.may_omit_directories && !is_readable;
        let is_doubtful = may_omit_directories && manifest.is_empty();
        if let Some(path) = backup.output.as_ref().filter(|path| is_doubtful && path.exists()) {
            bail!(
                "{} is empty, or the engine can't read its directories. To replace {} with an \
                 empty archive, remove that file first",
                backup.volume,
                path.display()
            );
        }
        if !backup.is_live {
            helper.require_unused(&before).await?;
        }
        for (hold, held) in backup.holds.iter().zip(&held) {
            run.require_held(hold, held).await?;
        }

        let mut gaps = Vec::from_iter(loss);
        if may_omit_directories {
            gaps.push(
                "an engine before Docker 24 leaves out directories that it can't read".into(),
            );
        } else if let Some(directory) = unlisted
            && !is_readable
        {
            gaps.push(format!("{directory} is empty, or the engine is not allowed to list it"));
        }
        Ok(Written { manifest, gaps })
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
