//! Selects the lines of one log that a search asks for.

use std::collections::VecDeque;

use skep_base::text::filter::Filter;

use super::{
    LineKind, LineRole, LogLevel, ParsedLine, RawLine, TraceTracker, ansi, passes_as_shown,
};

/// The maximum number of context lines on each side of a match.
pub const MAX_CONTEXT_LINES: usize = 10_000;
/// How far the timestamps of stdout and stderr may be out of order, in nanoseconds.
const MAX_DISORDER: i64 = 1_000_000_000;

/// The conditions of a search. Times are nanoseconds since the Unix epoch.
#[derive(Clone, Debug, Default)]
pub struct Criteria {
    /// The pattern, which is matched against a line without its escape sequences.
    pub text: Filter,
    /// Whether lines are printed as they were written. The pattern may then also match their escape
    /// sequences. Otherwise it may also match JSON in the form in which the UI shows it.
    pub is_raw: bool,
    /// The minimum level. A stack trace has the level of its first line.
    pub level: LogLevel,
    /// If set, only lines from this stream match.
    pub stream: Option<LineKind>,
    pub since: Option<i64>,
    pub until: Option<i64>,
    /// The number of context lines before each match.
    pub before: usize,
    /// The number of context lines after each match.
    pub after: usize,
    /// If set, the only match is the first line at or after this time.
    pub anchor: Option<i64>,
    /// If true, every line of the period is passed on unparsed, because the receiver parses it.
    pub skips_parsing: bool,
}

impl Criteria {
    /// Returns true if the criteria hide lines because of their content.
    pub fn filters_content(&self) -> bool {
        !self.text.is_empty() || self.level > LogLevel::None
    }

    pub fn has_context(&self) -> bool {
        self.before > 0 || self.after > 0
    }

    /// Returns true if the selection depends on lines that don't match the pattern.
    pub fn needs_every_line(&self) -> bool {
        self.has_context()
            || self.level > LogLevel::None
            || self.anchor.is_some()
            || self.skips_parsing
    }

    /// Returns true if `at` is in the period. A line without a timestamp is in every period.
    pub fn includes_time(&self, at: i64) -> bool {
        at == 0 || self.since.is_none_or(|t| at >= t) && self.until.is_none_or(|t| at <= t)
    }

    /// Returns true if no line that follows a line at time `at` can be in the period.
    pub fn ends_before(&self, at: i64) -> bool {
        self.until.is_some_and(|until| at > until.saturating_add(MAX_DISORDER))
    }
}

/// A match or one of its context lines.
#[derive(Clone, Debug)]
pub struct SelectedLine {
    pub line: RawLine,
    pub role: LineRole,
    pub is_match: bool,
    /// Whether this line is the first of a group of consecutive selected lines.
    pub starts_group: bool,
    /// The time by which to merge the line with other logs. With context, the lines of a group
    /// share this time, so that they stay together.
    pub order: i64,
}

/// Applies [`Criteria`] to the lines of one log, which must be passed in order.
#[derive(Debug)]
pub struct Selector {
    criteria: Criteria,
    /// For stdout and stderr, the trace state and whether the trace's first line matched.
    traces: [(TraceTracker, bool); 2],
    /// The lines that become context if a match follows.
    held: VecDeque<SelectedLine>,
    /// The number of context lines that the last match still needs.
    remaining_after: usize,
    /// The time of the first line of the group that the next selected line would continue.
    group_start: Option<i64>,
    has_matched: bool,
    is_done: bool,
    newest: i64,
}

impl Selector {
    pub fn new(criteria: Criteria) -> Self {
        Self {
            criteria,
            traces: Default::default(),
            held: VecDeque::new(),
            remaining_after: 0,
            group_start: None,
            has_matched: false,
            is_done: false,
            newest: 0,
        }
    }

    /// Processes the next line, and appends the lines that it selects to `out`.
    pub fn push(&mut self, line: RawLine, out: &mut Vec<SelectedLine>) {
        self.newest = self.newest.max(line.at);
        self.is_done |= self.criteria.ends_before(line.at);
        if self.is_done || !self.criteria.includes_time(line.at) {
            return;
        }
        let (is_match, role) = self.evaluate(&line);
        self.held.push_back(SelectedLine {
            order: line.at,
            line,
            role,
            is_match,
            starts_group: false,
        });
        if is_match || self.remaining_after > 0 {
            self.remaining_after =
                if is_match { self.criteria.after } else { self.remaining_after - 1 };
            self.has_matched = true;
            self.is_done = self.criteria.anchor.is_some() && self.remaining_after == 0;
            self.release(out);
        } else if self.held.len() > self.criteria.before {
            self.held.pop_front();
            self.group_start = None;
        }
    }

    /// Ends the log. If the log ends before the anchor, its last lines are selected.
    pub fn finish(&mut self, out: &mut Vec<SelectedLine>) {
        if self.criteria.anchor.is_some() {
            self.release(out);
        }
    }

