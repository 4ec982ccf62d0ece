//! Chooses the file for a backup, so that it never replaces an archive whose data it may lack.

use std::{
    ffi::OsString,
    io,
    path::{Path, PathBuf},
};

use skep_base::text::{name_list, shell_quote, truncate_message};
use skep_cluster::{
    Timestamp,
    volumes::{Lineage, Source},
};

use super::{Backup, Site};

/// The volume label that identifies the restored archive, if that archive records no source.
pub(super) const RESTORED_FILE_LABEL: &str = "skep.origin.file";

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
    /// The size of the file in bytes.
    pub len: u64,
    /// The time at which the file was written or copied.
    pub modified: Option<Timestamp>,
}

impl ArchiveInfo {
    /// Identifies the file for as long as it is neither changed nor copied.
    pub(super) fn stamp(&self) -> Option<String> {
        Some(format!("{}@{}", self.len, self.modified?.nanos()))
    }
}

/// The reason why an archive is not replaced.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Protection {
    #[error("came from another copy of the volume, on {0}")]
    OtherCopy(String),
    #[error("was written before the volume was recreated or its directory was changed")]
    Recreated,
    #[error("may have data that stayed on another node")]
    UnknownSource,
    #[error("has files, and the volume has none")]
    HasFiles,
}

/// Where the data of a protected archive may still be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// In a copy on another node.
    OtherCopy,
    /// On these nodes, which were not read.
    Unread(Vec<String>),
    /// Only in the archive, unless the volume still has the data.
    Archive,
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
    pub recovery: Recovery,
    pub path: PathBuf,
}

impl Backup {
    /// Reports that the backup was written to `second`, and what the user can do next.
    pub fn describe_diversion(&self, second: &SecondFile) -> String {
        let [new, old] = [&second.path, &second.protected].map(|path| path.to_string_lossy());
        let node = shell_quote(&self.site.name);
        let file = shell_quote(&old);
        let restore = format!(
            "If the volume has lost data, replace it with 'skep volume restore {} --node {node} \
             --replace {file}'",
            self.volume
        );
        let advice = match (&second.recovery, &self.service) {
            (Recovery::OtherCopy, Some(service)) => {
                format!("Run 'skep why {service}' to see how to return to the earlier data")
            }
            (Recovery::OtherCopy, None) => "Run 'skep volume ls' to see the other copies".into(),
            (Recovery::Unread(nodes), _) => {
                let nodes = name_list(nodes.iter().map(String::as_str));
                format!("A copy may remain on {nodes}. {restore}")
            }
            (Recovery::Archive, _) => format!("No other node has a copy of that data. {restore}"),
        };
        format!(
            "the backup was written to {new}. {old} is not replaced, because it {}. {advice}. If \
             the volume has all the data that you need, accept it by renaming {new} to {old}",
            second.reason
        )
    }

    /// Describes why the service's data may be on another node than the one that was read.
    /// `is_accepted` is true if an earlier archive shows that the user has chosen this copy.
    pub fn doubt_about_copy(&self, has_files: bool, is_accepted: bool) -> Option<String> {
        let volume = &self.volume;
        let node = &self.site.name;
        let advice = "Run 'skep volume ls' to see the copies";
        match &self.left_behind_on {
            Some(nodes) if !has_files || !is_accepted => Some(format!(
                "{volume} on {node} may lack the data that the service has left on {nodes}. {advice}"
            )),
            None if !has_files && !self.idle_copies.is_empty() => Some(format!(
                "{volume} on {node} has no files, and another node has an idle copy. {advice}"
            )),
            Some(_) | None => None,
        }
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
        let Some(archive) = read(&protected)? else { return Ok(None) };
        let Some(reason) = self.protection(&archive, has_files) else { return Ok(None) };
        for number in 1..=MAX_ALTERNATIVES {
            let path = alternative(&protected, &self.site.name, number);
            // The user has not named this file, so only a backup of the same copy is replaced.
            let is_replaceable = read(&path)?.is_none_or(|old| {
                self.is_of_same_volume(&old) && self.protection(&old, has_files).is_none()
            });
            if is_replaceable {
                let recovery = self.recovery(&archive, &reason);
                return Ok(Some(SecondFile { protected, reason, recovery, path }));
            }
        }
        Err(io::Error::other(format!("{} {reason}. Choose another file name", protected.display())))
    }

    /// Returns true if `archive` is known to be from some copy of this backup's volume.
    pub fn is_of_same_volume(&self, archive: &ArchiveInfo) -> bool {
        archive.lineage.as_ref().is_some_and(|lineage| lineage.source.volume == self.volume)
    }

    fn protection(&self, old: &ArchiveInfo, has_files: bool) -> Option<Protection> {
        let doubt = match old.lineage.as_ref().map(|lineage| &lineage.source) {
            Some(source) if source.volume != self.volume => return None,
            Some(source) => self.compare_with_source(source),
            None => self.compare_without_source(old),
        };
        doubt.or((old.has_files && !has_files).then_some(Protection::HasFiles))
    }

    fn compare_with_source(&self, source: &Source) -> Option<Protection> {
        let here = &self.lineage.source;
        if self.lineage.continues(source) {
            None
        } else if source.node == here.node {
            // The engine reports the change time of the volume's directory as its creation time.
            Some(Protection::Recreated)
        } else {
            Some(Protection::OtherCopy(truncate_message(&source.host).into_owned()))
        }
    }

    /// Copying a file resets its time. The time can therefore show that a copy is too new to be the
    /// file's source, but never that a copy is the source.
    fn compare_without_source(&self, old: &ArchiveInfo) -> Option<Protection> {
        let is_too_new = |copy: &Lineage| {
            old.modified.zip(copy.first_created()).is_some_and(|(file, copy)| copy > file)
        };
        if self.restored_file.is_some() && self.restored_file == old.stamp() {
            None
        } else if self.may_lack_data || !self.idle_copies.iter().all(is_too_new) {
            Some(Protection::UnknownSource)
        } else {
            is_too_new(&self.lineage).then_some(Protection::Recreated)
        }
    }

    fn recovery(&self, old: &ArchiveInfo, reason: &Protection) -> Recovery {
        let source = old.lineage.as_ref().map(|lineage| &lineage.source);
        let has_data = |copy: &Lineage| match source {
            Some(source) => copy.continues(source),
            None => *reason == Protection::UnknownSource,
        };
        let may_have_data = |site: &&Site| source.is_none_or(|source| source.node == site.id);
        let unread = self.unread.iter().filter(may_have_data);
        let unread: Vec<String> = unread.map(|site| site.name.clone()).collect();
        if self.other_copies.iter().any(has_data) {
            Recovery::OtherCopy
        } else if unread.is_empty() {
            Recovery::Archive
        } else {
            Recovery::Unread(unread)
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
