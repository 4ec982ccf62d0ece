//! Extracts the message of a line: the part that differs from the other lines of its program.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Map, Value};

use super::{
    fields::{field, value_of},
    format::{ERROR_KEYS, MESSAGE_KEYS, after_timestamp, parse_object},
    leading_timestamp_len,
    stated_error::SOURCE_SUFFIXES,
    stated_exception,
};

/// The objects in which JSON loggers put the fields that an application passes to them.
const CONTEXT_KEYS: [&str; 4] = ["attr", "context", "fields", "extra"];
/// The keys of the text in a serialized error.
const ERROR_TEXT_KEYS: [&str; 4] = ["message", "Message", "errmsg", "msg"];
/// The length above which text in brackets is taken for a part of the message.
const MAX_TAG_BYTES: usize = 120;

/// Matches the package of an exception, or of a class that introduces a message. The groups
/// match the text around it.
static PACKAGE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let exception = r"(^|[ (\[])(?:[A-Za-z0-9_]+[.\\])+([A-Z][A-Za-z0-9_$]*(?:Exception|Error))";
    let class = r"(^| )(?:[a-z][a-z0-9_]*\.)+([A-Z][A-Za-z0-9_$]*(?: *:| +- ))";
    let logger = r"^(?:[a-z][a-z0-9_]*\.){2,}([A-Z])";
    Regex::new(&format!("{exception}|{class}|{logger}")).ok()
});

/// Matches the start of the fields that follow the message in a console format.
static FIELDS: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r#"(?:^|[ \t])(?:\{"|[A-Za-z_][A-Za-z0-9_.]*=)"#).ok());

/// Returns the message of `line`, in which the label of the level ends at `label_end`.
pub(super) fn message_of(line: &str, label_end: Option<usize>) -> String {
    let message = match parse_object(after_timestamp(line)) {
        Some(object) => json_message(&object),
        None if label_end.is_none() => logfmt_message(line),
        None => None,
    };
    let message = without_frames(message.unwrap_or_else(|| text_message(line, label_end)));
    let message = if message.contains(char::is_alphabetic) { &message } else { line };
    match PACKAGE.as_ref() {
        Some(package) => package.replace_all(message.trim(), "$1$2$3$4$5").into_owned(),
        None => message.to_owned(),
    }
}

/// Removes the frames of a stack trace whose line breaks a server has escaped or replaced.
fn without_frames(mut message: String) -> String {
    if let Some(start) = message.find("Stack trace:").filter(|start| *start > 0) {
        message.truncate(start);
    }
    if !message.contains(r"\n") {
        return message;
    }
    let is_frame = |part: &str| {
        let text = part.trim_start_matches(r"\t").trim_start();
        part.is_empty()
            || text != part && ["at ", "from ", "File "].iter().any(|word| text.starts_with(word))
    };
    Vec::from_iter(message.split(r"\n").filter(|part| !is_frame(part))).join(r"\n")
}

pub(super) fn has_error_field(line: &str) -> bool {
    value_of(line, ERROR_KEYS).is_some_and(is_informative)
}

fn json_message(object: &Map<String, Value>) -> Option<String> {
    let contexts = CONTEXT_KEYS.iter().filter_map(|key| object.get(*key)?.as_object());
    let objects = Vec::from_iter(std::iter::once(object).chain(contexts));
    let find = |keys: &[&str]| {
        let values = objects.iter().flat_map(|o| keys.iter().filter_map(|key| o.get(*key)));
        values.filter_map(json_text).find(|text| is_informative(text)).map(str::to_owned)
    };
    // MongoDB's messages are constant, and everything specific is in `attr`.
    let attributes = || {
        let attr = object.get("attr")?;
        Some(json_text(attr).map_or_else(|| attr.to_string(), str::to_owned))
    };
    join(find(MESSAGE_KEYS), find(ERROR_KEYS).or_else(attributes))
}

/// Returns a string or the message of a serialized error.
/// Of a stack trace, it returns the last exception.
fn json_text(value: &Value) -> Option<&str> {
    let nested = || ERROR_TEXT_KEYS.iter().find_map(|key| value.get(key)?.as_str());
    let mut lines = value.as_str().or_else(nested)?.lines();
    let first = lines.next()?;
    let has_frames = lines.clone().any(|line| line.starts_with([' ', '\t']));
    Some(lines.rev().find_map(stated_exception).filter(|_| has_frames).unwrap_or(first))
}

/// Reads logfmt, and JSON that is incomplete.
/// Any text can contain `error=`, so a level is required.
fn logfmt_message(line: &str) -> Option<String> {
    value_of(line, &["level", "lvl"])?;
    let [message, error] = [MESSAGE_KEYS, ERROR_KEYS]
        .map(|keys| value_of(line, keys).filter(|text| is_informative(text)).map(unescape));
    join(message, error)
}

