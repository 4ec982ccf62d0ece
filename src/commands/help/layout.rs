//! Lays out headings, paragraphs, lists, code and tables for an 80-column terminal.

use skep_base::text::wrap_options;
use unicode_width::UnicodeWidthStr;

const WIDTH: usize = 80;
const INDENT: usize = 2;
const CODE_INDENT: usize = 4;
const COLUMN_GAP: usize = 2;

/// A plain-text page under construction. Blocks are separated by blank lines.
#[derive(Default)]
pub(super) struct Page(String);

impl Page {
    pub fn title(&mut self, text: &str) {
        self.start_block();
        self.line(0, text);
        self.line(0, &"=".repeat(text.width()));
    }

    pub fn heading(&mut self, text: &str) {
        self.start_block();
        self.line(0, text);
        self.line(0, &"-".repeat(text.width()));
    }

    pub fn paragraph(&mut self, text: &str) {
        self.start_block();
        for line in wrap(text, WIDTH - INDENT) {
            self.line(INDENT, &line);
        }
    }

    /// Adds a list, numbered from `start` or bulleted if that is `None`.
    pub fn list(&mut self, start: Option<u64>, items: &[String]) {
        self.start_block();
        for (offset, item) in (0..).zip(items) {
            let marker = start.map_or("- ".to_owned(), |start| format!("{}. ", start + offset));
            let indent = INDENT + marker.width();
            for (index, line) in wrap(item, WIDTH - indent).iter().enumerate() {
                match index {
                    0 => self.line(INDENT, &format!("{marker}{line}")),
                    _ => self.line(indent, line),
                }
            }
        }
    }

    /// Adds preformatted text. Code is never wrapped, so wide blocks are indented less.
    pub fn code(&mut self, text: &str) {
        self.start_block();
        let widest = text.lines().map(UnicodeWidthStr::width).max().unwrap_or(0);
        let indent = CODE_INDENT.min(WIDTH.saturating_sub(widest));
        for line in text.lines() {
            self.line(indent, line);
        }
    }

    /// Adds a table whose first row is the header. Cells wrap within their columns.
    pub fn table(&mut self, rows: &[Vec<String>]) {
        self.start_block();
        let widths = column_widths(rows);
        let wrap_row = |row: &Vec<String>| -> Vec<Vec<String>> {
            row.iter().zip(&widths).map(|(cell, width)| wrap(cell, *width)).collect()
        };
        let rows: Vec<_> = rows.iter().map(wrap_row).collect();
        // If the first column wraps, only a blank line shows where the next row begins.
        let spaced = rows.iter().any(|row| row.first().is_some_and(|cell| cell.len() > 1));
        for (index, row) in rows.iter().enumerate() {
            if spaced && index > 1 {
                self.start_block();
            }
            self.table_row(row, &widths);
            if index == 0 {
                let rule: Vec<_> = widths.iter().map(|width| vec!["-".repeat(*width)]).collect();
                self.table_row(&rule, &widths);
            }
        }
    }

    pub fn into_string(self) -> String {
        self.0
    }

    fn table_row(&mut self, cells: &[Vec<String>], widths: &[usize]) {
        for index in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
            let mut line = String::new();
            for (cell, width) in cells.iter().zip(widths) {
                let text = cell.get(index).map_or("", String::as_str);
                line += text;
                line += &" ".repeat((width + COLUMN_GAP).saturating_sub(text.width()));
            }
            self.line(INDENT, &line);
        }
    }

    fn line(&mut self, indent: usize, text: &str) {
        self.0 += format!("{:indent$}{text}", "").trim_end();
        self.0.push('\n');
    }

    fn start_block(&mut self) {
        if !self.0.is_empty() {
            self.0.push('\n');
        }
    }
}

/// Narrows the widest column until the table fits. A column always holds its longest word.
fn column_widths(rows: &[Vec<String>]) -> Vec<usize> {
    let columns = rows.first().map_or(0, Vec::len);
    let measure = |width_of: fn(&str) -> usize| -> Vec<usize> {
        let cells = |column| rows.iter().filter_map(move |row| row.get(column));
        let widest = |column: usize| cells(column).map(|cell: &String| width_of(cell)).max();
        (0..columns).map(|column| widest(column).unwrap_or(0)).collect()
    };
    let mut widths = measure(|cell| cell.width());
    let min_widths = measure(|cell| cell.split(' ').map(|word| word.width()).max().unwrap_or(0));
    let available = (WIDTH - INDENT + COLUMN_GAP).saturating_sub(columns * COLUMN_GAP);
    while widths.iter().sum::<usize>() > available {
        let shrinkable = widths.iter_mut().zip(&min_widths).filter(|(width, min)| **width > **min);
        match shrinkable.map(|(width, _)| width).max() {
            Some(width) => *width -= 1,
            None => break,
        }
    }
    widths
}

/// Breaks `text` at spaces into lines of at most `width` columns.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let lines = textwrap::wrap(text.trim(), wrap_options(width));
    lines.into_iter().filter(|line| !line.is_empty()).map(Into::into).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_wraps_at_spaces() {
        assert_eq!(wrap("one two three", 7), ["one two", "three"]);
    }

    #[test]
    fn wide_table_shrinks_its_widest_column() {
        let rows = [vec!["short cell".to_owned(), "word ".repeat(40)]];
        assert_eq!(column_widths(&rows), [10, 66]);
    }
}
