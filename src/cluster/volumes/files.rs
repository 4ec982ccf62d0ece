//! The files inside a volume. Their names and contents are untrusted.

use skep_base::text::format_bytes;

use crate::Timestamp;

/// The maximum number of entries in the listing of one directory.
pub const MAX_LISTED_FILES: usize = 100_000;
/// The maximum number of bytes that a listing reads from the archive of a directory.
pub const MAX_LISTED_ARCHIVE_BYTES: u64 = 1 << 30;
/// The maximum number of bytes of a file that are read for its preview.
pub const MAX_PREVIEW_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Directory,
    File,
    Link,
    /// A device, a socket or a pipe.
    Special,
}

impl FileKind {
    /// Returns the value for JSON output. These values must never change.
    pub fn id(self) -> &'static str {
        match self {
            Self::Directory => "directory",
            Self::File => "file",
            Self::Link => "link",
            Self::Special => "special",
        }
    }
}

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeFile {
    /// The name. Bytes that are not UTF-8 are replaced.
    pub name: String,
    pub kind: FileKind,
    /// The size in bytes. Only a regular file has one.
    pub size: Option<u64>,
    pub modified: Timestamp,
    pub uid: u64,
    pub gid: u64,
    /// The permission bits.
    pub mode: u32,
    pub link_target: Option<String>,
}

impl VolumeFile {
    /// Returns the name with a slash after a directory, or with the target of a link.
    pub fn label(&self) -> String {
        match &self.link_target {
            Some(target) => format!("{} -> {target}", self.name),
            None if self.kind == FileKind::Directory => format!("{}/", self.name),
            None => self.name.clone(),
        }
    }

    pub fn size_text(&self) -> String {
        self.size.map_or_else(|| "-".to_owned(), format_bytes)
    }

    /// Returns the numeric user and group. Their names are known only inside a service's image.
    pub fn owner(&self) -> String {
        format!("{}:{}", self.uid, self.gid)
    }
}

/// The limit at which a listing has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListingLimit {
    Entries,
    ArchiveBytes,
}

impl ListingLimit {
    pub fn describe(self) -> String {
        match self {
            Self::Entries => format!("Incomplete: only {MAX_LISTED_FILES} entries are listed."),
            Self::ArchiveBytes => format!(
                "Incomplete: the node has no GNU find, and skep reads only {} of files.",
                format_bytes(MAX_LISTED_ARCHIVE_BYTES)
            ),
        }
    }
}

/// The entries of one directory, with the directories first and then by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectoryListing {
    pub files: Vec<VolumeFile>,
    /// Set if the directory has or may have more entries.
    pub limit: Option<ListingLimit>,
}

impl DirectoryListing {
    /// Sorts `files`, and drops those beyond [`MAX_LISTED_FILES`].
    pub fn new(mut files: Vec<VolumeFile>, mut limit: Option<ListingLimit>) -> Self {
        if files.len() > MAX_LISTED_FILES {
            files.truncate(MAX_LISTED_FILES);
            limit = Some(ListingLimit::Entries);
        }

        let comes_last = |file: &VolumeFile| file.kind != FileKind::Directory;
        files.sort_unstable_by(|a, b| (comes_last(a), &a.name).cmp(&(comes_last(b), &b.name)));
        Self { files, limit }
    }
}

/// The first [`MAX_PREVIEW_BYTES`] of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileStart {
    pub bytes: Vec<u8>,
    /// The size of the whole file.
    pub size: u64,
}

impl FileStart {
    pub fn is_whole(&self) -> bool {
        self.size <= self.bytes.len() as u64
    }

    /// Returns the content, or `None` if the file is binary.
    pub fn text(&self) -> Option<&str> {
        let text = match std::str::from_utf8(&self.bytes) {
            Ok(text) => text,
            // The limit has split a character.
            Err(error) if error.error_len().is_none() && !self.is_whole() => {
                self.bytes.utf8_chunks().next()?.valid()
            }
            Err(_) => return None,
        };
        (!text.contains('\0')).then_some(text)
    }
}

/// What has been read from a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeContent {
    Directory(DirectoryListing),
    File(FileStart),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn character_that_the_limit_splits_does_not_make_a_file_binary() {
        let start = |bytes: &[u8], size| FileStart { bytes: bytes.to_vec(), size };
        assert_eq!(start(b"caf\xc3", 5).text(), Some("caf"));
        assert_eq!(start(b"caf\xc3", 4).text(), None);
        assert_eq!(start(b"a\0b", 3).text(), None);
    }
}
