//! Creates a volume from an archive.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek},
    os::unix::fs::MetadataExt,
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use flate2::bufread::MultiGzDecoder;
use skep_action::plan::transfer::{
    ArchiveInfo, Destination, Existing, Restore, TransferRefusal, stays_down,
};
use skep_base::text::{clean, name_list, truncate_message};
use skep_cluster::{
    Timestamp,
    volumes::{StaleCopy, Staleness},
};
use tokio::task::spawn_blocking;

use super::{
    Run,
    archive::{Manifest, Root, VolumeRoot, read_info},
    backup::describe,
    stream::{CHUNK_LEN, HELPER_ROOT, Pipes},
};

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Opens the archive. It is read twice, so a pipe is first stored in a temporary file.
fn open_input(path: Option<&Path>) -> io::Result<File> {
    let mut pipe: Box<dyn Read> = match path.map(File::open).transpose()? {
        Some(file) if file.metadata()?.is_file() => return Ok(file),
        Some(file) => Box::new(file),
        None => Box::new(io::stdin()),
    };
    let mut stored = tempfile::tempfile()?;
    io::copy(&mut pipe, &mut stored)?;
    Ok(stored)
}

/// Returns the tar archive in `file`, which may be compressed.
fn decompress(mut file: File) -> io::Result<Box<dyn Read>> {
    file.rewind()?;
    let mut input = BufReader::with_capacity(CHUNK_LEN, file);
    Ok(if input.fill_buf()?.starts_with(&GZIP_MAGIC) {
        Box::new(MultiGzDecoder::new(input))
    } else {
        Box::new(input)
    })
}

/// Describes the archive in `file`, and the file itself.
pub(super) fn read_file_info(file: File) -> io::Result<ArchiveInfo> {
    let metadata = file.metadata()?;
    let modified = Timestamp::from_secs(metadata.mtime()).add_nanos(metadata.mtime_nsec());
    let info = read_info(decompress(file)?)?;
    Ok(ArchiveInfo { len: metadata.len(), modified: Some(modified), ..info })
}

/// Fails if the archive with this manifest is empty, or too large for the node.
fn require_restorable(restore: &Restore, manifest: &Manifest) -> Result<()> {
    ensure!(!manifest.has_no_entries(), "the archive is empty");
    let needed = match restore.destination.existing {
        Existing::Data { size, .. } => manifest.bytes.max(size.unwrap_or(0)),
        Existing::Nothing | Existing::Leftover => manifest.bytes,
    };
    if let Some(free) = restore.free.filter(|free| *free < needed) {
        let node = restore.destination.site.name.clone();
        bail!(TransferRefusal::NoSpace { node, needed, free });
    }
    Ok(())
}

/// Checks the whole archive, and returns a description of its contents.
pub(super) fn inspect(restore: &Restore) -> Result<String> {
    let archive = open_input(restore.input.as_deref()).and_then(decompress);
    let archive = archive.context("can't read the archive")?;
    let manifest =
        Manifest::import(archive, restore.strip.unwrap_or(0), io::sink(), Root::CONTENTS)?;
    require_restorable(restore, &manifest)?;
    let may_be_rejected = restore.strip.is_none()
        && manifest.wrapper().is_some()
        && restore.destination.existing != Existing::Nothing;
    let hint = ". The restore needs --strip-components if the volume has data, but not that \
        directory";
    Ok(format!("{}{}", describe_layout(&manifest), if may_be_rejected { hint } else { "" }))
}

/// Describes the copy that the archive at `path` came from, if the archive records it.
pub fn archive_source(path: &Path) -> Option<String> {
    let source = File::open(path).and_then(read_file_info).ok()?.lineage?.source;
    let text =
        format!("{} on {}, backed up {}", source.volume, source.host, source.at.format_date_time());
    Some(clean(&truncate_message(&text)).into_owned())
}

fn describe_layout(manifest: &Manifest) -> String {
    let names = name_list(manifest.top_level.iter().map(String::as_str));
    if manifest.is_empty() {
        describe(manifest)
    } else {
        format!("{}, top level: {}", describe(manifest), clean(&names))
    }
}

