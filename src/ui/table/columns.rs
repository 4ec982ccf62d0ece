//! Column definitions and table rendering. Only the visible rows are ever formatted.

use std::borrow::Cow;

use ratatui::{buffer::Buffer, layout::Rect, style::Style};

use crate::{
    cluster::Timestamp,
    config::{Slot, Theme},
    sort::SharedSort,
    ui::{app::model::Model, table::layout::ChosenColumn, widget::text},
};

/// The text and style of a table cell.
pub struct Cell<'a> {
    /// Untrusted text, which is sanitized when the table is drawn.
    pub text: Cow<'a, str>,
    /// The theme slot that styles the cell.
    pub slot: Slot,
    /// Whether the cell holds the object's name. A name column shrinks last, and names are
    /// shortened by removing the parts that they have in common.
    pub name: bool,
    /// A bit for each of the first columns of the text that is drawn in the error color.
    pub alarms: u32,
    /// Produces shorter text for a given width when `text` doesn't fit.
    pub shorten: Option<Box<dyn Fn(usize) -> String + 'a>>,
}

impl<'a> Cell<'a> {
    pub fn new(text: impl Into<Cow<'a, str>>, slot: Slot) -> Self {
        Self { text: text.into(), slot, alarms: 0, name: false, shorten: None }
    }

    /// Creates a cell that holds the name of the row's object.
    pub fn name(text: impl Into<Cow<'a, str>>, slot: Slot) -> Self {
        Self { name: true, ..Self::new(text, slot) }
    }

    /// Sets a function that produces shorter text when the full text doesn't fit the column.
    pub fn with_short_form(self, shorten: impl Fn(usize) -> String + 'a) -> Self {
        Self { shorten: Some(Box::new(shorten)), ..self }
    }

    /// Returns true if the cell is empty, or has a zero that is no cause for concern.
    pub fn is_blank(&self) -> bool {
        let text = self.text.trim();
        text.is_empty()
            || matches!(self.slot, Slot::Text | Slot::Dim)
                && matches!(text.trim_start_matches(['▱', ' ']), "0" | "0%")
    }

    /// Returns the text to display in a column of the given width.
    fn fit(&self, width: usize) -> Cow<'_, str> {
        match &self.shorten {
            Some(shorten) if text::width(&self.text) > width => {
                Cow::Owned(text::truncate(&text::clean(&shorten(width)), width).into_owned())
            }
            _ => text::truncate(&self.text, width),
        }
    }

    /// Creates a cell in the default text style.
    pub fn text(text: impl Into<Cow<'a, str>>) -> Self {
        Self::new(text, Slot::Text)
    }

    /// Creates a dimmed cell for secondary information.
    pub fn dim(text: impl Into<Cow<'a, str>>) -> Self {
        Self::new(text, Slot::Dim)
    }
}

/// The value by which a row is sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Key<'a> {
    /// Sorts numerically.
    Number(i64),
    /// Sorts in natural order, so that `node2` comes before `node10`.
    Text(Cow<'a, str>),
    /// Keeps the existing order, which is by name.
    Position,
}

impl<'a> Key<'a> {
    /// Creates a text key.
    pub fn text(text: impl Into<Cow<'a, str>>) -> Self {
        Self::Text(text.into())
    }

    /// Creates a key that sorts the newest time first. Rows without a time sort last.
    pub fn newest_first(at: Option<Timestamp>) -> Self {
        Self::Number(at.map_or(0, |at| -at.nanos()))
    }
}

/// The definition of a column for rows of type `R`.
pub struct Column<R> {
    pub title: &'static str,
    /// The minimum width. This, rather than the content, decides which columns fit, so that columns
    /// don't appear and disappear as rows change.
    pub min: usize,
    /// The maximum width. The content determines the width between `min` and `max`.
    pub max: usize,
    /// When space runs out, columns with higher values are dropped first. Zero means never drop.
    pub drop_priority: u8,
    /// Whether the column is right-aligned.
    pub align_right: bool,
    /// Builds this column's cell for a row.
    pub cell: for<'a> fn(&'a R, &'a Model) -> Cell<'a>,
    /// Returns this column's sort key for a row.
    pub key: for<'a> fn(&'a R, &'a Model) -> Key<'a>,
}

impl<R> Column<R> {
    /// The drop priority of a column that is left out even if it fits, unless it is the sort column.
    pub const HIDDEN: u8 = u8::MAX;
    /// The drop priority of a column that is drawn on a line of its own, below the other cells.
    pub const SECOND_LINE: u8 = u8::MAX - 1;

    /// Returns true if the column is shown only where it fits.
    pub fn is_optional(&self) -> bool {
        (1..Self::SECOND_LINE).contains(&self.drop_priority)
    }

