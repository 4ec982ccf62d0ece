//! Shortens log lines for display: formats JSON and finds an application's own timestamp.

use std::{borrow::Cow, sync::LazyLock};

use regex::Regex;
use serde_json::Value;

use crate::text::filter::Filter;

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

/// The keys for the level, message, and error, which are shown first and in that order.
const LEADING_KEYS: [&[&str]; 3] = [
    &["level", "severity", "lvl", "levelname", "loglevel"],
    &["msg", "message", "@message", "event", "text"],
    &["error", "err", "exception", "error.message"],
];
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

/// Formats a JSON object on one line: level, message, error, and then other fields as `key=value`.
///
/// If `keys` is not empty, only those fields follow the message. Returns `None` if `line` is not a
/// JSON object of a moderate size.
pub fn compact(line: &str, keys: &[String]) -> Option<String> {
    let trimmed = line.trim();
    if !(line.starts_with('{') && trimmed.ends_with('}')) || line.len() >= MAX_COMPACTED_BYTES {
        return None;
    }
    let Value::Object(fields) = serde_json::from_str(trimmed).ok()? else { return None };
    let mut out = String::new();
    let mut used = Vec::new();
    let mut add = |text: &str| {
        if !out.is_empty() {
            out.push(' ');
        }
        out.push_str(text);
    };
    for (index, names) in LEADING_KEYS.iter().enumerate() {
        let Some((name, value)) = names.iter().find_map(|n| fields.get_key_value(*n)) else {
            continue;
        };
        used.push(name.as_str());
        let text = value_to_string(value);
        match index {
            0 => add(&text.to_uppercase()),
            1 => add(&text),
            _ if keys.is_empty() || keys.contains(name) => add(&format!("{name}={text}")),
            _ => {}
        }
    }
    for (name, value) in &fields {
        let is_shown = match keys {
            [] => !HIDDEN_KEYS.contains(&name.as_str()),
            keys => keys.contains(name),
        };
        if is_shown && !used.contains(&name.as_str()) {
            add(&format!("{name}={}", value_to_string(value)));
        }
    }
    Some(out)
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
    Some(text.lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn json_lines_are_compacted_and_expanded() {
        let line = r#"{"ts":1,"caller":"a.go:1","level":"error","msg":"no such user","err":"EOF","user":{"id":7},"n":3}"#;
        assert_eq!(
            compact(line, &[]).unwrap(),
            r#"ERROR no such user err=EOF caller=a.go:1 user={"id":7} n=3"#
        );
        assert_eq!(compact(line, &["n".into()]).unwrap(), "ERROR no such user n=3");
        assert_eq!(compact("{broken}", &[]), None);
        assert_eq!(compact("plain", &[]), None);
        assert_eq!(expand(r#"{"a":1}"#).unwrap(), ["{", "  \"a\": 1", "}"]);
    }
}
