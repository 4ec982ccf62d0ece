//! Stores the recent lines of one followed log, and knows which parts of it are missing.

use std::{collections::VecDeque, time::Duration};

use skep_cluster::{
    Period, Since, Timestamp,
    logs::{ErrorGrouper, LineKind, MAX_EXAMINED_BYTES, RawLine},
};
use skep_triage::facts::errors::{ErrorQuery, LogScan, TaskLog};

/// How far the lines reach back. It is longer than the period of a search.
pub(super) const RETENTION: Duration = Duration::from_secs(20 * 60);
/// The number of past lines that the first stream of a log asks for.
pub(super) const FIRST_TAIL: usize = 50;

/// The lines that the streams of one log have delivered. All times are by the node's clock.
#[derive(Debug, Default)]
pub(super) struct Recording {
    lines: VecDeque<RawLine>,
    bytes: usize,
    /// The time of the newest line of stdout and of stderr, which can be slightly out of order.
    newest: [i64; 2],
    /// The number of lines at the end that have not been summarized.
    new_lines: usize,
    start: Start,
    gaps: VecDeque<Period>,
    /// True until a reopened stream has delivered its first line.
    is_resuming: bool,
}

/// How far a recording reaches back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    /// The first stream is delivering its past lines. The engine has counted this many so far.
    Loading(usize),
    OfLog,
    At(Timestamp),
}

impl Default for Start {
    fn default() -> Self {
        Self::Loading(0)
    }
}

/// The part of a recording that a query asks for.
#[derive(Debug, Default)]
pub(crate) struct Excerpt {
    pub lines: Vec<RawLine>,
    /// True if the recording starts later than the period.
    starts_late: bool,
    gaps: Vec<Period>,
}

impl Recording {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn newest(&self) -> Option<Timestamp> {
        let newest = self.newest[0].max(self.newest[1]);
        (newest > 0).then(|| Timestamp::from_nanos(newest))
    }

    /// Prepares for a stream that starts with the newest known line, unless it has to skip lines.
    pub fn resume(&mut self) {
        self.is_resuming = self.newest().is_some();
        if !self.is_resuming {
            self.start = Start::default();
        }
    }

    /// Returns true if a reopened stream has not shown yet that it works.
    pub fn is_resuming(&self) -> bool {
        self.is_resuming
    }

    /// Records that the first stream has delivered its past lines.
    pub fn finish_loading(&mut self) {
        let Start::Loading(count) = self.start else { return };
        self.start = match self.lines.front() {
            Some(first) if count >= FIRST_TAIL => Start::At(Timestamp::from_nanos(first.at)),
            _ => Start::OfLog,
        };
    }

    /// Adds the lines that are not known yet, and returns their number. A node that reconnects
    /// sends its log again.
    pub fn add(&mut self, lines: Vec<RawLine>) -> usize {
        let known_lines = self.lines.len();
        for mut line in lines {
            if std::mem::take(&mut self.is_resuming) {
                self.record_gap_before(&line);
            }
            if let Start::Loading(count) = &mut self.start {
                // An engine counts the pieces of a long line separately.
                *count += line.text.len().div_ceil(MAX_EXAMINED_BYTES).max(1);
            }
            line.text.truncate(MAX_EXAMINED_BYTES);
            if self.is_known(&line) {
                continue;
            }
            line.text.shrink_to_fit();
            self.newest[output_of(&line)] = line.at;
            self.bytes += size_of_line(&line);
            self.lines.push_back(line);
        }
        let added = self.lines.len() - known_lines;
        self.new_lines += added;
        self.drop_expired();
        added
    }

    fn record_gap_before(&mut self, first: &RawLine) {
        let Some(newest) = self.newest() else { return };
        if first.at > newest.nanos() {
            let to = Timestamp::from_nanos(first.at);
            self.gaps.push_back(Period { from: newest.add_nanos(1), to });
        }
    }

    fn is_known(&self, line: &RawLine) -> bool {
        let newest = self.newest[output_of(line)];
        let mut simultaneous = self.lines.iter().rev().take_while(|known| known.at >= line.at);
        line.at == 0
            || line.at < newest
            || line.at == newest && simultaneous.any(|known| known.text == line.text)
    }

    fn drop_expired(&mut self) {
        let Some(newest) = self.newest() else { return };
        let oldest = Since::Ago(RETENTION).resolve(newest).nanos();
        while self.lines.front().is_some_and(|line| line.at < oldest) {
            self.drop_oldest();
        }
    }

