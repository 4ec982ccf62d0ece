//! Formats command output as aligned columns or JSON.

use skep_base::text::wrap_options;
use skep_cluster::image_parts;
use unicode_width::UnicodeWidthStr;

use super::{disclosure::Output, output::terminal_columns};

/// The spaces before each column.
const GAP: &str = "  ";
/// The indentation of a message that has no room in its row.
const MESSAGE_INDENT: &str = "    ";

/// Pretty-prints JSON, escaping any characters that are unsafe to show on a terminal.
pub fn json_text(value: &serde_json::Value) -> Output {
    Output::json(value.clone())
}

/// How a table gives way in a narrow terminal. No cell is ever cut.
#[derive(Clone, Copy, Default)]
pub struct Fit<'a> {
    /// The headings of the columns that can be left out, the most important first.
    optional: &'a [&'a str],
    /// True if the last column has messages. One that doesn't fit goes below its row.
    ends_with_message: bool,
}

impl<'a> Fit<'a> {
    pub fn without(optional: &'a [&'a str]) -> Self {
        Self { optional, ends_with_message: false }
    }

    pub fn ending_with_message(self) -> Self {
        Self { ends_with_message: true, ..self }
    }
}

/// Formats rows of cells as left-aligned columns. The first row has the headings. Redirected output
/// has all columns.
pub fn format_columns(rows: Vec<Vec<String>>, fit: Fit<'_>) -> String {
    format_within(rows, fit, terminal_columns().unwrap_or(usize::MAX))
}

fn format_within(mut rows: Vec<Vec<String>>, fit: Fit<'_>, max_width: usize) -> String {
    let omitted = drop_columns(&mut rows, fit, max_width);
    let count = rows.first().map_or(0, Vec::len);
    let widths = Vec::from_iter((0..count).map(|column| width_of(&rows, column)));

    let mut out = String::new();
    for row in &rows {
        let mut line = String::new();
        for (column, cell) in row.iter().enumerate() {
            line += GAP;
            let is_message = fit.ends_with_message && column + 1 == count;
            if is_message && !cell.is_empty() && line.width() + cell.width() > max_width {
                line = format!("{}\n{}", line.trim_end(), wrap(cell, MESSAGE_INDENT, max_width));
            } else {
                line += &format!("{cell}{}", " ".repeat(widths[column] - cell.width()));
            }
        }
        out += &format!("{}\n", line.trim_end());
    }
    if !omitted.is_empty() {
        let note = format!("Not shown: {}. Pipe the output to see all.", omitted.join(", "));
        out += &format!("{}\n", wrap(&note, GAP, max_width));
    }
    out
}

fn wrap(text: &str, indent: &str, width: usize) -> String {
    textwrap::fill(text, wrap_options(width).initial_indent(indent).subsequent_indent(indent))
}

fn width_of(rows: &[Vec<String>], column: usize) -> usize {
    rows.iter().map(|row| row[column].width()).max().unwrap_or(0)
}

/// Removes the optional columns that don't fit, and returns the headings of those with content.
fn drop_columns<'a>(rows: &mut [Vec<String>], fit: Fit<'a>, max_width: usize) -> Vec<&'a str> {
    let Some(headings) = rows.first().cloned() else { return Vec::new() };
    let mut used = 0;
    for (column, heading) in headings.iter().enumerate() {
        if fit.ends_with_message && column + 1 == headings.len() {
            used += GAP.len() + heading.width();
        } else if !fit.optional.contains(&heading.as_str()) {
            used += GAP.len() + width_of(rows, column);
        }
    }

    let mut omitted = Vec::new();
    for &heading in fit.optional {
        let Some(column) = rows[0].iter().position(|other| other == heading) else { continue };
        let fits = |rows: &[Vec<String>]| used + GAP.len() + width_of(rows, column) <= max_width;
        let is_left_out = !fits(rows);
        if is_left_out && rows[1..].iter().any(|row| !row[column].is_empty()) {
            omitted.push(heading);
        }
        if is_left_out && heading == "IMAGE" {
            reduce_to_tags(rows, column);
        }

        if fits(rows) {
            used += GAP.len() + width_of(rows, column);
        } else {
            rows.iter_mut().for_each(|row| drop(row.remove(column)));
        }
    }
    omitted
}

fn reduce_to_tags(rows: &mut [Vec<String>], column: usize) {
    rows[0][column] = "TAG".to_owned();
    for row in &mut rows[1..] {
        row[column] = image_parts(&row[column]).1.to_owned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(max_width: usize) -> String {
        let rows = [
            ["ID", "TASK", "IMAGE", "ERROR"],
            ["abcdef", "shop_web.1", "registry.example/web:1.8", ""],
            ["123456", "shop_web.2", "registry.example/web:1.9", "no suitable node"],
        ];
        let rows = rows.map(|row| row.map(str::to_owned).to_vec()).to_vec();
        format_within(rows, Fit::without(&["IMAGE", "ID"]).ending_with_message(), max_width)
    }

    #[test]
    fn narrow_table_loses_optional_columns_but_no_name_and_no_message() {
        let lines = Vec::from_iter(table(26).lines().take(4).map(str::to_owned));
        assert_eq!(
            lines,
            [
                "  TASK        TAG  ERROR",
                "  shop_web.1  1.8",
                "  shop_web.2  1.9",
                "    no suitable node"
            ]
        );
        assert!(table(26).contains("IMAGE, ID"));
        assert!(table(26).lines().all(|line| line.width() <= 26));
    }

    #[test]
    fn table_without_a_limit_has_one_whole_line_for_each_row() {
        let table = table(usize::MAX);
        assert_eq!(table.lines().count(), 3);
        assert!(table.contains("  123456  shop_web.2  registry.example/web:1.9  no suitable node"));
    }
}
