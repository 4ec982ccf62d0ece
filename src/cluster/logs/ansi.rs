//! Parses ANSI colors and text styles in log lines and strips all other escape sequences.

use std::borrow::Cow;

/// The sequences that move the cursor to the start of its row.
const ROW_STARTS: [&str; 4] = ["\r", "\x1b[G", "\x1b[0G", "\x1b[1G"];
const BACKSPACE: char = '\x08';

/// A color set by an SGR escape sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnsiColor {
    /// One of the 16 standard terminal colors.
    Basic(u8),
    /// An index into the 256-color palette.
    Indexed(u8),
    /// A 24-bit color.
    Rgb(u8, u8, u8),
}

/// The style of a span of text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TextStyle {
    /// The foreground color.
    pub fg: Option<AnsiColor>,
    /// The background color.
    pub bg: Option<AnsiColor>,
    pub bold: bool,
    pub dim: bool,
    pub italic: bool,
    pub underlined: bool,
    /// Whether the foreground and background colors are swapped.
    pub reversed: bool,
}

/// Splits a line into styled spans. Escape sequences are removed, and only those that set a style
/// have any effect.
pub fn styled_spans(line: &str) -> Vec<(TextStyle, &str)> {
    let mut spans = Vec::new();
    let mut style = TextStyle::default();
    let mut start = 0;
    let bytes = line.as_bytes();
    let mut offset = 0;
    while offset < bytes.len() {
        let Some((end, sgr_parameters)) = parse_sequence(line, offset) else {
            offset += 1;
            continue;
        };
        if start < offset {
            spans.push((style, &line[start..offset]));
        }
        if let Some(parameters) = sgr_parameters {
            apply_sgr(&mut style, parameters);
        }
        offset = end;
        start = end;
    }
    if start < line.len() {
        spans.push((style, &line[start..]));
    }
    spans
}

/// Decodes a raw log line into its [`visible_text`], without trailing whitespace.
pub fn plain_text(line: &[u8]) -> String {
    visible_text(String::from_utf8_lossy(line).trim_end()).into_owned()
}

/// Returns the [`last_state`] of `line` without its escape sequences.
pub fn visible_text(line: &str) -> Cow<'_, str> {
    match last_state(line) {
        Cow::Borrowed(state) => strip_escapes(state),
        Cow::Owned(state) => state.into(),
    }
}

/// Returns what was drawn last in a line that redraws itself, such as a progress bar.
///
/// Unlike in a terminal, the end of a longer earlier state doesn't remain, because it would read as
/// a part of the last one. A line with backspaces also loses its escape sequences.
pub fn last_state(line: &str) -> Cow<'_, str> {
    if memchr::memchr3(b'\r', 0x1b, BACKSPACE as u8, line.as_bytes()).is_none() {
        return line.into();
    }
    let mut state = line;
    for row_start in ROW_STARTS {
        if state.contains(row_start) {
            // A program may return to the start of the row after drawing, or clear the row.
            let is_drawn = |state: &&str| !strip_escapes(state).trim().is_empty();
            state = state.rsplit(row_start).find(is_drawn).unwrap_or("");
        }
    }
    if state.contains(BACKSPACE) { overtype(&strip_escapes(state)).into() } else { state.into() }
}

/// Applies the backspaces in `text`. Each moves the cursor left, and what follows overwrites.
fn overtype(text: &str) -> String {
    let mut row = Vec::new();
    let mut cursor = 0_usize;
    for c in text.chars() {
        if c == BACKSPACE {
            cursor = cursor.saturating_sub(1);
            continue;
        }
        match row.get_mut(cursor) {
            Some(overwritten) => *overwritten = c,
            None => row.push(c),
        }
        cursor += 1;
    }
    String::from_iter(row)
}

/// Returns `line` without its escape sequences.
pub fn strip_escapes(line: &str) -> Cow<'_, str> {
    if memchr::memchr2(0x1b, 0xc2, line.as_bytes()).is_none() {
        return line.into();
    }
    styled_spans(line).into_iter().map(|(_, text)| text).collect::<String>().into()
}

