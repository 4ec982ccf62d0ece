//! Draws terminal screens as SVG.

use std::{fmt::Write as _, ops::RangeInclusive};

/// A terminal's default foreground and background.
pub type Colors = (&'static str, &'static str);

pub const DARK: Colors = ("#d7dae0", "#181a1f");
pub const LIGHT: Colors = ("#24292f", "#ffffff");

const CELL_SIZE: (f32, f32) = (8.4, 18.0);

const BRAILLE: RangeInclusive<char> = '\u{2800}'..='\u{28ff}';
/// The column and the row of the dot that each bit of a Braille character stands for.
const BRAILLE_DOTS: [(u8, u8); 8] =
    [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2), (0, 3), (1, 3)];

/// Wraps `content` in an image that is as large as a terminal of the given size.
pub fn document((cols, rows): (u16, u16), (_, background): Colors, content: &str) -> String {
    let width = f32::from(cols) * CELL_SIZE.0 + 16.0;
    let height = f32::from(rows) * CELL_SIZE.1 + 16.0;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width:.0}\" height=\"{height:.0}\" \
         font-family=\"DejaVu Sans Mono, Menlo, Consolas, monospace\" font-size=\"14\">\n\
         <rect width=\"100%\" height=\"100%\" rx=\"6\" fill=\"{background}\"/>\n{content}</svg>\n"
    )
}

/// Returns the elements of each row of the screen.
pub fn rows(screen: &vt100::Screen, colors: Colors) -> Vec<String> {
    (0..screen.size().0.get()).map(|y| row(screen, y, colors)).collect()
}

fn row(screen: &vt100::Screen, y: u16, (foreground, background): Colors) -> String {
    let cols = screen.size().1.get();
    let mut out = String::new();
    let mut x = 0;
    while x < cols {
        let Some(cell) = screen.cell(y, x) else { break };
        let style = (hex(cell.fgcolor(), foreground), hex(cell.bgcolor(), background), cell.bold());
        let start = x;
        let mut text = String::new();
        while let Some(next) = screen.cell(y, x).filter(|_| x < cols) {
            if (hex(next.fgcolor(), foreground), hex(next.bgcolor(), background), next.bold())
                != style
            {
                break;
            }
            text.push_str(if next.has_contents() { next.contents() } else { " " });
            x += if next.is_wide() { 2 } else { 1 };
        }
        let left = 8.0 + f32::from(start) * CELL_SIZE.0;
        let top = 8.0 + f32::from(y) * CELL_SIZE.1;
        let run_width = f32::from(x - start) * CELL_SIZE.0;
        if style.1 != background {
            let _ = writeln!(
                out,
                "<rect x=\"{left:.1}\" y=\"{top:.1}\" width=\"{run_width:.1}\" height=\"{:.1}\" \
                 fill=\"{}\"/>",
                CELL_SIZE.1, style.1
            );
        }
        out += &braille_dots(&text, (left, top), &style.0);
        let text = text.replace(|c| BRAILLE.contains(&c), " ");
        if !text.trim().is_empty() {
            let weight = if style.2 { " font-weight=\"bold\"" } else { "" };
            let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            let _ = writeln!(
                out,
                "<text x=\"{left:.1}\" y=\"{:.1}\" textLength=\"{run_width:.1}\" \
                 fill=\"{}\"{weight} xml:space=\"preserve\">{escaped}</text>",
                top + 13.5,
                style.0
            );
        }
    }
    out
}

/// Draws the Braille characters in `text` as dots. Few monospaced fonts have these characters, and
/// a browser's substitutes are too wide.
fn braille_dots(text: &str, (left, top): (f32, f32), color: &str) -> String {
    let mut path = String::new();
    for (index, c) in text.chars().enumerate().filter(|(_, c)| BRAILLE.contains(c)) {
        for (bit, (column, row)) in BRAILLE_DOTS.into_iter().enumerate() {
            if u32::from(c) >> bit & 1 == 1 {
                let x = left + CELL_SIZE.0 * (index as f32 + (f32::from(column) + 0.5) / 2.0);
                let y = top + CELL_SIZE.1 * (f32::from(row) + 0.5) / 4.0;
                let _ = write!(path, "M{x:.1} {y:.1}h0");
            }
        }
    }
    if path.is_empty() {
        return path;
    }
    format!("<path d=\"{path}\" stroke=\"{color}\" stroke-width=\"3\" stroke-linecap=\"round\"/>\n")
}

/// Returns a centered line of text in row `y`.
pub fn caption(text: &str, y: u16, (foreground, _): Colors) -> String {
    let baseline = 8.0 + f32::from(y) * CELL_SIZE.1 + 13.5;
    format!(
        "<text x=\"50%\" y=\"{baseline:.1}\" text-anchor=\"middle\" font-size=\"18\" \
         font-weight=\"bold\" fill=\"{foreground}\">{text}</text>\n"
    )
}

fn hex(color: vt100::Color, default: &str) -> String {
    match color {
        vt100::Color::Rgb(r, g, b) => format!("#{r:02x}{g:02x}{b:02x}"),
        vt100::Color::Default | vt100::Color::Idx(_) => default.to_owned(),
    }
}
