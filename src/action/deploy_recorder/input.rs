//! Reads the Compose files and env files of a deploy, including pipes and standard input.

use std::{
    collections::BTreeMap,
    fmt,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt};

use super::{CliError, DeployOptions};

/// Maximum size of a file that skep reads itself.
const MAX_FILE_SIZE: u64 = 16 << 20;
const NOT_UTF8: &str = "is not valid UTF-8. Save the file as UTF-8.";
/// The file name that stands for standard input.
pub(super) const STDIN: &str = "-";

/// Contents of the inputs that can be read only once, by path.
///
/// A deploy may run the Docker CLI several times, for example after a conflict.
#[derive(Clone, Default)]
pub struct BufferedInputs(BTreeMap<PathBuf, Bytes>);

impl fmt::Debug for BufferedInputs {
    /// Omits the contents, which may include secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl BufferedInputs {
    /// Returns true if every input is a regular file.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn get(&self, file: &Path) -> Option<&Bytes> {
        self.0.get(file)
    }

    pub(super) fn insert(&mut self, file: PathBuf, contents: Bytes) {
        self.0.insert(file, contents);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&PathBuf, &Bytes)> {
        self.0.iter()
    }
}

impl DeployOptions {
    /// Returns a deploy of a Compose file that exists only in memory.
    pub fn from_text(stack: &str, text: String) -> Self {
        let buffered = BufferedInputs([(STDIN.into(), text.into())].into());
        Self { stack: stack.to_owned(), files: vec![STDIN.into()], buffered, ..Self::default() }
    }

    /// Reads standard input and all pipes among the files into memory.
    ///
    /// # Errors
    /// Fails if an input is unreadable or too large.
    pub async fn buffer_pipes(&mut self) -> Result<(), CliError> {
        self.reject_devices().await?;
        for file in self.files.iter().chain(&self.env_files) {
            if self.buffered.get(file).is_some() {
                continue;
            }
            let path = self.resolve(file);
            let contents = if file.as_os_str() == STDIN {
                read_limited(tokio::io::stdin(), file).await?
            } else if is_descriptor(file) || is_fifo(&path).await {
                read_file(&path, file).await?
            } else {
                continue;
            };
            self.buffered.0.insert(file.clone(), contents);
        }
        Ok(())
    }

    /// Rejects devices such as `/dev/zero`, which the Docker CLI would read forever.
    pub(super) async fn reject_devices(&self) -> Result<(), CliError> {
        for file in self.files.iter().filter(|file| file.as_os_str() != STDIN) {
            let kind = tokio::fs::metadata(self.resolve(file)).await.map(|meta| meta.file_type());
            if kind.is_ok_and(|kind| kind.is_char_device() || kind.is_block_device()) {
                return Err(unreadable(file, "is a device, not a file"));
            }
        }
        Ok(())
    }

    /// Returns the path of `file`, taking the working directory of the deploy into account.
    pub fn resolve(&self, file: &Path) -> PathBuf {
        self.dir.as_ref().map_or_else(|| file.to_owned(), |dir| dir.join(file))
    }

    /// Returns the directory that relative paths inside the Compose files refer to.
    ///
    /// This is the directory of the first file, or the working directory if that file is
    /// a file descriptor.
    pub(super) fn project_dir(&self) -> PathBuf {
        let first = self.files.first().filter(|file| !is_descriptor(file));
        first.and_then(|file| file.parent()).map(Path::to_owned).unwrap_or_default()
    }

    /// Returns the files from which Compose loads variables by default.
    pub(super) fn dot_env_files(&self) -> Vec<PathBuf> {
        match std::env::var("COMPOSE_ENV_FILES") {
            _ if !self.compose_spec || !self.env_files.is_empty() => Vec::new(),
            Ok(list) if !list.is_empty() => list.split(',').map(PathBuf::from).collect(),
            _ => vec![self.project_dir().join(".env")],
        }
    }

