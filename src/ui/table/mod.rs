//! Table state: the ordered rows, and a selection that stays on its object when rows move.

pub mod columns;
pub(crate) mod draw;
pub(crate) mod health;
pub(crate) mod hidden;
mod lines;
pub(crate) mod order;
mod pins;
pub(crate) mod rows;
mod widths;

use std::{
    cell::{Cell, RefCell},
    collections::HashSet,
    hash::Hash,
    sync::Arc,
};

use skep_base::text::filter::Filter;
use skep_cluster::{NodeId, ServiceId, Store, Timestamp};

use crate::{
    state::{
        column_layout::{ChosenColumn, ColumnLayout, label_value},
        model::Model,
    },
    table::{
        columns::{Column, Key},
        draw::Measurements,
        health::Health,
        lines::TableLine,
        pins::Pins,
    },
};

/// A table row with a stable identity.
pub trait Row: Clone {
    type Id: Clone + Eq + Hash + std::fmt::Debug;
    /// Returns the ID that identifies this row across rebuilds.
    fn id(&self) -> Self::Id;

    /// Whether the rows have labels that a column can show.
    const HAS_LABELS: bool = false;

    /// Returns the value of a label of the row's object.
    fn label<'a>(&'a self, _key: &str, _store: &'a Store) -> Option<&'a str> {
        None
    }

    /// Returns true if the row must stay directly below the row before it.
    fn is_nested(&self) -> bool {
        false
    }
}

/// A row of a popup, which is the index of an item that the popup owns.
impl Row for usize {
    type Id = Self;
    fn id(&self) -> Self {
        *self
    }
}

impl Table<usize> {
    /// Creates a table of the items with these indexes.
    pub fn of_indexes(indexes: impl IntoIterator<Item = usize>) -> Self {
        let rows = Vec::from_iter(indexes);
        Self { total: rows.len(), rows, ..Self::default() }
    }
}

impl Row for ServiceId {
    type Id = Self;
    fn id(&self) -> Self {
        self.clone()
    }

    const HAS_LABELS: bool = true;

    fn label<'a>(&'a self, key: &str, store: &'a Store) -> Option<&'a str> {
        label_value(&store.service(self)?.labels, key)
    }
}

impl Row for NodeId {
    type Id = Self;
    fn id(&self) -> Self {
        self.clone()
    }

    const HAS_LABELS: bool = true;

    fn label<'a>(&'a self, key: &str, store: &'a Store) -> Option<&'a str> {
        let node = store.node(self)?;
        label_value(&node.labels, key).or_else(|| label_value(&node.engine_labels, key))
    }
}

