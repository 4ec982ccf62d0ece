//! Decides which lines of a log are on screen, how many rows each may take, and where dates go.

use std::collections::HashMap;

use skep_cluster::{
    Day,
    logs::{LineKind, LogLevel},
};

use super::{
    TimestampFormat,
    line::{LineRenderer, MAX_ROWS_PER_LINE, is_stack_frame},
    pane::time_of,
};

/// The number of rows that the latest error may take in the preview.
const MAX_ERROR_ROWS: usize = 4;

/// The lines on screen, from top to bottom.
pub(super) struct Window {
    pub lines: Vec<ShownLine>,
}

pub(super) struct ShownLine {
    /// The line's index in the buffer.
    pub index: usize,
    /// The day that a separator above the line names.
    pub day: Option<Day>,
    pub max_rows: usize,
}

impl Window {
    pub fn new(renderer: &LineRenderer<'_>, height: usize) -> Self {
        let mut layout = Layout { renderer, height, wrapped: HashMap::new() };
        let log = renderer.log;
        if log.is_preview && !log.wrap && log.scroll_x == 0 {
            layout.wrap_for_preview();
        }
        Self { lines: layout.lines() }
    }
}

struct Layout<'r> {
    renderer: &'r LineRenderer<'r>,
    height: usize,
    /// The number of rows that a line may take, by its index, although wrapping is off.
    wrapped: HashMap<usize, usize>,
}

impl Layout<'_> {
    /// Wraps the latest error, and then as many other lines as the empty rows allow.
    fn wrap_for_preview(&mut self) {
        let buffer = self.renderer.log.buffer().lines();
        let shown = self.lines();
        // A ruler that only has an exit code follows the error that explains it. If the container
        // didn't start, the ruler is the error.
        let states_error = |shown: &ShownLine| {
            let line = &buffer[shown.index];
            let is_short_ruler = line.kind == LineKind::Ruler && self.renderer.height(line, 2) == 1;
            line.severity == LogLevel::Error && !is_stack_frame(line) && !is_short_ruler
        };
        if let Some(position) = shown.iter().rposition(states_error) {
            // The error must not push itself off the top.
            let error = &shown[position];
            let rows_below = self.rows_of(&shown[position + 1..]);
            let date_rows = usize::from(error.day.is_some() || self.needs_date_on_top(error.index));
            let available = self.height.saturating_sub(rows_below + date_rows);
            self.wrapped.insert(error.index, available.clamp(1, MAX_ERROR_ROWS));
        }
        let shown = self.lines();
        let mut spare_rows = self.height.saturating_sub(self.rows_of(&shown));
        for shown in shown.iter().rev() {
            let line = &buffer[shown.index];
            if spare_rows == 0 {
                break;
            }
            let before = self.renderer.height(line, shown.max_rows);
            let after = self.renderer.height(line, before + spare_rows);
            if after > before {
                self.wrapped.insert(shown.index, after);
                spare_rows -= after - before;
            }
        }
    }

    /// Returns the lines that fit. The top line is dated unless it is from today.
    fn lines(&self) -> Vec<ShownLine> {
        let mut lines = self.lines_within(self.height);
        let lacks_date = |top: &ShownLine| top.day.is_none() && self.needs_date_on_top(top.index);
        if lines.first().is_some_and(lacks_date) && self.height > 1 {
            lines = self.lines_within(self.height - 1);
            if let Some(top) = lines.first_mut() {
                top.day = self.day(top.index);
            }
        }
        lines
    }

    fn lines_within(&self, height: usize) -> Vec<ShownLine> {
        let line_height = |index| self.rows_of(&[self.shown_line(index)]);
        let indexes = self.renderer.log.visible_lines(height, line_height);
        indexes.into_iter().map(|index| self.shown_line(index)).collect()
    }

    fn shown_line(&self, index: usize) -> ShownLine {
        let log = self.renderer.log;
        let unwrapped_rows = if log.wrap { MAX_ROWS_PER_LINE } else { 1 };
        let max_rows = self.wrapped.get(&index).copied().unwrap_or(unwrapped_rows);
        let previous_day = || log.previous_visible(index).and_then(|previous| self.day(previous));
        let starts_day =
            |day: &Day| *day != *previous_day().as_ref().unwrap_or(&self.renderer.today);
        // A pane with a single row has no room for a date.
        let day = self.day(index).filter(|day| self.height > 1 && starts_day(day));
        ShownLine { index, day, max_rows }
    }

    fn rows_of(&self, lines: &[ShownLine]) -> usize {
        let buffer = self.renderer.log.buffer().lines();
        let rows = |shown: &ShownLine| {
            let date_rows = usize::from(shown.day.is_some());
            date_rows + self.renderer.height(&buffer[shown.index], shown.max_rows)
        };
        lines.iter().map(rows).sum()
    }

    /// Returns the day of a line, if the pane shows its time of day.
    fn day(&self, index: usize) -> Option<Day> {
        let log = self.renderer.log;
        match log.timestamp_format {
            TimestampFormat::Relative | TimestampFormat::Off => None,
            format => Some(time_of(&log.buffer().lines()[index])?.day_in(&format.zone())),
        }
    }

    fn needs_date_on_top(&self, index: usize) -> bool {
        self.day(index).is_some_and(|day| day != self.renderer.today)
    }
}
