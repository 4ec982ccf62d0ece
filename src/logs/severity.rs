//! Detects the level of a log line in common formats: JSON, logfmt, klog, syslog, nginx, log4j, and
//! plain text.

/// The severity of a log line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LogLevel {
    /// No level was detected.
    #[default]
    None,
    /// Debug or trace.
    Debug,
    Info,
    Warning,
    /// Error or anything more severe.
    Error,
}

impl LogLevel {
    /// Returns the lowercase name of the level.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }

    /// Parses a level name, ignoring case.
    fn from_name(name: &str) -> Option<Self> {
        let is_any_of = |names: &[&str]| names.iter().any(|n| name.eq_ignore_ascii_case(n));
        if is_any_of(&[
            "error",
            "err",
            "fatal",
            "panic",
            "critical",
            "crit",
            "alert",
            "emerg",
            "emergency",
            "severe",
        ]) {
            Some(Self::Error)
        } else if is_any_of(&["warn", "warning"]) {
            Some(Self::Warning)
        } else if is_any_of(&["info", "information", "notice"]) {
            Some(Self::Info)
        } else if is_any_of(&["debug", "trace", "verbose", "fine", "finer", "finest"]) {
            Some(Self::Debug)
        } else {
            None
        }
    }

    /// Parses a numeric level as used by pino and bunyan.
    fn from_number(digits: &str) -> Option<Self> {
        Some(match digits.parse::<u32>().ok()? {
            50.. => Self::Error,
            40..50 => Self::Warning,
            30..40 => Self::Info,
            10..30 => Self::Debug,
            _ => return None,
        })
    }

    /// Detects the level of `line` from its first 400 characters.
    pub fn detect(line: &str) -> Self {
        let head = match line.char_indices().nth(400) {
            Some((end, _)) => &line[..end],
            None => line,
        };
        let trimmed = head.trim_start();
        if trimmed.starts_with('{') {
            return level_from_field(trimmed).unwrap_or_default();
        }
        level_from_klog(trimmed)
            .or_else(|| level_from_syslog(trimmed))
            .or_else(|| level_from_field(trimmed))
            .or_else(|| level_from_keyword(trimmed))
            .unwrap_or_default()
    }
}

/// Parses a level field such as `"level":"error"`, `level=warn`, or `"severity": 50`.
fn level_from_field(text: &str) -> Option<LogLevel> {
    const NAMES: [&str; 6] = ["level", "severity", "lvl", "loglevel", "levelname", "log.level"];
    let mut offset = 0;
    while let Some(found) = text[offset..].find(['=', ':']) {
        let end = offset + found;
        offset = end + 1;
        let name = text[..end].trim_end_matches(['"', ' ']);
        let start = name
            .char_indices()
            .rfind(|(_, c)| !(c.is_ascii_alphanumeric() || *c == '.' || *c == '_'))
            .map_or(0, |(i, c)| i + c.len_utf8());
        if !NAMES.iter().any(|n| name[start..].eq_ignore_ascii_case(n)) {
            continue;
        }
        let value = text[offset..].trim_start_matches([' ', '"']);
        let end = value.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(value.len());
        let value = &value[..end];
        return LogLevel::from_name(value).or_else(|| LogLevel::from_number(value));
    }
    None
}

/// Parses a klog prefix such as `E0102 15:04:05.678901`.
fn level_from_klog(text: &str) -> Option<LogLevel> {
    let bytes = text.as_bytes();
    let digits = bytes.get(1..5)?.iter().all(u8::is_ascii_digit);
    if !digits || bytes.get(5) != Some(&b' ') {
        return None;
    }
    match bytes[0] {
        b'E' | b'F' => Some(LogLevel::Error),
        b'W' => Some(LogLevel::Warning),
        b'I' => Some(LogLevel::Info),
        b'D' => Some(LogLevel::Debug),
        _ => None,
    }
}