fn text_message(line: &str, label_end: Option<usize>) -> String {
    let start = label_end.map_or_else(|| leading_timestamp_len(line), |end| body_offset(line, end));
    // nginx appends the client and its request to each message.
    let text = line[start..].split(", client: ").next().unwrap_or_default().trim();
    // Without quotation marks, the end of the error is unknown.
    let error = field(text, ERROR_KEYS).filter(|error| error.is_quoted);
    let fields_start = error.as_ref().and(FIELDS.as_ref()).and_then(|fields| fields.find(text));
    let (Some(error), Some(fields)) = (error, fields_start) else {
        // zap appends its fields as JSON, and Monolog appends even an empty context.
        return text.split("\t{\"").next().unwrap_or(text).trim_end_matches(" []").to_owned();
    };
    let message = Some(text[..fields.start()].trim().trim_matches('"').to_owned());
    let error = Some(unescape(without_php_object(error.value)));
    let [message, error] = [message, error].map(|text| text.filter(|text| is_informative(text)));
    join(message, error).unwrap_or_default()
}

/// Returns the message in Monolog's `[object] (Class(code: 0): message at /file:1)`.
fn without_php_object(error: &str) -> &str {
    let described = error.strip_prefix("[object] (").and_then(|rest| rest.split_once("): "));
    described.map_or(error, |(_, rest)| rest.rsplit_once(" at /").map_or(rest, |(text, _)| text))
}

/// Joins a message and its error, unless one of them repeats the other.
fn join(message: Option<String>, error: Option<String>) -> Option<String> {
    match (message, error) {
        (Some(message), Some(error)) if message.contains(&error) => Some(message),
        (Some(message), Some(error)) if !error.contains(&message) => {
            Some(format!("{}: {error}", message.trim_end_matches([':', '.', ' '])))
        }
        (message, error) => error.or(message),
    }
}

fn is_informative(text: &str) -> bool {
    !["", "<nil>", "null"].contains(&text)
}

fn unescape(text: &str) -> String {
    text.replace("\\\"", "\"").replace("\\\\", "\\")
}

/// Returns the offset of the message in `line`, in which the label of the level ends at
/// `label_end`. The space in front of the message is part of it.
pub(super) fn body_offset(line: &str, label_end: usize) -> usize {
    let after_label = &line[label_end..];
    // Celery puts its process into the label: `[ERROR/MainProcess]`.
    let process = after_label.strip_prefix('/').and_then(|rest| rest.split_once("] "));
    let mut rest = process.map_or(after_label, |(_, message)| message);
    rest = rest.strip_prefix([']', ')', '>', '!']).unwrap_or(rest);
    while let Some(len) = tag_len(rest.trim_start()) {
        rest = &rest.trim_start()[len..];
    }
    line.len() - rest.len()
}

/// Returns the length of the separator, process or source location at the start of `text`.
fn tag_len(text: &str) -> Option<usize> {
    let word = text.split([' ', '\t']).next().filter(|word| !word.is_empty())?;
    let has_digit = |text: &str| text.contains(|c: char| c.is_ascii_digit());
    if text.starts_with([':', ']', '|']) {
        return Some(1);
    }
    if text.starts_with(['[', '(', '<']) {
        // A tag without a number may be all that tells two components' messages apart.
        let len = bracketed_len(text)?;
        let is_last = !text[len..].contains(char::is_alphabetic);
        return ((len == 2 || has_digit(&text[..len])) && !is_last).then_some(len);
    }
    let is_separator = word.chars().all(|c| "->".contains(c));
    // nginx logs `7#7: *87`, and Spring `1 ---`.
    let is_process = has_digit(word)
        && word.chars().all(|c| c.is_ascii_digit() || "#*:".contains(c))
        && (word.contains(['#', '*']) || text[word.len()..].starts_with(" --- "));
    let is_source = word.trim_end_matches(':').rsplit_once(':').is_some_and(|(file, number)| {
        number.parse::<u32>().is_ok() && SOURCE_SUFFIXES.iter().any(|suffix| file.ends_with(suffix))
    });
    (is_separator || is_process || is_source).then_some(word.len())
}

/// Returns the length of the text in the brackets at the start of `text`, including them.
fn bracketed_len(text: &str) -> Option<usize> {
    let mut depth = 0;
    let closes = |byte: u8| {
        depth += i32::from(b"[(<".contains(&byte)) - i32::from(b"])>".contains(&byte));
        depth == 0
    };
    text.bytes().take(MAX_TAG_BYTES).position(closes).map(|index| index + 1)
}
