//! Compact capital letters that are legible from across a room.
//!
//! A letter is five pixels high and usually three wide. At scale 1, a pixel is one column wide and
//! half a row high, which is too coarse to read. Where [`MIN_SCALE`] doesn't fit, callers use plain
//! bold text.

use ratatui::{buffer::Buffer, layout::Rect, style::Style};

use super::text;

/// The height of a line at scale 1, in rows. This includes a gap of half a row above the letters.
pub const HEIGHT: u16 = 3;
/// The smallest scale at which the letters are easier to read than plain bold text.
pub const MIN_SCALE: u16 = 2;
/// The height of a line at [`MIN_SCALE`].
pub const MIN_HEIGHT: u16 = HEIGHT * MIN_SCALE;
/// The width of most letters, including the gap after them.
const TYPICAL_ADVANCE: u16 = 4;
/// Names are not shortened to fewer characters than this.
const MIN_NAME_LEN: usize = 8;

/// Returns the five rows of a character's pixels, separated by spaces.
fn glyph(c: char) -> Option<&'static str> {
    Some(match c.to_ascii_uppercase() {
        'A' => ".#. #.# ### #.# #.#",
        'B' => "##. #.# ##. #.# ##.",
        'C' => ".## #.. #.. #.. .##",
        'D' => "##. #.# #.# #.# ##.",
        'E' => "### #.. ##. #.. ###",
        'F' => "### #.. ##. #.. #..",
        'G' => ".## #.. #.# #.# .##",
        'H' => "#.# #.# ### #.# #.#",
        'I' => "### .#. .#. .#. ###",
        'J' => "..# ..# ..# #.# .#.",
        'K' => "#..# #.#. ##.. #.#. #..#",
        'L' => "#.. #.. #.. #.. ###",
        'M' => "#...# ##.## #.#.# #...# #...#",
        'N' => "#..# ##.# #.## #..# #..#",
        'O' => "### #.# #.# #.# ###",
        'P' => "##. #.# ##. #.. #..",
        'Q' => ".#. #.# #.# ##. .##",
        'R' => "##. #.# ##. #.# #.#",
        'S' => ".## #.. .#. ..# ##.",
        'T' => "### .#. .#. .#. .#.",
        'U' => "#.# #.# #.# #.# ###",
        'V' => "#.# #.# #.# #.# .#.",
        'W' => "#...# #...# #.#.# ##.## #...#",
        'X' | '×' => "#.# #.# .#. #.# #.#",
        'Y' => "#.# #.# .#. .#. .#.",
        'Z' => "### ..# .#. #.. ###",
        '0' => "### #.# #.# #.# ###",
        '1' => ".#. ##. .#. .#. ###",
        '2' => "### ..# ### #.. ###",
        '3' => "### ..# .## ..# ###",
        '4' => "#.# #.# ### ..# ..#",
        '5' => "### #.. ### ..# ###",
        '6' => "### #.. ### #.# ###",
        '7' => "### ..# .#. .#. .#.",
        '8' => "### #.# ### #.# ###",
        '9' => "### #.# ### ..# ###",
        ' ' => ".. .. .. .. ..",
        '.' => ". . . . #",
        ',' => ".. .. .. .# #.",
        ':' => ". # . # .",
        ';' => ".. .# .. .# #.",
        '!' => "# # # . #",
        '?' => "##. ..# .#. ... .#.",
        '\'' => "# # . . .",
        '"' => "#.# #.# ... ... ...",
        '-' | '–' => ".. .. ## .. ..",
        '_' => ".. .. .. .. ##",
        '+' => "... .#. ### .#. ...",
        '=' => "... ### ... ### ...",
        '/' => "..# ..# .#. #.. #..",
        '%' => "#.# ..# .#. #.. #.#",
        '@' => ".##. #..# #.## #... .###",
        '(' | '[' => ".# #. #. #. .#",
        ')' | ']' => "#. .# .# .# #.",
        '<' => "..# .#. #.. .#. ..#",
        '>' | '→' => "#.. .#. ..# .#. #..",
        '…' => "... ... ... ... #.#",
        _ => return None,
    })
}

/// Returns the width of a glyph in pixels, including the gap after it.
fn advance(glyph: &str) -> usize {
    glyph.find(' ').unwrap_or(0) + 1
}