impl Run<'_> {
    pub(super) async fn restore(self, restore: &Restore) -> Result<String> {
        let Destination { volume, site, existing, .. } = &restore.destination;
        let (file, manifest) = self.check_archive(restore).await.context("nothing was changed")?;
        self.remove_helpers(site, &[volume]).await?;
        let root = self.check_layout(restore, &manifest).await;
        if root.is_err() {
            self.clean_up_helpers(site).await;
        }
        let root = root.context("nothing was changed")?;
        let mut result = self.write_volume(restore, (file, root), &manifest).await;
        let mut is_put_back = false;
        if result.is_err() {
            let put_back = self.uncancelable().roll_back_restore(&restore.destination).await;
            is_put_back = put_back.is_ok();
            let context = match put_back {
                Ok(()) => "nothing was restored".to_owned(),
                Err(error) => format!("the restore is unfinished ({error:#})"),
            };
            result = result.context(context);
        }
        let result = match (result, self.start_all(&restore.holds).await) {
            (Ok(()), started) => started.with_context(|| match existing {
                Existing::Data { safety, .. } => format!(
                    "the volume is restored, and its previous data is in {safety}. To go back, \
                     back up that volume and restore the archive"
                ),
                Existing::Nothing | Existing::Leftover => "the volume is restored".to_owned(),
            }),
            (Err(error), started) => {
                if is_put_back && started.is_ok() {
                    self.context.mark_undone();
                }
                self.warn_on_error(started).await;
                Err(error)
            }
        };
        self.clean_up_helpers(site).await;
        for service in restore.given_up.iter().filter(|_| result.is_ok()) {
            self.context.warn(stays_down(service).text).await;
        }
        result.map(|()| format!("restored {volume} on {} ({})", site.name, describe(&manifest)))
    }

    /// Reads the whole archive, and checks that it is valid and fits on the node.
    async fn check_archive(self, restore: &Restore) -> Result<(File, Arc<Manifest>)> {
        self.status("checking the archive".to_owned()).await;
        let path = restore.input.clone();
        let opened =
            self.interruptible(spawn_blocking(move || open_input(path.as_deref()))).await?;
        let file = opened?.context("can't read the archive")?;
        let input = file.try_clone()?;
        let strip = restore.strip.unwrap_or(0);
        let check = move |pipes: Pipes| {
            let archive = pipes.meter.count(decompress(input)?);
            Manifest::import(archive, strip, io::sink(), Root::CONTENTS)
        };
        let manifest = self.stream((None, None), None, check).await?;
        require_restorable(restore, &manifest)?;
        self.status(format!("the archive has {}", describe_layout(&manifest))).await;
        Ok((file, Arc::new(manifest)))
    }

    /// Checks that the archive's layout matches the volume that it replaces, and returns that
    /// volume's root. Returns `None` if the archive has its own root entry or replaces no data.
    async fn check_layout(
        self,
        restore: &Restore,
        manifest: &Manifest,
    ) -> Result<Option<VolumeRoot>> {
        let Destination { volume, site, existing, .. } = &restore.destination;
        if manifest.has_root() || !matches!(existing, Existing::Data { .. }) {
            return Ok(None);
        }
        let old = self.open(volume, site).await?;
        let root = self.stream((Some(&old), None), None, |p| VolumeRoot::read(p.download)).await?;
        if let Some(name) = manifest.wrapper().filter(|_| restore.strip.is_none() && root.has_data)
        {
            ensure!(
                old.has_entry(name).await?,
                "everything in the archive is inside {}/, which {volume} does not have. Use \
                 --strip-components N to remove N leading directories, or 0 to keep them",
                clean(name)
            );
        }
        Ok(Some(root))
    }

    async fn write_volume(
        self,
        restore: &Restore,
        (file, root): (File, Option<VolumeRoot>),
        manifest: &Arc<Manifest>,
    ) -> Result<()> {
        let Destination { volume, site, existing, .. } = &restore.destination;
        let old = match existing {
            Existing::Data { .. } => Some(self.open_original(volume, site).await?),
            Existing::Nothing | Existing::Leftover => None,
        };
        if manifest.has_text_acls {
            let loss = "the archive has ACLs only as text, which the engine doesn't restore. Create \
                it with tar --xattrs --xattrs-include='*'";
            self.require_consent(loss.to_owned()).await?;
        }
        if manifest.has_attributes() {
            self.require_attribute_support(site).await?;
        }
        let input = file.try_clone()?;
        let archive = spawn_blocking(move || read_file_info(input)).await??;
        self.stop_all(&restore.holds, Vec::from_iter(&old).as_slice()).await?;
        self.prepare_destination(&restore.destination_for(archive), old).await?;
        let helper = self.open_for_writing(volume, site).await?;
        helper.require_unused(&[]).await?;
        self.status(format!("writing {volume} on {}", site.name)).await;
        let strip = restore.strip.unwrap_or(0);
        let upload = move |mut pipes: Pipes| {
            root.map_or(Ok(()), |root| root.write(&mut pipes.upload, HELPER_ROOT))?;
            let archive = pipes.meter.count(decompress(file)?);
            Manifest::import(archive, strip, pipes.upload, HELPER_ROOT).map(drop)
        };
        self.stream((None, Some(&helper)), Some(manifest.bytes), upload).await?;
        self.verify(&helper, manifest).await?;
        helper.require_unused(&[]).await?;
        let is_lifted = |record: &StaleCopy| {
            record.staleness == Staleness::Incomplete || !restore.stays_superseded
        };
        self.unmark_stale(volume, site, is_lifted).await
    }

    /// Returns the volume to its state before a failed restore.
    async fn roll_back_restore(self, destination: &Destination) -> Result<()> {
        let Destination { volume, site, labels, existing } = destination;
        let Existing::Data { safety, size, .. } = existing else {
            return self.discard(volume, site).await;
        };
        let put_back = async {
            if self.remove_incomplete(volume, site).await? {
                let saved = self.open_original(safety, site).await?;
                self.create(volume, site, labels).await?;
                self.copy_volume(&saved, &self.open_for_writing(volume, site).await?, *size)
                    .await?;
                let is_own = |r: &StaleCopy| r.is_unfinished_part_of(self.id);
                self.unmark_stale(volume, site, is_own).await?;
            }
            anyhow::Ok(())
        };
        put_back.await.with_context(|| format!("the previous data is in the volume {safety}"))
    }
}
