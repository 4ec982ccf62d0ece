//! Draws a table. Only the visible rows are formatted in every frame.

use std::{
    borrow::Cow,
    cell::{OnceCell, RefCell},
    ops::Range,
};

use ratatui::{
    buffer::Buffer,
    layout::Rect,
    style::{Modifier, Style},
};
use skep_base::text::SPARKLINE_STEPS;
use skep_config::{Slot, Theme};

use crate::{
    names::{FittedName, NameKind, Names, without_prefix},
    state::{column_layout::ChosenColumn, model::Model},
    table::{
        Row, Table,
        columns::{Cell, Column, Key},
        lines::TableLine,
        pins::Status,
        widths::{self, CellWidths, Content, Demand, LONG_TEXT_WIDTH, Placement},
    },
    widget::{cursor, meter, scrollbar, text},
};

const HIDDEN: u8 = Column::<()>::HIDDEN;
const ON_REQUEST: u8 = Column::<()>::ON_REQUEST;
const SECOND_LINE: u8 = Column::<()>::SECOND_LINE;
const SECOND_LINE_INDENT: usize = 2;
/// The range of widths of a column that shows a label.
const LABEL_WIDTHS: (usize, usize) = (8, 40);
/// The columns are measured on all rows, so that they stay in place while the table scrolls. A
/// longer table is measured on a sample, and keeps its blank columns.
const MAX_MEASURED_ROWS: usize = 500;
const SAMPLE_SIZE: usize = 40;
/// A reason that would be cut to less than this is left to the banner.
const MIN_READABLE_REASON_WIDTH: usize = 12;
/// The reason for a row's trouble covers the image rather than have less room than this.
const MIN_REASON_WIDTH: usize = 20;

/// What has been measured since the rows were built.
#[derive(Debug, Default)]
pub(super) struct Measurements {
    /// The content of each column.
    columns: RefCell<Vec<Option<Content>>>,
    /// The index and the status of each row that is not healthy.
    notable_rows: OnceCell<Vec<(usize, Status)>>,
}

/// How a table is drawn.
#[derive(Clone, Copy)]
pub struct TableStyle<'a> {
    pub theme: &'a Theme,
    /// Only a focused table shows its cursor.
    pub is_focused: bool,
    /// Whether the data is out of date, which dims every cell.
    pub is_stale: bool,
}

