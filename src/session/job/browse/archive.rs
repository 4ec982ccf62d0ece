//! Reads a listing or the start of a file from the engine's archive, for a node whose own programs
//! can't be used.

use std::io::{self, Read};

use skep_cluster::{
    Timestamp,
    volumes::{
        DirectoryListing, FileKind, FileStart, ListingLimit, MAX_LISTED_FILES, MAX_PREVIEW_BYTES,
        VolumeFile,
    },
};
use tar::{Archive, Entry, EntryType};

use crate::job::copy::unpack::RejectEof;

/// Lists the top directory of `archive`, from the entries that start within `max_bytes`.
pub(super) fn list(archive: impl Read, max_bytes: u64) -> io::Result<DirectoryListing> {
    let mut files = Vec::new();
    let mut archive = Archive::new(RejectEof(archive));
    for entry in archive.entries()? {
        let entry = entry?;
        if entry.path()?.components().count() == 2 {
            files.push(describe(&entry)?);
        }

        if files.len() > MAX_LISTED_FILES {
            break;
        }
        if entry.raw_file_position().saturating_add(entry.size()) > max_bytes {
            return Ok(DirectoryListing::new(files, Some(ListingLimit::ArchiveBytes)));
        }
    }
    Ok(DirectoryListing::new(files, None))
}

fn describe(entry: &Entry<'_, impl Read>) -> io::Result<VolumeFile> {
    let header = entry.header();
    let entry_type = header.entry_type();
    let kind = match entry_type {
        EntryType::Directory => FileKind::Directory,
        EntryType::Regular | EntryType::Link => FileKind::File,
        EntryType::Symlink => FileKind::Link,
        _ => FileKind::Special,
    };
    let link_target = if kind == FileKind::Link { entry.link_name_bytes() } else { None };

    Ok(VolumeFile {
        name: entry.path()?.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        kind,
        // An archive has no size for the second name of a hard link.
        size: (entry_type == EntryType::Regular).then(|| entry.size()),
        modified: Timestamp::from_secs(header.mtime()?.try_into().unwrap_or(i64::MAX)),
        uid: header.uid()?,
        gid: header.gid()?,
        mode: header.mode()? & 0o7777,
        link_target: link_target.map(|target| String::from_utf8_lossy(&target).into_owned()),
    })
}

/// Reads the start of the only file in `archive`.
pub(super) fn read_start(archive: impl Read) -> io::Result<FileStart> {
    let mut archive = Archive::new(RejectEof(archive));
    let entry = archive.entries()?.next().transpose()?;
    let entry = entry.filter(|entry| entry.header().entry_type().is_file());
    let entry = entry.ok_or_else(|| io::Error::other("it is not a regular file"))?;

    let size = entry.size();
    let mut bytes = Vec::new();
    entry.take(MAX_PREVIEW_BYTES as u64).read_to_end(&mut bytes)?;
    Ok(FileStart { bytes, size })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive() -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for path in ["top/a", "top/below/b", "top/c"] {
            let mut header = tar::Header::new_gnu();
            header.set_size(4_096);
            header.set_mode(0o644);
            header.set_uid(0);
            header.set_gid(0);
            builder.append_data(&mut header, path, &[0; 4_096][..]).unwrap();
        }
        builder.into_inner().unwrap()
    }

    #[test]
    fn listing_has_only_the_top_directory_and_reports_its_limit() {
        let names = |max_bytes| {
            let listing = list(&archive()[..], max_bytes).unwrap();
            (String::from_iter(listing.files.into_iter().map(|file| file.name)), listing.limit)
        };
        assert_eq!(names(1 << 20), ("ac".into(), None));
        assert_eq!(names(5_000), ("a".into(), Some(ListingLimit::ArchiveBytes)));
    }

    #[test]
    fn archive_that_ends_between_two_entries_is_not_a_listing() {
        assert!(list(&archive()[..512 + 4_096], 1 << 20).is_err());
    }
}
