//! Detects the level of a log line in common formats: JSON, logfmt, klog, syslog, nginx, log4j, and
//! plain text.

use super::{
    ErrorKind, ParsedLine,
    fields::top_level_keys,
    format::{after_timestamp, leading_timestamp_len},
    line::prefix_of,
};

/// The number of bytes in which the level of a line is looked for, unless the line is JSON.
const MAX_HEAD_BYTES: usize = 400;
/// The keys of a level field, in any case.
const LEVEL_KEYS: [&str; 11] = [
    "level",
    "severity",
    "lvl",
    "loglevel",
    "levelname",
    "level_name",
    "log.level",
    "@l",
    "@level",
    "severitytext",
    "severity_text",
];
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

    /// Returns the level of a line without escape sequences.
    pub fn detect(line: &str) -> Self {
        ParsedLine::parse(line).level
    }

    /// Parses a level name, ignoring case.
    fn from_name(name: &str) -> Option<Self> {
        let mut buffer = [0; "information".len()];
        let lowercase = buffer.get_mut(..name.len())?;
        lowercase.copy_from_slice(name.as_bytes());
        lowercase.make_ascii_lowercase();
        Some(match str::from_utf8(lowercase).ok()? {
            "error" | "err" | "erro" | "eror" | "severe" | "fatal" | "fata" | "ftl" => Self::Error,
            "panic" | "pani" | "dpanic" | "critical" | "crit" | "crt" => Self::Error,
            "alert" | "emerg" | "emergency" => Self::Error,
            "warning" | "warn" | "wrn" | "deprecated" => Self::Warning,
            "info" | "inf" | "information" | "notice" | "noti" | "note" => Self::Info,
            "debug" | "debu" | "dbug" | "dbg" | "trace" | "trac" | "trce" | "trc" => Self::Debug,
            "verbose" | "vrb" | "fine" | "finer" | "finest" => Self::Debug,
            _ => return None,
        })
    }

    /// Parses a numeric level in `line`. Each logger has its own scale.
    pub(super) fn from_number(digits: &str, line: &str) -> Option<Self> {
        Some(match digits.parse::<u32>().ok()? {
            // Monolog
            400.. => Self::Error,
            300.. => Self::Warning,
            200.. => Self::Info,
            100.. => Self::Debug,
            // pino and bunyan
            50.. => Self::Error,
            40.. => Self::Warning,
            30.. => Self::Info,
            10.. => Self::Debug,
            // Small numbers rise with the severity in Nextcloud's log, and fall in GELF.
            number if line.contains("\"reqId\":") => match number {
                0 => Self::Debug,
                1 => Self::Info,
                2 => Self::Warning,
                _ => Self::Error,
            },
            number if line.contains("\"short_message\":") => Self::from_syslog(number),
            _ => return None,
        })
    }

    fn from_syslog(severity: u32) -> Self {
        match severity {
            0..=3 => Self::Error,
            4 => Self::Warning,
            5 | 6 => Self::Info,
            _ => Self::Debug,
        }
    }
}

/// A level that a line states.
#[derive(Clone, Copy, Debug)]
pub(super) struct StatedLevel {
    pub level: LogLevel,
    /// The offset after the level, if the level is a logger's label rather than a field or a part
    /// of the message.
    pub label_end: Option<usize>,
}

/// Returns the level that `line` states.
pub(super) fn stated_level(line: &str) -> Option<StatedLevel> {
    let unlabeled = |level| StatedLevel { level, label_end: None };
    let rest = after_timestamp(line);
    let head = prefix_of(rest, MAX_HEAD_BYTES);
    if rest.starts_with('{') {
        let level = level_from_mongodb(head).or_else(|| level_from_json(rest));
        // The level may also be in a nested object.
        return level.or_else(|| level_from_field(head)).map(unlabeled);
    }
    if let Some(level) = level_from_klog(head) {
        let label_end = head.find("] ").map(|offset| line.len() - rest.len() + offset);
        return Some(StatedLevel { level, label_end });
    }
    let is_dotnet_error = head.starts_with("fail: ");
    if let Some(level) = level_from_syslog(head).or(is_dotnet_error.then_some(LogLevel::Error)) {
        return Some(unlabeled(level));
    }
    // A field after the label is a part of the message, as in `INFO set level=error`.
    let line = prefix_of(line, MAX_HEAD_BYTES);
    let keyword = find_keyword(line);
    let before_label = &line[..keyword.and_then(|keyword| keyword.label_end).unwrap_or(line.len())];
    let level =
        level_from_field(before_label).or_else(|| is_crash(head).then_some(LogLevel::Error));
    level.map(unlabeled).or(keyword)
}

