//! Progress bars as text.

/// Renders `part / whole` as a bar such as `▰▰▱▱` that is `cells` wide.
///
/// The fill is rounded to the nearest cell, but the last cell is filled only at 100%. A small
/// value can look like zero, so callers show a number next to the bar.
pub fn bar(part: u64, total: u64, cells: usize) -> String {
    let filled = filled(part, total, cells);
    (0..cells).map(|i| if i < filled { '▰' } else { '▱' }).collect()
}

fn filled(part: u64, total: u64, cells: usize) -> usize {
    if total == 0 || part >= total {
        return if part > 0 { cells } else { 0 };
    }
    if part == 0 || cells == 0 {
        return 0;
    }
    let exact = part as f64 / total as f64 * cells as f64;
    (exact.round() as usize).min(cells - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_rounds_but_is_full_only_when_complete() {
        assert_eq!(bar(0, 4, 4), "▱▱▱▱");
        assert_eq!(bar(3, 1_000, 4), "▱▱▱▱", "0.3% should round down to empty");
        assert_eq!(bar(1, 100, 4), "▱▱▱▱");
        assert_eq!(bar(1, 8, 4), "▰▱▱▱");
        assert_eq!(bar(1, 2, 1), "▱");
        assert_eq!(bar(99, 100, 4), "▰▰▰▱");
        assert_eq!(bar(4, 4, 4), "▰▰▰▰");
        assert_eq!(bar(0, 0, 2), "▱▱");
    }
}
