//! Writes a volume to a compressed archive.

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Write},
    os::fd::AsFd,
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use flate2::{Compression, bufread::MultiGzDecoder, write::GzEncoder};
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

/// Describes the contents of an archive or a volume.
pub(super) fn describe(manifest: &Manifest) -> String {
    format!("{}, {}", pluralize(manifest.len(), "entry", "entries"), format_bytes(manifest.bytes))
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates the file that becomes `path` once it is complete. Its mode is 0600.
fn create_partial(path: &Path) -> Result<NamedTempFile> {
    let is_replaceable = path.symlink_metadata().map_or(true, |metadata| metadata.is_file());
    let is_directory = path.as_os_str().as_encoded_bytes().ends_with(b"/");
    ensure!(is_replaceable && !is_directory, "{} is not a regular file", path.display());
    let mut builder = tempfile::Builder::new();
    let file = builder.prefix(".skep-").suffix(".partial").tempfile_in(directory_of(path));
    file.with_context(|| format!("can't write to {}", path.display()))
}

impl Run<'_> {
    pub(super) async fn back_up(self, backup: &Backup) -> Result<String> {
        let Backup { volume, site, holds, output, .. } = backup;
        let partial = output.as_deref().map(create_partial).transpose()?;
        let file = match &partial {
            Some(partial) => partial.as_file().try_clone()?,
            None => File::from(io::stdout().as_fd().try_clone_to_owned()?),
        };
        self.remove_helpers(site, &[volume]).await?;
        let written = self.write_archive(backup, file).await;
        // The services don't wait for the verification, and their failure doesn't cost the backup.
        let started = self.start_all(holds).await;
        if started.is_ok() {
            self.context.mark_undone();
        }
        self.leave(site).await;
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
                partial.as_file().sync_all()?;
                partial.persist(&path)?;
                File::open(directory_of(&path))?.sync_all()
            };
            spawn_blocking(install).await?.context("can't store the archive")?;
        }
        started.context("the backup is complete")?;
        Ok(format!("backed up {volume} from {} ({})", site.name, describe(&manifest)))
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
        if !backup.is_live {
            helper.require_unused(&before).await?;
        }
        for (hold, held) in backup.holds.iter().zip(&held) {
            self.require_held(hold, held).await?;
        }
        Ok(manifest)
    }
}