/// Parses a syslog priority such as `<11>`, which encodes `facility * 8 + level`.
fn level_from_syslog(text: &str) -> Option<LogLevel> {
    let (number, _) = text.strip_prefix('<')?.split_once('>')?;
    Some(match number.parse::<u32>().ok().filter(|n| *n < 192)? % 8 {
        0..=3 => LogLevel::Error,
        4 => LogLevel::Warning,
        5 | 6 => LogLevel::Info,
        _ => LogLevel::Debug,
    })
}

/// Finds a level keyword near the start of the line, such as `[error]`, `ERROR`, or `warn:`.
///
/// A keyword in the middle of a sentence counts only if it is uppercase. Exceptions and panics are
/// always errors.
fn level_from_keyword(text: &str) -> Option<LogLevel> {
    const CRASH_PREFIXES: [&str; 4] =
        ["Traceback (most recent call last)", "panic: ", "Exception in thread", "Unhandled"];
    if CRASH_PREFIXES.iter().any(|prefix| text.starts_with(prefix))
        || text.contains("thread '") && text.contains(" panicked at ")
    {
        return Some(LogLevel::Error);
    }
    // Match `java.lang.NullPointerException`, `TypeError: ...` or `Error [ERR_X]: ...`.
    let first = text.split([' ', ':']).next().unwrap_or_default();
    let rest = &text[first.len()..];
    let is_exception = first.ends_with("Exception") || first.ends_with("Error");
    let is_qualified_name = rest.is_empty() && first.contains('.');
    if is_exception && (rest.starts_with(": ") || rest.starts_with(" [ERR_") || is_qualified_name) {
        return Some(LogLevel::Error);
    }
    let mut word_count = 0;
    for part in text.split([' ', '\t', '[', ']', '(', ')', '|', ',', ':', '/']) {
        if part.is_empty() {
            continue;
        }
        word_count += 1;
        if word_count > 8 {
            break;
        }
        let Some(severity) = LogLevel::from_name(part) else { continue };
        let is_uppercase = part.bytes().all(|b| b.is_ascii_uppercase());
        let offset = part.as_ptr() as usize - text.as_ptr() as usize;
        let before = text[..offset].bytes().last();
        let after = text.as_bytes().get(offset + part.len());
        let is_delimited =
            matches!(before, Some(b'[' | b'(' | b'|')) || (after == Some(&b':') && word_count <= 4);
        if is_uppercase || is_delimited || word_count == 1 && after != Some(&b' ') {
            return Some(severity);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_levels_in_common_formats() {
        use LogLevel::{Debug, Error, Info, None, Warning};
        for (line, expected) in [
            (r#"{"time":"…","level":"error","msg":"no info"}"#, Error),
            (r#"{"level":50,"msg":"x"}"#, Error),
            (r#"{"severity":"WARNING","message":"x"}"#, Warning),
            (r#"{"msg":"level of water"}"#, None),
            ("time=2026 level=warn msg=\"an error\"", Warning),
            ("ts=1 lvl=dbug msg=x", None),
            ("E0102 15:04:05.678901       1 main.go:12] x", Error),
            ("I0102 15:04:05.678901       1 main.go:12] error", Info),
            ("<11>Oct 11 22:14:15 host app: x", Error),
            ("<30>Oct 11 22:14:15 host app: x", Info),
            ("2026/11/21 10:00:00 [error] 31#31: *1 open() failed", Error),
            ("2026/11/21 10:00:00 [notice] 1#1: start worker", Info),
            ("2026-11-21 10:00:00,123 WARN  [main] o.a.Foo - slow", Warning),
            ("2026-11-21 10:00:00.123 DEBUG 1 --- [main] c.e.App : x", Debug),
            ("ERROR: relation does not exist", Error),
            ("error: could not open", Error),
            ("Error: listen EADDRINUSE", Error),
            ("thread 'main' panicked at src/main.rs:1:1:", Error),
            ("panic: runtime error: index out of range", Error),
            ("Traceback (most recent call last):", Error),
            ("java.lang.IllegalStateException: boom", Error),
            ("TypeError: x is not a function", Error),
            ("no error at all, everything fine", None),
            ("GET /errors/info 200", None),
            ("info about the weather", None),
            ("", None),
        ] {
            assert_eq!(LogLevel::detect(line), expected, "{line}");
        }
    }
}