/// Returns the width of `text` in columns, or `None` if the font lacks one of its characters.
pub fn width(text: &str, scale: u16) -> Option<usize> {
    let pixels: Option<usize> = text.chars().map(|c| glyph(c).map(advance)).sum();
    Some(pixels?.saturating_sub(1) * usize::from(scale))
}

/// Returns true if `text` can be drawn within `columns`.
pub fn fits(text: &str, columns: u16, scale: u16) -> bool {
    text.chars().nth(columns.into()).is_none()
        && width(text, scale).is_some_and(|width| width <= columns.into())
}

/// Shortens `names` until each fits in `columns`. Returns `None` if too little of them would remain.
pub fn fit_names(names: &[&str], columns: u16, scale: u16) -> Option<Vec<String>> {
    let all_fit = |names: &Vec<String>| names.iter().all(|name| fits(name, columns, scale));
    // Narrow characters such as `-` leave room for a few more than the typical number.
    let max_len = usize::from(columns / scale / TYPICAL_ADVANCE) + 2;
    let lengths = (MIN_NAME_LEN..=max_len.max(MIN_NAME_LEN)).rev();
    lengths.map(|len| text::shorten_names(names, len)).find(all_fit)
}

/// Wraps `text` between words at [`MIN_SCALE`]. Returns `None` if it needs more than `max_lines`.
fn wrap(text: &str, columns: u16, max_lines: usize) -> Option<Vec<String>> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let word: String = word.chars().map(|c| glyph(c).map_or('?', |_| c)).collect();
        let has_free_line = lines.len() < max_lines;
        match lines.last_mut() {
            Some(line) if fits(&format!("{line} {word}"), columns, MIN_SCALE) => {
                *line = format!("{line} {word}");
            }
            _ if has_free_line && fits(&word, columns, MIN_SCALE) => lines.push(word),
            _ => return None,
        }
    }
    Some(lines)
}

/// Wraps as many whole clauses of `text` as fit in `max_lines` lines at [`MIN_SCALE`]. Returns no
/// lines if the first clause doesn't fit.
pub fn wrap_clauses(text: &str, columns: u16, max_lines: usize) -> Vec<String> {
    let text = text::prefix(text, usize::from(columns) * max_lines);
    let boundaries = text.rmatch_indices(' ').map(|(at, _)| at).filter(|at| {
        text[..*at].ends_with([',', ':', ';', '.']) || text[at + 1..].starts_with('(')
    });
    let clauses = boundaries.map(|at| text[..at].trim_end_matches([',', ':', ';', '.']));
    let mut candidates = std::iter::once(text).chain(clauses);
    candidates.find_map(|part| wrap(part, columns, max_lines)).unwrap_or_default()
}

/// Draws one line of text at the top left of `area`, with each pixel enlarged by `scale`.
pub fn draw(text: &str, scale: u16, area: Rect, buf: &mut Buffer, style: Style) {
    let area = area.intersection(buf.area);
    // Each entry is a column of pixels, including the gap above the letter.
    let mut pixels: Vec<[bool; 6]> = Vec::new();
    for glyph in text.chars().take(area.width.into()).filter_map(glyph) {
        let (bytes, stride) = (glyph.as_bytes(), advance(glyph));
        let is_set = |x: usize, y: usize| y > 0 && bytes.get((y - 1) * stride + x) == Some(&b'#');
        pixels.extend((0..stride).map(|x| std::array::from_fn::<bool, 6, _>(|y| is_set(x, y))));
    }
    for position in (Rect { height: area.height.min(HEIGHT * scale), ..area }).positions() {
        let Some(column) = pixels.get(usize::from((position.x - area.x) / scale)) else { continue };
        let half = |offset: u16| column[usize::from((2 * (position.y - area.y) + offset) / scale)];
        let symbol = match (half(0), half(1)) {
            (true, true) => "█",
            (true, false) => "▀",
            (false, true) => "▄",
            (false, false) => continue,
        };
        buf[position].set_symbol(symbol).set_style(style);
    }
}

/// Like [`draw`], but centers the text horizontally.
pub fn draw_centered(text: &str, scale: u16, area: Rect, buf: &mut Buffer, style: Style) {
    let margin = usize::from(area.width).saturating_sub(width(text, scale).unwrap_or(0)) as u16 / 2;
    draw(text, scale, Rect { x: area.x + margin, width: area.width - margin, ..area }, buf, style);
}
