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
    pub is_quoted: bool,
}

/// Returns the fields, at any depth, whose key contains `part`.
pub(super) fn fields_containing<'l>(
    line: &'l str,
    part: &'static str,
) -> impl Iterator<Item = Field<'l>> {
    // Most lines lack most keys, and preparing a search for all matches costs more than this test.
    let offsets = line.contains(part).then(|| memmem::find_iter(line.as_bytes(), part));
    offsets.into_iter().flatten().filter_map(|offset| field_around(line, offset))
}

/// Returns the field with the first of `keys` that the line has.
pub(super) fn field<'l>(line: &'l str, keys: &[&'static str]) -> Option<Field<'l>> {
    keys.iter().find_map(|key| fields_containing(line, key).find(|field| field.key == *key))
}

/// Returns the value of the first of `keys` that the line has.
pub(super) fn value_of<'l>(line: &'l str, keys: &[&'static str]) -> Option<&'l str> {
    field(line, keys).map(|field| field.value)
}

/// Returns the keys of a JSON object without those of nested objects, each with the text after its
/// colon. The object may be incomplete.
pub(super) fn top_level_keys(object: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = object;
    let mut depth = 0;
    std::iter::from_fn(move || {
        loop {
            let offset = memchr::memchr3(b'"', b'{', b'}', rest.as_bytes())?;
            let byte = rest.as_bytes()[offset];
            rest = &rest[offset + 1..];
            if byte != b'"' {
                depth += if byte == b'{' { 1 } else { -1 };
                continue;
            }
            let (string, after) = rest.split_at(quoted_len(rest));
            rest = after.get(1..)?;
            if let Some(value) = rest.strip_prefix(':').filter(|_| depth == 1) {
                return Some((string, value));
            }
        }
    })
}

/// Parses the field whose key includes the byte at `offset`.
fn field_around(line: &str, offset: usize) -> Option<Field<'_>> {
    /// Bounds the work for each match in a line that is one long word.
    const MAX_KEY_BYTES: usize = 32;
    let is_key_byte =
        |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-');
    let (before, after) = line.as_bytes().split_at(offset);
    let start = offset - before.iter().rev().take(MAX_KEY_BYTES).take_while(is_key_byte).count();
    let end = offset + after.iter().take(MAX_KEY_BYTES).take_while(is_key_byte).count();
    let rest = match line[end..].strip_prefix("\":") {
        // Caddy logs each header as a list.
        Some(rest) => rest.trim_start().trim_start_matches('['),
        // Without the space, this could be a parameter in a URL.
        None if start == 0 || before[start - 1] == b' ' => line[end..].strip_prefix('=')?,
        None => return None,
    };
    let is_quoted = rest.starts_with('"');
    let (rest, len) = match rest.strip_prefix('"') {
        Some(quoted) => (quoted, quoted_len(quoted)),
        None => (rest, rest.find([' ', ',', '}']).unwrap_or(rest.len())),
    };
    let span = start..line.len() - rest.len() + len;
    Some(Field { key: &line[start..end], value: &rest[..len], span, is_quoted })
}

/// Returns the offset of the first quote that is not escaped.
pub(super) fn quoted_len(text: &str) -> usize {
    let mut quotes = memchr::memchr_iter(b'"', text.as_bytes());
    let backslashes =
        |end: usize| text.as_bytes()[..end].iter().rev().take_while(|b| **b == b'\\').count();
    quotes.find(|offset| backslashes(*offset) % 2 == 0).unwrap_or(text.len())
}