impl<T: Row> Table<T> {
    /// Draws the header and the visible rows in `area`, and a scrollbar on the border to its right.
    /// `object` returns what the columns describe for a row. Returns the number of failing rows
    /// that are out of sight.
    pub fn draw<'a, R: 'a>(
        &'a self,
        columns: &[Column<R>],
        object: &dyn Fn(&'a T) -> Option<&'a R>,
        model: &'a Model,
        style: TableStyle<'_>,
        area: Rect,
        buf: &mut Buffer,
    ) -> usize {
        let row_height = Column::row_height(columns);
        let height = usize::from(area.height.saturating_sub(1) / row_height);
        let status_of =
            |row: usize| Status::of_glyph((columns[0].cell)(object(&self.rows[row])?, model).slot);
        // Lists with a fixed order, such as events and problems, have no rows that move.
        let has_status = columns[0].title.is_empty() && self.sort_column().is_some();
        let can_hide_trouble = has_status && self.line_count() > height;
        let notable = if can_hide_trouble { self.notable_rows(&status_of) } else { &[] };
        let lines = self.lines_with_pins(height, notable);
        let visible = Vec::from_iter(lines.iter().filter_map(|line| line.row()));
        let is_hidden_failure =
            |(row, status): &&(usize, Status)| *status == Status::Failing && !visible.contains(row);
        let hidden_failures = notable.iter().filter(is_hidden_failure).count();
        self.set_row_height(row_height);
        self.set_first_line(area.y + 1);

        let defaults: Vec<ChosenColumn> = (0..columns.len()).map(ChosenColumn::Builtin).collect();
        let default_sort = self.sort_column().map(|(index, _)| index);
        let (chosen, sorted) = self.layout().unwrap_or((&defaults, default_sort));
        let shapes = chosen.iter().map(|chosen| match chosen {
            ChosenColumn::Builtin(index) => ColumnShape::of(&columns[*index]),
            ChosenColumn::Label { title, .. } => ColumnShape::of_label(title),
        });
        let cell = |row: usize, column: usize| {
            let row = &self.rows[row];
            match &chosen[column] {
                ChosenColumn::Builtin(index) => object(row)
                    .map_or(Cell::dim(""), |object| (columns[*index].cell)(object, model)),
                ChosenColumn::Label { key, .. } => {
                    Cell::text(row.label(key, model.store()).unwrap_or_default())
                }
            }
        };
        let is_largest_first = self.sort_label().is_none()
            && (self.rows.first().and_then(object)).is_some_and(|first| {
                matches!((columns[self.sort].key)(first, model), Key::Largest(_))
            });
        let grid = Grid {
            columns: shapes.collect(),
            are_columns_chosen: self.layout.is_some(),
            has_groups: self.groups.iter().any(Option::is_some),
            cell: &cell,
            is_marked: &|row| self.marked.contains(&self.rows[row].id()),
            row_count: self.rows.len(),
            stack_of: &|row| self.group_of(row, height).or(self.stack_in_title.as_deref()),
            lines,
            window: self.offset.get()..self.offset.get() + visible.len(),
            visible,
            row_height,
            cursor: style.is_focused.then_some(self.index),
            sort: sorted.map(|position| (position, self.reverse != is_largest_first)),
            measurements: &self.measurements,
            names: &model.names,
            style,
        };
        grid.draw(area.intersection(buf.area), buf);
        hidden_failures
    }

    /// Returns the rows that are not healthy. Only the start of a long table is searched, which is
    /// where its default order puts them.
    fn notable_rows(&self, status_of: &dyn Fn(usize) -> Option<Status>) -> &[(usize, Status)] {
        self.measurements.notable_rows.get_or_init(|| {
            let rows = 0..self.rows.len().min(MAX_MEASURED_ROWS);
            let rows = rows.filter(|row| !self.rows[*row].is_nested());
            rows.filter_map(|row| Some((row, status_of(row)?))).collect()
        })
    }

    /// Returns what each line shows, and remembers which healthy rows were seen.
    fn lines_with_pins(&self, height: usize, notable: &[(usize, Status)]) -> Vec<TableLine> {
        let id_of = |row: usize| self.rows[row].id();
        let mut pins = self.pins.borrow_mut();
        let lines = self.scroll(height, &pins.candidates(notable, id_of));

        // A table that fits has no notable rows, so its rows are not known to be healthy.
        let is_scrolling = self.line_count() > height;
        let is_healthy =
            |row: &usize| is_scrolling && notable.iter().all(|(other, _)| other != row);
        let rows = lines.iter().filter_map(|line| line.row());
        pins.set_seen_healthy(rows.filter(is_healthy).map(id_of));
        lines
    }
}

/// The parts of a [`Column`] that don't depend on the type of the rows.
struct ColumnShape<'t> {
    title: &'t str,
    min: usize,
    max: usize,
    drop_priority: u8,
    align_right: bool,
}

impl<'t> ColumnShape<'t> {
    fn of<R>(column: &Column<R>) -> Self {
        let &Column { title, min, max, drop_priority, align_right, .. } = column;
        Self { title, min, max, drop_priority, align_right }
    }

    fn of_label(title: &'t str) -> Self {
        let (min, max) = LABEL_WIDTHS;
        Self { title, min, max, drop_priority: 0, align_right: false }
    }
}

/// A table without the type of its rows, so that this code is compiled only once.
struct Grid<'t, 'a> {
    columns: Vec<ColumnShape<'t>>,
    /// Whether the user has chosen the columns. They are then dropped from the right.
    are_columns_chosen: bool,
    /// Whether some rows stand under the heading of their stack.
    has_groups: bool,
    /// Builds the cell of a row and a column.
    cell: &'t dyn Fn(usize, usize) -> Cell<'a>,
    is_marked: &'t dyn Fn(usize) -> bool,
    row_count: usize,
    /// Returns the stack that a heading or the title names for a row.
    stack_of: &'t dyn Fn(usize) -> Option<&'a str>,
    lines: Vec<TableLine>,
    /// The rows in `lines`.
    visible: Vec<usize>,
    /// The rows that the table is scrolled to, including those that pinned rows cover.
    window: Range<usize>,
    row_height: u16,
    cursor: Option<usize>,
    /// The sort column and whether its values descend.
    sort: Option<(usize, bool)>,
    measurements: &'t Measurements,
    names: &'t Names,
    style: TableStyle<'t>,
}

