//! Writes a Compose document as YAML that looks handwritten.
//!
//! Docker reads YAML 1.1, in which `no` is a Boolean and `22:22` is a number. General-purpose
//! writers follow YAML 1.2 and leave such strings unquoted.

use std::{fmt::Write, sync::LazyLock};

use regex::Regex;
use serde_json::{Map, Value};
use skep_base::text::clean;

/// The keys whose lists are command lines, which are written on one line.
const COMMAND_KEYS: [&str; 3] = ["command", "entrypoint", "test"];
const RESERVED_WORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

/// Matches names, paths, durations and sizes, none of which YAML can take for another type.
static PLAIN: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let word = r"[A-Za-z0-9_./:@=!+,$-]*[A-Za-z0-9_./@=!+$-]";
    Regex::new(&format!(
        r"^(?:(?:[A-Za-z/]|\./)(?:{word})?(?: {word})*|(?:[0-9]+(?:[mun]s|[hmsKMGT]))+)$"
    ))
    .ok()
});

/// Returns the comment for the scalar at a path of keys, if it has one.
pub(super) type Comments<'c> = &'c dyn Fn(&[&str]) -> Option<String>;

/// Formats `document`. Each `$` in a value is doubled, so that Docker does not interpolate it.
pub(super) fn to_compose_yaml(document: &Value, comments: Comments<'_>) -> String {
    let mut writer = Writer { text: String::new(), comments, path: Vec::new() };
    if let Value::Object(map) = document {
        writer.map(map, "", "");
    }
    writer.text
}

/// Formats one comment line. Unprintable characters become `?`, so that a newline in text from the
/// cluster can't end the comment.
pub(super) fn comment(text: &str) -> String {
    let text: String = text.chars().map(|c| if is_printable(c) { c } else { '?' }).collect();
    format!("# {text}")
}

struct Writer<'w> {
    text: String,
    comments: Comments<'w>,
    path: Vec<&'w str>,
}

impl<'w> Writer<'w> {
    /// Writes the entries of `map`. The first line starts with `first` and the
    /// others with `indent`.
    fn map(&mut self, map: &'w Map<String, Value>, first: &str, indent: &str) {
        for (index, (key, value)) in map.iter().enumerate() {
            if index > 0 && matches!(self.path[..], [] | ["services"]) {
                self.text.push('\n');
            }
            let _ =
                write!(self.text, "{}{}:", if index == 0 { first } else { indent }, string(key));
            self.path.push(key);
            self.value(key, value, &format!("{indent}  "));
            self.path.pop();
        }
    }

    fn value(&mut self, key: &str, value: &'w Value, indent: &str) {
        match value {
            Value::Null => self.text.push('\n'),
            Value::Object(map) if !map.is_empty() => {
                self.text.push('\n');
                self.map(map, indent, indent);
            }
            Value::Array(items) if !items.is_empty() && !COMMAND_KEYS.contains(&key) => {
                self.text.push('\n');
                for item in items {
                    match item.as_object().filter(|map| !map.is_empty()) {
                        Some(map) => self.map(map, &format!("{indent}- "), &format!("{indent}  ")),
                        None => _ = writeln!(self.text, "{indent}- {}", inline(item)),
                    }
                }
            }
            _ => {
                let text = match value.as_u64().filter(|_| key == "mode") {
                    Some(permissions) => format!("0{permissions:o}"),
                    None => inline(value),
                };
                let remark = (self.comments)(&self.path).map(|text| format!(" {}", comment(&text)));
                let _ = writeln!(self.text, " {text}{}", remark.unwrap_or_default());
            }
        }
    }
}

pub(super) fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => string(&text.replace('$', "$$")),
        Value::Array(items) => {
            let word = |item: &Value| match item {
                Value::String(text) => quoted(&text.replace('$', "$$")),
                other => inline(other),
            };
            format!("[{}]", items.iter().map(word).collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

fn string(text: &str) -> String {
    let is_plain = PLAIN.as_ref().is_some_and(|plain| plain.is_match(text))
        && !RESERVED_WORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_plain { text.to_owned() } else { quoted(text) }
}

fn quoted(text: &str) -> String {
    if text.contains(['"', '\\']) && !text.contains('\'') && text.chars().all(is_printable) {
        return format!("'{text}'");
    }
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            '\t' => quoted.push_str("\\t"),
            _ if is_printable(c) => quoted.push(c),
            '\0'..='\u{ffff}' => _ = write!(quoted, "\\u{:04x}", u32::from(c)),
            _ => _ = write!(quoted, "\\U{:08x}", u32::from(c)),
        }
    }
    quoted + "\""
}

/// Returns true if both YAML and a terminal treat `c` as an ordinary character.
fn is_printable(c: char) -> bool {
    if c.is_ascii() {
        return !c.is_ascii_control();
    }
    let text = c.to_string();
    !c.is_control()
        && !matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
        && clean(&text) == text
}
