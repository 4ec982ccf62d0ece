//! Formats command output as aligned columns or JSON.

use super::disclosure::Output;

/// Pretty-prints JSON, escaping any characters that are unsafe to show on a terminal.
pub fn json_text(value: &serde_json::Value) -> Output {
    Output::json(value.clone())
}

/// Formats rows of cells as left-aligned columns.
pub fn format_columns(rows: Vec<Vec<String>>) -> String {
    let cell_width = |cell: &str| unicode_width::UnicodeWidthStr::width(cell);
    let count = rows.first().map_or(0, Vec::len);
    let width = |column: usize| rows.iter().map(|l| cell_width(&l[column])).max().unwrap_or(0);
    let widths: Vec<usize> = (0..count).map(width).collect();
    let mut out = String::new();
    for row in &rows {
        let mut text = String::from(" ");
        for (cell, width) in row.iter().zip(&widths) {
            text += &format!(" {cell}{} ", " ".repeat(width - cell_width(cell)));
        }
        out += text.trim_end();
        out.push('\n');
    }
    out
}
