//! Single-row sparkline charts.

use ratatui::{style::Style, text::Span};

const STEPS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Renders `values`, oldest first, as a sparkline of at most `cells` characters. Each cell shows
/// the maximum of the values that it covers. Only zero is drawn at the lowest level.
pub fn sparkline(values: &[u64], cells: usize) -> String {
    let cells = cells.min(values.len());
    if cells == 0 {
        return String::new();
    }
    let max = values.iter().copied().max().unwrap_or(0).max(1);
    (0..cells)
        .map(|cell| {
            let bucket = &values[cell * values.len() / cells..(cell + 1) * values.len() / cells];
            match bucket.iter().copied().max().unwrap_or(0) {
                0 => STEPS[0],
                value => STEPS[1 + (value * 6 / max) as usize],
            }
        })
        .collect()
}

/// Renders a sparkline with a separate style for zeros, so that they can be dimmed.
pub fn spans(
    values: &[u64],
    cells: usize,
    nonzero_style: Style,
    zero_style: Style,
) -> Vec<Span<'static>> {
    let chart: Vec<char> = sparkline(values, cells).chars().collect();
    chart
        .chunk_by(|a, b| (*a == STEPS[0]) == (*b == STEPS[0]))
        .map(|run| {
            let style = if run[0] == STEPS[0] { zero_style } else { nonzero_style };
            Span::styled(run.iter().collect::<String>(), style)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nonzero_values_are_always_visible() {
        assert_eq!(sparkline(&[0, 0, 0], 3), "▁▁▁");
        assert_eq!(sparkline(&[0, 1, 1000], 3), "▁▂█");
        assert_eq!(sparkline(&[0, 5, 0, 0], 2), "█▁", "each cell should show its maximum");
        assert_eq!(sparkline(&[3], 10), "█");
        assert_eq!(sparkline(&[], 10), "");
    }
}
