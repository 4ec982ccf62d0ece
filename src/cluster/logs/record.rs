//! Collects the lines that a program has logged for one error or warning.

use super::{
    LineRole, LogLevel, ParsedLine,
    trace::{
        announces_chained_trace, is_chained_cause, is_ruby_exception, is_stack_trace_start,
        stated_exception,
    },
};

/// The longest time between a message and the stack trace that was logged with it, in nanoseconds.
const MAX_TRACE_DELAY: i64 = 50_000_000;
/// The longest time between two lines of a stack trace, in nanoseconds.
const MAX_FRAME_DELAY: i64 = 1_000_000_000;

/// An error or a warning whose stack trace or report may not have ended yet.
#[derive(Debug)]
pub(super) struct Record {
    pub at: i64,
    pub level: LogLevel,
    /// The line that identifies the record: the last exception in its trace, or else
    /// its first line.
    pub line: String,
    pub message: String,
    /// The host of a URL in an outer exception. The innermost one often names no host.
    pub outer_host: Option<String>,
    last_line_at: i64,
    prefix: Option<Prefix>,
    /// True if a trace that starts now belongs to this record.
    accepts_trace: bool,
    expected: Expected,
}

/// What the next line of a record adds to its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Nothing,
    /// The whole message. So far, the record only names a place or a logger.
    Message,
    /// The reason that the previous line has announced.
    Reason,
}

/// The time, level and process in front of a record's first line. Some loggers repeat them on every
/// line of a message.
#[derive(Debug)]
struct Prefix {
    text: String,
    /// The space between the prefix and the first line's message.
    indent: usize,
    /// True if the first line starts a report, which includes all lines that have the
    /// very same prefix.
    starts_report: bool,
    was_indented: bool,
}

impl Record {
    pub fn new(line: &ParsedLine<'_>, at: i64) -> Self {
        let text = line.text.trim_start();
        let is_rust_panic = text.starts_with("thread '") && text.ends_with(':');
        let is_dotnet_header = text.get(4..6) == Some(": ") && text.ends_with(']');
        let split = line.split_prefix();
        let expected = match split.map(|(_, body)| body.trim()) {
            _ if is_rust_panic || is_dotnet_header => Expected::Message,
            Some("") => Expected::Message,
            Some(body) if body.ends_with(':') => Expected::Reason,
            _ => Expected::Nothing,
        };
        let prefix = split.map(|(prefix, body)| {
            // Erlang's reports start with stars or with an indented field.
            let is_erlang_report = body.trim_start().starts_with("** ")
                || indent_of(body) > 2 && has_microseconds(prefix);
            Prefix {
                text: prefix.to_owned(),
                indent: indent_of(body).max(1),
                starts_report: prefix.contains(|c: char| c.is_ascii_digit())
                    && (is_erlang_report || expected != Expected::Nothing),
                was_indented: false,
            }
        });
        Self {
            at,
            level: line.level,
            line: text.to_owned(),
            message: line.message(),
            outer_host: None,
            last_line_at: at,
            prefix,
            // A trace after a warning is an error of its own.
            accepts_trace: line.level == LogLevel::Error && !is_stack_trace_start(text),
            expected,
        }
    }

    /// Returns true for the empty lines and the rules with which some programs frame a warning.
    pub fn is_blank_warning(&self) -> bool {
        let body = self.prefix.as_ref().and_then(|prefix| self.message.strip_prefix(&prefix.text));
        self.level == LogLevel::Warning
            && body.is_some_and(|body| !body.contains(char::is_alphabetic))
    }

    /// Returns true if a line with the time `at` was logged together with this record.
    pub fn is_followed_at(&self, at: i64) -> bool {
        at.saturating_sub(self.last_line_at) <= MAX_TRACE_DELAY
    }

    /// Adds `line` and returns true, if it belongs to this record.
    pub fn absorb(&mut self, line: &ParsedLine<'_>, role: LineRole, at: i64) -> bool {
        let delay = at.saturating_sub(self.last_line_at);
        if delay > MAX_FRAME_DELAY || line.level > self.level {
            return false;
        }
        // A message of several lines can come between the exceptions of a chain.
        let is_in_trace = role.is_continuation && role.level >= self.level || is_link(line.text);
        let text = match delay <= MAX_TRACE_DELAY {
            _ if is_in_trace => Some(line.text),
            // Rails logs a line without a message, and then the exception.
            true if self.expected == Expected::Message && is_ruby_exception(line.text) => {
                Some(line.text)
            }
            true if self.accepts_trace && is_stack_trace_start(line.text) => Some(line.text),
            true => {
                self.prefix.as_mut().and_then(|p| p.continued_by(line.text, self.accepts_trace))
            }
            false => None,
        };
        text.inspect(|text| self.extend(text, at)).is_some()
    }

    fn extend(&mut self, line: &str, at: i64) {
        self.last_line_at = at;
        let text = line.trim_start_matches([' ', '\t', '*']);
        if text.is_empty() {
            return;
        }
        self.accepts_trace = announces_chained_trace(line);
        // The first line of an Erlang report only says that a server is terminating.
        let announces_reason = text.starts_with("Reason for termination");
        let next = if announces_reason { Expected::Reason } else { Expected::Nothing };
        let expected = std::mem::replace(&mut self.expected, next);
        if let Some(line) =
            stated_exception(line).or((expected == Expected::Message).then_some(text))
        {
            if self.outer_host.is_none() && self.line.contains("://") {
                self.outer_host = super::host_in(&self.line);
            }
            self.line = line.to_owned();
            self.message = ParsedLine::parse(line).message();
        } else if expected == Expected::Reason
            && !is_stack_trace_start(line)
            && !text.starts_with("at ")
        {
            self.message = format!("{}: {text}", self.message.trim_end_matches(':'));
        }
    }
}

impl Prefix {
    /// Returns the text after the prefix, if `line` repeats the prefix to continue the message.
    fn continued_by<'l>(&mut self, line: &'l str, accepts_trace: bool) -> Option<&'l str> {
        let body = strip_prefix_with_any_numbers(line, &self.text)?;
        let text = body.trim_start();
        let is_indented = indent_of(body) > self.indent;
        let is_in_report = self.starts_report && line.starts_with(&self.text);
        // A Python traceback ends with its exception, which is not indented.
        let is_in_trace = accepts_trace && is_stack_trace_start(text)
            || self.was_indented && stated_exception(text).is_some()
            || is_link(text);
        if !(text.is_empty() || is_indented || is_in_report || is_in_trace) {
            return None;
        }
        self.was_indented = is_indented;
        Some(if is_indented { body } else { text })
    }
}

/// Returns true if `line` links an exception to the previous one.
fn is_link(line: &str) -> bool {
    announces_chained_trace(line) || is_chained_cause(line)
}

fn indent_of(text: &str) -> usize {
    text.len() - text.trim_start().len()
}

fn has_microseconds(text: &str) -> bool {
    text.split('.').skip(1).any(|rest| rest.bytes().take_while(u8::is_ascii_digit).count() >= 6)
}

/// Like [`str::strip_prefix`], but the numbers in `prefix` match any number.
fn strip_prefix_with_any_numbers<'l>(line: &'l str, prefix: &str) -> Option<&'l str> {
    let is_digit = |c: char| c.is_ascii_digit();
    let mut parts = prefix.split(is_digit).filter(|part| !part.is_empty());
    parts
        .try_fold(line, |rest, part| rest.trim_start_matches(is_digit).strip_prefix(part))
        .map(|rest| rest.trim_start_matches(is_digit))
}
