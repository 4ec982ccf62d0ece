//! Detects the terminal's color depth, and parses and converts colors.

use ratatui::style::{Color, Modifier, Style};
use serde::Deserialize;

/// The range of colors that a terminal supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ColorDepth {
    /// No color support, or `NO_COLOR` is set.
    #[default]
    Mono,
    /// The terminal's 16-color palette.
    Ansi16,
    /// The xterm 256-color palette.
    Ansi256,
    /// 24-bit color.
    True,
}

impl ColorDepth {
    /// Detects the color depth of the terminal on stdout. Respects `NO_COLOR`.
    pub fn detect() -> Self {
        if std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty()) {
            return Self::Mono;
        }
        // GNU screen inherits `COLORTERM`, but misreads 24-bit colors. tmux may use
        // the same `TERM`.
        let has_screen_term = std::env::var("TERM").is_ok_and(|term| term.starts_with("screen"));
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let is_gnu_screen = is_set("STY") || has_screen_term && !is_set("TMUX");
        match supports_color::on_cached(supports_color::Stream::Stdout) {
            None => Self::Mono,
            Some(level) if level.has_16m && !is_gnu_screen => Self::True,
            Some(level) if level.has_256 => Self::Ansi256,
            Some(_) => Self::Ansi16,
        }
    }
}

/// The terminal's color depth and background brightness.
#[derive(Clone, Copy, Debug)]
pub struct TerminalColors {
    pub depth: ColorDepth,
    /// Whether the background is dark, or `None` if the terminal didn't report it.
    pub dark: Option<bool>,
}

impl TerminalColors {
    /// Returns the name of the default theme for the terminal's background.
    pub fn default_theme(self) -> &'static str {
        if self.dark == Some(false) { "light" } else { "dark" }
    }
}

/// An invalid color setting.
#[derive(Debug, thiserror::Error)]
pub enum ColorError {
    #[error("invalid color '{0}'. Use #rrggbb")]
    InvalidHex(String),
    #[error("'{0}' is not one of the 16 ANSI color names")]
    UnknownName(String),
    #[error("invalid value colors = {0}. Use 0, 16 or 256, or omit it")]
    InvalidCount(u16),
}

/// An RGB color, written as `#rrggbb`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct HexColor(pub u8, pub u8, pub u8);

impl TryFrom<String> for HexColor {
    type Error = ColorError;
    fn try_from(text: String) -> Result<Self, ColorError> {
        let invalid = || ColorError::InvalidHex(text.clone());
        let hex =
            text.strip_prefix('#').filter(|h| h.len() == 6 && h.is_ascii()).ok_or_else(invalid)?;
        let part = |i: usize| u8::from_str_radix(&hex[i..i + 2], 16).map_err(|_| invalid());
        Ok(Self(part(0)?, part(2)?, part(4)?))
    }
}

/// One of the 16 ANSI colors, written by name.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct AnsiColor(pub Color);

impl TryFrom<String> for AnsiColor {
    type Error = ColorError;
    fn try_from(text: String) -> Result<Self, ColorError> {
        let color = match text.as_str() {
            "default" => Color::Reset,
            "black" => Color::Black,
            "red" => Color::Red,
            "green" => Color::Green,
            "yellow" => Color::Yellow,
            "blue" => Color::Blue,
            "magenta" => Color::Magenta,
            "cyan" => Color::Cyan,
            "white" => Color::Gray,
            "bright-black" => Color::DarkGray,
            "bright-red" => Color::LightRed,
            "bright-green" => Color::LightGreen,
            "bright-yellow" => Color::LightYellow,
            "bright-blue" => Color::LightBlue,
            "bright-magenta" => Color::LightMagenta,
            "bright-cyan" => Color::LightCyan,
            "bright-white" => Color::White,
            other => return Err(ColorError::UnknownName(other.to_owned())),
        };
        Ok(Self(color))
    }
}

/// Returns the index of the closest color in the xterm 256-color palette.
pub fn nearest_ansi256(r: u8, g: u8, b: u8) -> u8 {
    anstyle_lossy::rgb_to_xterm(anstyle::RgbColor(r, g, b)).0
}

impl HexColor {
    /// Converts the color for a terminal with `depth`. Returns `None` below 256 colors.
    pub(super) fn at_depth(self, depth: ColorDepth) -> Option<Color> {
        let Self(r, g, b) = self;
        match depth {
            ColorDepth::True => Some(Color::Rgb(r, g, b)),
            ColorDepth::Ansi256 => Some(Color::Indexed(nearest_ansi256(r, g, b))),
            ColorDepth::Ansi16 | ColorDepth::Mono => None,
        }
    }

    /// Returns true if light text is more readable on this color than dark text.
    pub(super) fn is_dark(self) -> bool {
        let Self(r, g, b) = self;
        u32::from(r) * 299 + u32::from(g) * 587 + u32::from(b) * 114 <= 140_000
    }
}

/// Returns the style of a cluster's name badge.
///
/// # Errors
/// Fails if `color` is neither an ANSI color name nor `#rrggbb`.
pub fn badge_style(color: &str, depth: ColorDepth) -> Result<Style, ColorError> {
    let mut style = Style::new().add_modifier(Modifier::BOLD);
    if color.starts_with('#') {
        let hex = HexColor::try_from(color.to_owned())?;
        style.bg = hex.at_depth(depth);
        style.fg = style.bg.map(|_| if hex.is_dark() { Color::White } else { Color::Black });
    } else {
        let AnsiColor(color) = AnsiColor::try_from(color.to_owned())?;
        if depth != ColorDepth::Mono {
            let light = matches!(
                color,
                Color::Gray
                    | Color::White
                    | Color::Yellow
                    | Color::LightYellow
                    | Color::Cyan
                    | Color::LightCyan
                    | Color::Green
                    | Color::LightGreen
            );
            style.bg = Some(color);
            style.fg = Some(if light { Color::Black } else { Color::White });
        }
    }
    if style.bg.is_none() {
        style = style.add_modifier(Modifier::REVERSED);
    }
    Ok(style)
}
