//! The symbols with which every list shows the state of a row.

use skep_config::Slot;

use crate::table::columns::Cell;

/// The state of an object, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Down,
    Degraded,
    Unknown,
    Changing,
    Healthy,
    /// The object is not meant to run, and doesn't.
    Stopped,
}

impl Health {
    /// Explains the symbols in the help.
    pub const LEGEND: &str = "● running  ○ stopped  ◐ changing  ! warning  ✗ failing  ★ leader";

    /// Returns the state that is drawn in the color `slot`.
    pub fn of_color(slot: Slot) -> Self {
        match slot {
            Slot::Critical => Self::Down,
            Slot::Warn => Self::Degraded,
            Slot::Busy => Self::Changing,
            Slot::Dim => Self::Stopped,
            _ => Self::Healthy,
        }
    }

    /// Returns true if the object needs no attention, and nothing about it is in progress.
    pub fn is_calm(self) -> bool {
        self >= Self::Healthy
    }

    pub fn is_failing(self) -> bool {
        self < Self::Changing
    }

    /// Returns the symbol and its color.
    pub fn glyph_and_color(self) -> (&'static str, Slot) {
        match self {
            Self::Down => ("✗", Slot::Critical),
            Self::Degraded => ("!", Slot::Warn),
            Self::Unknown => ("?", Slot::Warn),
            Self::Changing => ("◐", Slot::Busy),
            Self::Healthy => ("●", Slot::Ok),
            Self::Stopped => ("○", Slot::Dim),
        }
    }

    /// Returns the cell of a table's status column.
    pub fn cell(self) -> Cell<'static> {
        let (glyph, slot) = self.glyph_and_color();
        Cell::new(glyph, slot)
    }

    /// Returns the color for a text that states the object's condition, such as its replicas.
    pub fn slot(self) -> Slot {
        if self == Self::Healthy { Slot::Text } else { self.glyph_and_color().1 }
    }
}
