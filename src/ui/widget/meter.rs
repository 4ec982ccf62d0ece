//! Meters, which show a share of a capacity, such as `━━━────  42%`.

use ratatui::text::Span;
use skep_config::{Slot, Theme};

pub const FILLED: &str = "━";
pub const EMPTY: &str = "─";
/// The width of a percentage such as `100%`.
pub const PERCENT_WIDTH: usize = 4;
/// A shorter bar would say less than the percentage beside it.
const MIN_BAR_WIDTH: usize = 6;

/// Returns the color for a share of a limit, where 1 is the whole limit.
pub fn level_color(share: f64) -> Slot {
    match share {
        0.95.. => Slot::Critical,
        0.8.. => Slot::Warn,
        _ => Slot::Ok,
    }
}

/// Returns the color for the percentage of `share`, which is plain unless it needs attention.
pub fn percent_color(share: f64) -> Slot {
    match level_color(share) {
        Slot::Ok => Slot::Text,
        slot => slot,
    }
}

/// Returns the filled and the empty part of a bar. It is full only if nothing is left.
fn parts(share: f64, cells: usize) -> [String; 2] {
    let max_filled = if share >= 1.0 { cells } else { cells.saturating_sub(1) };
    let filled = ((share * cells as f64).round() as usize).min(max_filled);
    [FILLED.repeat(filled), EMPTY.repeat(cells - filled)]
}

/// Returns a bar without a percentage, whose filled part has the color of its level.
pub fn bar(share: f64, cells: usize, theme: &Theme) -> [Span<'static>; 2] {
    let [filled, empty] = parts(share, cells);
    [
        Span::styled(filled, theme.style(level_color(share))),
        Span::styled(empty, theme.style(Slot::Border)),
    ]
}

/// Returns the width of the bar in a meter of `width` columns, and the text after it.
fn bar_width_and_label(share: f64, width: usize) -> (usize, String) {
    let percent = format!("{:>3.0}%", share * 100.0);
    let cells = width.saturating_sub(percent.len() + 1);
    if cells < MIN_BAR_WIDTH { (0, percent) } else { (cells, format!(" {percent}")) }
}

/// Returns a meter of `width` columns as plain text. A narrow one has only the percentage.
pub fn text(share: f64, width: usize) -> String {
    let (cells, label) = bar_width_and_label(share, width);
    parts(share, cells).concat() + &label
}

/// Like [`text`], in color.
pub fn spans(share: f64, width: usize, theme: &Theme) -> [Span<'static>; 3] {
    let (cells, label) = bar_width_and_label(share, width);
    let [filled, empty] = bar(share, cells, theme);
    [filled, empty, Span::styled(label, theme.style(percent_color(share)))]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meter_is_full_only_at_its_capacity() {
        assert_eq!(text(0.003, 11), "──────   0%");
        assert_eq!(text(0.17, 11), "━─────  17%");
        assert_eq!(text(0.47, 11), "━━━───  47%");
        assert_eq!(text(0.99, 11), "━━━━━─  99%");
        assert_eq!(text(1.5, 11), "━━━━━━ 150%");
        assert_eq!(text(0.42, 10), " 42%");
    }
}
