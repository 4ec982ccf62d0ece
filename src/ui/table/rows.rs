//! Behavior shared by all lists: navigation, filtering, sorting, and marking.

use crate::ui::{
    input::actions::Act,
    table::{Row, Table},
};

/// A view that responds to the navigation keys.
pub(in crate::ui) trait Moving {
    /// Moves down by `by` lines, or up if `by` is negative.
    fn step(&mut self, by: isize);

    /// Moves to the first or the last line.
    fn jump(&mut self, to_top: bool);

    /// Returns the number of lines that fit in the view at the last draw.
    fn page_size(&self) -> usize;

    /// Applies a navigation action. Returns false if `act` is any other action.
    fn moves(&mut self, act: Act) -> bool {
        let page = self.page_size().max(1) as isize;
        let half = (page / 2).max(1);
        match act {
            Act::Down => self.step(1),
            Act::Up => self.step(-1),
            Act::HalfDown => self.step(half),
            Act::HalfUp => self.step(-half),
            Act::PageDown => self.step(page),
            Act::PageUp => self.step(-page),
            Act::Top => self.jump(true),
            Act::Bottom => self.jump(false),
            _ => return false,
        }
        true
    }
}

/// A list that can be filtered, sorted, and marked.
pub(in crate::ui) trait Rows: Moving {
    /// Returns the filter as the user typed it.
    fn filter_text(&self) -> &str;

    /// Replaces the filter.
    fn set_filter(&mut self, text: &str);

    /// Reverses the order if `reverse` is true, or sorts by the next column otherwise. Returns a
    /// description of the resulting order.
    fn sort(&mut self, reverse: bool) -> String;

    /// Returns true if the user can sort the list by column.
    fn can_be_sorted(&self) -> bool;

    /// Returns true if the user can mark rows.
    fn can_be_marked(&self) -> bool;

    /// Toggles the mark on the row under the cursor.
    fn mark(&mut self);

    /// Returns true if any row is marked, including rows hidden by the filter.
    fn has_marks(&self) -> bool;

    /// Returns the numbers of marked rows that are shown and hidden, in that order.
    fn marks(&self) -> (usize, usize);

    /// Unmarks all rows.
    fn clear_marks(&mut self);

    /// Moves the cursor to the row at the given screen line. Returns false if no row is there.
    fn click(&mut self, line: u16) -> bool;
}

impl<R: Row> Moving for Table<R> {
    fn step(&mut self, by: isize) {
        self.to(self.index().saturating_add_signed(by));
    }

    fn jump(&mut self, to_top: bool) {
        self.to(if to_top { 0 } else { usize::MAX });
    }

    fn page_size(&self) -> usize {
        self.window_size()
    }
}

impl<R: Row> Rows for Table<R> {
    fn filter_text(&self) -> &str {
        &self.filter.text
    }

    fn set_filter(&mut self, text: &str) {
        self.filter_by(text);
    }

    fn sort(&mut self, reverse: bool) -> String {
        self.sort_anew(reverse)
    }

    fn can_be_sorted(&self) -> bool {
        self.sorted().is_some()
    }

    fn can_be_marked(&self) -> bool {
        self.can_be_marked
    }

    fn mark(&mut self) {
        self.toggle_mark();
    }

    fn has_marks(&self) -> bool {
        !self.marked.is_empty()
    }

    fn marks(&self) -> (usize, usize) {
        let seen = self.rows().iter().filter(|row| self.marked.contains(&row.id())).count();
        (seen, self.marked.len().saturating_sub(seen))
    }

    fn clear_marks(&mut self) {
        self.marked.clear();
    }

    fn click(&mut self, line: u16) -> bool {
        match self.row_in(line) {
            Some(at) => {
                self.to(at);
                true
            }
            None => false,
        }
    }
}
