//! Chooses the file for a backup, so that it never replaces an archive whose data it may lack.

use std::{
    ffi::OsString,
    io,
    path::{Path, PathBuf},
};

use super::Backup;
use crate::{cluster::Lineage, text::truncate_message};

/// The maximum number of names that are tried next to a protected archive.
const MAX_ALTERNATIVES: usize = 100;
/// The maximum length of a node's name in a file name.
const MAX_NODE_LEN: usize = 64;

/// What the start of an existing file shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveInfo {
    /// `None` for a file from an earlier release or from another program.
    pub lineage: Option<Lineage>,
    /// True if the archive has anything but directories.
    pub has_files: bool,
}

/// The reason why an archive is not replaced.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Protection {
    #[error("came from another copy of the volume, on {0}")]
    OtherCopy(String),
    #[error("may have data that stayed on another node")]
    UnknownSource,
    #[error("has files, and the volume has none")]
    HasFiles,
}

/// The file that takes a backup in place of a protected archive.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "The backup goes to {}. {} is not replaced, because it {reason}",
    .path.display(), .protected.display()
)]
pub struct SecondFile {
    pub protected: PathBuf,
    pub reason: Protection,
    pub path: PathBuf,
}

impl Backup {
    /// Reports that the backup was written to `second`, and what the user can do next.
    pub fn describe_diversion(&self, second: &SecondFile) -> String {
        let (path, protected) = (second.path.display(), second.protected.display());
        let command = match &self.service {
            Some(service) => format!("skep why {service}"),
            None => "skep volume ls".to_owned(),
        };
        format!(
            "the backup was written to {path}. {protected} is not replaced, because it {}. Run \
             '{command}' to see how to recover the earlier data. Only if you no longer need that \
             data, rename the new file to {protected}",
            second.reason
        )
    }

    /// Returns the file to write if the requested one must stay. `has_files` describes the new
    /// archive, and `read` describes an existing file.
    ///
    /// # Errors
    /// Fails if `read` fails, or if all alternative names are taken.
    pub fn second_file(
        &self,
        has_files: bool,
        read: impl Fn(&Path) -> io::Result<Option<ArchiveInfo>>,
    ) -> io::Result<Option<SecondFile>> {
        let Some(protected) = self.output.clone() else { return Ok(None) };
        let reason = read(&protected)?.and_then(|old| self.protection(&old, has_files));
        let Some(reason) = reason else { return Ok(None) };
        for number in 1..=MAX_ALTERNATIVES {
            let path = alternative(&protected, &self.site.name, number);
            // The user has not named this file, so only a backup of the same copy is replaced.
            let is_replaceable = read(&path)?.is_none_or(|old| {
                self.is_of_same_volume(&old) && self.protection(&old, has_files).is_none()
            });
            if is_replaceable {
                return Ok(Some(SecondFile { protected, reason, path }));
            }
        }
        Err(io::Error::other(format!("{} {reason}. Choose another file name", protected.display())))
    }

    /// Returns true if `archive` is known to be from some copy of this backup's volume.
    pub fn is_of_same_volume(&self, archive: &ArchiveInfo) -> bool {
        archive.lineage.as_ref().is_some_and(|lineage| lineage.source.volume == self.volume)
    }

    fn protection(&self, old: &ArchiveInfo, has_files: bool) -> Option<Protection> {
        match old.lineage.as_ref().map(|lineage| &lineage.source) {
            Some(source) if source.volume != self.volume => None,
            Some(source) if !self.lineage.continues(source) => {
                Some(Protection::OtherCopy(truncate_message(&source.host).into_owned()))
            }
            None if self.may_lack_data => Some(Protection::UnknownSource),
            _ => (old.has_files && !has_files).then_some(Protection::HasFiles),
        }
    }
}

/// Turns `NAME.tgz` into `NAME.NODE.tgz`, or into `NAME.NODE.NUMBER.tgz` from the second attempt.
fn alternative(path: &Path, node: &str, number: usize) -> PathBuf {
    // A node chooses its own hostname, which must not lead to another directory.
    let sanitize = |c: char| if c.is_ascii_alphanumeric() || "-.".contains(c) { c } else { '_' };
    let node: String = node.chars().take(MAX_NODE_LEN).map(sanitize).collect();
    let stem = Path::new(path.file_stem().unwrap_or_default());
    let tar = stem.extension().filter(|extension| *extension == "tar");
    let mut name = OsString::from(tar.and(stem.file_stem()).unwrap_or(stem.as_os_str()));
    name.push(if number == 1 { format!(".{node}") } else { format!(".{node}.{number}") });
    for extension in tar.into_iter().chain(path.extension()) {
        name.push(".");
        name.push(extension);
    }
    path.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_file_keeps_the_directory_and_the_extension() {
        for (path, node, number, expected) in [
            ("a/db.tgz", "n2", 1, "a/db.n2.tgz"),
            ("db.v1.tar.gz", "n2", 2, "db.v1.n2.2.tar.gz"),
            ("db", "../x", 1, "db..._x"),
        ] {
            assert_eq!(alternative(Path::new(path), node, number), Path::new(expected));
        }
    }
}
