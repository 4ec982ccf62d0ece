//! Finds and reads the extended attributes and ACLs of a volume. The engine's own archives leave
//! them out, so this uses the GNU tar of the node's host: from a shell, or in a helper container
//! that mounts the host's programs.

use super::{
    command::{HostCommand, HostOutput, host_error},
    host_programs::{HelperOutput, HelperScript},
};
use crate::{client::Engine, error::Result};

/// Succeeds if the host's tar can read extended attributes.
const CHECK_TAR: &str = "tar --xattrs --version | grep -q 'GNU tar'";
/// Prints tar's exit code, and the number of attributes in `$DIR` that [`is_portable_attribute`]
/// accepts. tar reads no contents for an archive at `/dev/null`.
const SCAN: &str = r#"{ { tar --xattrs --xattrs-include='*' -cvvvf /dev/null -C "$DIR" . \
    2>/dev/null; echo "@tar $?" >&4; } | \
    grep -E '^  x: [0-9]+ (user\.|trusted\.|security\.|system\.posix_acl_)' | \
    grep -Evc '^  x: [0-9]+ security\.(selinux$|capability$|ima$|evm$|SMACK64)'; } 4>&1 | cat"#;
/// Writes the archive of the volume at `$DIR`, in the layout of the engine's archives.
const ARCHIVE: &str = r#"tar --xattrs --xattrs-include='*' --numeric-owner --format=posix \
    --pax-option=delete=atime,delete=ctime -cf - -C / "${DIR#/}""#;

/// Returns true for the extended attributes that belong to the data, and that the engine's archives
/// lack. The others are labels of one host or one file system, and file capabilities.
pub fn is_portable_attribute(name: &[u8]) -> bool {
    if let Some(name) = name.strip_prefix(b"security.") {
        return !matches!(name, b"selinux" | b"capability" | b"ima" | b"evm")
            && !name.starts_with(b"SMACK64");
    }
    [&b"user."[..], b"trusted.", b"system.posix_acl_"].iter().any(|start| name.starts_with(start))
}

/// The result of looking for extended attributes and ACLs in a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttributeScan {
    pub has_attributes: bool,
    /// False if some file or directory could not be read.
    pub is_complete: bool,
}

impl Engine {
    /// Returns true if a shell on this node has shown that its tar can read extended attributes.
    pub async fn has_gnu_tar(&self) -> bool {
        if !self.shell_sees_host_files().await {
            return false;
        }
        let output = self.connector().run_on_host(&format!("{CHECK_TAR} && echo @gnu; true")).await;
        output.is_ok_and(|output| output.contains("@gnu"))
    }

    /// Scans `directory` from a shell on this node.
    ///
    /// # Errors
    /// Fails if there is no such shell, or if the host has no GNU tar.
    pub async fn scan_from_shell(&self, directory: &str) -> Result<AttributeScan> {
        if !self.shell_sees_host_files().await {
            return Err(host_error("skep has no shell on the node"));
        }

        let script = format!("{CHECK_TAR} && {}", one_line(SCAN));
        let mut command =
            HostCommand::start(self.connector(), &script, &[("DIR", directory)]).await?;
        let mut output = Vec::new();
        while let HostOutput::Lines(lines) = command.next().await? {
            output.extend(lines);
        }
        parse_scan(&output)
    }

    /// Scans `volume` in a helper container.
    ///
    /// # Errors
    /// Fails if the helper can't start, or if the host has no GNU tar.
    pub async fn scan_in_helper(&self, volume: &str, owner: &str) -> Result<AttributeScan> {
        let script = format!("{CHECK_TAR} && {SCAN}");
        parse_scan(
            &self.run_helper(Some(volume), owner, tar_script(&script)).await?.read_to_end().await?,
        )
    }

    /// Checks that [`Self::read_with_attributes`] works on this node.
    ///
    /// # Errors
    /// Fails if a helper can't start, or if the host has no GNU tar.
    pub async fn check_tar_helper(&self, owner: &str) -> Result<()> {
        self.run_helper(None, owner, tar_script(CHECK_TAR)).await?.read_to_end().await.map(drop)
    }

    /// Starts to download `volume` with its extended attributes and ACLs.
    ///
    /// # Errors
    /// Fails if the helper can't start.
    pub async fn read_with_attributes(&self, volume: &str, owner: &str) -> Result<HelperOutput> {
        // tar exits with 1 if a file changes while it is read, which a live backup accepts.
        self.run_helper(Some(volume), owner, tar_script(&format!("{ARCHIVE}; [ $? -le 1 ]"))).await
    }
}

fn tar_script(text: &str) -> HelperScript<'_> {
    // The kernel shows `trusted.*` attributes only to a process with `SYS_ADMIN`.
    let capabilities = &["DAC_READ_SEARCH", "DAC_OVERRIDE", "SYS_ADMIN"];
    HelperScript { text, inputs: &[], capabilities, program: "GNU tar" }
}

/// Joins the continued lines of a script.
fn one_line(script: &str) -> String {
    script.replace("\\\n", "")
}

fn parse_scan(output: &[u8]) -> Result<AttributeScan> {
    let output = String::from_utf8_lossy(output);
    let exit_code = output.lines().find_map(|line| line.strip_prefix("@tar ")?.parse::<u32>().ok());
    let count = output.lines().next_back().and_then(|line| line.parse::<u64>().ok());
    let Some((exit_code, count)) = exit_code.zip(count) else {
        return Err(host_error("the node has no GNU tar"));
    };

    // tar exits with 1 if a file changes while it is read.
    Ok(AttributeScan { has_attributes: count > 0, is_complete: exit_code <= 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_of_a_host_or_a_file_system_are_not_portable() {
        for name in ["user.meta", "trusted.gfid", "security.NTACL", "system.posix_acl_default"] {
            assert!(is_portable_attribute(name.as_bytes()), "{name}");
        }
        for name in
            ["security.selinux", "security.capability", "system.nfs4_acl", "btrfs.compression"]
        {
            assert!(!is_portable_attribute(name.as_bytes()), "{name}");
        }
    }

    #[test]
    fn scan_is_incomplete_if_tar_has_failed_and_unknown_if_it_has_not_run() {
        let scan =
            |has_attributes, is_complete| Some(AttributeScan { has_attributes, is_complete });
        assert_eq!(parse_scan(b"Welcome\n@tar 0\n0\n").ok(), scan(false, true));
        assert_eq!(parse_scan(b"@tar 1\n12\n").ok(), scan(true, true));
        assert_eq!(parse_scan(b"@tar 2\n0\n").ok(), scan(false, false));
        assert_eq!(parse_scan(b"").ok(), None);
    }
}
