//! A bounded buffer of recent log lines from several sources, merged by time.

use std::{
    collections::{HashMap, VecDeque},
    hash::Hash,
};

use skep_base::text::truncate_middle;

use super::{LineRole, LogLevel, ParsedLine, SelectedLine, TraceTracker, ansi};

/// The reason that a source can't be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// Other streams take all the sessions that sshd allows.
    #[error("{0}")]
    SessionLimit(String),
    /// The engine does not know the task or the container.
    #[error("{0}")]
    NotFound(String),
    /// The log file was truncated. Its lines still arrive, but late.
    #[error("{0}")]
    Truncated(String),
    #[error("{0}")]
    Other(String),
}

/// The origin of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineKind {
    /// A line of standard output.
    Stdout,
    /// A line of standard error.
    Stderr,
    /// A separator inserted by skep, for example to mark a gap or the end of an attempt.
    Ruler,
}

/// A raw log line that has not been added to a buffer yet.
#[derive(Clone, Debug)]
pub struct RawLine {
    /// The engine's timestamp in nanoseconds since the Unix epoch, or 0 if there is none.
    pub at: i64,
    pub kind: LineKind,
    /// The raw bytes. Invalid UTF-8 is replaced when the line is added.
    pub text: Vec<u8>,
}

/// A buffered log line from a source of type `S`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line<S> {
    /// The line's sequence number in order of arrival, starting at 1.
    pub seq: u64,
    /// The engine's timestamp in nanoseconds since the Unix epoch.
    pub at: i64,
    pub source: S,
    pub kind: LineKind,
    /// The level of the line. A stack trace has the level of its first line.
    pub severity: LogLevel,
    /// Whether this line continues the previous one, as in a stack trace.
    pub is_continuation: bool,
    /// Whether this line passes the most recently applied filter.
    pub passes: bool,
    /// The timestamp used for merging, which never decreases within a source. A continuation line
    /// inherits the value of the previous line so that other sources can't come between them.
    order: i64,
    pub text: Box<str>,
}

impl<S> Line<S> {
    /// Returns true if the line is an error that doesn't merely continue the previous line.
    pub fn starts_error(&self) -> bool {
        self.severity == LogLevel::Error && self.kind != LineKind::Ruler && !self.is_continuation
    }
}

/// Returns how many entries a line of `len` bytes counts as when the engine applies `tail`.
pub fn entry_count(len: usize) -> usize {
    1 + len / (16 << 10)
}

/// What a buffer remembers about the lines that it has received from one source.
#[derive(Clone, Debug, Default)]
struct SourceState {
    /// The merge timestamp of the last line.
    order: i64,
    /// For stdout and stderr, the trace state and whether the last line passed the filter.
    traces: [(TraceTracker, bool); 2],
    /// The timestamp of the oldest line.
    oldest: Option<i64>,
    entries: usize,
}

/// The most recent lines from a set of sources, merged by time.
#[derive(Debug)]
pub struct Buffer<S> {
    lines: VecDeque<Line<S>>,
    next: u64,
    dropped: u64,
    bytes: usize,
    limit: usize,
    passing: usize,
    /// Lines before this index have not been checked against the current filter yet.
    unfiltered: usize,
    sources: HashMap<S, SourceState>,
    /// The latest error for each source that could not be read.
    errors: HashMap<S, SourceError>,
}

/// The default maximum number of lines in a buffer.
pub const MAX_LINES: usize = 50_000;
/// The maximum total size of a buffer's text, which bounds memory use when lines are long.
const MAX_TOTAL_BYTES: usize = 64 << 20;
/// The maximum size of one line. Longer lines are shortened in the middle.
pub const MAX_LINE_BYTES: usize = 128 << 10;

impl<S> Default for Buffer<S> {
    fn default() -> Self {
        Self::with_limit(MAX_LINES)
    }
}

impl<S> Buffer<S> {
    /// Creates a buffer whose sequence numbers start after `seq`.
    pub fn numbered_after(seq: u64) -> Self {
        Self { next: seq, ..Self::default() }
    }

    /// Creates a buffer that holds at most `limit` lines.
    pub fn with_limit(limit: usize) -> Self {
        Self {
            lines: VecDeque::new(),
            next: 0,
            dropped: 0,
            bytes: 0,
            limit: limit.max(1),
            passing: 0,
            unfiltered: 0,
            sources: HashMap::new(),
            errors: HashMap::new(),
        }
    }
}

