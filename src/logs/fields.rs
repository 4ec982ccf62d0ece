//! Finds a field in a JSON or logfmt line without parsing the whole line.

use std::ops::Range;

use memchr::memmem;

/// A `key=value` or `"key":value` pair.
pub(super) struct Field<'l> {
    pub key: &'l str,
    /// The value without its quotes. Escape sequences are left as they are.
    pub value: &'l str,
    /// The bytes from the start of the key to the end of the value.
    pub span: Range<usize>,
}

/// Returns the fields, at any depth, whose key contains `part`.
pub(super) fn fields_containing<'l>(
    line: &'l str,
    part: &'static str,
) -> impl Iterator<Item = Field<'l>> {
    memmem::find_iter(line.as_bytes(), part).filter_map(|offset| field_around(line, offset))
}

/// Returns the value of the first of `keys` that the line has.
pub(super) fn value_of<'l>(line: &'l str, keys: &[&'static str]) -> Option<&'l str> {
    let find = |key: &&'static str| fields_containing(line, key).find(|field| field.key == *key);
    keys.iter().find_map(find).map(|field| field.value)
}

/// Parses the field whose key includes the byte at `offset`.
fn field_around(line: &str, offset: usize) -> Option<Field<'_>> {
    /// Bounds the work for each match in a line that is one long word.
    const MAX_KEY_BYTES: usize = 32;
    let is_key_byte = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.');
    let (before, after) = line.as_bytes().split_at(offset);
    let start = offset - before.iter().rev().take(MAX_KEY_BYTES).take_while(is_key_byte).count();
    let end = offset + after.iter().take(MAX_KEY_BYTES).take_while(is_key_byte).count();
    let rest = match line[end..].strip_prefix("\":") {
        Some(rest) => rest.trim_start(),
        // Without the space, this could be a parameter in a URL.
        None if start == 0 || before[start - 1] == b' ' => line[end..].strip_prefix('=')?,
        None => return None,
    };
    let (rest, len) = match rest.strip_prefix('"') {
        Some(quoted) => (quoted, quoted_len(quoted)),
        None => (rest, rest.find([' ', ',', '}']).unwrap_or(rest.len())),
    };
    let span = start..line.len() - rest.len() + len;
    Some(Field { key: &line[start..end], value: &rest[..len], span })
}

/// Returns the offset of the first quote that is not escaped.
fn quoted_len(text: &str) -> usize {
    let mut quotes = memchr::memchr_iter(b'"', text.as_bytes());
    quotes.find(|offset| !text[..*offset].ends_with('\\')).unwrap_or(text.len())
}