    /// Returns true if no further line can be selected.
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Returns the lowest [`SelectedLine::order`] that a further line can have.
    pub fn position(&self) -> i64 {
        let open_group = self.group_start.filter(|_| self.criteria.has_context());
        open_group.or(self.held.front().map(|held| held.line.at)).unwrap_or(self.newest)
    }

    fn release(&mut self, out: &mut Vec<SelectedLine>) {
        for mut line in self.held.drain(..) {
            line.starts_group = self.group_start.is_none();
            let group_start = *self.group_start.get_or_insert(line.line.at);
            if self.criteria.has_context() {
                line.order = group_start;
            }
            out.push(line);
        }
    }

    fn evaluate(&mut self, line: &RawLine) -> (bool, LineRole) {
        let criteria = &self.criteria;
        if let Some(anchor) = criteria.anchor {
            return (!self.has_matched && line.at >= anchor, LineRole::default());
        }
        if criteria.skips_parsing {
            return (true, LineRole::default());
        }
        if criteria.stream.is_some_and(|stream| stream != line.kind) {
            return (false, LineRole::default());
        }
        let raw = String::from_utf8_lossy(&line.text);
        let text = ansi::strip_escapes(&raw);
        let has_pattern = if criteria.is_raw {
            let escaped = (raw.len() > text.len()).then_some(&*raw);
            criteria.text.passes(std::iter::once(&*text).chain(escaped))
        } else {
            passes_as_shown(&criteria.text, &text)
        };
        if criteria.level == LogLevel::None {
            // A node may have dropped the neighboring lines, so judge each line by itself.
            let level = if has_pattern {
                LogLevel::detect(&ansi::visible_text(&raw))
            } else {
                LogLevel::None
            };
            return (has_pattern, LineRole { level, is_continuation: false });
        }
        let (tracker, head_matched) = &mut self.traces[usize::from(line.kind == LineKind::Stderr)];
        let role = tracker.classify(&ParsedLine::parse(&ansi::visible_text(&raw)));
        let is_match = has_pattern && role.level >= criteria.level;
        if !role.is_continuation {
            *head_matched = is_match;
        }
        (is_match || *head_matched, role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Selects from comma-separated lines at times 1, 2, …, and puts `|` before each group.
    fn select(criteria: Criteria, lines: &str) -> String {
        let mut selector = Selector::new(criteria);
        let mut out = Vec::new();
        for (text, at) in lines.split(',').zip(1..) {
            selector.push(RawLine { at, kind: LineKind::Stdout, text: text.into() }, &mut out);
        }
        selector.finish(&mut out);
        let show = |l: &SelectedLine| {
            let separator = if l.starts_group { '|' } else { ',' };
            format!("{separator}{}", String::from_utf8_lossy(&l.line.text))
        };
        out.iter().map(show).collect()
    }

    fn pattern(text: &str) -> Criteria {
        Criteria { text: Filter::new(text), ..Criteria::default() }
    }

    #[test]
    fn context_is_merged_into_groups_like_grep() {
        let lines = "a,b,x1,c,x2,d,e,f,x3";
        assert_eq!(select(pattern("x"), lines), "|x1|x2|x3");
        let around = Criteria { before: 1, after: 1, ..pattern("x") };
        assert_eq!(select(around, lines), "|b,x1,c,x2,d|f,x3");
        assert_eq!(select(Criteria { before: 3, ..pattern("x") }, lines), format!("|{lines}"));
    }

    #[test]
    fn period_includes_both_ends() {
        let period = Criteria { since: Some(2), until: Some(3), ..Criteria::default() };
        assert_eq!(select(period, "a,b,c,d"), "|b,c");
    }

    #[test]
    fn level_selects_a_trace_with_its_first_line() {
        let lines = "INFO up,  detail,ERROR pay,\tat a(),ERROR ship,\tat b(),INFO pay";
        let errors = |text| Criteria { level: LogLevel::Error, ..pattern(text) };
        assert_eq!(select(errors(""), lines), "|ERROR pay,\tat a(),ERROR ship,\tat b()");
        assert_eq!(select(errors("pay"), lines), "|ERROR pay,\tat a()");
    }

    #[test]
    fn redrawn_line_has_its_last_level_and_matches_its_earlier_text() {
        let lines = "INFO 10%\rERROR stopped,ERROR retrying\rINFO done";
        let errors = Criteria { level: LogLevel::Error, ..pattern("10%") };
        assert_eq!(select(errors, lines), "|INFO 10%\rERROR stopped");
        let errors = Criteria { level: LogLevel::Error, ..pattern("retrying") };
        assert_eq!(select(errors, lines), "");
    }

    #[test]
    fn anchor_selects_the_lines_around_a_time() {
        let around = |at| Criteria { anchor: Some(at), before: 2, after: 1, ..Criteria::default() };
        assert_eq!(select(around(4), "a,b,c,d,e,f"), "|b,c,d,e");
        assert_eq!(select(around(99), "a,b,c"), "|b,c");
    }
}
