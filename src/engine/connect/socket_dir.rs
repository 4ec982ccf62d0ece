//! Creates private directories for skep's sockets and locates skep's executable.

use std::{
    fs::Metadata,
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use skep_base::sort::SharedSort;

/// Returns a path to the running executable.
/// On Linux, it stays valid if an upgrade replaces the file.
pub(super) fn current_executable() -> io::Result<PathBuf> {
    let running = Path::new("/proc/self/exe");
    if running.exists() { Ok(running.to_owned()) } else { std::env::current_exe() }
}

/// The longest socket path below a base directory. ssh creates its control socket with a random
/// suffix and then renames it.
const LONGEST_SOCKET_SUFFIX: &str = "/skep-12345678/ctl.1234567890123456";
/// The name prefix of every private directory.
const DIR_PREFIX: &str = "skep-";
/// Maximum length of a Unix socket path. Some systems allow 108 bytes.
const MAX_SOCKET_PATH_LEN: usize = 103;

/// Creates a directory that only the current user can access, with a path short enough for sockets.
///
/// # Errors
/// Fails if no suitable base directory is writable.
pub fn create_private_dir() -> io::Result<PathBuf> {
    create_private_dir_in(bases())
}

/// Returns the directories that any skep process has created for this
/// user with [`create_private_dir`].
pub fn private_dirs() -> Vec<PathBuf> {
    let mut bases: Vec<PathBuf> = bases().collect();
    bases.shared_sort();
    bases.dedup();
    let entries = bases.iter().filter_map(|base| std::fs::read_dir(base).ok()).flatten().flatten();
    let owned = entries.filter(|entry| {
        let has_prefix = entry.file_name().as_encoded_bytes().starts_with(DIR_PREFIX.as_bytes());
        let is_owned_dir = |metadata: Metadata| {
            metadata.is_dir() && metadata.uid() == rustix::process::geteuid().as_raw()
        };
        has_prefix && entry.metadata().is_ok_and(is_owned_dir)
    });
    owned.map(|entry| entry.path()).collect()
}

/// Returns the candidate base directories in order of preference.
fn bases() -> impl Iterator<Item = PathBuf> {
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    runtime.into_iter().chain([std::env::temp_dir(), "/tmp".into()])
}

/// Returns true if socket paths below `base` are short enough and contain no characters that ssh
/// would expand or split on.
fn is_usable_base(base: &Path) -> bool {
    let path = base.as_os_str().as_encoded_bytes();
    path.len() + LONGEST_SOCKET_SUFFIX.len() <= MAX_SOCKET_PATH_LEN
        && !path.iter().any(|byte| b"%$:".contains(byte))
}

/// Creates a private directory in the first usable base directory.
fn create_private_dir_in(bases: impl Iterator<Item = PathBuf>) -> io::Result<PathBuf> {
    use std::os::unix::fs::DirBuilderExt;
    let mut last_error =
        io::Error::other("no temporary directory has a path short enough for a socket");
    for base in bases.filter(|base| is_usable_base(base)) {
        for _ in 0..10 {
            let name = std::iter::repeat_with(fastrand::alphanumeric).take(8).collect::<String>();
            let dir = base.join(format!("{DIR_PREFIX}{name}"));
            match std::fs::DirBuilder::new().mode(0o700).create(&dir) {
                Ok(()) => return Ok(dir),
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
                Err(e) => {
                    last_error = e;
                    break;
                }
            }
        }
    }
    Err(last_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_dir_skips_unusable_base_directories() {
        let home = tempfile::tempdir().unwrap();
        let long = home.path().join("x".repeat(90));
        std::fs::create_dir(&long).unwrap();
        let expanded = home.path().join("%z");
        std::fs::create_dir(&expanded).unwrap();
        let bases = [home.path().join("missing"), long, expanded, home.path().to_owned()];
        let dir = create_private_dir_in(bases.into_iter()).unwrap();
        assert_eq!(dir.parent(), Some(home.path()));
        std::os::unix::net::UnixListener::bind(dir.join("ctl.1234567890123456")).unwrap();
    }
}
