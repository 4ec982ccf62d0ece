//! Builds the message shown when filters hide every row of a table.

use crate::{
    table::{Row, Table},
    widget::text,
};

/// The minimum number of columns reserved for the filter text in the message.
const MIN_FILTER_WIDTH: usize = 30;

/// The filters that hide a table's rows, the number of rows hidden, and the fields searched.
#[derive(Debug)]
pub(crate) struct HiddenRows {
    filters: Vec<String>,
    total: usize,
    noun: String,
    searched_fields: Option<&'static str>,
}

impl HiddenRows {
    /// Returns true if any filter is active.
    pub fn has_filters(&self) -> bool {
        !self.filters.is_empty()
    }

    /// Adds the description of another active filter.
    pub fn add_filter(&mut self, filter: &str) {
        self.filters.push(text::clean(filter).into_owned());
    }

    /// Formats the message, shortening the filter text to suit a pane that is `width` columns wide.
    /// `logs_key` is the key that searches all logs for the same text.
    pub fn message(&self, logs_key: &str, width: usize) -> String {
        let filters = self.filters.join(", ");
        let filters = text::truncate(&filters, width.saturating_sub(40).max(MIN_FILTER_WIDTH));
        let verb = if self.filters.len() > 1 { "hide" } else { "hides" };
        let said = match self.total {
            1 => format!("{filters} {verb} all {} (1). Press Esc to show it.", self.noun),
            total => format!("{filters} {verb} all {total} {}. Press Esc to show them.", self.noun),
        };
        match self.searched_fields {
            Some(searched_fields) => format!(
                "{said}\nPress {logs_key} to search the logs of all services instead.\nSearched: {searched_fields}"
            ),
            None => said,
        }
    }
}

impl<R: Row> Table<R> {
    /// Describes the filter that hides this table's rows. Returns `None` if the table has no rows
    /// even without a filter.
    pub(crate) fn hidden_rows(
        &self,
        noun: &str,
        searched_fields: &'static str,
    ) -> Option<HiddenRows> {
        let is_filtered = !self.filter.is_empty();
        let filters = is_filtered.then(|| format!("/{}", text::clean(&self.filter.text)));
        let searched_fields = is_filtered.then_some(searched_fields);
        (self.total > 0).then(|| HiddenRows {
            filters: filters.into_iter().collect(),
            total: self.total,
            noun: noun.to_owned(),
            searched_fields,
        })
    }
}
