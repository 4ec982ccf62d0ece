//! The definitions of a table's columns and cells.

use std::{borrow::Cow, ops::RangeInclusive};

use skep_cluster::Timestamp;
use skep_config::Slot;

use crate::{names::NameKind, state::model::Model, widget::meter};

/// The width of a meter in a table that has room for it.
pub const METER_WIDTH: usize = 11;

/// The text and style of a table cell.
pub struct Cell<'a> {
    /// Untrusted text, which is sanitized when the table is drawn.
    pub text: Cow<'a, str>,
    /// The theme slot that styles the cell.
    pub slot: Slot,
    /// The kind of name that `text` is. The table shows a name in its short form, and cuts it last.
    pub name: Option<NameKind>,
    /// Whether the text is no reason to show the column, such as `completed` or `?`.
    pub is_routine: bool,
    /// A bit for each of the first columns of the text that is drawn in the error color.
    pub alarms: u32,
    /// Whether the text is a meter, whose bar is left out unless the table has room for all bars.
    pub is_meter: bool,
    /// The color of the meter or the sparkline in the text.
    pub graph_color: Option<Slot>,
    /// For a status glyph, the reason for the row's trouble. It covers the row's last columns.
    pub reason: Option<Box<Cell<'a>>>,
    /// Produces shorter text for a given width when `text` doesn't fit.
    pub shorten: Option<Box<dyn Fn(usize) -> String + 'a>>,
}

impl<'a> Cell<'a> {
    pub fn new(text: impl Into<Cow<'a, str>>, slot: Slot) -> Self {
        Self {
            text: text.into(),
            slot,
            alarms: 0,
            name: None,
            is_routine: false,
            is_meter: false,
            graph_color: None,
            reason: None,
            shorten: None,
        }
    }

    /// Creates a cell with a meter. A narrow column shows only the percentage.
    pub fn meter(share: f64) -> Self {
        let cell = Self::new(meter::text(share, METER_WIDTH), meter::percent_color(share));
        Self { is_meter: true, graph_color: Some(meter::level_color(share)), ..cell }
            .with_short_form(move |width| meter::text(share, width))
    }

    /// Creates a cell that holds the name of a service, a task or another object.
    pub fn name(text: impl Into<Cow<'a, str>>, slot: Slot) -> Self {
        Self { name: Some(NameKind::Object), ..Self::new(text, slot) }
    }

    /// Creates a cell that holds a node's hostname.
    pub fn node(hostname: impl Into<Cow<'a, str>>, slot: Slot) -> Self {
        Self { name: Some(NameKind::Node), ..Self::new(hostname, slot) }
    }

    /// Creates a cell that holds a site's host and path.
    pub fn site(address: &'a str, slot: Slot) -> Self {
        Self { name: Some(NameKind::Site), ..Self::new(address, slot) }
    }

    /// Creates a cell that holds an image reference.
    pub fn image(reference: &'a str, slot: Slot) -> Self {
        Self { name: Some(NameKind::Image), ..Self::new(reference, slot) }
    }

    /// Creates a dimmed cell whose column is left out if no other row has anything to show.
    pub fn routine(text: impl Into<Cow<'a, str>>) -> Self {
        Self { is_routine: true, ..Self::dim(text) }
    }

    /// Sets a function that produces shorter text when the full text doesn't fit the column.
    pub fn with_short_form(self, shorten: impl Fn(usize) -> String + 'a) -> Self {
        Self { shorten: Some(Box::new(shorten)), ..self }
    }

    /// Returns true if the cell is empty or routine, or has a zero that is no cause for concern.
    pub fn is_blank(&self) -> bool {
        let text = self.text.trim();
        text.is_empty()
            || self.is_routine
            || matches!(self.slot, Slot::Text | Slot::Dim)
                && matches!(text.trim_start_matches(['▱', ' ']), "0" | "0%")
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
    /// Sorts numerically, with the largest value first.
    Largest(i64),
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

    /// Creates a key that sorts the highest figure first. Rows without a figure sort last.
    pub fn largest_first(figure: Option<f64>) -> Self {
        Self::Largest(figure.map_or(-1, |figure| (figure * 1e4) as i64))
    }

    /// Creates a key that sorts the newest time first. Rows without a time sort last.
    pub fn newest_first(at: Option<Timestamp>) -> Self {
        Self::Number(at.map_or(0, |at| -at.nanos()))
    }
}

/// The definition of a column for rows of type `R`.
pub struct Column<R> {
    pub title: &'static str,
    /// The width that a short column always has, so that it stays in place as its values change.
    /// A column of long text is dropped rather than cut below this width.
    pub min: usize,
    /// The width beyond which the column gets only the space that no other needs. A column of
    /// names has no limits, because its content determines its width.
    pub max: usize,
    /// When space runs out, columns with higher values are dropped first. Zero means never drop.
    /// A column up to [`Self::IMPORTANT`] stays even if a stack's prefix must be cut for it.
    pub drop_priority: u8,
    /// Whether the column is right-aligned.
    pub align_right: bool,
    /// Builds this column's cell for a row.
    pub cell: for<'a> fn(&'a R, &'a Model) -> Cell<'a>,
    /// Returns this column's sort key for a row.
    pub key: for<'a> fn(&'a R, &'a Model) -> Key<'a>,
}

/// The title and the layout of a column, which becomes a [`Column`] once it has its cells.
pub(crate) struct Heading {
    title: &'static str,
    widths: RangeInclusive<usize>,
    drop_priority: u8,
    align_right: bool,
}

/// Starts a column that is aligned left and never dropped. `widths` are its `min` and its `max`.
pub(crate) const fn column(title: &'static str, widths: RangeInclusive<usize>) -> Heading {
    Heading { title, widths, drop_priority: 0, align_right: false }
}

impl Heading {
    /// Sets the column's `drop_priority`.
    pub const fn priority(self, drop_priority: u8) -> Self {
        Self { drop_priority, ..self }
    }

    pub const fn right(self) -> Self {
        Self { align_right: true, ..self }
    }

    /// Returns the column with these cells, which can be sorted by `key`.
    pub const fn sorted<R>(
        self,
        cell: for<'a> fn(&'a R, &'a Model) -> Cell<'a>,
        key: for<'a> fn(&'a R, &'a Model) -> Key<'a>,
    ) -> Column<R> {
        let Self { title, widths, drop_priority, align_right } = self;
        let (min, max) = (*widths.start(), *widths.end());
        Column { title, min, max, drop_priority, align_right, cell, key }
    }

    /// Returns the column with these cells, which leaves the rows in their order.
    pub const fn cells<R>(self, cell: for<'a> fn(&'a R, &'a Model) -> Cell<'a>) -> Column<R> {
        self.sorted(cell, |_, _| Key::Position)
    }
}

impl<R> Column<R> {
    /// The drop priority of a column that is left out even if it fits, unless it is
    /// the sort column.
    pub const HIDDEN: u8 = u8::MAX;
    /// The drop priority of a column that is drawn on a line of its own, below the other cells.
    pub const SECOND_LINE: u8 = u8::MAX - 1;
    /// The drop priority of a column that is shown only if the user chooses it or sorts by it.
    pub const ON_REQUEST: u8 = u8::MAX - 2;
    /// The highest drop priority of a column that doesn't merely fill spare room.
    pub const IMPORTANT: u8 = 3;

    /// Returns a copy of the column that is shown only if the user chooses it or sorts by it.
    pub fn on_request(&self) -> Self {
        Self { drop_priority: Self::ON_REQUEST, ..*self }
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
