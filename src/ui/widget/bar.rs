//! Compact progress bars and meters.

use ratatui::text::Span;
use skep_base::text::bar;
use skep_config::{Slot, Theme};

/// Returns the color for a share of a limit, where 1 is the whole limit.
pub fn level_color(share: f64) -> Slot {
    match share {
        0.95.. => Slot::Critical,
        0.8.. => Slot::Warn,
        _ => Slot::Ok,
    }
}

/// Renders a share of a limit as a bar that is `cells` wide.
pub fn share_bar(share: f64, cells: usize) -> String {
    bar((share * 1e4) as u64, 10_000, cells)
}

/// Like [`share_bar`], but the filled part has the color of its level.
pub fn meter(share: f64, cells: usize, theme: &Theme) -> [Span<'static>; 2] {
    let mut filled = share_bar(share, cells);
    let empty = filled.split_off(filled.find('▱').unwrap_or(filled.len()));
    [
        Span::styled(filled, theme.style(level_color(share))),
        Span::styled(empty, theme.style(Slot::Border)),
    ]
}
