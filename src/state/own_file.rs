//! Safe access to state files. Every state file is opened through this module.
//!
//! Only regular files with a trusted owner are opened, opening never blocks, and reads have a size
//! limit. A pipe, device or symlink at the path is an error.

use std::{
    fs::{File, OpenOptions, Permissions},
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt},
    path::Path,
};

use rustix::fs::OFlags;
use skep_base::text::format_bytes;

use super::{ensure_private_dir, is_trusted_owner};

/// Opens a private file, restricting it to mode 0600 if others had access.
///
/// # Errors
/// Returns an error that includes the path if an I/O operation fails, if the file is not a regular
/// file, or if another user owns it.
pub(super) fn open_private(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    // `NONBLOCK` prevents a device or a pipe with no peer from blocking the open.
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let flags = i32::try_from(flags.bits()).map_err(io::Error::other)?;
    let opened = options.mode(0o600).custom_flags(flags).open(path);
    let file = opened.map_err(|error| match path.symlink_metadata() {
        Ok(metadata) if !metadata.is_file() => not_regular(path),
        _ => with_path(path, error),
    })?;
    let metadata = file.metadata().map_err(|error| with_path(path, error))?;
    if !metadata.is_file() {
        return Err(not_regular(path));
    }
    let euid = rustix::process::geteuid().as_raw();
    // Under sudo, root may use a user's directory, but only files owned by that user or by root.
    let dir_owner = || path.parent().and_then(|dir| dir.metadata().ok()).map(|dir| dir.uid());
    let is_foreign = euid == 0 && metadata.uid() != 0 && dir_owner() != Some(metadata.uid());
    if is_foreign || !is_trusted_owner(metadata.uid(), euid) {
        let message = format!("{} belongs to another user", path.display());
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
    }
    let is_exposed = metadata.mode() & 0o077 != 0 && (euid == 0 || metadata.uid() == euid);
    match is_exposed.then(|| file.set_permissions(Permissions::from_mode(0o600))) {
        // On a read-only file system the mode cannot be changed, but the file is still readable.
        Some(Err(error)) if error.kind() != io::ErrorKind::ReadOnlyFilesystem => {
            Err(with_path(path, error))
        }
        _ => Ok(file),
    }
}

