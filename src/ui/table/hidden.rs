//! Builds the message shown when filters hide every row of a table.

use crate::ui::{
    table::{Row, Table},
    widget::text,
};

/// The minimum number of columns reserved for the filter text in the message.
const FILTER: usize = 30;

/// The filters that hide a table's rows, the number of rows hidden, and the fields searched.
#[derive(Debug)]
pub(in crate::ui) struct Hidden {
    by: Vec<String>,
    all: usize,
    what: String,
    searched: Option<&'static str>,
}

impl Hidden {
    /// Returns true if any filter is active.
    pub fn is_so(&self) -> bool {
        !self.by.is_empty()
    }

    /// Adds the description of another active filter.
    pub fn also(&mut self, by: &str) {
        self.by.push(text::clean(by).into_owned());
    }

    /// Formats the message, shortening the filter text to suit a pane that is `room` columns wide.
    pub fn said(&self, room: usize) -> String {
        let by = self.by.join(", ");
        let by = text::cut(&by, room.saturating_sub(40).max(FILTER));
        let hides = if self.by.len() > 1 { "hide" } else { "hides" };
        let said = match self.all {
            1 => format!("{by} {hides} all {} (1). Press Esc to show it.", self.what),
            all => format!("{by} {hides} all {all} {}. Press Esc to show them.", self.what),
        };
        match self.searched {
            Some(searched) => format!("{said}\nSearched: {searched}"),
            None => said,
        }
    }
}

impl<R: Row> Table<R> {
    /// Describes the filter that hides this table's rows. Returns `None` if the table has no rows
    /// even without a filter.
    pub(in crate::ui) fn hidden(&self, what: &str, searched: &'static str) -> Option<Hidden> {
        let is_filtered = !self.filter.is_empty();
        let by = is_filtered.then(|| format!("/{}", text::clean(&self.filter.text)));
        let searched = is_filtered.then_some(searched);
        (self.all > 0).then(|| Hidden {
            by: by.into_iter().collect(),
            all: self.all,
            what: what.to_owned(),
            searched,
        })
    }
}
