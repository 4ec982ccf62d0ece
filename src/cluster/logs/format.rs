//! Shortens log lines for display: formats JSON and logfmt, and finds an
//! application's own timestamp.

use std::{borrow::Cow, sync::LazyLock};

use regex::Regex;
use serde_json::{Map, Value};
use skep_base::text::filter::Filter;

use super::{
    LogLevel, Request,
    fields::quoted_len,
    request::{METHOD_KEYS, PATH_KEYS},
};

static LEADING_TIMESTAMP: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let date = r"[0-9]{4}[-/][0-9]{2}[-/][0-9]{2}[T ]|[A-Z][a-z]{2} [ 0-9][0-9] ";
    let zone = r"Z| ?[-+][0-9]{2}:?[0-9]{2}| UTC";
    let time = format!(r"(?:{date})?[0-9]{{2}}:[0-9]{{2}}:[0-9]{{2}}(?:[.,][0-9]+)?(?:{zone})?");
    let key = "(?:time|timestamp|ts|t)=";
    Regex::new(&format!(r#"^(?:{time}|\[{time}\]|{key}{time}|{key}"{time}")[ \t]"#)).ok()
});

/// Returns the length in bytes of the timestamp that starts `line`, including the space after it.
pub fn leading_timestamp_len(line: &str) -> usize {
    LEADING_TIMESTAMP.as_ref().and_then(|regex| regex.find(line)).map_or(0, |found| found.end())
}

/// Returns `line` without the ISO time that a wrapper may have put in front of another log line.
pub(super) fn after_timestamp(line: &str) -> &str {
    let is_time = line.starts_with("20") && line.as_bytes().get(10) == Some(&b'T');
    line.split_once(' ').filter(|_| is_time).map_or(line, |(_, rest)| rest).trim_start()
}

const LEVEL_KEYS: &[&str] =
    &["level_name", "@l", "level", "severity", "lvl", "levelname", "loglevel"];
pub(super) const MESSAGE_KEYS: &[&str] =
    &["msg", "message", "Message", "@message", "@m", "@mt", "short_message", "event", "text"];
pub(super) const ERROR_KEYS: &[&str] =
    &["error", "err", "exception", "Exception", "error.message", "@x", "exc_info"];
/// Keys that are hidden by default because the log view already shows the time and source.
const HIDDEN_KEYS: [&str; 8] =
    ["time", "ts", "timestamp", "@timestamp", "t", "pid", "hostname", "v"];

/// The size from which a line is shown as it is, because JSON is parsed again on every frame.
const MAX_COMPACTED_BYTES: usize = 16 << 10;

/// Returns true if a line passes `filter` as plain text, or in the form in which JSON is shown.
pub fn passes_as_shown(filter: &Filter, plain: &str) -> bool {
    let compacted = std::iter::once_with(|| compact(plain, &[])).flatten();
    filter.passes(std::iter::once(Cow::from(plain)).chain(compacted.map(Cow::from)))
}

/// Parses a line that is a JSON object of a moderate size.
pub(super) fn parse_object(line: &str) -> Option<Map<String, Value>> {
    let trimmed = line.trim();
    if !(line.starts_with('{') && trimmed.ends_with('}')) || line.len() >= MAX_COMPACTED_BYTES {
        return None;
    }
    serde_json::from_str(trimmed).ok()
}

/// Parses a line that consists only of `key=value` pairs, and has a level and a message.
fn parse_logfmt(line: &str) -> Option<Map<String, Value>> {
    if line.len() >= MAX_COMPACTED_BYTES || !line.contains("msg=") || line.contains('\u{1b}') {
        return None;
    }
    let is_key_char = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    let mut fields = Map::new();
    let mut rest = line.trim();
    while !rest.is_empty() {
        let (key, after_key) = rest.split_once('=')?;
        let (value, after_value) = match after_key.strip_prefix('"') {
            Some(quoted) => {
                let (escaped, after_quote) = quoted.split_at(quoted_len(quoted));
                (escaped.replace("\\\"", "\""), after_quote.strip_prefix('"')?)
            }
            None => {
                let (word, after_word) = after_key.split_once(' ').unwrap_or((after_key, ""));
                (word.to_owned(), after_word)
            }
        };
        // A map would lose the first value of a repeated key.
        if !key.chars().all(is_key_char) || fields.insert(key.to_owned(), value.into()).is_some() {
            return None;
        }
        rest = after_value.trim_start();
    }
    LEVEL_KEYS.iter().any(|key| fields.contains_key(*key)).then_some(fields)
}

/// Formats a JSON object or a logfmt line on one line: the level, the status of a request, the
/// message, the error, and then other fields as `key=value`.
///
/// If `keys` is not empty, only those fields accompany the message. Returns `None` if `line` has
/// another format, or is very long.
pub fn compact(line: &str, keys: &[String]) -> Option<String> {
    let mut fields = parse_object(line).or_else(|| parse_logfmt(line))?;
    let mut take = |names: &[&str]| names.iter().find_map(|name| fields.shift_remove_entry(*name));
    let is_shown = |name: &str| match keys {
        [] => !HIDDEN_KEYS.contains(&name),
        keys => keys.iter().any(|key| key == name),
    };
    let mut parts = Vec::new();
    parts.extend(take(LEVEL_KEYS).map(|(_, level)| level_name(&level, line)));
    // Access logs have so many fields that the status would be off the screen.
    let status =
        Request::parse(line).and_then(|request| Some((request.status_key()?, request.status)));
    if let Some((name, status)) = status.filter(|(name, _)| is_shown(name)) {
        take(&[name]);
        parts.push(format!("{name}={status}"));
    }
    parts.extend(take(MESSAGE_KEYS).map(|(_, message)| value_to_string(&message)));
    let mut leading = Vec::from_iter(take(ERROR_KEYS));
    if status.is_some() {
        leading.extend([take(&PATH_KEYS), take(&METHOD_KEYS)].into_iter().flatten());
    }
    let others = leading.into_iter().chain(fields).filter(|(name, _)| is_shown(name));
    parts.extend(others.map(|(name, value)| format!("{name}={}", value_to_string(&value))));
    parts.retain(|part| !part.is_empty());
    Some(parts.join(" "))
}