impl<'a> Grid<'_, 'a> {
    fn draw(&self, area: Rect, buf: &mut Buffer) {
        if area.is_empty() {
            return;
        }
        let mut cells = Vec::new();
        let mut demands = Vec::new();
        for column in 0..self.columns.len() {
            let priority = self.drop_priority(column);
            let rows = self.visible.iter().copied().filter(|_| priority.is_some());
            let visible: Vec<Cell<'a>> = rows.map(|row| self.short_cell(row, column)).collect();
            let priority = priority.filter(|priority| *priority != SECOND_LINE);
            demands.push(priority.and_then(|priority| self.demand(column, priority, &visible)));
            cells.push(visible);
        }
        // The first column of the area is for the cursor and the marks.
        let content = Rect { x: area.x + 1, width: area.width - 1, ..area };
        let placements = widths::place(&demands, content.width.into());
        for (column, cells) in cells.iter().enumerate() {
            if let Some(placement) = placements[column] {
                self.draw_title(column, placement, content, buf);
                self.draw_cells(column, cells, placement, below(content, 1), buf);
            } else if self.columns[column].drop_priority == SECOND_LINE {
                let width = usize::from(content.width).saturating_sub(SECOND_LINE_INDENT);
                let placement =
                    Placement { offset: SECOND_LINE_INDENT, width, has_only_tags: false };
                self.draw_cells(column, cells, placement, below(content, 2), buf);
            }
        }
        let body = below(area, 1);
        self.draw_headings(below(content, 1), buf);
        self.draw_reasons(&cells, &placements, below(content, 1), buf);
        self.draw_cursor_and_marks(body, buf);
        scrollbar::draw(buf, body, self.window.clone(), self.row_count);
    }

    /// Returns each visible row with its first line in `body`.
    fn row_areas(&self, body: Rect) -> impl Iterator<Item = (usize, Rect)> {
        let areas = body.rows().step_by(self.row_height.into());
        self.lines.iter().zip(areas).filter_map(|(line, area)| Some((line.row()?, area)))
    }

    fn is_sorted_by(&self, column: usize) -> bool {
        self.sort.is_some_and(|(sorted, _)| sorted == column)
    }

    /// Returns the drop priority that applies to a column, or `None` if it is left out.
    fn drop_priority(&self, column: usize) -> Option<u8> {
        match self.columns[column].drop_priority {
            SECOND_LINE => Some(SECOND_LINE),
            _ if self.is_sorted_by(column) => Some(0),
            HIDDEN => None,
            // The status column and the one after it are never dropped.
            _ if self.are_columns_chosen => Some(column.saturating_sub(1).min(100) as u8),
            ON_REQUEST => None,
            priority => Some(priority),
        }
    }

    /// Builds a cell whose text is sanitized and, if it is a name, in its short form.
    fn short_cell(&self, row: usize, column: usize) -> Cell<'a> {
        let mut cell = (self.cell)(row, column);
        if let Cow::Owned(sanitized) = text::clean(&cell.text) {
            cell.text = sanitized.into();
        }
        if let Some(kind) = cell.name {
            let mut name = &*cell.text;
            if kind == NameKind::Object {
                name = without_prefix(name, (self.stack_of)(row).unwrap_or_default());
            }
            let short = self.names.short(kind, name);
            if short != cell.text {
                cell.text = short.into_owned().into();
            }
        }
        cell
    }

    fn widths_of(&self, cell: &Cell<'_>) -> CellWidths {
        let whole = text::width(&cell.text);
        let min = cell.name.map_or(whole, |kind| self.names.min_width(kind, &cell.text));
        CellWidths {
            whole,
            min,
            name: cell.name,
            is_blank: cell.is_blank(),
            is_meter: cell.is_meter,
        }
    }

    /// Returns the space that a column asks for, or `None` if it has nothing to show.
    fn demand(&self, column: usize, priority: u8, visible: &[Cell<'_>]) -> Option<Demand> {
        let is_sampled = self.row_count > MAX_MEASURED_ROWS;
        let mut measurements = self.measurements.columns.borrow_mut();
        measurements.resize(self.columns.len(), None);
        let content = measurements[column].get_or_insert_with(|| {
            let step = if is_sampled { self.row_count / SAMPLE_SIZE } else { 1 };
            let rows = (0..self.row_count).step_by(step);
            let cells = rows.map(|row| self.widths_of(&self.short_cell(row, column)));
            let content = Content::of(&cells.collect::<Vec<_>>());
            if self.has_groups { content.with_prefixes_optional() } else { content }
        });
        // A visible cell may be missing from the sample, or have changed without a rebuild.
        visible.iter().for_each(|cell| content.include(self.widths_of(cell)));
        let shape = &self.columns[column];
        // A column of long text is never worth its title alone, even if it is never dropped.
        let is_optional =
            priority > 0 || shape.max >= LONG_TEXT_WIDTH && !self.is_sorted_by(column);
        if is_optional && content.is_blank && !is_sampled && !self.are_columns_chosen {
            return None;
        }
        Some(Demand::new(
            *content,
            text::width(&self.title(column, false)),
            shape.min,
            shape.max,
            priority,
        ))
    }

    fn title(&self, column: usize, has_only_tags: bool) -> String {
        let arrow = match self.sort {
            Some((sorted, true)) if sorted == column => "▾",
            // The status column's own order is the default, which needs no mark.
            Some((sorted, false)) if sorted == column && !self.columns[column].title.is_empty() => {
                "▴"
            }
            _ => "",
        };
        let title = if has_only_tags { "TAG" } else { self.columns[column].title };
        format!("{title}{arrow}")
    }

    fn draw_title(&self, column: usize, placement: Placement, area: Rect, buf: &mut Buffer) {
        let title = self.title(column, placement.has_only_tags);
        let title = text::truncate(&title, placement.width).into_owned();
        let area = self.text_area(column, &title, placement, area);
        draw_text(&title, self.style.theme.style(Slot::Dim), area, buf);
    }

    /// Returns the part of the first line of `line` in which `content` is drawn.
    fn text_area(&self, column: usize, content: &str, placement: Placement, line: Rect) -> Rect {
        let mut padding = 0;
        if self.columns[column].align_right {
            padding = placement.width.saturating_sub(text::width(content));
        }
        let x = line.x + (placement.offset + padding) as u16;
        Rect::new(x, line.y, (placement.width - padding) as u16, 1).intersection(line)
    }

    /// Returns the text of a cell for the width of its column. `neighbors` are the visible names.
    fn fit(&self, cell: &Cell<'_>, neighbors: &[&str], placement: Placement) -> FittedName {
        let width = placement.width;
        let text = match (cell.name, &cell.shorten) {
            (Some(_), _) if placement.has_only_tags => {
                return Names::fit_version(&cell.text, width);
            }
            (Some(kind), _) => return self.names.fit(kind, &cell.text, neighbors, width),
            (None, Some(shorten)) if text::width(&cell.text) > width => {
                text::truncate(&text::clean(&shorten(width)), width).into_owned()
            }
            (None, _) => text::truncate(&cell.text, width).into_owned(),
        };
        FittedName { text, dimmed_len: 0 }
    }

    fn draw_cells(
        &self,
        column: usize,
        cells: &[Cell<'_>],
        placement: Placement,
        body: Rect,
        buf: &mut Buffer,
    ) {
        let theme = self.style.theme;
        let names = cells.iter().filter(|cell| cell.name.is_some());
        let neighbors: Vec<&str> = names.map(|cell| &*cell.text).collect();
        for ((row, line), cell) in self.row_areas(body).zip(cells) {
            let slot = match cell.slot {
                _ if self.style.is_stale => Slot::Dim,
                Slot::Text if (self.is_marked)(row) => Slot::Marked,
                slot => slot,
            };
            let fitted = self.fit(cell, &neighbors, placement);
            let area = self.text_area(column, &fitted.text, placement, line);
            let (dimmed, rest) = fitted.text.split_at(fitted.dimmed_len);
            let rest_area = draw_text(dimmed, theme.style(Slot::Dim), area, buf);
            draw_text(rest, theme.style(slot), rest_area, buf);
            if let Some(color) = cell.graph_color
                && !self.style.is_stale
            {
                let text_width = text::width(&fitted.text) as u16;
                color_graph(
                    Rect { width: text_width, ..area }.intersection(area),
                    color,
                    theme,
                    buf,
                );
            }
            if cell.alarms != 0 {
                let alarms = (0..u32::BITS).zip(area.columns());
                for (_, place) in alarms.filter(|(bit, _)| cell.alarms >> bit & 1 == 1) {
                    buf.set_style(place, theme.style(Slot::Critical));
                }
            }
        }
    }

    fn draw_headings(&self, body: Rect, buf: &mut Buffer) {
        let slot = if self.style.is_stale { Slot::Dim } else { Slot::Focus };
        for (line, area) in self.lines.iter().zip(body.rows()) {
            if let TableLine::Heading(row) = line {
                let stack = text::clean((self.stack_of)(*row).unwrap_or_default());
                let stack = text::truncate(&stack, area.width.into());
                draw_text(&stack, self.style.theme.style(slot), area, buf);
            }
        }
    }

    /// Draws the reason of each row in trouble over as few of its last columns as necessary.
    fn draw_reasons(
        &self,
        cells: &[Vec<Cell<'_>>],
        placements: &[Option<Placement>],
        body: Rect,
        buf: &mut Buffer,
    ) {
        let Some(glyphs) = cells.first() else { return };
        let reasons = glyphs.iter().filter_map(|glyph| glyph.reason.as_ref());
        let Some(widest) = reasons.map(|reason| text::width(&reason.text)).max() else { return };

        let total = usize::from(body.width).saturating_sub(widths::MARGIN);
        let offset = self.reason_offset(cells, placements, total, widest).min(total);
        if total - offset < widest.min(MIN_READABLE_REASON_WIDTH) {
            return;
        }
        let placement = Placement { offset, width: total - offset, has_only_tags: false };
        for ((_, line), glyph) in self.row_areas(body).zip(glyphs) {
            let Some(reason) = &glyph.reason else { continue };
            let area = Rect { x: line.x + offset as u16, width: placement.width as u16, ..line };
            let fitted = text::pad(&self.fit(reason, &[], placement).text, placement.width);
            let slot = if self.style.is_stale { Slot::Dim } else { reason.slot };
            let style = self.style.theme.style(slot).remove_modifier(Modifier::BOLD);
            draw_text(&fitted, style, area, buf);
        }
    }

    /// Returns the start of the column at which reasons of `width` columns are drawn.
    fn reason_offset(
        &self,
        cells: &[Vec<Cell<'_>>],
        placements: &[Option<Placement>],
        total: usize,
        width: usize,
    ) -> usize {
        let placed = placements.iter().enumerate();
        let placed = Vec::from_iter(placed.filter_map(|(column, place)| Some((column, (*place)?))));
        let table_end = placed.last().map_or(0, |(_, last)| last.offset + last.width + 2);
        let mut start = table_end;
        for (column, place) in placed.into_iter().rev() {
            let room = total.saturating_sub(start);
            let is_image = cells[column].iter().any(|cell| cell.name == Some(NameKind::Image));
            if self.are_columns_chosen || self.drop_priority(column) == Some(0) || room >= width {
                break;
            }
            if is_image {
                // The rows in trouble may have much shorter images than the column allows.
                let after_images = place.offset + self.width_in_trouble(cells, column, place) + 2;
                let after_images = after_images.min(start);
                if total.saturating_sub(after_images) >= MIN_REASON_WIDTH {
                    return after_images;
                }
            }
            start = place.offset;
        }
        start
    }

    /// Returns the width of the longest text in `column` among the rows that have a reason.
    fn width_in_trouble(&self, cells: &[Vec<Cell<'_>>], column: usize, place: Placement) -> usize {
        let neighbors = Vec::from_iter(cells[column].iter().map(|cell| &*cell.text));
        let rows = cells[0].iter().zip(&cells[column]);
        let in_trouble = rows.filter(|(glyph, _)| glyph.reason.is_some());
        let widths =
            in_trouble.map(|(_, cell)| text::width(&self.fit(cell, &neighbors, place).text));
        widths.max().unwrap_or(0)
    }

    fn draw_cursor_and_marks(&self, body: Rect, buf: &mut Buffer) {
        let theme = self.style.theme;
        for (row, line) in self.row_areas(body) {
            let has_cursor = self.cursor == Some(row);
            if (self.is_marked)(row) {
                draw_text("▌", theme.style(Slot::Marked), line, buf);
            } else if has_cursor {
                draw_text("›", theme.style(Slot::Focus), line, buf);
            }
            if has_cursor {
                cursor::draw(
                    Rect { height: self.row_height, ..line }.intersection(body),
                    theme,
                    buf,
                );
            }
        }
    }
}

/// Colors the meter or the sparkline that has been drawn in `area`.
fn color_graph(area: Rect, filled: Slot, theme: &Theme, buf: &mut Buffer) {
    for position in area.positions() {
        let cell = &mut buf[position];
        let symbol = cell.symbol();
        if symbol == meter::EMPTY || symbol.starts_with(SPARKLINE_STEPS[0]) {
            cell.set_style(theme.style(Slot::Border).remove_modifier(Modifier::BOLD));
        } else if symbol == meter::FILLED || symbol.starts_with(SPARKLINE_STEPS) {
            cell.set_style(theme.style(filled));
        }
    }
}

/// Returns what remains of `area` below its first `rows` rows.
fn below(area: Rect, rows: u16) -> Rect {
    Rect { y: area.y + rows, height: area.height.saturating_sub(rows), ..area }
}

/// Draws `content` at the start of `line`, and returns the rest of the line.
fn draw_text(content: &str, style: Style, line: Rect, buf: &mut Buffer) -> Rect {
    if line.is_empty() || content.is_empty() {
        return line;
    }
    let (x, _) = buf.set_stringn(line.x, line.y, content, line.width.into(), style);
    Rect { x, width: line.right() - x, ..line }
}