/// How a table's rows can be sorted.
#[derive(Clone, Copy, Debug)]
pub enum Sorting {
    /// The user can sort by column. The function returns the column titles.
    By(fn() -> Vec<&'static str>),
    /// The order is fixed, such as by time or severity. Holds the description shown to the user.
    Fixed(&'static str),
}

/// The filter that finds the rows in trouble, whatever their state is called.
pub const TROUBLE_FILTER: &str = "failing";

/// The columns and the order that a table returns to.
#[derive(Debug)]
struct SavedOrder {
    layout: Option<ColumnLayout>,
    sort: usize,
    label_sort: Option<usize>,
    reverse: bool,
}

/// The rows of a table with its cursor, marks, sort order, and filter.
#[derive(Debug)]
pub struct Table<R: Row> {
    rows: Vec<R>,
    selected: Option<R::Id>,
    index: usize,
    /// The index of the first visible row. Drawing adjusts it to keep the cursor in view.
    offset: Cell<usize>,
    /// The viewport height in rows at the last draw.
    page: Cell<usize>,
    /// The screen line of the first visible row at the last draw.
    line: Cell<u16>,
    /// The number of lines that each row took at the last draw.
    row_height: Cell<u16>,
    measurements: Measurements,
    pins: RefCell<Pins<R::Id>>,
    /// What each line showed at the last draw.
    lines: RefCell<Vec<TableLine>>,
    /// The stack under whose heading each row stands. It is empty for a flat table.
    groups: Vec<Option<Arc<str>>>,
    /// The stack that the pane's title names, so that no row repeats it.
    pub stack_in_title: Option<Arc<str>>,
    /// The index of the sort column.
    pub sort: usize,
    /// The columns that the user has chosen, if any.
    layout: Option<ColumnLayout>,
    /// The position in `layout` of the label column to sort by. It takes precedence over `sort`.
    label_sort: Option<usize>,
    /// Whether the sort order is reversed.
    pub reverse: bool,
    /// The user's own order, while the table is ranked by usage or size.
    saved_order: Option<SavedOrder>,
    pub filter: Filter,
    /// The rows that the user has marked for an action.
    pub marked: HashSet<R::Id>,
    /// The number of rows before filtering.
    pub total: usize,
    sorting: Sorting,
    pub can_be_marked: bool,
    /// Whether new rows are appended. If so, moving the cursor to the last row starts following.
    newest_last: bool,
    /// Whether the cursor follows the last row as new rows arrive.
    follow: bool,
    /// The row that was last when following stopped.
    stopped_at: Option<R::Id>,
    /// Whether the cursor stays on its object. Otherwise it stays on the top row, the most severe.
    is_pinned: bool,
    /// Whether a rebuild sorts and filters all rows instead of merging presorted groups.
    pub needs_full_rebuild: bool,
    /// Whether the filter has changed since the cursor was last moved to a matching name.
    needs_jump_to_match: bool,
    /// The version of the data that the rows were built from, or `None` if they must be rebuilt.
    built_version: Option<u64>,
    built_at: Option<Timestamp>,
    /// The selected row and the filter of the whole list, while the table shows a part of it.
    unscoped: Option<(Option<R::Id>, Filter)>,
}

/// The minimum time between rebuilds caused by new data, in nanoseconds per row. Sorting a long
/// table is expensive and must not delay input.
/// Changes made by the user always rebuild immediately.
const REBUILD_NANOS_PER_ROW: i64 = 10_000;
/// Like `REBUILD_NANOS_PER_ROW`, for rows that are merged from presorted groups.
const PRESORTED_REBUILD_NANOS_PER_ROW: i64 = 3_000;
/// Rebuilds are not throttled for tables with at most this many rows.
const MAX_UNTHROTTLED_ROWS: usize = 1_000;

impl<R: Row> Default for Table<R> {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            selected: None,
            index: 0,
            offset: Cell::new(0),
            page: Cell::new(10),
            line: Cell::new(0),
            row_height: Cell::new(1),
            measurements: Measurements::default(),
            pins: RefCell::default(),
            lines: RefCell::default(),
            groups: Vec::new(),
            stack_in_title: None,
            sort: 0,
            layout: None,
            label_sort: None,
            reverse: false,
            saved_order: None,
            filter: Filter::default(),
            marked: HashSet::new(),
            total: 0,
            sorting: Sorting::Fixed("sorted by time"),
            can_be_marked: false,
            newest_last: false,
            follow: false,
            stopped_at: None,
            is_pinned: false,
            needs_full_rebuild: true,
            needs_jump_to_match: false,
            built_version: None,
            built_at: None,
            unscoped: None,
        }
    }
}

impl<R: Row> Table<R> {
    /// Creates an empty table with the given sorting.
    pub fn with_sorting(sorting: Sorting) -> Self {
        Self { sorting, ..Self::default() }
    }

    /// Creates an empty table that appends new rows and follows the last one.
    pub fn newest_last() -> Self {
        Self { newest_last: true, follow: true, ..Self::default() }
    }

    /// Returns the rows in display order.
    pub fn rows(&self) -> &[R] {
        &self.rows
    }

    /// Returns the row under the cursor.
    pub fn current(&self) -> Option<&R> {
        self.rows.get(self.index)
    }

    /// Returns true if the cursor stays on its object, instead of on the top row.
    pub fn is_pinned(&self) -> bool {
        self.is_pinned
    }

    /// Returns the index of the row under the cursor.
    pub fn index(&self) -> usize {
        self.index
    }

    /// Returns true if the rows were built from data version `version` or if
    /// rebuilding is throttled.
    pub fn is_fresh(&self, version: u64, now: Timestamp) -> bool {
        self.built_version
            .is_some_and(|built_version| built_version == version || self.is_throttled(now))
    }

    /// Returns true if the last rebuild was too recent to rebuild a table of this size again.
    pub fn is_throttled(&self, now: Timestamp) -> bool {
        let per_row = if self.needs_full_rebuild {
            REBUILD_NANOS_PER_ROW
        } else {
            PRESORTED_REBUILD_NANOS_PER_ROW
        };
        let min_interval =
            per_row * i64::try_from(self.total).unwrap_or(i64::MAX / REBUILD_NANOS_PER_ROW);
        self.total > MAX_UNTHROTTLED_ROWS
            && self.built_at.is_some_and(|at| at.nanos_until(now) < min_interval)
    }

    /// Returns true if the rows have been built and not invalidated since.
    pub fn is_built(&self) -> bool {
        self.built_version.is_some()
    }

    /// Marks the rows as needing a rebuild.
    pub fn invalidate(&mut self) {
        self.built_version = None;
    }