/// Parses the escape sequence that starts at `offset`, if any. Returns its end offset and, for an
/// SGR sequence, its parameters. An unterminated sequence extends to the end of the line.
fn parse_sequence(line: &str, offset: usize) -> Option<(usize, Option<&str>)> {
    let bytes = line.as_bytes();
    // A sequence starts with ESC or with a C1 control, whose UTF-8 encoding starts with 0xC2.
    let (kind, start) = match bytes[offset] {
        0x1b => match bytes.get(offset + 1) {
            None => return Some((line.len(), None)),
            Some(next) if next.is_ascii() => (*next, offset + 2),
            Some(_) => return Some((offset + 1, None)),
        },
        0xc2 if matches!(bytes.get(offset + 1), Some(0x80..=0x9f)) => {
            (bytes[offset + 1] - 0x40, offset + 2)
        }
        _ => return None,
    };
    match kind {
        b'[' => {
            let end = bytes[start..].iter().position(|b| (0x40..=0x7e).contains(b));
            let Some(end) = end.map(|n| start + n) else { return Some((line.len(), None)) };
            let parameters = (bytes[end] == b'm').then(|| &line[start..end]);
            Some((end + 1, parameters))
        }
        // Control strings end with BEL, `ESC \`, or the C1 string terminator.
        b']' | b'P' | b'X' | b'^' | b'_' => {
            let rest = &bytes[start..];
            let end = rest.iter().enumerate().find_map(|(i, b)| match b {
                0x07 => Some(i + 1),
                0x1b if rest.get(i + 1) == Some(&b'\\') => Some(i + 2),
                0xc2 if rest.get(i + 1) == Some(&0x9c) => Some(i + 2),
                _ => None,
            });
            Some((end.map_or(line.len(), |n| start + n), None))
        }
        // These sequences, such as character set selection, take one more character.
        b' ' | b'#' | b'%' | b'('..=b'/' => {
            let extra_len = line[start..].chars().next().map_or(0, char::len_utf8);
            Some((start + extra_len, None))
        }
        _ => Some((start, None)),
    }
}

fn apply_sgr(style: &mut TextStyle, parameters: &str) {
    if parameters.contains(['<', '=', '>', '?']) {
        return;
    }
    let mut numbers = parameters.split([';', ':']).map(|p| p.parse::<u16>().unwrap_or(0));
    while let Some(n) = numbers.next() {
        match n {
            0 => *style = TextStyle::default(),
            1 => style.bold = true,
            2 => style.dim = true,
            3 => style.italic = true,
            4 => style.underlined = true,
            7 => style.reversed = true,
            22 => {
                style.bold = false;
                style.dim = false;
            }
            23 => style.italic = false,
            24 => style.underlined = false,
            27 => style.reversed = false,
            30..=37 => style.fg = Some(AnsiColor::Basic((n - 30) as u8)),
            90..=97 => style.fg = Some(AnsiColor::Basic((n - 82) as u8)),
            40..=47 => style.bg = Some(AnsiColor::Basic((n - 40) as u8)),
            100..=107 => style.bg = Some(AnsiColor::Basic((n - 92) as u8)),
            39 => style.fg = None,
            49 => style.bg = None,
            38 | 48 => {
                let byte = |n: Option<u16>| n.and_then(|n| u8::try_from(n).ok());
                let color = match numbers.next() {
                    Some(5) => byte(numbers.next()).map(AnsiColor::Indexed),
                    Some(2) => {
                        let r = numbers.next();
                        let g = numbers.next();
                        let b = numbers.next();
                        match (byte(r), byte(g), byte(b)) {
                            (Some(r), Some(g), Some(b)) => Some(AnsiColor::Rgb(r, g, b)),
                            _ => None,
                        }
                    }
                    _ => None,
                };
                if n == 38 { style.fg = color } else { style.bg = color }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_colors_and_styles() {
        let spans = styled_spans("a\x1b[31;1mred\x1b[0m b\x1b[38;5;200mc\x1b[48;2;1;2;3md");
        let texts: Vec<_> = spans.iter().map(|(_, t)| *t).collect();
        assert_eq!(texts, ["a", "red", " b", "c", "d"]);
        assert_eq!(
            spans[1].0,
            TextStyle { fg: Some(AnsiColor::Basic(1)), bold: true, ..TextStyle::default() }
        );
        assert_eq!(spans[2].0, TextStyle::default());
        assert_eq!(spans[3].0.fg, Some(AnsiColor::Indexed(200)));
        assert_eq!(spans[4].0.bg, Some(AnsiColor::Rgb(1, 2, 3)));
    }

    #[test]
    fn redrawn_line_shows_its_last_state() {
        for (line, text) in [
            ("\r10% [=  ]\r60% [== ]\rERROR", "ERROR"),
            ("10%\r60%\r", "60%"),
            ("10%\r60%\r   \r\x1b[K", "60%"),
            ("\x1b[2K\x1b[1G1/3\x1b[2K\x1b[1G\x1b[32mdone", "done"),
            ("copying 10%\x08\x08\x0899%\x08\x08\x08", "copying 99%"),
            ("\x1b[31mred\x1b[0m", "red"),
            ("\r", ""),
        ] {
            assert_eq!(visible_text(line), text, "{line:?}");
        }
    }

    #[test]
    fn strips_non_style_escape_sequences() {
        for (line, text) in [
            ("\x1b[2J\x1b[Hcleared", "cleared"),
            ("\x1b]0;title\x07after", "after"),
            ("\x1b]52;c;aGk=\x1b\\after", "after"),
            ("\x1bPq#0;2;0\x1b\\after", "after"),
            ("\x1b[?1049hafter", "after"),
            ("\x1b(0lqqk", "lqqk"),
            ("\u{9b}31mred", "red"),
            ("\u{9d}0;t\u{9c}x", "x"),
            ("never \x1b]ends", "never "),
            ("ends \x1b", "ends "),
            ("\x1bénd", "énd"),
            ("plain", "plain"),
        ] {
            assert_eq!(strip_escapes(line), text, "{line:?}");
        }
    }
}