fn with_path(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn not_regular(path: &Path) -> io::Error {
    let message = format!("{} is not a regular file", path.display());
    io::Error::new(io::ErrorKind::InvalidInput, message)
}

/// Opens a file for reading. Returns `None` if it does not exist.
fn open(path: &Path) -> io::Result<Option<File>> {
    match open_private(OpenOptions::new().read(true), path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// Reads a whole file as text. A missing file is treated as empty.
///
/// # Errors
/// Fails like [`open_private`], and also if the file is larger than `limit`.
pub(super) fn read_text(path: &Path, limit: u64) -> io::Result<String> {
    let contents = read_bytes(path, limit)?;
    Ok(String::from_utf8_lossy(&contents).into_owned())
}

/// Like [`read_text`], but returns the raw bytes.
pub(super) fn read_bytes(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let Some(file) = open(path)? else { return Ok(Vec::new()) };
    let mut contents = Vec::new();
    file.take(limit + 1).read_to_end(&mut contents).map_err(|error| with_path(path, error))?;
    if contents.len() as u64 > limit {
        return Err(too_large(path, limit));
    }
    Ok(contents)
}

/// Returns the lines of a file. A missing file is treated as empty.
///
/// # Errors
/// Fails like [`open_private`], and also if the file is larger than `limit`.
pub(super) fn read_lines(path: &Path, limit: u64) -> io::Result<impl Iterator<Item = String>> {
    let file = open(path)?;
    if let Some(file) = &file
        && file.metadata().map_err(|error| with_path(path, error))?.len() > limit
    {
        return Err(too_large(path, limit));
    }
    Ok(lines(file, limit))
}

/// Returns the lines in the last `limit` bytes of a file. The first line may be incomplete.
///
/// # Errors
/// Fails like `open_private`.
pub(super) fn read_last_lines(path: &Path, limit: u64) -> io::Result<impl Iterator<Item = String>> {
    let mut file = open(path)?;
    if let Some(file) = &mut file {
        let size = file.metadata().map_err(|error| with_path(path, error))?.len();
        let start = SeekFrom::Start(size.saturating_sub(limit));
        file.seek(start).map_err(|error| with_path(path, error))?;
    }
    Ok(lines(file, limit))
}

fn lines(file: Option<File>, limit: u64) -> impl Iterator<Item = String> {
    // Split on bytes so that a line with invalid UTF-8 does not end the iteration.
    let split = file.into_iter().flat_map(move |f| BufReader::new(f.take(limit)).split(b'\n'));
    split.map_while(Result::ok).map(|line| String::from_utf8_lossy(&line).into_owned())
}

fn too_large(path: &Path, limit: u64) -> io::Error {
    let message = format!("{} is larger than {}", path.display(), format_bytes(limit));
    io::Error::new(io::ErrorKind::FileTooLarge, message)
}

/// Atomically replaces the contents of a file.
///
/// # Errors
/// Fails like `open_private`.
pub(super) fn replace(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    let temp_path = path.with_extension("new");
    let mut file =
        open_private(OpenOptions::new().create(true).truncate(false).write(true), &temp_path)?;
    // Truncate only after the file's owner has been checked.
    let written = file.set_len(0).and_then(|()| file.write_all(content.as_ref()));
    written.map_err(|error| with_path(&temp_path, error))?;
    std::fs::rename(&temp_path, path).map_err(|error| with_path(path, error))
}

/// Appends complete lines in a single write, so that concurrent skep processes do not interleave.
/// If an earlier failure left the last line unterminated, a newline is added first.
///
/// # Errors
/// Fails like `open_private`.
pub fn append_lines(path: &Path, lines: &str) -> io::Result<()> {
    append_lines_within(path, lines, u64::MAX)
}

/// Like [`append_lines`], but silently drops the lines if the file would exceed `limit`.
pub(super) fn append_lines_within(path: &Path, lines: &str, limit: u64) -> io::Result<()> {
    if let Some(dir) = path.parent() {
        ensure_private_dir(dir).map_err(|error| with_path(dir, error))?;
    }
    let mut file = open_private(OpenOptions::new().create(true).read(true).append(true), path)?;
    let mut append = || {
        let size = file.metadata()?.len();
        let separator = if lacks_final_newline(&file, size)? { "\n" } else { "" };
        let text = format!("{separator}{lines}");
        if size.saturating_add(text.len() as u64) > limit {
            return Ok(());
        }
        file.write_all(text.as_bytes())
    };
    append().map_err(|error| with_path(path, error))
}

fn lacks_final_newline(file: &File, size: u64) -> io::Result<bool> {
    let Some(last) = size.checked_sub(1) else { return Ok(false) };
    let mut byte = [0];
    file.read_exact_at(&mut byte, last)?;
    Ok(byte != *b"\n")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Creates something other than a regular file at `path`.
    fn create_special_file(kind: &str, path: &Path) {
        match kind {
            "pipe" => {
                assert!(std::process::Command::new("mkfifo").arg(path).status().unwrap().success());
            }
            "link" => {
                let target = path.with_extension("aim");
                fs::write(&target, "{\"a\":1}\n").unwrap();
                std::os::unix::fs::symlink(target, path).unwrap();
            }
            "folder" => fs::create_dir(path).unwrap(),
            device => std::os::unix::fs::symlink(device, path).unwrap(),
        }
    }

    #[test]
    fn only_regular_files_are_read_and_written() {
        for kind in ["pipe", "link", "folder", "/dev/zero", "/dev/full"] {
            let dir = tempfile::tempdir().unwrap();
            let file = dir.path().join("audit.jsonl");
            create_special_file(kind, &file);
            let message = format!("{} is not a regular file", file.display());
            let errors = [
                append_lines(&file, "{\"b\":2}\n").err(),
                read_text(&file, 10).err(),
                read_lines(&file, 10).err(),
                read_last_lines(&file, 10).err(),
            ];
            for error in errors {
                assert_eq!(error.map(|e| e.to_string()), Some(message.clone()), "{kind}");
            }
            let other = dir.path().join("quieted.json");
            create_special_file(kind, &other.with_extension("new"));
            let error = replace(&other, "[]").unwrap_err().to_string();
            assert!(error.ends_with("quieted.new is not a regular file"), "{kind}: {error}");
            if kind == "link" {
                let target = file.with_extension("aim");
                assert_eq!(fs::read_to_string(target).unwrap(), "{\"a\":1}\n");
            }
        }
    }

    #[test]
    fn file_accessible_to_others_is_made_private() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.jsonl");
        fs::write(&path, "").unwrap();
        let mode = |path: &Path| path.metadata().unwrap().mode() & 0o777;
        let opened: [fn(&Path); 3] = [
            |path| append_lines(path, "{}\n").unwrap(),
            |path| drop(read_text(path, 10).unwrap()),
            |path| replace(path, "[]").unwrap(),
        ];
        for open in opened {
            for path in [&path, &path.with_extension("new")] {
                fs::write(path, "").unwrap();
                fs::set_permissions(path, Permissions::from_mode(0o666)).unwrap();
            }
            open(&path);
            assert_eq!(mode(&path), 0o600);
        }
    }

    #[test]
    fn root_rejects_a_file_planted_by_another_user() {
        if !rustix::process::geteuid().is_root() {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.jsonl");
        fs::write(&path, "").unwrap();
        let chown_to_nobody =
            |path: &Path| std::os::unix::fs::chown(path, Some(65_534), None).unwrap();
        chown_to_nobody(&path);
        let message = format!("{} belongs to another user", path.display());
        assert_eq!(append_lines(&path, "{}\n").unwrap_err().to_string(), message);
        assert_eq!(read_text(&path, 10).unwrap_err().to_string(), message);
        // Simulate sudo with the user's HOME.
        chown_to_nobody(dir.path());
        append_lines(&path, "{}\n").unwrap();
    }

    #[test]
    fn reads_and_appends_respect_the_size_limit() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("hour.jsonl");
        fs::write(&path, "first\n").unwrap();
        File::options().write(true).open(&path).unwrap().set_len(3 << 30).unwrap();
        let message = format!("{} is larger than 1 MiB", path.display());
        assert_eq!(read_text(&path, 1 << 20).unwrap_err().to_string(), message);
        assert_eq!(read_lines(&path, 1 << 20).err().unwrap().to_string(), message);
        let last: usize = read_last_lines(&path, 1 << 20).unwrap().map(|line| line.len()).sum();
        assert_eq!(last, 1 << 20);
        append_lines_within(&path, "more\n", 1 << 20).unwrap();
        assert_eq!(path.metadata().unwrap().len(), 3 << 30, "the append should be dropped");
    }

    #[test]
    fn replace_truncates_a_leftover_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("quieted.json");
        // Simulate a skep process that was killed during a write.
        fs::write(path.with_extension("new"), "[1, 2, 3, 4, 5]").unwrap();
        replace(&path, "[]").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "[]");
    }

    #[test]
    fn append_after_an_unterminated_line_starts_a_new_line() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("audit.jsonl");
        append_lines(&file, "{\"a\":1}\n").unwrap();
        // Simulate a write that was cut short by a full disk.
        fs::write(&file, "{\"a\":1}\n{\"b\"").unwrap();
        append_lines(&file, "{\"c\":3}\n").unwrap();
        append_lines(&file, "{\"d\":4}\n").unwrap();
        let text = fs::read_to_string(&file).unwrap();
        assert_eq!(text, "{\"a\":1}\n{\"b\"\n{\"c\":3}\n{\"d\":4}\n");
    }
}