/// Returns the value of a level field in capitals, or the word for a number such as Pino's 50.
fn level_name(value: &Value, line: &str) -> String {
    let value = value_to_string(value);
    LogLevel::from_number(&value, line).map_or(&*value, |level| level.as_str()).to_uppercase()
}

fn value_to_string(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Pretty-prints a JSON object or array with one field per line. Returns `None` for anything else.
pub fn expand(line: &str) -> Option<Vec<String>> {
    let value: Value = serde_json::from_str(line.trim()).ok()?;
    if !value.is_object() && !value.is_array() {
        return None;
    }
    let text = serde_json::to_string_pretty(&value).ok()?;
    Some(text.lines().flat_map(split_at_escaped_newlines).collect())
}

/// Gives each line of a JSON string a row of its own.
/// Loggers put a whole stack trace into one string.
fn split_at_escaped_newlines(field: &str) -> Vec<String> {
    let indent = " ".repeat(field.len() - field.trim_start().len() + 2);
    let mut rows = Vec::new();
    let mut row = String::new();
    let mut chars = field.chars();
    while let Some(c) = chars.next() {
        match (c == '\\').then(|| chars.next()).flatten() {
            Some('n') => rows.push(std::mem::replace(&mut row, indent.clone())),
            Some('r') if chars.as_str().starts_with("\\n") => {}
            Some('t') if !rows.is_empty() => row.push_str("    "),
            Some(escaped) => row.extend([c, escaped]),
            None => row.push(c),
        }
    }
    rows.push(row);
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expanding_splits_a_stack_trace_but_not_a_path() {
        let rows = expand(r#"{"stack":"Boom\r\n\tat a","path":"C:\\new"}"#).unwrap();
        assert_eq!(
            rows[1..4],
            [r#"  "stack": "Boom"#, r#"        at a","#, r#"  "path": "C:\\new""#]
        );
    }

    #[test]
    fn leading_timestamp_is_found_in_common_formats() {
        for prefix in [
            "2026-11-21T14:03:12.123456789Z ",
            "2026/11/21 14:03:12 ",
            "2026-11-21 14:03:12,123 ",
            "2026-11-21 14:03:12.123 UTC ",
            "[2026-11-21 14:03:12 +0000] ",
            "time=\"2026-11-21T14:03:12+01:00\" ",
            "ts=2026-11-21T14:03:12Z ",
            "Nov  1 14:03:12 ",
            "14:03:12.123 ",
        ] {
            assert_eq!(leading_timestamp_len(&format!("{prefix}[1] up")), prefix.len(), "{prefix}");
        }
        for line in ["at 14:03:12 x", "2026-11-21 is due", "14:03:12", "12:34:56:78:9a:bc up"] {
            assert_eq!(leading_timestamp_len(line), 0, "{line}");
        }
    }

    #[test]
    fn json_matches_as_written_and_as_shown() {
        let line = r#"{"level":"info","msg":"caf\u00e9 \"A\"","status":502}"#;
        let passes = |filter: &str| passes_as_shown(&Filter::new(filter), line);
        assert!(passes("status=502") && passes("café \"A\"") && passes("\"status\":502"));
        assert!(!passes("status=200") && !passes("!status=502"));
    }

    #[test]
    fn logfmt_line_starts_with_its_level_message_and_error() {
        let line =
            r#"ts=2026-11-21T14:03:12Z caller=main.go:469 level=error msg="no \"a\"" err="EOF""#;
        assert_eq!(compact(line, &[]).unwrap(), r#"ERROR no "a" err=EOF caller=main.go:469"#);
        for other in
            ["sent msg=1 level=2", "msg=hello", r#"level=info msg="cut"#, "level=a msg=b msg=c"]
        {
            assert_eq!(compact(other, &[]), None, "{other}");
        }
    }

    #[test]
    fn json_lines_are_compacted_and_expanded() {
        let line = r#"{"ts":1,"caller":"a.go:1","level":"error","msg":"no such user","err":"EOF","user":{"id":7},"n":3}"#;
        assert_eq!(
            compact(line, &[]).unwrap(),
            r#"ERROR no such user err=EOF caller=a.go:1 user={"id":7} n=3"#
        );
        assert_eq!(compact(line, &["n".into()]).unwrap(), "ERROR no such user n=3");
        let request = r#"{"Host":"a","DownstreamStatus":502,"RequestMethod":"GET","RequestPath":"/","level":"info","msg":""}"#;
        assert_eq!(
            compact(request, &[]).unwrap(),
            "INFO DownstreamStatus=502 RequestPath=/ RequestMethod=GET Host=a"
        );
        assert_eq!(compact(r#"{"level":50,"msg":"gone"}"#, &[]).unwrap(), "ERROR gone");
        assert_eq!(compact(r#"{"level":3,"player":"a"}"#, &[]).unwrap(), "3 player=a");
        assert_eq!(compact("{broken}", &[]), None);
        assert_eq!(compact("plain", &[]), None);
        assert_eq!(expand(r#"{"a":1}"#).unwrap(), ["{", "  \"a\": 1", "}"]);
    }
}
