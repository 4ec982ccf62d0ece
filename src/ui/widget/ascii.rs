//! Simpler characters for terminals without UTF-8, and for the Linux console's small font.

use ratatui::buffer::Buffer;

use crate::widget::meter;

/// Replaces the symbol of every non-ASCII cell with an ASCII approximation.
pub(crate) fn convert_to_ascii(buffer: &mut Buffer) {
    for cell in &mut buffer.content {
        if !cell.symbol().is_ascii() {
            let ascii = ascii_symbol(cell.symbol());
            cell.set_symbol(ascii);
        }
    }
}

/// Replaces the lines of charts and the bars of meters, which the Linux console can't show.
pub(crate) fn convert_for_console(buffer: &mut Buffer) {
    for cell in &mut buffer.content {
        if cell.symbol() == meter::FILLED {
            cell.set_symbol("■");
        } else if cell.symbol().starts_with(|symbol| matches!(symbol, '⠀'..='⣿')) {
            let ascii = ascii_symbol(cell.symbol());
            cell.set_symbol(ascii);
        }
    }
}

/// Returns a character at about the height of the dots of a Braille pattern.
fn line_symbol(pattern: char) -> &'static str {
    const TOP: u32 = 0b0000_1001;
    const MIDDLE: u32 = 0b0011_0110;
    const BOTTOM: u32 = 0b1100_0000;
    let has = |dots: u32| u32::from(pattern) & dots != 0;
    match (has(TOP), has(MIDDLE), has(BOTTOM)) {
        (true, _, true) => "|",
        (_, true, _) => "-",
        (true, ..) => "'",
        (.., true) => "_",
        _ => " ",
    }
}

fn ascii_symbol(symbol: &str) -> &'static str {
    match symbol.chars().next().unwrap_or(' ') {
        pattern @ '⠀'..='⣿' => line_symbol(pattern),
        '━' => "=",
        '─' | '–' | '—' | '╌' | '┄' => "-",
        '│' | '▏' | '▎' | '▌' | '┊' => "|",
        '╭' | '╮' | '╰' | '╯' | '├' | '┤' | '┬' | '┴' | '┼' | '┌' | '┐' | '└' | '┘' => {
            "+"
        }
        '▰' | '┃' | '█' | '▇' | '▆' | '■' => "#",
        '▅' | '▄' => "=",
        '▃' | '▂' => "-",
        '▁' => "_",
        '░' => ":",
        '▱' | '·' | '…' => ".",
        '✗' | '×' => "x",
        '✓' => "v",
        '●' | '★' => "*",
        '◐' | '◌' | '↻' => "~",
        '○' => "o",
        '▸' | '›' | '→' | '⇒' | '▶' | '≥' => ">",
        '◂' | '‹' | '←' => "<",
        '▾' | '▼' | '↓' => "v",
        '▴' | '▲' | '↑' => "^",
        '⚠' => "!",
        '‘' | '’' => "'",
        '“' | '”' => "\"",
        '\u{a0}' => " ",
        _ => "?",
    }
}