impl<S: Clone + Eq + Hash> Buffer<S> {
    /// Merges lines from one source into the buffer by time. `incoming` must be in arrival order,
    /// and `filter` must be the filter in effect since the last [`Buffer::refilter`].
    pub fn extend(
        &mut self,
        source: &S,
        incoming: impl IntoIterator<Item = RawLine>,
        filter: impl Fn(&Line<S>) -> bool,
    ) {
        let mut state = self.sources.remove(source).unwrap_or_default();
        let mut new_lines = Vec::new();
        for raw in incoming {
            let stream = usize::from(raw.kind == LineKind::Stderr);
            let text = decode_and_truncate(&raw.text);
            let role =
                state.traces[stream].0.classify(&ParsedLine::parse(&ansi::visible_text(&text)));
            let mut line = self.new_line(source, &mut state, (&raw, text), role);
            let previous_passes = &mut state.traces[stream].1;
            line.passes = filter(&line) || role.is_continuation && *previous_passes;
            *previous_passes = line.passes;
            new_lines.push(line);
        }
        self.sources.insert(source.clone(), state);
        self.insert(new_lines);
    }

    /// Merges the results of a search of one source into the buffer. All of them are shown.
    pub fn extend_selected(&mut self, source: &S, selected: &[SelectedLine]) {
        let mut state = self.sources.remove(source).unwrap_or_default();
        let new_line = |SelectedLine { line, role, .. }: &SelectedLine| {
            self.new_line(source, &mut state, (line, decode_and_truncate(&line.text)), *role)
        };
        let new_lines = selected.iter().map(new_line).collect();
        self.sources.insert(source.clone(), state);
        self.insert(new_lines);
    }

    fn new_line(
        &mut self,
        source: &S,
        state: &mut SourceState,
        (raw, text): (&RawLine, Box<str>),
        LineRole { level, is_continuation }: LineRole,
    ) -> Line<S> {
        if !is_continuation || state.order == 0 {
            state.order = state.order.max(raw.at);
        }
        if raw.at != 0 {
            state.oldest = Some(state.oldest.map_or(raw.at, |oldest| oldest.min(raw.at)));
        }
        state.entries += entry_count(raw.text.len());
        self.next += 1;
        Line {
            seq: self.next,
            at: raw.at,
            source: source.clone(),
            kind: raw.kind,
            severity: level,
            is_continuation,
            passes: true,
            order: state.order,
            text,
        }
    }

    /// Merges lines into the buffer, and evicts the oldest lines if it is full. The lines may be
    /// copies from another buffer, in that buffer's order.
    pub fn insert(&mut self, lines: Vec<Line<S>>) {
        self.bytes += lines.iter().map(|line| line.text.len()).sum::<usize>();
        self.passing += lines.iter().filter(|line| line.passes).count();
        self.merge(lines);
        while self.lines.len() > self.limit || self.bytes > MAX_TOTAL_BYTES && self.lines.len() > 1
        {
            self.drop_oldest();
        }
    }

    /// Returns the time of the oldest line from `source`, provided that the source has sent at
    /// least `tail` entries. The source may then have older lines that were not requested.
    pub fn cut_off_at(&self, source: &S, tail: usize) -> Option<i64> {
        self.sources.get(source).filter(|state| state.entries >= tail)?.oldest
    }

    /// Adds lines that predate all buffered lines from `source`. If they don't all fit within the
    /// line limit, the oldest are skipped instead of evicting newer lines.
    pub fn extend_older(
        &mut self,
        source: &S,
        incoming: Vec<RawLine>,
        filter: impl Fn(&Line<S>) -> bool,
    ) {
        let capacity = self.limit.saturating_sub(self.lines.len());
        let skip = incoming.len().saturating_sub(capacity);
        let newest = self.sources.remove(source).unwrap_or_default();
        self.extend(source, incoming.into_iter().skip(skip), filter);
        let older = self.sources.entry(source.clone()).or_default();
        *older = SourceState {
            order: newest.order.max(older.order),
            oldest: older.oldest.or(newest.oldest),
            entries: newest.entries + older.entries,
            traces: newest.traces,
        };
    }