    /// Returns the content of a regular file. Reading anything else could consume it or block.
    pub(super) async fn read_regular(&self, file: &Path) -> Result<Option<Bytes>, CliError> {
        if !tokio::fs::metadata(self.resolve(file)).await.is_ok_and(|meta| meta.is_file()) {
            return Ok(None);
        }
        self.read_if_possible(file).await
    }

    /// Returns the text of an input.
    pub(super) async fn read_text(&self, file: &Path) -> Result<String, CliError> {
        decode(&self.read(file).await?).ok_or_else(|| unreadable(file, NOT_UTF8))
    }

    /// Returns an error if `file` is readable but has an unsupported encoding.
    pub(super) async fn check_encoding(&self, file: &Path) -> Option<CliError> {
        let bytes = self.read(file).await.ok()?;
        decode(&bytes).is_none().then(|| unreadable(file, NOT_UTF8))
    }

    /// Returns the content of an input that Docker reads too. Fails only if it is too large,
    /// because Docker reports the other errors.
    pub(super) async fn read_if_possible(&self, file: &Path) -> Result<Option<Bytes>, CliError> {
        match self.read(file).await {
            Err(error) if error == too_large(file) => Err(error),
            result => Ok(result.ok()),
        }
    }

    async fn read(&self, file: &Path) -> Result<Bytes, CliError> {
        let path = self.resolve(file);
        match self.buffered.get(file) {
            Some(bytes) => Ok(bytes.clone()),
            // Opening a pipe again would block until another writer appears.
            None if is_fifo(&path).await => Err(unreadable(file, "is a pipe, not a file")),
            None => read_file(&path, file).await,
        }
    }
}

/// Returns the name of an input for messages.
pub(super) fn display_name(file: &Path) -> String {
    if file.as_os_str() == STDIN { "standard input".into() } else { file.display().to_string() }
}

/// Returns true if `file` names one of skep's file descriptors, which a child process can't open.
fn is_descriptor(file: &Path) -> bool {
    [STDIN, "/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|prefix| file.starts_with(prefix))
}

async fn is_fifo(path: &Path) -> bool {
    tokio::fs::metadata(path).await.is_ok_and(|meta| meta.file_type().is_fifo())
}

async fn read_file(path: &Path, name: &Path) -> Result<Bytes, CliError> {
    let file = tokio::fs::File::open(path).await.map_err(|error| unreadable(name, error))?;
    read_limited(file, name).await
}

async fn read_limited(reader: impl AsyncRead + Unpin, name: &Path) -> Result<Bytes, CliError> {
    let mut bytes = Vec::new();
    let read = reader.take(MAX_FILE_SIZE + 1).read_to_end(&mut bytes).await;
    if read.map_err(|error| unreadable(name, error))? as u64 > MAX_FILE_SIZE {
        return Err(too_large(name));
    }
    Ok(bytes.into())
}

fn too_large(file: &Path) -> CliError {
    unreadable(file, format!("is larger than {} MiB", MAX_FILE_SIZE >> 20))
}

pub(super) fn unreadable(file: &Path, reason: impl fmt::Display) -> CliError {
    CliError::Input { file: display_name(file), reason: reason.to_string() }
}

/// Decodes the encodings that Docker's YAML parser accepts: UTF-8, and UTF-16 with a
/// byte order mark.
///
/// Windows PowerShell writes UTF-16 for `> file`. The result uses Unix line endings and has no
/// byte order mark.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Option<Vec<u16>> =
            bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit)).collect();
        String::from_utf16(&units?).ok()
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok()?,
    };
    (!text.contains('\0')).then(|| text.replace("\r\n", "\n").replace('\r', "\n"))
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn windows_encodings_decode_to_the_same_text() {
        let windows = "\u{feff}A=é\r\nB=2\r\n";
        let little: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [windows.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Some("A=é\nB=2\n"));
        }
    }

    #[test]
    fn ambiguous_encodings_are_rejected() {
        assert_eq!(decode(b"A=\xe9"), None);
        assert_eq!(decode(b"A\0=\0"), None);
    }
}