    /// Drops the oldest lines until at most `bytes` are left.
    pub fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes {
            self.drop_oldest();
        }
        self.lines.shrink_to_fit();
    }

    fn drop_oldest(&mut self) {
        let Some(line) = self.lines.pop_front() else { return };
        let start = Timestamp::from_nanos(line.at).add_nanos(1);
        self.bytes -= size_of_line(&line);
        self.new_lines = self.new_lines.min(self.lines.len());
        self.start = Start::At(start);
        while self.gaps.front().is_some_and(|gap| gap.to < start) {
            self.gaps.pop_front();
        }
    }

    /// Returns the lines that have arrived since the last call, if there are any.
    pub fn take_new_lines(&mut self) -> Option<impl Iterator<Item = &RawLine>> {
        let count = std::mem::take(&mut self.new_lines);
        (count > 0).then(|| self.lines.range(self.lines.len() - count..))
    }

    /// Returns the lines of `period`, or `None` while the first ones are still arriving. No stream
    /// has been open since `closed_at`.
    pub fn excerpt(&self, period: Period, closed_at: Option<Timestamp>) -> Option<Excerpt> {
        let starts_late = match self.start {
            Start::Loading(_) => return None,
            Start::OfLog => false,
            Start::At(start) => start > period.from,
        };
        let mut gaps = Vec::new();
        for gap in self.gaps.iter().filter(|gap| gap.to > period.from) {
            gaps.push(Period { from: gap.from.max(period.from), to: gap.to });
        }
        if let Some(closed_at) = closed_at {
            let after_newest = self.newest().map_or(closed_at, |at| at.add_nanos(1));
            let from = closed_at.max(after_newest).max(period.from);
            if from < period.to {
                gaps.push(Period { from, to: period.to });
            }
        }
        let lines = self.lines.iter().filter(|line| line.at >= period.from.nanos());
        Some(Excerpt { lines: lines.cloned().collect(), starts_late, gaps })
    }
}

fn output_of(line: &RawLine) -> usize {
    usize::from(line.kind == LineKind::Stderr)
}

fn size_of_line(line: &RawLine) -> usize {
    size_of::<RawLine>() + line.text.len()
}

/// Returns the part of `log` that a query at the time `now` asks for.
pub(super) fn period_of(log: &TaskLog, now: Timestamp) -> Period {
    Period { from: log.since.unwrap_or(Timestamp::from_nanos(0)), to: log.ended_at.unwrap_or(now) }
}

impl Excerpt {
    /// Returns the excerpt of a log that is not followed.
    pub fn unread(log: &TaskLog, now: Timestamp) -> Self {
        Self { gaps: vec![period_of(log, now)], ..Self::default() }
    }

    pub fn is_complete(&self) -> bool {
        !self.starts_late && !self.has_gaps()
    }

    /// Returns true if lines were skipped, or if the log is waiting for its next stream.
    pub fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// Groups the lines, as if they had just been read from the engine.
    pub fn scan(&self, query: &ErrorQuery) -> LogScan {
        let period = query.period.start().nanos()..=query.period.end().nanos();
        let mut grouper = ErrorGrouper::new(period).with_all_levels();
        self.lines.iter().for_each(|line| grouper.push(line));
        let times = || self.lines.iter().map(|line| Timestamp::from_nanos(line.at));
        LogScan {
            groups: grouper.finish(),
            oldest: times().next(),
            newest: times().max(),
            gaps: self.gaps.clone(),
            is_sample: self.starts_late,
            ..LogScan::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_nanos(second * 1_000_000_000)
    }

    fn lines(seconds: Range<i64>) -> Vec<RawLine> {
        let line =
            |second| RawLine { at: at(second).nanos(), kind: LineKind::Stdout, text: "x".into() };
        seconds.map(line).collect()
    }

    fn loaded(seconds: Range<i64>) -> Recording {
        let mut recording = Recording::default();
        recording.add(lines(seconds));
        recording.finish_loading();
        recording
    }

    fn excerpt(recording: &Recording, seconds: Range<i64>) -> Excerpt {
        recording.excerpt(Period { from: at(seconds.start), to: at(seconds.end) }, None).unwrap()
    }

    #[test]
    fn recording_is_complete_from_its_first_line_or_if_the_log_was_shorter_than_the_tail() {
        assert!(excerpt(&loaded(100..110), 0..200).is_complete());
        assert!(!excerpt(&loaded(100..150), 0..200).is_complete());
        assert!(excerpt(&loaded(100..150), 100..200).is_complete());
    }

    #[test]
    fn resumed_stream_leaves_a_gap_only_if_it_skips_lines() {
        let mut recording = loaded(100..110);
        recording.resume();
        assert_eq!(recording.add(lines(109..120)), 10);
        assert!(excerpt(&recording, 0..120).is_complete());

        recording.resume();
        recording.add(lines(150..160));
        let whole = excerpt(&recording, 0..160);
        assert_eq!(whole.gaps, [Period { from: at(119).add_nanos(1), to: at(150) }]);
        assert!(excerpt(&recording, 150..160).is_complete());
    }

    #[test]
    fn time_since_the_stream_was_closed_is_a_gap() {
        let period = Period { from: at(0), to: at(130) };
        let paused = loaded(100..110).excerpt(period, Some(at(120))).unwrap();
        assert_eq!(paused.gaps, [Period { from: at(120), to: at(130) }]);
    }

    #[test]
    fn resent_lines_are_stored_and_summarized_once() {
        let mut recording = loaded(100..110);
        assert_eq!(recording.take_new_lines().unwrap().count(), 10);
        assert_eq!(recording.add(lines(1..110)), 0);
        assert!(recording.take_new_lines().is_none());
    }

    #[test]
    fn dropped_lines_are_known_to_be_missing() {
        let mut recording = loaded(100..110);
        recording.shrink_to(recording.bytes() / 2);
        assert!(!excerpt(&recording, 100..110).is_complete());
        assert!(excerpt(&recording, 105..110).is_complete());

        recording.add(lines(110..10_000));
        assert_eq!(recording.lines.len() as u64, RETENTION.as_secs() + 1);
    }
}
