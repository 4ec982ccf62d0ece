//! Reduces an error's line to a pattern that is the same for each occurrence of the error.

use std::borrow::Cow;

use serde_json::Value;

use super::{
    Request,
    fields::value_of,
    format::{ERROR_KEYS, MESSAGE_KEYS, parse_object},
    leading_timestamp_len, mask_credentials,
    request::parse_status,
    severity::text_after_level,
};

/// Stands for the parts of a message that vary.
const PLACEHOLDER: char = '…';
/// The length from which the rest of a message is ignored.
const MAX_PATTERN_BYTES: usize = 300;

/// Returns the message of `line`, with `…` for each word that contains a digit or an `@`.
///
/// The rule errs toward too many patterns, because merging two errors would hide one of them.
pub fn error_pattern(line: &str) -> String {
    let line = line.trim();
    let Some(request) = Request::parse(line).filter(Request::is_server_error) else {
        return mask(&message(line).unwrap_or(Cow::Borrowed(line)));
    };
    let pattern =
        format!("{} {}", request.status, mask(&format!("{} {}", request.method, request.path())));
    // An application may log the cause in the same line.
    match structured_fields(line) {
        [_, Some(error)] => format!("{}: {}", pattern.trim_end(), mask(&error)),
        [_, None] => pattern,
    }
}

/// Returns the part of a line that describes the error, without the time and the level.
pub(super) fn message(line: &str) -> Option<Cow<'_, str>> {
    match structured_fields(line) {
        [Some(message), Some(error)] if message != error => {
            Some(format!("{message}: {error}").into())
        }
        [Some(text), _] | [None, Some(text)] => Some(text.into()),
        [None, None] => {
            let text = text_after_level(line).unwrap_or(&line[leading_timestamp_len(line)..]);
            // nginx appends the client and its request to each message.
            let text = text.split(", client: ").next()?;
            text.contains(char::is_alphabetic).then_some(text.into())
        }
    }
}

/// Returns the message field and the error field of a JSON or logfmt line.
fn structured_fields(line: &str) -> [Option<String>; 2] {
    let is_informative = |text: &String| !["", "<nil>", "null"].contains(&text.as_str());
    let object = parse_object(line);
    // Any text can contain `error=`, so a line is logfmt only if it has a level field.
    let is_logfmt = object.is_none() && value_of(line, &["level", "lvl"]).is_some();
    [MESSAGE_KEYS, ERROR_KEYS].map(|keys| {
        let text = match &object {
            Some(object) => keys.iter().find_map(|key| json_text(object.get(*key)?)),
            None => is_logfmt.then(|| value_of(line, keys)).flatten(),
        };
        text.map(str::to_owned).filter(is_informative)
    })
}

/// Returns the first line of a string, or of the message of a serialized error.
fn json_text(value: &Value) -> Option<&str> {
    let text = value.as_str().or_else(|| value.get("message")?.as_str())?;
    // A Python traceback ends with its exception.
    if text.starts_with("Traceback") { text.lines().last() } else { text.lines().next() }
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || "/:=,;()[]{}\"'`<>?&|".contains(c)
}

/// Replaces the words that vary. A run of them, as in an address or a list, becomes one placeholder.
fn mask(text: &str) -> String {
    let mut pattern = String::new();
    // The end of the last placeholder, if only separators have followed it.
    let mut run_end = None;
    let mut follows_status_label = false;
    for chunk in mask_credentials(text).split_inclusive(is_separator) {
        let word = chunk.trim_end_matches(is_separator);
        let is_status = follows_status_label && parse_status(word).is_some();
        if !is_status && word.contains(|c: char| c.is_ascii_digit() || c == '@') {
            match run_end {
                Some(end) => pattern.truncate(end),
                None => pattern.push(PLACEHOLDER),
            }
            run_end = Some(pattern.len());
        } else if !word.is_empty() {
            pattern.extend(word.chars().take(MAX_PATTERN_BYTES));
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
        if pattern.len() >= MAX_PATTERN_BYTES {
            break;
        }
    }
    // What precedes the message is a time, a process ID or the like.
    let message = pattern.trim_start_matches([PLACEHOLDER, ' ', ':', '-', ']', '|']);
    message.trim_start_matches("[…] ").trim_end().to_owned()
}