    /// Returns a copy of the column that is shown only while the table is sorted by it.
    pub fn hidden(&self) -> Self {
        Self { drop_priority: Self::HIDDEN, ..*self }
    }

    /// Returns the number of lines that a row with these columns takes.
    pub fn row_height(columns: &[Self]) -> u16 {
        1 + u16::from(columns.iter().any(|column| column.drop_priority == Self::SECOND_LINE))
    }
}

/// Everything needed to draw a table.
pub struct TableView<'t, R> {
    /// All columns, including any that don't fit.
    pub columns: &'t [Column<R>],
    /// The visible rows.
    pub rows: &'t [&'t R],
    /// The model passed to each column's `cell` function.
    pub context: &'t Model,
    /// The index in `rows` of the row under the cursor.
    pub selected: Option<usize>,
    /// Returns true if the row at the given index is marked.
    pub marked: &'t dyn Fn(usize) -> bool,
    /// The sort column and whether the order is reversed.
    pub sort: Option<(usize, bool)>,
    /// Whether the table has keyboard focus.
    pub focused: bool,
    /// Whether the data is out of date, which dims every cell.
    pub stale: bool,
}

const COLUMN_GAP: usize = 2;
const SECOND_LINE_INDENT: u16 = 3;
/// Columns with at least this maximum width hold long text that may be truncated.
const LONG_TEXT_WIDTH: usize = 24;
/// Columns with at least this maximum width hold a message, such as an error.
const MESSAGE_WIDTH: usize = 90;
/// The width at which truncated names are usually still distinguishable.
const READABLE_NAME_WIDTH: usize = 20;

/// The range of widths of a column that shows a label.
const LABEL_WIDTHS: (usize, usize) = (8, 40);

impl<R> TableView<'_, R> {
    /// Draws the header and the rows.
    pub fn draw(&self, area: Rect, buf: &mut Buffer, theme: &Theme) {
        let columns = self.columns.iter().map(ColumnShape::of).collect();
        let cells = self.rows.iter().map(|row| {
            self.columns.iter().map(|column| (column.cell)(row, self.context)).collect()
        });
        self.grid(columns).draw(cells.collect(), area, buf, theme);
    }

    /// Draws the columns in `layout`, which `self.sort` must refer to. Columns that don't fit are
    /// dropped from the right. `label` returns the value of a label for the row at an index.
    pub fn draw_layout(
        &self,
        layout: &[ChosenColumn],
        label: impl Fn(usize, &str) -> String,
        (area, buf): (Rect, &mut Buffer),
        theme: &Theme,
    ) {
        let mut columns = Vec::new();
        for (position, chosen) in layout.iter().enumerate() {
            let mut shape = match chosen {
                ChosenColumn::Builtin(index) => ColumnShape::of(&self.columns[*index]),
                ChosenColumn::Label { title, .. } => {
                    let (min, max) = LABEL_WIDTHS;
                    ColumnShape { title, min, max, drop_priority: 0, align_right: false }
                }
            };
            if shape.drop_priority != HIDDEN {
                // The status column and the one after it are never dropped.
                shape.drop_priority = u8::try_from(position).unwrap_or(HIDDEN).saturating_sub(1);
            }
            columns.push(shape);
        }
        let cells = self.rows.iter().enumerate().map(|(row_index, row)| {
            let cell = |chosen: &ChosenColumn| match chosen {
                ChosenColumn::Builtin(index) => (self.columns[*index].cell)(row, self.context),
                ChosenColumn::Label { key, .. } => Cell::text(label(row_index, key)),
            };
            layout.iter().map(cell).collect()
        });
        self.grid(columns).draw(cells.collect(), area, buf, theme);
    }

    fn grid<'g>(&'g self, columns: Vec<ColumnShape<'g>>) -> Grid<'g> {
        let &Self { selected, marked, sort, focused, stale, .. } = self;
        Grid { columns, selected, marked, sort, focused, stale }
    }
}

const HIDDEN: u8 = Column::<()>::HIDDEN;
const SECOND_LINE: u8 = Column::<()>::SECOND_LINE;

/// The parts of a [`Column`] that don't depend on the type of the rows.
struct ColumnShape<'t> {
    title: &'t str,
    min: usize,
    max: usize,
    drop_priority: u8,
    align_right: bool,
}

impl ColumnShape<'_> {
    fn of<R>(column: &Column<R>) -> Self {
        let &Column { title, min, max, drop_priority, align_right, .. } = column;
        Self { title, min, max, drop_priority, align_right }
    }
}

/// Lays out and draws cells. The fields have the same meaning as in [`TableView`].
struct Grid<'t> {
    columns: Vec<ColumnShape<'t>>,
    selected: Option<usize>,
    marked: &'t dyn Fn(usize) -> bool,
    sort: Option<(usize, bool)>,
    focused: bool,
    stale: bool,
}

