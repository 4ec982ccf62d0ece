//! Detects the level of a log line in common formats: JSON, logfmt, klog, syslog, nginx, log4j, access
//! logs, and plain text.

use super::{ErrorKind, Request};

/// The number of words, not counting numbers and times, in which a level keyword is looked for.
const MAX_PREFIX_WORDS: usize = 6;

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

    /// Detects the level of `line` from its first 400 characters. A request with a 5xx status is an
    /// error, whatever its level.
    pub fn detect(line: &str) -> Self {
        let line = match Request::parse(line) {
            Some(request) if request.is_server_error() => return Self::Error,
            // The client chooses the path and the headers, so they can't state a level.
            Some(request) if request.status_key.is_none() => &line[..request.start],
            _ => line,
        };
        let head = match line.char_indices().nth(400) {
            Some((end, _)) => &line[..end],
            None => line,
        };
        let trimmed = head.trim_start();
        if trimmed.starts_with('{') {
            return level_from_field(trimmed)
                .or_else(|| level_from_mongodb(trimmed))
                .unwrap_or_default();
        }
        level_from_klog(trimmed)
            .or_else(|| level_from_syslog(trimmed))
            .or_else(|| level_from_dotnet(trimmed))
            .or_else(|| level_from_field(trimmed))
            .or_else(|| is_crash(trimmed).then_some(Self::Error))
            .or_else(|| find_keyword(trimmed).map(|keyword| keyword.level))
            .or_else(|| is_system_error(trimmed).then_some(Self::Error))
            .unwrap_or_default()
    }
}