    fn drop_oldest(&mut self) {
        let Some(line) = self.lines.pop_front() else { return };
        self.dropped += 1;
        self.bytes -= line.text.len();
        self.passing -= usize::from(line.passes && self.unfiltered == 0);
        self.unfiltered = self.unfiltered.saturating_sub(1);
    }

    /// Merges sorted lines into the buffer. Usually they are the newest and can simply be appended.
    fn merge(&mut self, new_lines: Vec<Line<S>>) {
        let Some(first) = new_lines.first().map(|l| l.order) else { return };
        if self.lines.back().is_none_or(|l| l.order <= first) {
            self.lines.extend(new_lines);
            return;
        }
        let index = self.lines.partition_point(|l| l.order <= first);
        let later = self.lines.split_off(index);
        let affects_unfiltered = index < self.unfiltered;
        let mut new_lines = new_lines.into_iter().peekable();
        for line in later {
            while let Some(next) = new_lines.next_if(|f| f.order < line.order) {
                self.lines.push_back(next);
            }
            self.lines.push_back(line);
        }
        self.lines.extend(new_lines);
        if affects_unfiltered {
            // The merge shifted lines that were still waiting to be filtered, so restart.
            // This is rare.
            self.refilter();
        }
    }

    /// Inserts a separator with a note from skep about `source` at time `at`.
    pub fn insert_ruler(
        &mut self,
        source: &S,
        at: i64,
        severity: LogLevel,
        text: &str,
        filter: impl Fn(&Line<S>) -> bool,
    ) {
        self.next += 1;
        let text = decode_and_truncate(text.as_bytes());
        let mut line = Line {
            seq: self.next,
            at,
            source: source.clone(),
            kind: LineKind::Ruler,
            severity,
            is_continuation: false,
            passes: false,
            order: at,
            text,
        };
        line.passes = filter(&line);
        self.insert(vec![line]);
    }

    /// Returns the index of the first line at or after time `at`.
    pub fn first_index_since(&self, at: i64) -> usize {
        // A continuation line is ordered by the time of its first line, which is earlier.
        let index = self.lines.partition_point(|line| line.order < at);
        index - self.lines.range(..index).rev().take_while(|line| line.at >= at).count()
    }

    /// Starts filtering all lines again, newest first. Call [`Buffer::filter_batch`] with the new
    /// filter until it returns false.
    pub fn refilter(&mut self) {
        self.unfiltered = self.lines.len();
        self.passing = 0;
        for trace in self.sources.values_mut().flat_map(|state| &mut state.traces) {
            trace.1 = false;
        }
    }

    /// Applies `filter` to at most `max_lines` unchecked lines. Returns true if any lines remain.
    pub fn filter_batch(&mut self, max_lines: usize, filter: impl Fn(&Line<S>) -> bool) -> bool {
        let start = self.unfiltered.saturating_sub(max_lines);
        for index in start..self.unfiltered {
            let matches = filter(&self.lines[index]);
            // Show a continuation line whenever the line that it continues is shown.
            let head_passes = self.lines[index].is_continuation && index > start && {
                let head = &self.lines[index - 1];
                head.passes && head.source == self.lines[index].source
            };
            let line = &mut self.lines[index];
            line.passes = matches || head_passes;
            self.passing += usize::from(line.passes);
        }
        self.unfiltered = start;
        start > 0
    }

    /// Returns true if some lines have not been checked against the current filter yet.
    pub fn is_filtering(&self) -> bool {
        self.unfiltered > 0
    }

    /// Returns the number of checked lines that pass the filter.
    pub fn passing(&self) -> usize {
        self.passing
    }

    /// Returns true if the line at index `index` has been checked and passes the filter.
    pub fn is_shown(&self, index: usize) -> bool {
        index >= self.unfiltered && self.lines.get(index).is_some_and(|l| l.passes)
    }

    /// Returns the current index of the line with sequence number `seq`.
    pub fn position(&self, seq: u64) -> Option<usize> {
        self.lines.iter().rposition(|l| l.seq == seq)
    }

    /// Records why `source` can't be read, or clears its error if `error` is `None`.
    pub fn set_error(&mut self, source: S, error: Option<SourceError>) {
        match error {
            Some(error) => self.errors.insert(source, error),
            None => self.errors.remove(&source),
        };
    }

