//! Capital letters that are legible from across a room.
//!
//! At scale 1, a pixel is one column wide and half a row high. Text is drawn whole or not at all.

use font8x8::legacy::BASIC_LEGACY;
use ratatui::{buffer::Buffer, layout::Rect, style::Style};

/// The height of a letter in pixels.
const HEIGHT: u16 = 7;
const SPACE_WIDTH: usize = 3;
/// No screen is wide enough for longer text.
const MAX_LEN: usize = 64;

/// Returns the rows of a character's pixels. The lowest bit of a row is its leftmost pixel.
fn glyph(c: char) -> Option<[u8; 8]> {
    match c.to_ascii_uppercase() {
        // The font's serifs blur at a distance, and its underscore is below the baseline.
        'B' => Some([0x1f, 0x33, 0x33, 0x1f, 0x33, 0x33, 0x1f, 0]),
        'C' => Some([0x1e, 0x33, 0x03, 0x03, 0x03, 0x33, 0x1e, 0]),
        'D' => Some([0x1f, 0x33, 0x33, 0x33, 0x33, 0x33, 0x1f, 0]),
        'E' => Some([0x3f, 0x03, 0x03, 0x1f, 0x03, 0x03, 0x3f, 0]),
        'F' => Some([0x3f, 0x03, 0x03, 0x1f, 0x03, 0x03, 0x03, 0]),
        'G' => Some([0x1e, 0x33, 0x03, 0x3b, 0x33, 0x33, 0x1e, 0]),
        'K' => Some([0x33, 0x1b, 0x0f, 0x07, 0x0f, 0x1b, 0x33, 0]),
        'L' => Some([0x03, 0x03, 0x03, 0x03, 0x03, 0x03, 0x1f, 0]),
        'O' => Some([0x1e, 0x33, 0x33, 0x33, 0x33, 0x33, 0x1e, 0]),
        'P' => Some([0x1f, 0x33, 0x33, 0x1f, 0x03, 0x03, 0x03, 0]),
        'R' => Some([0x1f, 0x33, 0x33, 0x1f, 0x0f, 0x1b, 0x33, 0]),
        'S' => Some([0x1e, 0x33, 0x03, 0x1e, 0x30, 0x33, 0x1e, 0]),
        'T' => Some([0x3f, 0x0c, 0x0c, 0x0c, 0x0c, 0x0c, 0x0c, 0]),
        'U' => Some([0x33, 0x33, 0x33, 0x33, 0x33, 0x33, 0x1e, 0]),
        'V' => Some([0x63, 0x63, 0x63, 0x36, 0x36, 0x1c, 0x08, 0]),
        'Y' => Some([0x33, 0x33, 0x33, 0x1e, 0x0c, 0x0c, 0x0c, 0]),
        '_' => Some([0, 0, 0, 0, 0, 0, 0x0f, 0]),
        '-' => Some([0, 0, 0, 0x0f, 0, 0, 0, 0]),
        c @ ' '..='~' => BASIC_LEGACY.get(c as usize).copied(),
        _ => None,
    }
}

/// One line of large text.
pub struct BigText {
    /// The columns of pixels. The lowest bit of a column is its top pixel.
    columns: Vec<u8>,
}

impl BigText {
    /// Returns `None` if `text` is too long or the font lacks one of its characters.
    pub fn new(text: &str) -> Option<Self> {
        if text.len() > MAX_LEN {
            return None;
        }
        let mut columns = Vec::new();
        for c in text.chars() {
            let rows = glyph(c)?;
            let column = |x: u8| (0..8).zip(rows).map(|(y, row)| (row >> x & 1) << y).sum::<u8>();
            columns.extend((0..8).map(column).filter(|column| *column != 0));
            columns.extend(std::iter::repeat_n(0, if c == ' ' { SPACE_WIDTH } else { 1 }));
        }
        columns.pop();
        Some(Self { columns })
    }

    /// Returns the number of rows that text takes up at `scale`.
    pub fn rows(scale: u16) -> u16 {
        (HEIGHT * scale).div_ceil(2)
    }

    /// Returns the largest scale at which the text fits, or 0 if it doesn't fit. ASCII has no half
    /// blocks, so it allows only even scales.
    pub fn max_scale(&self, width: u16, height: u16, is_ascii: bool) -> u16 {
        let scale = (width / (self.columns.len() as u16).max(1)).min(2 * height / HEIGHT);
        if is_ascii { scale & !1 } else { scale }
    }

    /// Draws the text in the center of `area`. `scale` must be between 1 and [`Self::max_scale`].
    pub fn draw(&self, scale: u16, area: Rect, buf: &mut Buffer, style: Style) {
        let width = self.columns.len() as u16 * scale;
        let left = area.x + area.width.saturating_sub(width) / 2;
        let margin = (2 * area.height).saturating_sub(HEIGHT * scale).div_ceil(2);
        let margin = if scale.is_multiple_of(2) { margin & !1 } else { margin };
        for position in (Rect { x: left, width, ..area }).intersection(buf.area).positions() {
            let column = self.columns[usize::from((position.x - left) / scale)];
            let is_set = |half: u16| {
                let y = (2 * (position.y - area.y) + half).checked_sub(margin);
                y.is_some_and(|y| y / scale < HEIGHT && column >> (y / scale) & 1 == 1)
            };
            let (symbol, style) = match (is_set(0), is_set(1)) {
                // A matching background closes the gaps that some fonts leave between blocks.
                (true, true) => ("█", Style { bg: style.bg.and(style.fg), ..style }),
                (true, false) => ("▀", style),
                (false, true) => ("▄", style),
                (false, false) => continue,
            };
            buf[position].set_symbol(symbol).set_style(style);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_that_does_not_fit_whole_has_no_scale() {
        let text = BigText::new("OK").unwrap();
        assert_eq!(text.max_scale(13, 4, false), 1);
        assert_eq!(text.max_scale(12, 4, false), 0);
        assert_eq!(text.max_scale(15, 3, false), 0);
        assert_eq!(text.max_scale(45, 11, false), 3);
        assert_eq!(text.max_scale(45, 11, true), 2);
        assert!(BigText::new("größe").is_none());
    }
}
