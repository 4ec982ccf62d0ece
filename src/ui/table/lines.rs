//! Decides what each line of a table shows: a pinned row, the heading of a stack, or a row.

use std::sync::Arc;

use crate::table::{Row, Table, pins};

/// A shorter window has no room for headings.
const MIN_HEIGHT_FOR_HEADINGS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TableLine {
    /// The heading of the group that has the row with this index.
    Heading(usize),
    Row(usize),
}

impl TableLine {
    pub fn row(self) -> Option<usize> {
        match self {
            Self::Row(row) => Some(row),
            Self::Heading(_) => None,
        }
    }
}

impl<R: Row> Table<R> {
    /// Puts each row under the heading of a stack, or under none. Call it after setting the rows.
    pub fn set_groups(&mut self, groups: Vec<Option<Arc<str>>>) {
        self.groups = groups;
    }

    /// Returns the number of lines that all rows and headings take.
    pub fn line_count(&self) -> usize {
        let groups = self.groups.chunk_by(|a, b| a == b);
        self.rows.len() + groups.filter(|group| group[0].is_some()).count()
    }

    /// Returns the stack under whose heading a row stands in a window of `height` lines.
    pub(super) fn group_of(&self, row: usize, height: usize) -> Option<&str> {
        if height < MIN_HEIGHT_FOR_HEADINGS {
            return None;
        }
        self.groups.get(row)?.as_deref()
    }

    /// Returns the lines of a window that is scrolled to `offset`. The first row's heading stays.
    fn lines_at(&self, offset: usize, height: usize, pin_candidates: &[usize]) -> Vec<TableLine> {
        let pinned = pins::choose(pin_candidates, offset, height);
        let mut lines = Vec::from_iter(pinned.iter().copied().map(TableLine::Row));
        let mut current_group = None;
        for row in (offset + pinned.len()..self.rows.len()).take(height) {
            let group = self.group_of(row, height);
            if group.is_some() && group != current_group {
                lines.push(TableLine::Heading(row));
            }
            current_group = group;
            lines.push(TableLine::Row(row));
        }
        lines.truncate(height);
        lines
    }

    /// Scrolls a window of `height` lines to the cursor, and pins the candidates that are above it.
    pub(super) fn scroll(&self, height: usize, pin_candidates: &[usize]) -> Vec<TableLine> {
        let lines_at = |offset| self.lines_at(offset, height, pin_candidates);
        let reaches = |offset, row| lines_at(offset).iter().any(|line| line.row() >= Some(row));
        let last_row = self.rows.len().saturating_sub(1);
        let is_empty = height == 0 || self.rows.is_empty();

        let min_offset = (self.index + 1).saturating_sub(height.max(1));
        let mut offset = self.offset.get().clamp(min_offset, self.index);
        while !is_empty && offset < self.index && !reaches(offset, self.index) {
            offset += 1;
        }

        // No line stays empty while rows are hidden above.
        while offset > 0 && reaches(offset - 1, last_row) {
            offset -= 1;
        }

        // Nothing is pinned at the top of the table, so scrolling up always uncovers the cursor.
        while self.index < offset + pins::choose(pin_candidates, offset, height).len() {
            offset -= 1;
        }

        let lines = lines_at(offset);
        let headings = lines.iter().filter(|line| line.row().is_none()).count();
        self.offset.set(offset);
        self.page.set(height - headings);
        self.lines.replace(lines.clone());
        lines
    }
}
