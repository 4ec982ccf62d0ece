//! Draws a series of counts as one row of characters.

/// The characters of a sparkline, from zero to the maximum.
pub const SPARKLINE_STEPS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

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
                0 => SPARKLINE_STEPS[0],
                value => SPARKLINE_STEPS[1 + (value * 6 / max) as usize],
            }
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