/// Parses MongoDB's `{"t":{"$date":…},"s":"E",…`.
fn level_from_mongodb(text: &str) -> Option<LogLevel> {
    let (_, severity) = text.strip_prefix(r#"{"t":{"$date":"#)?.split_once(r#""s":""#)?;
    level_from_initial(severity.bytes().next()?)
}

/// Parses the prefixes of ASP.NET Core that are no ordinary level names.
fn level_from_dotnet(text: &str) -> Option<LogLevel> {
    match text.get(..6)? {
        "fail: " => Some(LogLevel::Error),
        "dbug: " | "trce: " => Some(LogLevel::Debug),
        _ => None,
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
    level_from_initial(bytes[0])
}

fn level_from_initial(letter: u8) -> Option<LogLevel> {
    match letter {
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

/// Returns true for the first line of an exception or a panic.
fn is_crash(text: &str) -> bool {
    const PREFIXES: [&str; 4] =
        ["Traceback (most recent call last)", "panic: ", "Exception in thread", "Unhandled"];
    let is_rust_panic = text.contains("thread '") && text.contains(" panicked at ");
    // Ruby prints `app.rb:3:in 'pay': undefined method (NoMethodError)`.
    let is_ruby_exception = text.ends_with("Error)") && text.contains(":in ");
    // Match `java.lang.NullPointerException`, `TypeError: ...` or `Error [ERR_X]: ...`.
    let first = text.split([' ', ':']).next().unwrap_or_default();
    let rest = &text[first.len()..];
    let is_qualified_name = rest.is_empty() && first.contains('.');
    let is_exception = (first.ends_with("Exception") || first.ends_with("Error"))
        && (rest.starts_with(": ") || rest.starts_with(" [ERR_") || is_qualified_name);
    PREFIXES.iter().any(|prefix| text.starts_with(prefix))
        || is_rust_panic
        || is_ruby_exception
        || is_exception
        || text.contains("http: panic serving ")
}

/// Returns true for a line such as `wget: bad address 'db'`. Command-line tools and Go's standard
/// logger print errors without a level.
fn is_system_error(text: &str) -> bool {
    text.contains(": ") && ErrorKind::of(text).is_some()
}

/// A word that states the level of a line.
struct Keyword<'l> {
    level: LogLevel,
    /// The text after the word, if the word is a logger's label rather than part of the message.
    message: Option<&'l str>,
}

/// Finds a level keyword near the start of the line, such as `[error]`, `ERROR`, or `warn:`.
///
/// A keyword in the middle of a sentence counts only if it is uppercase.
fn find_keyword(text: &str) -> Option<Keyword<'_>> {
    let parts = text.split([' ', '\t', '[', ']', '(', ')', '|', ',', ':', '/']);
    let words = parts.filter(|part| part.starts_with(char::is_alphabetic));
    words.take(MAX_PREFIX_WORDS).enumerate().find_map(|(index, word)| {
        let offset = word.as_ptr() as usize - text.as_ptr() as usize;
        let (before, after) = (&text[..offset], &text[offset + word.len()..]);
        // Monolog puts its channel first: `production.ERROR:`.
        let channel_level = word.rsplit_once('.').filter(|_| after.starts_with(':'));
        let name = channel_level.map_or(word, |(_, name)| name);
        // PostgreSQL and NestJS use `LOG` for their ordinary lines.
        let level = LogLevel::from_name(name).or((name == "LOG").then_some(LogLevel::Info))?;
        let is_label = name.bytes().all(|byte| byte.is_ascii_uppercase())
            || before.ends_with(['[', '(', '|'])
            // Apache httpd puts its module first: `[core:error]`.
            || before.ends_with(':') && after.starts_with(']');
        let introduces_message = channel_level.is_none()
            && (index < 4 && after.starts_with(':') && !is_absent(&after[1..])
                || offset == 0 && !after.starts_with([' ', ':']));
        (is_label || introduces_message)
            .then(|| Keyword { level, message: is_label.then_some(after) })
    })
}

/// Returns true if the text after `error:` says that there is no error.
fn is_absent(value: &str) -> bool {
    let value = value.split([',', '}']).next().unwrap_or(value).trim();
    ["null", "nil", "<nil>", "none", "false", "0"]
        .iter()
        .any(|word| value.eq_ignore_ascii_case(word))
}

/// Returns what follows the label that states a line's level, if it has such a label.
pub(super) fn text_after_level(line: &str) -> Option<&str> {
    if level_from_klog(line).is_some() {
        return line.split_once("] ").map(|(_, message)| message);
    }
    find_keyword(line)
        .filter(|keyword| keyword.level == LogLevel::Error && !is_crash(line))?
        .message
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
            ("2026-12-30 00:34:19,272 - app - ERROR - ujson is not available", Error),
            ("2026-12-30 00:34:19,272 - app - INFO - ERROR pages are cached", Info),
            ("2026-12-30 00:34:23.559 UTC [99] ERROR:  relation does not exist", Error),
            ("2026-12-30 00:34:23.559 UTC [99] LOG:  statement: SET x = ERROR", Info),
            ("[2026-12-30 00:34:30 +0000] [66] [ERROR] Worker (pid:67) exited", Error),
            ("[2026-12-30 00:34:19] production.ERROR: no cart", Error),
            ("[2026-12-30 00:34:19] production.INFO: no cart", Info),
            ("[Wed Dec 30 00:34:19.1 2026] [core:error] [pid 7] AH00037", Error),
            ("[Wed Dec 30 00:34:19.1 2026] [php:notice] [pid 7] ERROR", Info),
            ("[30-Dec-2026 00:34:19] ERROR: failed to open", Error),
            ("[Nest] 1  - 12/30/2026, 12:34:19 AM   ERROR [Cart] empty", Error),
            ("PHP Fatal error:  Allowed memory size exhausted", Error),
            ("fail: Microsoft.AspNetCore.Server.Kestrel[13]", Error),
            ("crit: Microsoft.AspNetCore.Hosting[6]", Error),
            (r#"{"t":{"$date":"2026-12-30T00:34:19"},"s":"E",  "c":"NETWORK"}"#, Error),
            (r#"{"t":{"$date":"2026-12-30T00:34:19"},"s":"I",  "c":"NETWORK"}"#, Info),
            ("2026/12/30 00:34:51 http: panic serving 10.0.0.2:5: nil map", Error),
            ("app.rb:3:in 'pay': undefined method 'x' (NoMethodError)", Error),
            (r#"10.0.0.9 - - [30/Dec/2026:10:00:00 +0000] "GET /cart HTTP/1.1" 502 5"#, Error),
            (r#"10.0.0.9 - - [30/Dec/2026:10:00:00 +0000] "GET /cart HTTP/1.1" 200 502"#, None),
            (r#"::1 - - [30/Dec/2026:10:00:00 +0000] "GET /error.png HTTP/1.1" 404 1"#, None),
            (r#"::1 - - [30/Dec/2026:10:00:00 +0000] "GET /?level=error HTTP/1.1" 200 1"#, None),
            (r#"INFO:     10.0.0.9:5 - "GET / HTTP/1.1" 500 Internal Server Error"#, Error),
            ("GET /cart 503 31ms", Error),
            (
                r#"{"DownstreamStatus":502,"OriginStatus":0,"RequestMethod":"GET","level":"info"}"#,
                Error,
            ),
            (
                r#"{"DownstreamStatus":200,"OriginStatus":502,"RequestMethod":"GET","level":"info"}"#,
                Info,
            ),
            (r#"{"level":"info","request":{"method":"GET","uri":"/"},"status":504}"#, Error),
            (r#"{"level":"info","msg":"order moved","status":500}"#, Info),
            ("level=info method=GET path=/cart status=500", Error),
            ("level=info method=GET path=/orders?status=500 status=200", Info),
            (r#"{"level":30,"error":null,"failed":0,"msg":"batch done"}"#, Info),
            ("sync done errors=0 err=<nil>", None),
            ("2026/12/30 00:34:51 sync done, error: <nil>", None),
            ("Checking config: 0 errors", None),
            ("calling console.error: twice", None),
            ("  -error-log string", None),
            ("no error at all, everything fine", None),
            ("GET /errors/info 200", None),
            ("info about the weather", None),
            ("", None),
        ] {
            assert_eq!(LogLevel::detect(line), expected, "{line}");
        }
    }
}
