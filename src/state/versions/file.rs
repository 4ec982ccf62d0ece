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
use skep_base::sort::SharedSort;
use skep_cluster::spec::{SpecVersion, normalize_spec};

use super::EXTENSION;
use crate::format;

/// Maximum decompressed size of a file in bytes.
const MAX_DECOMPRESSED_SIZE: usize = 16 << 20;

/// Returns a fingerprint of the normalized spec, because engine versions
/// serialize specs differently.
pub(super) fn hash(spec: &Value) -> String {
    fn feed(context: &mut Context, value: &Value) {
        match value {
            Value::Object(map) => {
                let mut fields: Vec<_> = map.iter().collect();
                fields.shared_sort_by_key(|(key, _)| *key);
                context.update(b"{");
                for (key, value) in fields {
                    context.update(Value::from(key.as_str()).to_string().as_bytes());
                    feed(context, value);
                }
                context.update(b"}");
            }
            Value::Array(items) => {
                context.update(b"[");
                items.iter().for_each(|item| feed(context, item));
                context.update(b"]");
            }
            scalar => {
                context.update(scalar.to_string().as_bytes());
                context.update(b",");
            }
        }
    }
    let mut context = Context::new(&SHA256);
    feed(&mut context, &normalize_spec(spec));
    context.finish().as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Serializes and compresses a spec history.
pub(super) fn encode(versions: &[SpecVersion]) -> io::Result<Vec<u8>> {
    let newest = versions.last().map(|version| version.hash.clone()).unwrap_or_default();
    let mut file = GzBuilder::new().comment(newest).write(Vec::new(), Compression::default());
    for version in versions {
        writeln!(file, "{}", format::write(version)?)?;
    }
    file.finish()
}

/// Decompresses and parses a spec history, skipping unreadable entries.
pub(super) fn decode(file: &[u8]) -> Vec<SpecVersion> {
    let mut text = Vec::new();
    // After an error, `text` still holds everything that was decompressed before it.
    let result = GzDecoder::new(file).take(MAX_DECOMPRESSED_SIZE as u64).read_to_end(&mut text);
    if let Err(error) = result
        && !file.is_empty()
    {
        tracing::warn!(%error, "cannot read some of the stored specs");
    }
    let lines = text.split(|byte| *byte == b'\n').filter_map(|line| str::from_utf8(line).ok());
    lines.filter_map(format::read).collect()
}

/// Reads the fingerprint of the newest spec from the gzip header.
pub(super) fn newest_hash(file: &[u8]) -> Option<Vec<u8>> {
    let file = GzDecoder::new(file);
    file.header().and_then(|head| head.comment()).map(<[u8]>::to_owned)
}

/// Removes the least recently written files until the total size is within `limit`.
pub(super) fn prune(dir: &Path, limit: u64) -> io::Result<()> {
    let files = fs::read_dir(dir)?.flatten().filter(|file| {
        let name = file.file_name();
        name.to_string_lossy().ends_with(EXTENSION)
    });
    let files = files.filter_map(|file| Some((file.path(), file.metadata().ok()?)));
    let mut files: Vec<(SystemTime, u64, PathBuf)> = files
        .filter_map(|(path, metadata)| Some((metadata.modified().ok()?, metadata.len(), path)))
        .collect();
    let mut size: u64 = files.iter().map(|(_, size, _)| size).sum();
    if size <= limit {
        return Ok(());
    }
    files.shared_sort();
    for (_, bytes, path) in files {
        if size <= limit {
            break;
        }
        fs::remove_file(path)?;
        size -= bytes;
    }
    Ok(())
}