impl Grid<'_> {
    fn draw(&self, mut cells: Vec<Vec<Cell<'_>>>, area: Rect, buf: &mut Buffer, theme: &Theme) {
        if area.is_empty() {
            return;
        }
        let area = area.intersection(buf.area);
        for cell in cells.iter_mut().flatten() {
            cell.text = Cow::Owned(text::clean(&cell.text).into_owned());
        }
        let widths = self.widths(&cells, area.width as usize);
        for (i, width) in widths.iter().enumerate() {
            let has_names = cells.iter().any(|row| row[i].name);
            let Some(width) = width.filter(|_| has_names) else { continue };
            let names: Vec<&str> = cells.iter().map(|row| &*row[i].text).collect();
            let shortened = text::shorten_names(&names, width);
            for (row, name) in cells.iter_mut().zip(shortened) {
                if row[i].name {
                    row[i].text = Cow::Owned(name);
                }
            }
        }
        self.draw_header(&widths, area, buf, theme);
        let height = 1 + u16::from(self.columns.iter().any(|c| c.drop_priority == SECOND_LINE));
        for (i, row) in cells.iter().enumerate() {
            let y = area.y + 1 + i as u16 * height;
            if y + height > area.bottom() {
                break;
            }
            self.draw_row(i, row, &widths, Rect { y, height, ..area }, buf, theme);
        }
    }

    fn draw_header(&self, widths: &[Option<usize>], area: Rect, buf: &mut Buffer, theme: &Theme) {
        let mut x = area.x + 1;
        for (i, column) in self.columns.iter().enumerate() {
            let Some(width) = widths[i] else { continue };
            let arrow = match self.sort {
                Some((sorted, reverse)) if sorted == i => {
                    if reverse {
                        "▾"
                    } else {
                        "▴"
                    }
                }
                _ => "",
            };
            // The status glyph column is one cell wide, so its sort arrow takes the place of a
            // title.
            let title = format!("{}{arrow}", column.title);
            let title = text::truncate(&title, width);
            draw_cell(
                buf,
                x,
                area.y,
                &title,
                width,
                column.align_right,
                theme.style(Slot::Dim),
                area.right(),
            );
            x += (width + COLUMN_GAP) as u16;
        }
    }

    fn draw_row(
        &self,
        index: usize,
        cells: &[Cell<'_>],
        widths: &[Option<usize>],
        line: Rect,
        buf: &mut Buffer,
        theme: &Theme,
    ) {
        let marked = (self.marked)(index);
        if self.selected == Some(index) {
            let slot = if self.focused { Slot::Selected } else { Slot::Unfocused };
            buf.set_style(line, theme.style(slot));
        }
        if marked {
            buf.set_stringn(line.x, line.y, "▌", 1, theme.style(Slot::Marked));
        } else if self.selected == Some(index) && self.focused {
            // Draw a marker so that the cursor is visible without color.
            buf.set_stringn(line.x, line.y, "›", 1, theme.style(Slot::Focus));
        }
        let mut x = line.x + 1;
        for ((cell, width), column) in cells.iter().zip(widths).zip(&self.columns) {
            let slot = match (self.stale, marked) {
                (true, _) => Slot::Dim,
                (_, true) if cell.slot == Slot::Text => Slot::Marked,
                _ => cell.slot,
            };
            if column.drop_priority == SECOND_LINE {
                let (x, width) = (
                    line.x + SECOND_LINE_INDENT,
                    line.width.saturating_sub(SECOND_LINE_INDENT).into(),
                );
                draw_cell(
                    buf,
                    x,
                    line.y + 1,
                    &cell.fit(width),
                    width,
                    false,
                    theme.style(slot),
                    line.right(),
                );
            }
            let Some(width) = *width else { continue };
            draw_cell(
                buf,
                x,
                line.y,
                &cell.fit(width),
                width,
                column.align_right,
                theme.style(slot),
                line.right(),
            );
            for offset in (0..width.min(32) as u16)
                .take_while(|offset| cell.alarms >> offset != 0)
                .filter(|offset| cell.alarms >> offset & 1 == 1)
            {
                buf.set_style(
                    Rect::new(x + offset, line.y, 1, 1).intersection(line),
                    theme.style(Slot::Critical),
                );
            }
            x += (width + COLUMN_GAP) as u16;
        }
    }

    /// Returns the width of each column, or `None` for a column that doesn't fit.
    fn widths(&self, cells: &[Vec<Cell<'_>>], available: usize) -> Vec<Option<usize>> {
        let available = available.saturating_sub(1);
        let content: Vec<usize> = (0..self.columns.len())
            .map(|i| cells.iter().map(|row| text::width(&row[i].text)).max().unwrap_or(0))
            .collect();
        let natural: Vec<usize> = self
            .columns
            .iter()
            .enumerate()
            .map(|(i, c)| {
                let sorted = self.sort.is_some_and(|s| s.0 == i);
                let title_width = text::width(c.title) + usize::from(sorted);
                // Long text columns shrink to their content. Short columns keep a stable minimum
                // width.
                let min_width = if c.max >= LONG_TEXT_WIDTH { 0 } else { c.min };
                content[i].max(title_width).clamp(min_width, c.max)
            })
            .collect();
        let is_sorted = |i: usize| self.sort.is_some_and(|sorted| sorted.0 == i);
        let mut visible: Vec<bool> = (0..self.columns.len())
            .map(|i| match self.columns[i].drop_priority {
                HIDDEN => is_sorted(i),
                priority => priority != SECOND_LINE,
            })
            .collect();
        let total = |visible: &[bool], widths: &[usize]| -> usize {
            let used: usize =
                widths.iter().zip(visible).filter(|(_, s)| **s).map(|(w, _)| w + COLUMN_GAP).sum();
            used.saturating_sub(COLUMN_GAP)
        };
        let has_names: Vec<bool> = (0..self.columns.len())
            .map(|i| cells.iter().any(|row| row[i].name) && self.columns[i].max >= LONG_TEXT_WIDTH)
            .collect();
        // Only long text may be truncated, because half of a short word is useless.
        let min_width = |name: usize, divisor: usize| -> Vec<usize> {
            let other = |i: usize| (self.columns[i].min / divisor).max(1);
            let long = |i: usize| if has_names[i] { name } else { other(i) };
            let column_min = |(i, n): (usize, &usize)| {
                if self.columns[i].max >= LONG_TEXT_WIDTH { long(i).min(*n) } else { *n }
            };
            natural.iter().enumerate().map(column_min).collect()
        };
        // Drop the least important columns first, but never the sort column. The second pass
        // handles short columns whose content is wider than their declared minimum.
        let declared_mins: Vec<usize> =
            self.columns.iter().map(|c| c.min.max(text::width(c.title))).collect();
        for mins in [declared_mins, min_width(0, 1)] {
            while total(&visible, &mins) > available {
                let least_important = (0..visible.len())
                    .filter(|i| visible[*i] && self.columns[*i].drop_priority > 0 && !is_sorted(*i))
                    .max_by_key(|i| self.columns[*i].drop_priority);
                match least_important {
                    Some(i) => visible[i] = false,
                    None => break,
                }
            }
        }
        let mut widths = natural.clone();
        // Next to a message, text that has a short form gives up its width first.
        let is_message = |i: usize| visible[i] && self.columns[i].max >= MESSAGE_WIDTH;
        let has_message = (0..visible.len()).any(is_message);
        let yields_first = Vec::from_iter((0..visible.len()).map(|i| {
            has_message
                && !is_message(i)
                && !has_names[i]
                && cells.iter().any(|row| row[i].shorten.is_some())
        }));
        // Shrink in stages that favor distinguishable names over other long text.
        for (name, divisor) in
            [(usize::MAX, 1), (READABLE_NAME_WIDTH, 1), (READABLE_NAME_WIDTH, 2), (4, 2)]
        {
            let mins = min_width(name, divisor);
            while total(&visible, &widths) > available {
                let widest = (0..visible.len())
                    .filter(|i| visible[*i] && widths[*i] > mins[*i])
                    .max_by_key(|i| (yields_first[*i], widths[*i] - mins[*i]));
                match widest {
                    Some(i) => widths[i] -= 1,
                    None => break,
                }
            }
        }
        // Give any leftover space to truncated columns, starting with names.
        let mut remaining = available.saturating_sub(total(&visible, &widths));
        let mut in_order: Vec<usize> = (0..visible.len()).filter(|i| visible[*i]).collect();
        in_order.shared_sort_by_key(|i| (!has_names[*i], yields_first[*i]));
        for i in in_order {
            let extra = content[i].saturating_sub(widths[i]).min(remaining);
            (widths[i], remaining) = (widths[i] + extra, remaining - extra);
        }
        widths.into_iter().zip(visible).map(|(w, s)| s.then_some(w)).collect()
    }
}

#[allow(clippy::too_many_arguments, reason = "called once per cell with simple values")]
fn draw_cell(
    buf: &mut Buffer,
    x: u16,
    y: u16,
    content: &str,
    width: usize,
    align_right: bool,
    style: Style,
    end: u16,
) {
    if x >= end {
        return;
    }
    let width = width.min((end - x) as usize);
    let truncated = text::truncate(content, width);
    let pad = if align_right { width.saturating_sub(text::width(&truncated)) } else { 0 };
    buf.set_stringn(x + pad as u16, y, truncated, width - pad.min(width), style);
}
