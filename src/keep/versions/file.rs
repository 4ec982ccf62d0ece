//! The file format of a service's spec history: gzip-compressed JSON lines, with the fingerprint of
//! the newest spec in the gzip header.

use std::{
    fs,
    io::{self, Read, Write},
    path::{Path, PathBuf},
    time::SystemTime,
};

use flate2::{Compression, GzBuilder, bufread::GzDecoder};
use ring::digest::{Context, SHA256};
use serde_json::Value;

use super::ENDING;
use crate::{
    cluster::{SpecVersion, meaning_of},
    keep::format,
};

/// Maximum decompressed size of a file in bytes.
const INFLATED: usize = 16 << 20;

/// Returns a fingerprint of the normalized spec, because engine versions serialize specs
/// differently.
pub(super) fn hash(spec: &Value) -> String {
    fn feed(to: &mut Context, value: &Value) {
        match value {
            Value::Object(map) => {
                let mut fields: Vec<_> = map.iter().collect();
                fields.sort_by_key(|(key, _)| *key);
                to.update(b"{");
                for (key, value) in fields {
                    to.update(Value::from(key.as_str()).to_string().as_bytes());
                    feed(to, value);
                }
                to.update(b"}");
            }
            Value::Array(items) => {
                to.update(b"[");
                items.iter().for_each(|item| feed(to, item));
                to.update(b"]");
            }
            plain => {
                to.update(plain.to_string().as_bytes());
                to.update(b",");
            }
        }
    }
    let mut context = Context::new(&SHA256);
    feed(&mut context, &meaning_of(spec));
    context.finish().as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Serializes and compresses a spec history.
pub(super) fn deflated(all: &[SpecVersion]) -> io::Result<Vec<u8>> {
    let newest = all.last().map(|one| one.hash.clone()).unwrap_or_default();
    let mut file = GzBuilder::new().comment(newest).write(Vec::new(), Compression::default());
    for one in all {
        writeln!(file, "{}", format::write(one)?)?;
    }
    file.finish()
}

/// Decompresses and parses a spec history, skipping unreadable entries.
pub(super) fn inflated(file: &[u8]) -> Vec<SpecVersion> {
    let mut text = Vec::new();
    // After an error, `text` still holds everything that was decompressed before it.
    let read = GzDecoder::new(file).take(INFLATED as u64).read_to_end(&mut text);
    if let Err(error) = read
        && !file.is_empty()
    {
        tracing::warn!(%error, "cannot read some of the stored specs");
    }
    let lines = text.split(|byte| *byte == b'\n').filter_map(|line| str::from_utf8(line).ok());
    lines.filter_map(format::read).collect()
}

/// Reads the fingerprint of the newest spec from the gzip header.
pub(super) fn newest_of(file: &[u8]) -> Option<Vec<u8>> {
    let file = GzDecoder::new(file);
    file.header().and_then(|head| head.comment()).map(<[u8]>::to_owned)
}

/// Removes the least recently written files until the total size is within `limit`.
pub(super) fn prune(dir: &Path, limit: u64) -> io::Result<()> {
    let files = fs::read_dir(dir)?.flatten().filter(|file| {
        let name = file.file_name();
        name.to_string_lossy().ends_with(ENDING)
    });
    let files = files.filter_map(|file| Some((file.path(), file.metadata().ok()?)));
    let mut files: Vec<(SystemTime, u64, PathBuf)> = files
        .filter_map(|(path, about)| Some((about.modified().ok()?, about.len(), path)))
        .collect();
    let mut size: u64 = files.iter().map(|(_, size, _)| size).sum();
    if size <= limit {
        return Ok(());
    }
    files.sort();
    for (_, bytes, path) in files {
        if size <= limit {
            break;
        }
        fs::remove_file(path)?;
        size -= bytes;
    }
    Ok(())
}
