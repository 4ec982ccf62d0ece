//! The cursor of a list, which is a calm background behind the row's own colors.

use ratatui::{
    buffer::Buffer,
    layout::Rect,
    style::{Color, Modifier, Style},
    text::Line,
};
use skep_config::{ColorDepth, Slot, Theme};

/// Returns the style to apply over a part of the selected row whose text has the color `text`.
fn style_over(text: Option<Color>, theme: &Theme) -> Style {
    let bar = theme.style(Slot::Selected).remove_modifier(Modifier::DIM);
    let plain = theme.screen().fg.unwrap_or(Color::Reset);
    if bar.add_modifier.contains(Modifier::REVERSED) {
        // In reverse video, the text's color is that of the bar.
        return bar.fg(plain);
    }

    // Among 16 colors, no background is distinct from both the screen and dim text.
    let is_faint = [Slot::Dim, Slot::Border].iter().any(|slot| theme.style(*slot).fg == text);
    if theme.depth() == ColorDepth::Ansi16 && is_faint && bar.fg.is_none() {
        return bar.fg(plain);
    }
    bar
}

/// Marks the row that has been drawn in `area` as the one under the cursor.
pub fn draw(area: Rect, theme: &Theme, buf: &mut Buffer) {
    for position in area.intersection(buf.area).positions() {
        let cell = &mut buf[position];
        cell.set_style(style_over(Some(cell.fg), theme));
    }
}

/// Returns `line` as the row under the cursor.
pub fn highlight<'l>(mut line: Line<'l>, theme: &Theme) -> Line<'l> {
    for span in &mut line.spans {
        span.style = span.style.patch(style_over(span.style.fg.or(line.style.fg), theme));
    }
    let bar = style_over(line.style.fg, theme);
    line.patch_style(bar)
}
