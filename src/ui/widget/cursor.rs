//! The cursor of a list, which is a solid bar.

use ratatui::{
    style::{Color, Modifier, Style},
    text::Line,
};
use skep_config::{Slot, Theme};

/// Returns the style to apply over a row after it is drawn. It replaces the colors of the text, so
/// the bar itself takes the color of a row whose `status` needs attention.
pub fn style(theme: &Theme, status: Slot) -> Style {
    let bar = theme.style(Slot::Selected).remove_modifier(Modifier::DIM);
    let status_color =
        theme.style(status).fg.filter(|_| matches!(status, Slot::Warn | Slot::Critical));
    if bar.add_modifier.contains(Modifier::REVERSED) {
        // In reverse video, the text's color is that of the bar.
        return bar.fg(status_color.or(theme.screen().fg).unwrap_or(Color::Reset));
    }
    // A theme whose cursor has only a background keeps the colors of the text.
    match (bar.fg, status_color) {
        (Some(_), Some(color)) => bar.bg(color),
        _ => bar,
    }
}

/// Returns `line` as the row under the cursor.
pub fn highlight<'l>(mut line: Line<'l>, theme: &Theme) -> Line<'l> {
    let bar = style(theme, Slot::Text);
    for span in &mut line.spans {
        span.style = span.style.patch(bar);
    }
    line.patch_style(bar)
}
