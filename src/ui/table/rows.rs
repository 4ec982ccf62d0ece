//! Behavior shared by all lists: navigation, filtering, sorting, and marking.

use crate::{
    actions::{ActionKind, SortKey},
    state::column_layout::{ColumnChoices, ColumnLayout},
    table::{Row, SavedOrder, Sorting, Table},
};

/// A view that responds to the navigation keys.
pub(crate) trait Navigable {
    /// Moves down by `delta` lines, or up if `delta` is negative.
    fn step(&mut self, delta: isize);

    /// Moves to the first or the last line.
    fn jump(&mut self, to_top: bool);

    /// Returns the number of lines that fit in the view at the last draw.
    fn page_size(&self) -> usize;

    /// Applies a navigation action. Returns false if `action` is any other action.
    fn navigate(&mut self, action: ActionKind) -> bool {
        let page = self.page_size().max(1) as isize;
        let half = (page / 2).max(1);
        match action {
            ActionKind::Down => self.step(1),
            ActionKind::Up => self.step(-1),
            ActionKind::HalfDown => self.step(half),
            ActionKind::HalfUp => self.step(-half),
            ActionKind::PageDown => self.step(page),
            ActionKind::PageUp => self.step(-page),
            ActionKind::Top => self.jump(true),
            ActionKind::Bottom => self.jump(false),
            _ => return false,
        }
        true
    }
}

/// A list that can be filtered, sorted, and marked.
pub(crate) trait Rows: Navigable {
    /// Returns the number of rows that pass the filter.
    fn row_count(&self) -> usize;

    /// Keeps the cursor on its object when the order changes.
    fn pin(&mut self) {}

    /// Returns the filter as the user typed it.
    fn filter_text(&self) -> &str;

    /// Replaces the filter.
    fn set_filter(&mut self, text: &str);

    /// Reverses the order if `reverse` is true, or sorts by the next column otherwise. Returns a
    /// description of the resulting order.
    fn sort(&mut self, reverse: bool) -> String;

    /// Returns the index of the column that holds `key`, if the list has one.
    fn column_for(&self, _key: SortKey) -> Option<usize> {
        None
    }

    /// Sorts by `key`, or reverses the order if the list is already sorted by it. Returns a
    /// description of the resulting order, or `None` if the list has no such column.
    fn sort_by(&mut self, _key: SortKey) -> Option<String> {
        None
    }

    /// Sorts by the column `title` until [`Self::restore_order`], with the columns of `layout` if
    /// there is one.
    fn rank_by(&mut self, _title: &str, _layout: Option<ColumnLayout>) {}

    fn restore_order(&mut self) {}

    /// Returns true if the user can sort the list by column.
    fn can_be_sorted(&self) -> bool;

    /// Returns the columns that the user can choose from, or `None` if the columns are fixed.
    fn column_choices(&self) -> Option<ColumnChoices> {
        None
    }

    /// Shows the given columns instead of the default ones.
    fn set_layout(&mut self, _layout: ColumnLayout) {}

    /// Returns true if the user can mark rows.
    fn can_be_marked(&self) -> bool;

    /// Toggles the mark on the row under the cursor.
    fn mark(&mut self);

    /// Returns true if any row is marked, including rows hidden by the filter.
    fn has_marks(&self) -> bool;

    /// Returns the numbers of marked rows that are shown and hidden, in that order.
    fn mark_counts(&self) -> (usize, usize);

    /// Unmarks all rows.
    fn clear_marks(&mut self);

    /// Moves the cursor to the row at the given screen line. Returns false if no row is there.
    fn click(&mut self, line: u16) -> bool;
}

impl<R: Row> Navigable for Table<R> {
    fn step(&mut self, delta: isize) {
        self.move_to(self.index().saturating_add_signed(delta));
    }

    fn jump(&mut self, to_top: bool) {
        self.move_to(if to_top { 0 } else { usize::MAX });
        self.set_follow(self.newest_last && !to_top);
    }

    fn page_size(&self) -> usize {
        self.window_size()
    }
}

impl<R: Row> Rows for Table<R> {
    fn row_count(&self) -> usize {
        self.rows().len()
    }

    fn pin(&mut self) {
        // Rows that are about to be rebuilt may belong to another scope.
        self.is_pinned |= self.is_built() && !self.rows.is_empty();
    }

    fn filter_text(&self) -> &str {
        &self.filter.text
    }

    fn set_filter(&mut self, text: &str) {
        self.filter_by(text);
    }

    fn sort(&mut self, reverse: bool) -> String {
        self.cycle_sort(reverse)
    }

    fn column_for(&self, key: SortKey) -> Option<usize> {
        let titles = self.column_choices()?.titles;
        let index_of = |wanted: &&str| titles.iter().position(|title| title == wanted);
        key.titles().iter().find_map(index_of).filter(|index| self.has_column(*index))
    }

    fn sort_by(&mut self, key: SortKey) -> Option<String> {
        let index = self.column_for(key)?;
        let is_sorted = self.sort == index && self.label_sort.is_none();
        self.sort = index;
        self.label_sort = None;
        self.reverse = is_sorted && !self.reverse;
        Some(self.apply_sort(&self.column_choices()?.titles))
    }

    fn rank_by(&mut self, title: &str, layout: Option<ColumnLayout>) {
        self.restore_order();
        self.saved_order = Some(SavedOrder {
            layout: self.layout.clone(),
            sort: self.sort,
            label_sort: self.label_sort.take(),
            reverse: std::mem::take(&mut self.reverse),
        });
        layout.into_iter().for_each(|layout| self.set_layout(layout));
        let titles = self.column_choices().map(|choices| choices.titles).unwrap_or_default();
        self.sort = titles.iter().position(|other| *other == title).unwrap_or(self.sort);
        self.reset();
    }

    fn restore_order(&mut self) {
        let Some(saved) = self.saved_order.take() else { return };
        self.layout = saved.layout;
        self.sort = saved.sort;
        self.label_sort = saved.label_sort;
        self.reverse = saved.reverse;
        self.measurements = Default::default();
        self.invalidate();
    }

    fn can_be_sorted(&self) -> bool {
        self.sort_column().is_some()
    }

    fn column_choices(&self) -> Option<ColumnChoices> {
        let Sorting::By(titles) = self.sorting else { return None };
        Some(ColumnChoices { titles: titles(), has_labels: R::HAS_LABELS })
    }

    fn set_layout(&mut self, layout: ColumnLayout) {
        self.layout = Some(layout);
        self.measurements = Default::default();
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

    fn mark_counts(&self) -> (usize, usize) {
        if self.marked.is_empty() {
            return (0, 0);
        }
        let shown = self.rows().iter().filter(|row| self.marked.contains(&row.id())).count();
        (shown, self.marked.len().saturating_sub(shown))
    }

    fn clear_marks(&mut self) {
        self.marked.clear();
    }

    fn click(&mut self, line: u16) -> bool {
        match self.row_at_line(line) {
            Some(index) => {
                self.move_to(index);
                true
            }
            None => false,
        }
    }
}