/// Returns the level of a line that states none. Command-line tools and Go's standard logger print
/// errors such as `wget: bad address 'db'`.
pub(super) fn implied_level(line: &str) -> LogLevel {
    let head = prefix_of(after_timestamp(line), MAX_HEAD_BYTES);
    let is_error = !head.starts_with('{') && head.contains(": ") && ErrorKind::of(head).is_some();
    if is_error { LogLevel::Error } else { LogLevel::None }
}

/// Parses the level of a JSON object. A name is more reliable than a number next to it.
fn level_from_json(object: &str) -> Option<LogLevel> {
    let mut numeric = None;
    for (_, rest) in top_level_keys(object).filter(|(key, _)| is_level_key(key)) {
        match LogLevel::from_name(leading_value(rest)) {
            Some(level) => return Some(level),
            None => numeric = numeric.or(LogLevel::from_number(leading_value(rest), object)),
        }
    }
    numeric
}

fn is_level_key(key: &str) -> bool {
    LEVEL_KEYS.iter().any(|name| key.eq_ignore_ascii_case(name))
}

fn leading_value(text: &str) -> &str {
    let value = text.trim_start_matches([' ', '"']);
    &value[..value.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(value.len())]
}

/// Parses MongoDB's `{"t":{"$date":…},"s":"E",…`.
fn level_from_mongodb(text: &str) -> Option<LogLevel> {
    let (_, severity) = text.strip_prefix(r#"{"t":{"$date":"#)?.split_once(r#""s":""#)?;
    level_from_initial(severity.bytes().next()?)
}

/// Parses a level field such as `"level":"error"`, `level=warn`, or `"severity": 50`.
fn level_from_field(text: &str) -> Option<LogLevel> {
    let mut offset = 0;
    while let Some(found) = text[offset..].find(['=', ':']) {
        let end = offset + found;
        offset = end + 1;
        let name = text[..end].trim_end_matches(['"', ' ']);
        let start = name
            .char_indices()
            .rfind(|(_, c)| !(c.is_ascii_alphanumeric() || *c == '.' || *c == '_'))
            .map_or(0, |(i, c)| i + c.len_utf8());
        if is_level_key(&name[start..]) {
            let value = leading_value(&text[offset..]);
            return LogLevel::from_name(value).or_else(|| LogLevel::from_number(value, text));
        }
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
    Some(LogLevel::from_syslog(number.parse::<u32>().ok().filter(|n| *n < 192)? % 8))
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
        || super::trace::is_ruby_exception(text)
        || is_exception
        || text.contains("http: panic serving ")
}

/// Finds a level keyword near the start of the line, such as `[error]`, `ERROR`, or `warn:`.
fn find_keyword(text: &str) -> Option<StatedLevel> {
    let parts = text.split([' ', '\t', '[', ']', '(', ')', '<', '>', '|', ',', ':', '/']);
    let words = parts.filter(|part| part.starts_with(char::is_alphabetic));
    words.take(MAX_PREFIX_WORDS).enumerate().find_map(|(index, word)| {
        let offset = word.as_ptr() as usize - text.as_ptr() as usize;
        let before = &text[..offset];
        let after = &text[offset + word.len()..];
        // Monolog puts its channel first: `production.ERROR:`.
        let channel_level = word.rsplit_once('.').filter(|_| after.starts_with(':'));
        // npm shouts: `npm ERR!`.
        let name = channel_level.map_or(word, |(_, name)| name).trim_end_matches('!');
        let level = match name.as_bytes() {
            // PostgreSQL and NestJS use `LOG` for their ordinary lines.
            b"LOG" => LogLevel::Info,
            [initial] if before.ends_with(" [") && after.starts_with("] ") => {
                level_from_initial(*initial)?
            }
            _ => LogLevel::from_name(name)?,
        };
        let is_label =
            is_label(before, name, after) || index == 1 && follows_program(before, after);
        let introduces_message = channel_level.is_none()
            && (index < 4 && after.starts_with(':') && !is_absent(&after[1..])
                || offset == 0 && !after.starts_with([' ', ':']));
        let label_end = is_label.then_some(offset + word.len());
        (is_label || introduces_message).then_some(StatedLevel { level, label_end })
    })
}

/// Returns true if the name of a level is set apart from the text around it. In the middle of a
/// sentence, it counts only if it is uppercase.
fn is_label(before: &str, name: &str, after: &str) -> bool {
    // zap puts its level into a column of its own.
    let is_column = before.ends_with('\t') && after.starts_with('\t')
        || before.ends_with("  ") && after.starts_with("  ") && !before.trim().is_empty();
    name.bytes().all(|byte| byte.is_ascii_uppercase())
        || is_column
        || before.ends_with(['[', '(', '|'])
        || before.ends_with(" <") && after.starts_with("> ")
        // Apache httpd puts its module first: `[core:error]`.
        || before.ends_with(':') && after.starts_with(']')
}

/// Returns true if the second word of a line is a label behind a program's name, as in
/// `bridge:error gone` or `bridge error 2026-05-01 gone`. In `sync: error count 0`, it is not.
fn follows_program(before: &str, after: &str) -> bool {
    let Some(message) = after.strip_prefix([' ', '\t']) else { return false };
    before.ends_with(':') || leading_timestamp_len(message.trim_start()) > 0
}

/// Returns true if the text after `error:` says that there is no error.
fn is_absent(value: &str) -> bool {
    let value = value.split([',', '}']).next().unwrap_or(value).trim();
    ["null", "nil", "<nil>", "none", "false", "0"]
        .iter()
        .any(|word| value.eq_ignore_ascii_case(word))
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
            ("ts=1 lvl=dbug msg=x", Debug),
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
            (r#"{"message":"placed","level":200,"level_name":"INFO"}"#, Info),
            (r#"{"context":{"level":"error"},"level":250}"#, Info),
            (r#"{"message":"a level=info \\","level":400}"#, Error),
            (&format!(r#"{{"message":"{}","level":500}}"#, "x".repeat(900)), Error),
            (r#"{"level":40,"levelname":"ERROR"}"#, Error),
            (r#"{"log":{"level":"warn"}}"#, Warning),
            (r#"{"reqId":"a","level":3}"#, Error),
            (r#"{"reqId":"a","level":1}"#, Info),
            (r#"{"short_message":"a","level":3}"#, Error),
            (r#"{"short_message":"a","level":6}"#, Info),
            (r#"{"player":"ann","level":3}"#, None),
            (r#"{"@t":"2026-01-05T10:00:00Z","@mt":"gone","@l":"Error"}"#, Error),
            (r#"2026-01-05T10:00:00Z {"msg":"gone","level":"error"}"#, Error),
            ("2026-01-05T10:00:00.123Z\terror\tworker/run.go:41\tgone", Error),
            ("2026-01-05T10:00:00.123Z\tinfo\tretry: connection refused", Info),
            ("2026-01-05T10:00:00.123Z alert sent to the team", None),
            ("ERRO[0003] gone", Error),
            ("2026-01-05 10:00:00.123456+00:00 [erro] <0.229.0> gone", Error),
            ("[10:00:00 FTL] gone", Error),
            ("10:00AM INF retrying: i/o timeout", Info),
            ("10:00AM retrying: i/o timeout", Error),
            ("2026.01.05 10:00:00.168802 [ 847 ] {} <Error> Shop: gone", Error),
            ("response: <Error><Code>NoSuchKey</Code></Error>", None),
            ("2026/01/05 10:00:00 repo.go:12:Open() [E] gone", Error),
            ("press [E]dit to continue", None),
            (
                "2026-01-05 10:00:00 5 [Warning] Access denied for user 'a'@'b' (using password: \
                 NO)",
                Warning,
            ),
            ("INFO set level=error", Info),
            ("NOTICE: PHP message: PHP Fatal error:  gone in /a.php on line 3", Error),
            ("NOTICE: PHP message: cache warmed", Info),
            (r#"WARNING: [pool www] child 7 said into stderr: "ERROR gone""#, Error),
            (r#"[error] 7#7: FastCGI sent in stderr: "PHP message: PHP Deprecated: old""#, Warning),
            (
                r#"[error] FastCGI sent in stderr: "PHP message: PHP Notice: a; PHP message: PHP Parse error: b""#,
                Error,
            ),
            (r#"[error] 7#7: FastCGI sent in stderr: "Primary script unknown""#, Error),
            (r#"[error] 7#7: refused, client: ::1, referrer: "PHP message: INFO a""#, Error),
            (r#"::1 - - "GET / HTTP/1.1" 200 1 "-" "PHP message: PHP Fatal error: a""#, None),
            ("bridge:error 2026-05-01 10:00:01: adapter disconnected", Error),
            ("bridge:info  2026-05-01 10:00:00: error: none left", Info),
            ("2026-05-01 10:00:01 worker-2:warn slow", Warning),
            ("bridge error 2026-05-01 10:00:01 adapter disconnected", Error),
            ("npm ERR! code ENOENT", Error),
            ("sync: error count 0", None),
            ("pulling image app:debug now", None),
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
