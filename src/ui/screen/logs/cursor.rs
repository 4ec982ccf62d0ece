//! Log navigation: cursor movement, searching, and the visible window.

use std::collections::HashMap;

use crate::{
    cluster::Timestamp,
    logs::{Line, LineKind},
    session::LogSourceId,
    ui::{
        screen::logs::{LogPane, Seek},
        table::{
            filter::Filter,
            rows::{Navigable, Rows},
        },
    },
};

impl LogPane {
    /// Returns true if the pane is following the newest line.
    pub fn is_following(&self) -> bool {
        self.cursor.is_none()
    }

    /// Returns the number of lines received since the pane stopped following, or `None` if it is
    /// still following.
    pub fn lines_since_pause(&self) -> Option<u64> {
        (!self.is_following()).then(|| self.buffer.total().saturating_sub(self.total_at_pause))
    }

    /// Stops or resumes following.
    pub fn toggle_follow(&mut self) {
        match self.cursor {
            Some(_) => self.follow(),
            None => {
                let newest = self.previous_visible(self.buffer.lines().len());
                if let Some(index) = newest {
                    self.stop_at(self.buffer.lines()[index].seq);
                }
            }
        }
    }

    /// Jumps to the newest line and resumes following.
    pub fn follow(&mut self) {
        self.cursor = None;
        self.bottom.set(None);
        self.anchor = None;
    }

    pub(in crate::ui) fn stop_at(&mut self, seq: u64) {
        if self.cursor.is_none() {
            self.total_at_pause = self.buffer.total();
        }
        self.cursor = Some(seq);
    }

    /// Returns the index of the closest line before `index` that passes the filter.
    fn previous_visible(&self, index: usize) -> Option<usize> {
        (0..index.min(self.buffer.lines().len())).rev().find(|i| self.buffer.is_shown(*i))
    }

    /// Returns the index of the closest line after `index` that passes the filter.
    fn next_visible(&self, index: usize) -> Option<usize> {
        (index + 1..self.buffer.lines().len()).find(|i| self.buffer.is_shown(*i))
    }

    /// Returns the index of the line under the cursor, or of the newest line when following.
    pub fn cursor_index(&self) -> Option<usize> {
        let len = self.buffer.lines().len();
        match self.cursor {
            None => self.previous_visible(len),
            Some(seq) => match self.buffer.position(seq) {
                Some(index) if self.buffer.is_shown(index) => Some(index),
                Some(index) => self.previous_visible(index).or_else(|| self.next_visible(index)),
                // The line was evicted from the buffer, so the oldest line is the closest.
                None => (0..len).find(|i| self.buffer.is_shown(*i)),
            },
        }
    }

    /// Moves the cursor by `delta` lines. Moving past the oldest line requests older lines, if any.
    fn step_lines(&mut self, delta: isize) {
        let Some(mut index) = self.cursor_index() else { return };
        let mut remaining = delta.unsigned_abs();
        while remaining > 0 {
            let next =
                if delta < 0 { self.previous_visible(index) } else { self.next_visible(index) };
            match next {
                Some(next) => index = next,
                None => break,
            }
            remaining -= 1;
        }
        if delta > 0 && remaining > 0 && self.anchor.is_none() {
            return self.follow();
        }
        self.stop_at(self.buffer.lines()[index].seq);
        self.older_requested |= delta < 0 && remaining > 0 && !self.exhausted;
    }

    /// Returns true if older lines were requested since the last call.
    pub fn take_older_request(&mut self) -> bool {
        std::mem::take(&mut self.older_requested)
    }

    /// Moves to the next or previous line that satisfies `predicate`. Returns false if there is none.
    pub fn find(&mut self, forward: bool, predicate: impl Fn(&Line<LogSourceId>) -> bool) -> bool {
        let Some(mut index) = self.cursor_index() else { return false };
        // When following, a backward search includes the newest line.
        if self.cursor.is_none() && !forward && predicate(&self.buffer.lines()[index]) {
            self.stop_at(self.buffer.lines()[index].seq);
            return true;
        }
        loop {
            let next =
                if forward { self.next_visible(index) } else { self.previous_visible(index) };
            let Some(next) = next else { return false };
            index = next;
            if predicate(&self.buffer.lines()[index]) {
                self.stop_at(self.buffer.lines()[index].seq);
                return true;
            }
        }
    }

    /// Moves to the first line at or after `time`, once that line has loaded.
    pub fn seek_time(&mut self, time: Timestamp) {
        self.seek = Some(Seek::Time(time));
        self.run_pending_work();
    }

    /// Moves to the line that marks the end of a task, once that line has loaded.
    pub fn seek_end(&mut self, task: LogSourceId) {
        self.seek = Some(Seek::End(task));
        self.run_pending_work();
    }