    /// Removes the rows until the next rebuild, which returns the cursor to its object.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.total = 0;
        self.invalidate();
    }

    /// Replaces the rows. The cursor stays on the same object, or at the same index if the object
    /// is gone.
    pub fn set_rows(&mut self, rows: Vec<R>, total: usize, version: u64, now: Timestamp) {
        self.built_at = Some(now);
        self.rows = rows;
        self.groups.clear();
        self.measurements = Measurements::default();
        self.total = total;
        self.built_version = Some(version);
        if self.follow {
            self.index = self.rows.len().saturating_sub(1);
        } else if !self.is_pinned {
            self.index = 0;
        } else if let Some(id) = &self.selected {
            // Usually the selected row hasn't moved, so avoid the search.
            let is_unmoved = self.rows.get(self.index).is_some_and(|r| r.id() == *id);
            if !is_unmoved && let Some(at) = self.rows.iter().position(|r| r.id() == *id) {
                self.index = at;
            }
        }
        self.index = self.index.min(self.rows.len().saturating_sub(1));
        self.selected = self.current().map(Row::id);
    }

    /// Returns the `objects` that the filter selects, in the order of the sort column. `passes`
    /// applies the filter to the texts of an object.
    pub fn arrange<'o, O>(
        &self,
        objects: impl Iterator<Item = &'o O>,
        columns: &[Column<O>],
        model: &'o Model,
        passes: impl Fn(&'o O) -> bool,
    ) -> Vec<&'o O> {
        let status = columns.first().filter(|column| column.title.is_empty());
        let asks_for_trouble = self.filter.plain_text() == Some(TROUBLE_FILTER);
        let is_listed = |object: &&'o O| {
            let is_failing = |status: &Column<O>| {
                Health::of_color((status.cell)(object, model).slot).is_failing()
            };
            if asks_for_trouble && status.is_some_and(is_failing) {
                return !self.filter.is_inverted();
            }
            self.filter.is_empty() || passes(object)
        };
        let listed = Vec::from_iter(objects.filter(is_listed));
        let key = columns[self.sort].key;
        order::sort(&listed, self.reverse, |_| false, |object| key(object, model))
    }

    /// Replaces the filter.
    pub fn filter_by(&mut self, text: &str) {
        self.filter = Filter::new(text);
        self.needs_jump_to_match = true;
        self.invalidate();
    }

    /// After the filter changes, moves the cursor to the first row whose name matches, unless the
    /// current row's name does. Other rows may have matched only on a field that no column shows.
    pub fn jump_to_match<'m>(&mut self, name: impl Fn(&R) -> Option<&'m str>) {
        if !std::mem::take(&mut self.needs_jump_to_match)
            || self.filter.is_empty()
            || self.filter.is_inverted()
        {
            return;
        }
        let name_matches = |row: &R| name(row).is_some_and(|name| self.filter.matches(name));
        if !self.current().is_some_and(name_matches)
            && let Some(at) = self.rows.iter().position(name_matches)
        {
            self.move_to(at);
        }
    }

    /// Moves the cursor to `index`, clamped to the last row.
    pub fn move_to(&mut self, index: usize) {
        self.is_pinned = true;
        self.index = index.min(self.rows.len().saturating_sub(1));
        self.selected = self.current().map(Row::id);
        // The next key must act on this row, even if it is the newest one.
        self.set_follow(false);
    }

    fn set_follow(&mut self, follow: bool) {
        if self.follow && !follow {
            self.stopped_at = self.rows.last().map(Row::id);
        }
        self.follow = follow;
    }

    /// Returns the number of rows added since following stopped. Returns `None` while following, or
    /// if the table doesn't append new rows.
    pub fn rows_since_pause(&self) -> Option<u64> {
        if self.follow || !self.newest_last {
            return None;
        }
        let last = self.rows.iter().rposition(|row| Some(row.id()) == self.stopped_at);
        Some(last.map_or(0, |at| self.rows.len() - 1 - at) as u64)
    }

    /// Moves the cursor to the row with the given ID. The row may first appear in the next rebuild.
    pub fn select(&mut self, id: R::Id) {
        self.is_pinned = true;
        self.set_follow(false);
        if let Some(at) = self.rows.iter().position(|row| row.id() == id) {
            self.index = at;
        }
        self.selected = Some(id);
        self.built_version = None;
    }

    /// Returns the cursor to the top row of the next rebuild.
    pub fn reset(&mut self) {
        self.is_pinned = false;
        self.index = 0;
        self.built_version = None;
    }

    /// Starts at the top and without a filter, because the table is about to show a part
    /// of its list.
    pub fn enter_scope(&mut self) {
        let filter = std::mem::take(&mut self.filter);
        self.unscoped.get_or_insert((self.selected.clone(), filter));
        self.reset();
    }

    /// Restores the selection and the filter from before [`Self::enter_scope`].
    pub fn leave_scope(&mut self) {
        let Some((selected, filter)) = self.unscoped.take() else { return };
        self.filter = filter;
        self.reset();
        selected.into_iter().for_each(|id| self.select(id));
    }

    /// Toggles the mark on the current row and moves the cursor down.
    pub fn toggle_mark(&mut self) {
        if let Some(id) = self.current().map(Row::id) {
            if !self.marked.remove(&id) {
                self.marked.insert(id);
            }
            self.move_to(self.index + 1);
        }
    }

    /// Returns the rows that an action applies to: the marked rows in display order, or the current
    /// row if none are marked. Marks on hidden rows are ignored.
    pub fn action_targets(&self) -> Vec<R::Id> {
        let ids = self.rows.iter().map(Row::id).filter(|id| self.marked.contains(id));
        let marked: Vec<R::Id> = ids.take(self.marked.len()).collect();
        if marked.is_empty() { self.current().map(Row::id).into_iter().collect() } else { marked }
    }

    /// Returns the columns that the user has chosen, and the position of the sort
    /// column among them.
    pub fn layout(&self) -> Option<(&[ChosenColumn], Option<usize>)> {
        let layout = self.layout.as_deref()?;
        let builtin = || layout.iter().position(|c| *c == ChosenColumn::Builtin(self.sort));
        Some((layout, self.label_sort.or_else(builtin)))
    }

    /// Returns false if the user has left out the table's own column at `index`.
    pub fn has_column(&self, index: usize) -> bool {
        self.layout.as_ref().is_none_or(|layout| layout.contains(&ChosenColumn::Builtin(index)))
    }

    /// Returns the key and the title of the label column that the table is sorted by.
    pub fn sort_label(&self) -> Option<(&str, &str)> {
        match self.layout.as_ref()?.get(self.label_sort?)? {
            ChosenColumn::Label { key, title } => Some((key.as_str(), title.as_str())),
            ChosenColumn::Builtin(_) => None,
        }
    }

    /// Sorts `rows` again if the sort column shows a label.
    pub fn sorted_by_label(&self, rows: Vec<R>, store: &Store) -> Vec<R> {
        let Some((key, _)) = self.sort_label() else { return rows };
        order::sort(&rows, self.reverse, R::is_nested, |row| {
            Key::text(row.label(key, store).unwrap_or_default())
        })
    }

    /// Returns the sort column and whether the order is reversed, or `None` if the order is fixed.
    pub fn sort_column(&self) -> Option<(usize, bool)> {
        matches!(self.sorting, Sorting::By(_)).then_some((self.sort, self.reverse))
    }

    /// Reverses the order if `reverse` is true, or sorts by the next column otherwise. Returns a
    /// description of the resulting order.
    pub fn cycle_sort(&mut self, reverse: bool) -> String {
        let titles = match self.sorting {
            Sorting::By(titles) => titles(),
            Sorting::Fixed(description) => return format!("This list is always {description}."),
        };
        if reverse {
            self.reverse = !self.reverse;
        } else {
            let next = self.layout().map(|(layout, sorted)| {
                let position = sorted.map_or(0, |position| (position + 1) % layout.len());
                (position, layout[position].clone())
            });
            (self.sort, self.label_sort) = match next {
                None => ((self.sort + 1) % titles.len().max(1), None),
                Some((_, ChosenColumn::Builtin(index))) => (index, None),
                Some((position, ChosenColumn::Label { .. })) => (self.sort, Some(position)),
            };
            self.reverse = false;
        }
        self.apply_sort(&titles)
    }

    /// Schedules a rebuild in the current order, and returns a description of that order.
    fn apply_sort(&mut self, titles: &[&str]) -> String {
        self.built_version = None;
        let suffix = if self.reverse { ", reversed" } else { "" };
        let label = self.sort_label().map(|(_, title)| title);
        let column = match label.or(titles.get(self.sort).copied()) {
            Some(title) if !title.is_empty() => title.to_lowercase(),
            _ => "health".to_owned(),
        };
        format!("Sorted by {column}{suffix}.")
    }

    /// Returns the viewport height in rows at the last draw.
    pub fn window_size(&self) -> usize {
        self.page.get()
    }

    /// Records the screen line of the first visible row, for mapping mouse clicks to rows.
    fn set_first_line(&self, line: u16) {
        self.line.set(line);
    }

    fn set_row_height(&self, lines: u16) {
        self.row_height.set(lines.max(1));
    }

    /// Returns the index of the row drawn at the given screen line.
    pub fn row_at_line(&self, line: u16) -> Option<usize> {
        let position = usize::from(line.checked_sub(self.line.get())? / self.row_height.get());
        let row = self.lines.borrow().get(position)?.row()?;
        (row < self.rows.len()).then_some(row)
    }

    /// Returns the rows that were visible at the last draw.
    pub fn visible_rows(&self) -> &[R] {
        let start = self.offset.get().min(self.rows.len());
        &self.rows[start..(start + self.page.get()).min(self.rows.len())]
    }
}
