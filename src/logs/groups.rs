//! Groups the errors of one log by their pattern, in bounded memory.

use std::{collections::HashMap, ops::RangeInclusive};

use super::{
    Histogram, LineKind, LogLevel, ParsedLine, Quote, SelectedLine, ansi, error_pattern,
    mask_credentials,
    trace::{announces_chained_trace, is_stack_trace_start, stated_exception},
};
use crate::text::truncate_message;

/// The maximum number of groups for a log, and for a service. Further errors are only counted.
pub const MAX_GROUPS: usize = 1_000;
/// The number of spans into which a group's trend divides the period.
pub const TREND_CELLS: usize = 8;
/// The longest time between a message and the stack trace that was logged with it, in nanoseconds.
const MAX_TRACE_DELAY: i64 = 50_000_000;
/// The longest time between two lines of a stack trace, in nanoseconds.
const MAX_FRAME_DELAY: i64 = 1_000_000_000;

/// The occurrences of one error. Times are nanoseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorGroup {
    /// The line that states the last occurrence.
    pub example: Quote,
    pub count: u64,
    pub first: i64,
    pub last: i64,
    pub trend: [u64; TREND_CELLS],
}

impl ErrorGroup {
    /// Adds the occurrences of `other`.
    pub fn merge(&mut self, other: Self) {
        self.first = if self.count == 0 { other.first } else { self.first.min(other.first) };
        self.count += other.count;
        self.trend.iter_mut().zip(other.trend).for_each(|(cell, count)| *cell += count);
        if other.last >= self.last {
            (self.last, self.example) = (other.last, other.example);
        }
    }
}

/// The errors of a log.
#[derive(Clone, Debug, Default)]
pub struct ErrorGroups {
    pub by_pattern: HashMap<String, ErrorGroup>,
    /// The number of errors that had no group once [`MAX_GROUPS`] was reached.
    pub ungrouped: u64,
}

/// An error whose stack trace may not have ended yet.
#[derive(Debug)]
struct OpenError {
    at: i64,
    last_line_at: i64,
    /// The line that identifies the error: the last exception in its trace, or else its first line.
    line: String,
    /// True if a trace that starts now belongs to this error.
    accepts_trace: bool,
    /// True if the first line only names a place or a logger, and the message follows it.
    awaits_message: bool,
}

/// Groups the lines that a [`super::Selector`] has selected for [`LogLevel::Error`].
#[derive(Debug)]
pub struct ErrorGrouper {
    period: RangeInclusive<i64>,
    /// The latest error on stdout and on stderr.
    open: [Option<OpenError>; 2],
    groups: ErrorGroups,
}

impl ErrorGrouper {
    /// Creates a grouper whose trends cover `period`.
    pub fn new(period: RangeInclusive<i64>) -> Self {
        Self { period, open: [None, None], groups: ErrorGroups::default() }
    }

    /// Processes the next line of the log.
    pub fn push(&mut self, selected: &SelectedLine) {
        let raw = String::from_utf8_lossy(&selected.line.text);
        let (text, at) = (ansi::strip_escapes(raw.trim_end()), selected.line.at);
        let is_continuation = selected.role.is_continuation;
        let open = &mut self.open[usize::from(selected.line.kind == LineKind::Stderr)];
        if let Some(error) = open.as_mut().filter(|e| e.includes(&text, at, is_continuation)) {
            return error.extend(&text, at);
        }
        // An indented line can be an error by itself, but a frame without its first line is none.
        if is_continuation && LogLevel::detect(&text) != LogLevel::Error {
            return;
        }
        let finished = open.replace(OpenError::new(text.into_owned(), at));
        finished.into_iter().for_each(|error| self.count(error));
    }

    /// Ends the log.
    pub fn finish(mut self) -> ErrorGroups {
        std::mem::take(&mut self.open).into_iter().flatten().for_each(|error| self.count(error));
        self.groups
    }

    fn count(&mut self, OpenError { at, line, .. }: OpenError) {
        let (pattern, groups) =
            (error_pattern(&ParsedLine::parse(line.trim())), &mut self.groups.by_pattern);
        if groups.len() >= MAX_GROUPS && !groups.contains_key(&pattern) {
            self.groups.ungrouped += 1;
            return;
        }
        let mut trend = [0; TREND_CELLS];
        trend[Histogram::cell_of(at, &self.period, TREND_CELLS)] = 1;
        let example = mask_credentials(line.trim_start()).map(|line| truncate_message(line).into());
        let occurrence = ErrorGroup { example, count: 1, first: at, last: at, trend };
        groups.entry(pattern).or_default().merge(occurrence);
    }
}

impl OpenError {
    fn new(line: String, at: i64) -> Self {
        let is_rust_panic = line.starts_with("thread '") && line.ends_with(':');
        let is_dotnet_header = line.get(4..6) == Some(": ") && line.ends_with(']');
        Self {
            at,
            last_line_at: at,
            accepts_trace: !is_stack_trace_start(&line),
            awaits_message: is_rust_panic || is_dotnet_header,
            line,
        }
    }

    /// Returns true if `line` belongs to this error.
    fn includes(&self, line: &str, at: i64, is_continuation: bool) -> bool {
        let delay = at.saturating_sub(self.last_line_at);
        match is_continuation {
            true => delay <= MAX_FRAME_DELAY,
            false => self.accepts_trace && delay <= MAX_TRACE_DELAY && is_stack_trace_start(line),
        }
    }

    fn extend(&mut self, line: &str, at: i64) {
        self.last_line_at = at;
        if line.is_empty() {
            return;
        }
        self.accepts_trace = announces_chained_trace(line);
        let is_message = std::mem::take(&mut self.awaits_message);
        if let Some(statement) = stated_exception(line).or(is_message.then_some(line)) {
            statement.clone_into(&mut self.line);
        }
    }
}