    /// Returns the sources that can't be read, each with its error.
    pub fn errors(&self) -> impl Iterator<Item = (&S, &SourceError)> {
        self.errors.iter()
    }

    /// Returns all buffered lines, oldest first.
    pub fn lines(&self) -> &VecDeque<Line<S>> {
        &self.lines
    }

    /// Returns the number of lines evicted to stay within the limits.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Returns the total number of lines ever added.
    pub fn total(&self) -> u64 {
        self.next
    }
}

fn decode_and_truncate(bytes: &[u8]) -> Box<str> {
    truncate_middle(&String::from_utf8_lossy(bytes), MAX_LINE_BYTES).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn incoming(at: i64, text: &str) -> RawLine {
        RawLine { at, kind: LineKind::Stdout, text: text.into() }
    }

    fn joined_text(buffer: &Buffer<&'static str>) -> String {
        buffer.lines().iter().map(|l| &*l.text).collect::<Vec<_>>().join(",")
    }

    #[test]
    fn merges_sources_by_time_and_preserves_order_within_each() {
        let mut buffer = Buffer::default();
        let any = |_: &Line<&'static str>| true;
        buffer.extend(&"a", [incoming(1, "a1"), incoming(5, "a5"), incoming(9, "a9")], any);
        buffer.extend(&"b", [incoming(2, "b2"), incoming(5, "b5"), incoming(20, "b20")], any);
        assert_eq!(joined_text(&buffer), "a1,b2,a5,b5,a9,b20");
        // Simulate a clock that was set back.
        buffer.extend(&"a", [incoming(3, "a3")], any);
        assert_eq!(joined_text(&buffer), "a1,b2,a5,b5,a9,a3,b20");
    }

    #[test]
    fn stack_trace_is_not_interleaved_with_other_sources() {
        let mut buffer = Buffer::default();
        let any = |_: &Line<&'static str>| true;
        buffer.extend(
            &"a",
            [incoming(1, "boom"), incoming(3, "\tat x"), incoming(5, "\tat y")],
            any,
        );
        assert_eq!(buffer.first_index_since(5), 2);
        buffer.extend(&"b", [incoming(2, "b")], any);
        assert_eq!(joined_text(&buffer), "boom,\tat x,\tat y,b");
        buffer.refilter();
        while buffer.filter_batch(100, |l| l.text.contains("boom")) {}
        assert_eq!(buffer.passing(), 3, "a stack trace should be shown with its first line");
    }

    #[test]
    fn oldest_lines_are_evicted_and_counted() {
        let mut buffer = Buffer::with_limit(100);
        for i in 0..107 {
            let line = RawLine { at: i, kind: LineKind::Stdout, text: b"x\xff".to_vec() };
            buffer.extend(&"t", [line], |_| true);
        }
        assert_eq!((buffer.lines().len(), buffer.dropped(), buffer.passing()), (100, 7, 100));
        assert_eq!(&*buffer.lines()[0].text, "x\u{fffd}");
    }

    #[test]
    fn line_size_and_total_size_are_bounded() {
        let mut buffer = Buffer::default();
        let long = format!("begin{}end", "x".repeat(2 * MAX_LINE_BYTES));
        for at in 0..1_000 {
            buffer.extend(&"t", [incoming(at, &long)], |_| true);
        }
        let stored_bytes: usize = buffer.lines().iter().map(|l| l.text.len()).sum();
        assert!(stored_bytes <= 64 << 20 && buffer.dropped() > 0, "{stored_bytes}");
        let line = &buffer.lines()[0].text;
        assert!(line.starts_with("begin") && line.ends_with("end"));
        assert!(
            line.contains("x … ") && line.len() < MAX_LINE_BYTES + 30,
            "truncation should be marked"
        );
    }

    #[test]
    fn older_lines_are_prepended_without_evicting_newer_ones() {
        let mut buffer = Buffer::with_limit(4);
        buffer.extend(&"t", [incoming(8, "8"), incoming(9, "9")], |_| true);
        let older = (1..6).map(|i| incoming(i, &i.to_string())).collect();
        buffer.extend_older(&"t", older, |_| true);
        buffer.extend(&"t", [], |_| true);
        assert_eq!(joined_text(&buffer), "4,5,8,9");
    }
}
