//! Reduces an error's message to a pattern that is the same for each occurrence of the error.

use std::hash::{DefaultHasher, Hasher};

use super::{Quote, request::parse_status, shorten};

/// Stands for the parts of a message that vary.
const PLACEHOLDER: char = '…';
const MAX_PATTERN_CHARS: usize = 240;

/// Returns `message` with `…` for each word that contains a digit or an `@`.
///
/// The rule errs toward too many patterns, because merging two errors would hide one of them.
pub(super) fn error_pattern(message: &Quote) -> String {
    shorten(&mask(message), MAX_PATTERN_CHARS)
}

/// Returns a key that is the same for messages that differ only in paths, URLs and IDs.
pub fn variant_key(message: &str) -> String {
    // An ID without a digit has far more capitals than a word or the name of a class.
    let is_id = |part: &str| {
        let capitals = part.matches(char::is_uppercase).count();
        part.len() >= 6 && 3 * capitals >= part.len() && part.contains(char::is_lowercase)
    };
    let varies =
        |word: &str| word.contains(['/', PLACEHOLDER]) || word.split(is_separator).any(is_id);
    Vec::from_iter(mask(message).split(' ').filter(|word| !varies(word))).join(" ")
}

/// Returns a hash of the words without digits. It is much faster to compute than a pattern.
pub(super) fn shape_of(line: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    let words = line
        .as_bytes()
        .split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'-' && byte.is_ascii());
    words.filter(|word| !word.iter().any(u8::is_ascii_digit)).for_each(|word| hasher.write(word));
    hasher.finish()
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || "/:=,;()[]{}\"'`<>?&|".contains(c)
}

/// Replaces the words that vary. A run of them, as in an address or a list,
/// becomes one placeholder.
pub(crate) fn mask_words(text: &str) -> String {
    let mut pattern = String::new();
    // The end of the last placeholder, if only separators have followed it.
    let mut run_end = None;
    let mut follows_status_label = false;
    for chunk in text.split_inclusive(is_separator) {
        let word = chunk.trim_end_matches(is_separator);
        let is_status = follows_status_label && parse_status(word).is_some();
        if !is_status && word.contains(|c: char| c.is_ascii_digit() || c == '@') {
            match run_end {
                Some(end) => pattern.truncate(end),
                None => pattern.push(PLACEHOLDER),
            }
            run_end = Some(pattern.len());
        } else if !word.is_empty() {
            pattern.push_str(word);
            run_end = None;
        }
        if !word.is_empty() {
            let is = |label: &str| word.eq_ignore_ascii_case(label);
            follows_status_label = is("status") || is("http") || follows_status_label && is("code");
        }
        // Padding varies with the length of the values.
        let separator =
            chunk[word.len()..].chars().map(|c| if c.is_whitespace() { ' ' } else { c });
        let is_padded = pattern.ends_with(' ');
        pattern.extend(separator.filter(|c| *c != ' ' || !is_padded));
    }
    pattern
}

/// Returns the pattern of a whole message.
fn mask(text: &str) -> String {
    let pattern = mask_words(text);
    // What precedes the message is a time, a process ID or the like.
    let message = pattern.trim_start_matches([PLACEHOLDER, ' ', ':', '-', ']', ')', '|', '*']);
    message.trim_start_matches("[…] ").trim_end().to_owned()
}