    /// Builds a request for older lines, with each task's oldest timestamp and buffered line count.
    pub fn begin_loading_older(&mut self) -> Vec<(LogSourceId, Timestamp, usize)> {
        if !self.loading_older.is_empty() {
            return Vec::new();
        }
        let mut buffered: HashMap<&LogSourceId, (i64, usize)> = HashMap::new();
        for line in self.buffer.lines().iter().filter(|l| l.kind != LineKind::Ruler && l.at != 0) {
            let entry = buffered.entry(&line.source).or_insert((line.at, 0));
            *entry = (entry.0.min(line.at), entry.1 + 1);
        }
        let request: Vec<_> = buffered
            .into_iter()
            .filter(|(task, _)| self.tasks.iter().any(|t| t.source == **task))
            .map(|(task, (oldest, count))| (task.clone(), Timestamp::from_nanos(oldest), count))
            .collect();
        self.loading_older = request.iter().map(|(task, _, _)| task.clone()).collect();
        // This is reset if any of the responses contains lines.
        self.exhausted = true;
        request
    }

    /// Returns true while older lines are loading.
    pub fn is_loading_older(&self) -> bool {
        !self.loading_older.is_empty()
    }

    /// Returns the indexes of the lines that fit in `height` rows, where `line_height` gives the height
    /// of each line. The result always includes the line under the cursor.
    pub fn visible_lines(
        &self,
        height: usize,
        line_height: impl Fn(&Line<LogSourceId>) -> usize,
    ) -> Vec<usize> {
        let lines = self.buffer.lines();
        let fill = |bottom: usize| {
            let mut indexes = Vec::new();
            let mut used = 0;
            let mut next = Some(bottom);
            while let Some(index) = next {
                used += line_height(&lines[index]).max(1);
                if used > height && !indexes.is_empty() {
                    break;
                }
                indexes.push(index);
                next = self.previous_visible(index);
            }
            indexes.reverse();
            indexes
        };
        let Some(cursor) = self.cursor_index() else { return Vec::new() };
        if self.cursor.is_none() {
            return fill(cursor);
        }
        let previous_bottom = self.bottom.get().and_then(|seq| self.buffer.position(seq));
        let previous_bottom = previous_bottom.filter(|index| self.buffer.is_shown(*index));
        let bottom =
            previous_bottom.or_else(|| self.previous_visible(lines.len())).unwrap_or(cursor);
        let mut indexes = fill(bottom);
        let contains_cursor =
            indexes.first().is_some_and(|first| *first <= cursor) && cursor <= bottom;
        if !contains_cursor {
            // Scroll by one line if the cursor stepped past an edge. After a jump, center it.
            let first = indexes.first().copied().unwrap_or(cursor);
            let rows_below = if cursor > bottom && self.next_visible(bottom) == Some(cursor) {
                0
            } else if cursor < first && self.previous_visible(first) == Some(cursor) {
                height
            } else {
                height / 2
            };
            let mut last = cursor;
            let mut used = line_height(&lines[cursor]).max(1);
            while let Some(next) = self.next_visible(last) {
                used += line_height(&lines[next]).max(1);
                if used > rows_below {
                    break;
                }
                last = next;
            }
            indexes = fill(last);
        }
        self.bottom.set(indexes.last().map(|index| lines[*index].seq));
        indexes
    }

    /// Returns the indexes of the selected lines, or of the cursor line if there is no selection.
    pub fn selected_lines(&self) -> Vec<usize> {
        let Some(cursor) = self.cursor_index() else { return Vec::new() };
        let other = self.anchor.and_then(|seq| self.buffer.position(seq)).unwrap_or(cursor);
        (cursor.min(other)..=cursor.max(other)).filter(|i| self.buffer.is_shown(*i)).collect()
    }
}

impl Navigable for LogPane {
    fn step(&mut self, delta: isize) {
        self.step_lines(delta);
    }

    fn jump(&mut self, to_top: bool) {
        if to_top {
            self.step_lines(isize::MIN / 2);
        } else if self.anchor.is_some() {
            self.step_lines(isize::MAX);
        } else {
            self.follow();
        }
    }

    fn page_size(&self) -> usize {
        self.window.get().0
    }
}

impl Rows for LogPane {
    fn filter_text(&self) -> &str {
        &self.filter.text.text
    }

    fn set_filter(&mut self, text: &str) {
        let text = Filter::new(text);
        self.update_filter(|filter| filter.text = text);
    }

    fn sort(&mut self, _: bool) -> String {
        "sorted by time".to_owned()
    }

    fn can_be_sorted(&self) -> bool {
        false
    }

    fn can_be_marked(&self) -> bool {
        false
    }

    fn mark(&mut self) {}

    fn has_marks(&self) -> bool {
        false
    }

    fn mark_counts(&self) -> (usize, usize) {
        (0, 0)
    }

    fn clear_marks(&mut self) {}

    fn click(&mut self, _: u16) -> bool {
        false
    }
}
