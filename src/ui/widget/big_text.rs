//! Large numbers and names that are legible from across a room.

use font8x8::legacy::BASIC_LEGACY;
use ratatui::{buffer::Buffer, layout::Rect, style::Style, symbols::pixel::QUADRANTS};

/// A 3x5 pixel font. Each row of a glyph is stored in three bits.
const FONT: &[(char, [u8; 5])] = &[
    ('0', [0b111, 0b101, 0b101, 0b101, 0b111]),
    ('1', [0b010, 0b110, 0b010, 0b010, 0b111]),
    ('2', [0b111, 0b001, 0b111, 0b100, 0b111]),
    ('3', [0b111, 0b001, 0b111, 0b001, 0b111]),
    ('4', [0b101, 0b101, 0b111, 0b001, 0b001]),
    ('5', [0b111, 0b100, 0b111, 0b001, 0b111]),
    ('6', [0b111, 0b100, 0b111, 0b101, 0b111]),
    ('7', [0b111, 0b001, 0b010, 0b010, 0b010]),
    ('8', [0b111, 0b101, 0b111, 0b101, 0b111]),
    ('9', [0b111, 0b101, 0b111, 0b001, 0b111]),
    ('/', [0b001, 0b001, 0b010, 0b100, 0b100]),
    (':', [0b000, 0b010, 0b000, 0b010, 0b000]),
    ('?', [0b111, 0b001, 0b011, 0b000, 0b010]),
    ('k', [0b100, 0b101, 0b110, 0b101, 0b101]),
    ('L', [0b100, 0b100, 0b100, 0b100, 0b111]),
    ('O', [0b111, 0b101, 0b101, 0b101, 0b111]),
    ('S', [0b111, 0b100, 0b111, 0b001, 0b111]),
    ('T', [0b111, 0b010, 0b010, 0b010, 0b010]),
];

/// Width of a glyph in pixels, including the gap after it.
const ADVANCE: u16 = 4;
const HEIGHT: u16 = 5;

/// Returns the largest scale at which `text` fits, or 0 if it fits only as plain text. At scale
/// `n`, each pixel is `n` rows high and `2n` columns wide.
pub fn scale(text: &str, width: u16, height: u16) -> u16 {
    let pixels = text.chars().count() as u16 * ADVANCE;
    if pixels == 0 {
        return 0;
    }
    // The last character needs no gap.
    ((width + 2) / (pixels * 2)).min(height / HEIGHT).min(4)
}

/// Returns the width and height of `text` at `scale`, in cells.
pub fn size(text: &str, scale: u16) -> (u16, u16) {
    let chars = text.chars().count() as u16;
    if scale == 0 { (chars, 1) } else { (chars * ADVANCE * 2 * scale - 2 * scale, HEIGHT * scale) }
}

/// Draws `text` using block characters as pixels.
pub fn draw(text: &str, scale: u16, area: Rect, buf: &mut Buffer, style: Style) {
    let area = area.intersection(buf.area);
    if scale == 0 {
        buf.set_stringn(area.x, area.y, text, area.width as usize, style);
        return;
    }
    for (index, c) in text.chars().enumerate() {
        let Some((_, rows)) = FONT.iter().find(|(glyph, _)| *glyph == c) else { continue };
        let left = area.x + index as u16 * ADVANCE * 2 * scale;
        for (row, bits) in rows.iter().enumerate() {
            for column in 0..3_u16 {
                if bits >> (2 - column) & 1 == 0 {
                    continue;
                }
                let pixel = Rect {
                    x: left + column * 2 * scale,
                    y: area.y + row as u16 * scale,
                    width: 2 * scale,
                    height: scale,
                };
                for position in pixel.intersection(area).positions() {
                    buf[position].set_symbol("█").set_style(style);
                }
            }
        }
    }
}

/// Height of a large name, in rows.
pub const NAME_HEIGHT: u16 = 4;
/// Columns per character of a large name at full width. `NARROW_CHAR_WIDTH` is half of this.
const WIDE_CHAR_WIDTH: u16 = 8;
const NARROW_CHAR_WIDTH: u16 = 4;

/// Returns true if the large font can render every character of `name`.
pub fn can_render_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|b| b.is_ascii_graphic() || b == b' ')
}

/// Returns true if `name` fits in `columns` at full width.
pub fn fits_at_full_width(name: &str, columns: u16) -> bool {
    name.len() as u16 * WIDE_CHAR_WIDTH <= columns
}

/// Draws `name` in the large font, truncated to fit `area`.
pub fn name(name: &str, wide: bool, area: Rect, buf: &mut Buffer, style: Style) {
    let char_width = if wide { WIDE_CHAR_WIDTH } else { NARROW_CHAR_WIDTH };
    let label = super::text::truncate(name, usize::from(area.width / char_width));
    // The font has no ellipsis.
    let label = label.replace('…', ".");
    let area = area.intersection(buf.area);
    for (index, c) in (0..).zip(label.chars()) {
        let Some(glyph) = BASIC_LEGACY.get(c as usize) else { continue };
        let cells = Rect::new(area.x + index * char_width, area.y, char_width, NAME_HEIGHT);
        for position in cells.intersection(area).positions() {
            let (column, row) = (position.x - cells.x, usize::from(position.y - cells.y));
            // A cell shows two rows of pixels. The lowest bit of a row is its leftmost pixel.
            let halves = |pixels: u8| match wide {
                true => (pixels >> column & 1) * 0b11,
                false => pixels >> (2 * column) & 0b11,
            };
            let quadrants = halves(glyph[2 * row]) | halves(glyph[2 * row + 1]) << 2;
            buf[position].set_char(QUADRANTS[usize::from(quadrants)]).set_style(style);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_uses_largest_scale_that_fits() {
        assert_eq!(scale("6/6", 22, 5), 1);
        assert_eq!(scale("6/6", 21, 5), 0);
        assert_eq!(scale("6/6", 60, 10), 2);
        assert_eq!(size("6/6", 1), (22, 5));
        let mut buf = Buffer::empty(Rect::new(0, 0, 6, 5));
        draw("7", 1, buf.area, &mut buf, Style::new());
        let row = |y: u16| (0..6).map(|x| buf[(x, y)].symbol()).collect::<String>();
        assert_eq!(row(0), "██████");
        assert_eq!(row(4), "  ██  ");
    }
}
