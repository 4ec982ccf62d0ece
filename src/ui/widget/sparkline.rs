//! Single-row sparkline charts.

use ratatui::{style::Style, text::Span};
use skep_base::text::{SPARKLINE_STEPS, sparkline};

/// Renders a sparkline with a separate style for zeros, so that they can be dimmed.
pub fn spans(
    values: &[u64],
    cells: usize,
    nonzero_style: Style,
    zero_style: Style,
) -> Vec<Span<'static>> {
    let chart: Vec<char> = sparkline(values, cells).chars().collect();
    chart
        .chunk_by(|a, b| (*a == SPARKLINE_STEPS[0]) == (*b == SPARKLINE_STEPS[0]))
        .map(|run| {
            let style = if run[0] == SPARKLINE_STEPS[0] { zero_style } else { nonzero_style };
            Span::styled(run.iter().collect::<String>(), style)
        })
        .collect()
}
