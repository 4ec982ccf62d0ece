//! Themes, which assign a style to each slot. The built-in themes are embedded from
//! `themes/*.toml`. A user theme with the same name replaces the built-in one.

use std::{collections::BTreeMap, path::Path, sync::LazyLock};

use ratatui::style::{Color, Modifier, Style};
use serde::Deserialize;

use super::{
    colors::{AnsiColor, ColorDepth, ColorError, HexColor, TerminalColors},
    file::error_line_and_message,
};

/// The semantic role of a UI element. The theme maps each slot to a style.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Slot {
    /// Normal text.
    Text,
    /// Healthy or secondary information.
    Dim,
    /// Pane titles.
    Title,
    /// Pane borders.
    Border,
    /// The border of the focused pane.
    Focus,
    /// The row under the cursor. It keeps its own colors, unless this slot has a text color.
    Selected,
    /// The current line of an editor, or of a log that doesn't have the focus.
    Unfocused,
    /// Rows marked for an action.
    Marked,
    /// A success or recovery.
    Ok,
    /// An operation in progress.
    Busy,
    /// A warning that deserves attention.
    Warn,
    /// A problem that requires action.
    Critical,
    /// Neutral emphasis.
    Info,
    /// Something that a plan adds.
    Added,
    /// Something that a plan removes.
    Removed,
    /// A key hint.
    Key,
    /// The header line at the top of the screen.
    Header,
    /// Warnings that must not be missed.
    Banner,
}

impl Slot {
    /// Every slot, for tests.
    pub const ALL: [Self; 18] = [
        Self::Text,
        Self::Dim,
        Self::Title,
        Self::Border,
        Self::Focus,
        Self::Selected,
        Self::Unfocused,
        Self::Marked,
        Self::Ok,
        Self::Busy,
        Self::Warn,
        Self::Critical,
        Self::Info,
        Self::Added,
        Self::Removed,
        Self::Key,
        Self::Header,
        Self::Banner,
    ];
}

/// A theme file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ThemeFile {
    /// The background color that the theme is designed for.
    background: HexColor,
    /// Whether to keep the terminal's background, unless one is dark and the other light.
    #[serde(default)]
    keeps_background: bool,
    /// The maximum color depth that the theme uses.
    #[serde(default)]
    colors: Option<MaxColorDepth>,
    paint: BTreeMap<Slot, SlotStyle>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "u16")]
struct MaxColorDepth(ColorDepth);

impl TryFrom<u16> for MaxColorDepth {
    type Error = ColorError;
    fn try_from(count: u16) -> Result<Self, ColorError> {
        match count {
            0 => Ok(Self(ColorDepth::Mono)),
            16 => Ok(Self(ColorDepth::Ansi16)),
            256 => Ok(Self(ColorDepth::Ansi256)),
            other => Err(ColorError::InvalidCount(other)),
        }
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct SlotStyle {
    fg: Option<HexColor>,
    bg: Option<HexColor>,
    ansi: Option<AnsiColor>,
    ansi_bg: Option<AnsiColor>,
    bold: bool,
    dim: bool,
    /// Uses reverse video in monochrome mode.
    reverse_mono: bool,
    /// Underlines the text in monochrome mode.
    underline_mono: bool,
}

/// The built-in themes. `themes` is a link to the top-level folder, which `cargo package` resolves.
const EMBEDDED: &[(&str, &str)] = &[
    ("dark", include_str!("themes/dark.toml")),
    ("light", include_str!("themes/light.toml")),
    ("high-contrast", include_str!("themes/high-contrast.toml")),
    ("color-blind", include_str!("themes/color-blind.toml")),
    ("nord", include_str!("themes/nord.toml")),
    ("gruvbox", include_str!("themes/gruvbox.toml")),
    ("solarized", include_str!("themes/solarized.toml")),
    ("dracula", include_str!("themes/dracula.toml")),
    ("sixteen", include_str!("themes/sixteen.toml")),
    ("mono", include_str!("themes/mono.toml")),
];

/// A parsed theme file, or the line number and message of its parse error.
type ParsedTheme = Result<ThemeFile, (usize, String)>;

/// The built-in themes, parsed on first use.
static BUILTIN_THEMES: LazyLock<Vec<(&str, ParsedTheme)>> =
    LazyLock::new(|| EMBEDDED.iter().map(|(name, text)| (*name, parse_theme(text))).collect());

/// A style for every slot.
#[derive(Clone, Debug, Default)]
pub struct Theme {
    name: String,
    styles: BTreeMap<Slot, Style>,
    screen: Style,
    background: Option<HexColor>,
    depth: ColorDepth,
}

impl Theme {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn style(&self, slot: Slot) -> Style {
        self.styles.get(&slot).copied().unwrap_or_default()
    }

    /// Returns the base style of the screen. It is empty if the terminal's background is kept.
    pub fn screen(&self) -> Style {
        self.screen
    }

    /// Returns the background mixed with `percent` of the slot's color, or `None` below 256 colors.
    pub fn tint(&self, slot: Slot, percent: u16) -> Option<Color> {
        let (r, g, b) = match self.style(slot).fg? {
            Color::Rgb(r, g, b) => (r, g, b),
            Color::Indexed(index) => {
                let rgb = anstyle_lossy::xterm_to_rgb(index.into(), anstyle_lossy::palette::VGA);
                (rgb.0, rgb.1, rgb.2)
            }
            _ => return None,
        };
        let mix = |color: u8, base: u8| {
            ((u16::from(color) * percent + u16::from(base) * (100 - percent)) / 100) as u8
        };
        let base = self.background?;
        HexColor(mix(r, base.0), mix(g, base.1), mix(b, base.2)).at_depth(self.depth)
    }

    /// Returns the color depth that the theme uses on this terminal.
    pub fn depth(&self) -> ColorDepth {
        self.depth
    }

    fn new(name: &str, file: &ThemeFile, colors: TerminalColors) -> Self {
        let depth = file
            .colors
            .map_or(colors.depth, |MaxColorDepth(max_depth)| max_depth.min(colors.depth));
        let dark = file.background.is_dark();
        let mut styles: BTreeMap<Slot, Style> = BTreeMap::new();
        if file.paint.len() < Slot::ALL.len()
            && let Some(base) = base(dark)
        {
            styles.extend(base.paint.iter().map(|(slot, paint)| (*slot, style(paint, depth))));
        }
        styles.extend(file.paint.iter().map(|(slot, paint)| (*slot, style(paint, depth))));
        let brightness_differs = colors.dark.is_some_and(|terminal| terminal != dark);
        let mut screen = Style::new();
        if !file.keeps_background || brightness_differs {
            let named =
                if dark { (Color::Black, Color::Gray) } else { (Color::White, Color::Black) };
            let has_color = depth > ColorDepth::Mono;
            screen.bg = file.background.at_depth(depth).or(has_color.then_some(named.0));
            // The default foreground only suits the terminal's own background, so override it.
            screen.fg = match styles.get(&Slot::Text).and_then(|s| s.fg) {
                None | Some(Color::Reset) => has_color.then_some(named.1),
                fg => fg,
            };
            if depth == ColorDepth::Ansi16 {
                for style in styles.values_mut().filter(|s| s.fg == Some(Color::Reset)) {
                    style.fg = screen.fg;
                }
            }
        }
        Self { name: name.to_owned(), styles, screen, background: Some(file.background), depth }
    }
}

/// A theme that can't be used. `theme` is a built-in theme's name or a file's path.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ThemeError {
    #[error("unknown theme '{name}'. Available themes: {}", .available.join(", "))]
    Unknown { name: String, available: Vec<String> },
    #[error("theme {theme}: {error}")]
    Unreadable { theme: String, error: std::sync::Arc<std::io::Error> },
    #[error("theme {theme}, line {line}: {message}")]
    Invalid { theme: String, line: usize, message: String },
}

/// All available themes, adapted to the current terminal.
#[derive(Clone, Debug)]
pub struct Themes {
    /// Each theme by name, or the error that prevented it from loading.
    by_name: BTreeMap<String, Result<Theme, ThemeError>>,
    colors: TerminalColors,
}

impl Themes {
    /// Returns only the built-in themes.
    pub fn embedded(colors: TerminalColors) -> Self {
        let by_name = BUILTIN_THEMES.iter().map(|(name, file)| {
            let theme = file.as_ref().map(|file| Theme::new(name, file, colors));
            let invalid = |(line, message): &(usize, String)| ThemeError::Invalid {
                theme: (*name).to_owned(),
                line: *line,
                message: message.clone(),
            };
            ((*name).to_owned(), theme.map_err(invalid))
        });
        Self { by_name: by_name.collect(), colors }
    }

    /// Loads the built-in themes and the user themes in `dir`. User themes win name conflicts.
    pub fn load(dir: Option<&Path>, colors: TerminalColors) -> Self {
        let mut themes = Self::embedded(colors);
        let files = dir.and_then(|dir| std::fs::read_dir(dir).ok()).into_iter().flatten().flatten();
        for path in
            files.map(|file| file.path()).filter(|p| p.extension().is_some_and(|e| e == "toml"))
        {
            let Some(name) = path.file_stem().map(|n| n.to_string_lossy().into_owned()) else {
                continue;
            };
            let theme = match std::fs::read_to_string(&path) {
                Err(error) => Err(ThemeError::Unreadable {
                    theme: path.display().to_string(),
                    error: error.into(),
                }),
                Ok(text) => parse_theme(&text)
                    .map(|theme_file| Theme::new(&name, &theme_file, colors))
                    .map_err(|(line, message)| ThemeError::Invalid {
                        theme: path.display().to_string(),
                        line,
                        message,
                    }),
            };
            themes.by_name.insert(name, theme);
        }
        themes
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().map(String::as_str)
    }

    /// Returns the names that start with `prefix`, ignoring case.
    pub fn completions(&self, prefix: &str) -> impl Iterator<Item = &str> {
        let prefix = prefix.to_lowercase();
        self.names().filter(move |name| name.to_lowercase().starts_with(&prefix))
    }

    /// Returns the named theme, or the one that suits the terminal if `name` is `None`.
    ///
    /// An exact match wins. Otherwise, case is ignored.
    ///
    /// # Errors
    /// Fails if the theme doesn't exist or is invalid.
    pub fn get(&self, name: Option<&str>) -> Result<Theme, ThemeError> {
        let name = name.unwrap_or(self.colors.default_theme());
        let similar = || {
            let lowercase = name.to_lowercase();
            self.by_name
                .iter()
                .find(|(name, _)| name.to_lowercase() == lowercase)
                .map(|(_, theme)| theme)
        };
        self.by_name.get(name).or_else(similar).cloned().unwrap_or_else(|| {
            let available = self.names().map(str::to_owned).collect();
            Err(ThemeError::Unknown { name: name.to_owned(), available })
        })
    }
}

/// Returns the built-in theme that supplies the styles for slots that another theme omits.
fn base(dark: bool) -> Option<&'static ThemeFile> {
    let name = if dark { "dark" } else { "light" };
    BUILTIN_THEMES.iter().find(|(n, _)| *n == name)?.1.as_ref().ok()
}

fn parse_theme(text: &str) -> ParsedTheme {
    toml::from_str(text).map_err(|e| error_line_and_message(text, &e))
}

fn style(paint: &SlotStyle, depth: ColorDepth) -> Style {
    let color = |hex: Option<HexColor>, name: Option<AnsiColor>| {
        let named = name.filter(|_| depth > ColorDepth::Mono).map(|n| n.0);
        hex.and_then(|hex| hex.at_depth(depth)).or(named)
    };
    let mut style = Style::new();
    style.fg = color(paint.fg, paint.ansi);
    style.bg = color(paint.bg, paint.ansi_bg);
    let mut modifier = Modifier::empty();
    modifier.set(Modifier::BOLD, paint.bold);
    // In color modes the theme already picks a dim color, so `DIM` would dim the text twice.
    modifier.set(Modifier::DIM, paint.dim && depth == ColorDepth::Mono);
    let reversed = depth == ColorDepth::Mono || depth == ColorDepth::Ansi16 && style.bg.is_none();
    modifier.set(Modifier::REVERSED, paint.reverse_mono && reversed);
    if depth == ColorDepth::Mono {
        modifier.set(Modifier::UNDERLINED, paint.underline_mono);
    }
    style.add_modifier(modifier)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn theme_files() -> impl Iterator<Item = (&'static str, ThemeFile)> {
        EMBEDDED.iter().map(|(name, text)| (*name, parse_theme(text).unwrap()))
    }

    /// Returns the themes that define their own RGB colors.
    fn rgb_themes() -> impl Iterator<Item = (&'static str, ThemeFile)> {
        theme_files().filter(|(_, file)| file.colors.is_none())
    }

    const TEXT_SLOTS: [Slot; 11] = [
        Slot::Text,
        Slot::Title,
        Slot::Focus,
        Slot::Marked,
        Slot::Ok,
        Slot::Busy,
        Slot::Warn,
        Slot::Critical,
        Slot::Info,
        Slot::Key,
        Slot::Dim,
    ];
    const STATUS_SLOTS: [Slot; 4] = [Slot::Ok, Slot::Busy, Slot::Warn, Slot::Critical];

    fn linear(HexColor(r, g, b): HexColor) -> [f64; 3] {
        [r, g, b].map(|c| {
            let c = f64::from(c) / 255.0;
            if c <= 0.04045 { c / 12.92 } else { ((c + 0.055) / 1.055).powf(2.4) }
        })
    }

    /// Returns the WCAG 2 contrast ratio, from 1 to 21.
    fn contrast(a: HexColor, b: HexColor) -> f64 {
        let luminance = |hex| {
            let [r, g, b] = linear(hex);
            0.2126 * r + 0.7152 * g + 0.0722 * b
        };
        let a = luminance(a);
        let b = luminance(b);
        (a.max(b) + 0.05) / (a.min(b) + 0.05)
    }

    #[test]
    fn every_theme_styles_every_slot_at_every_depth() {
        for depth in [ColorDepth::Mono, ColorDepth::Ansi16, ColorDepth::Ansi256, ColorDepth::True] {
            let themes = Themes::embedded(TerminalColors { depth, dark: None });
            assert!(themes.names().count() >= 8);
            for name in themes.names() {
                let theme = themes.get(Some(name)).unwrap();
                for slot in Slot::ALL {
                    assert!(theme.styles.contains_key(&slot), "{name} lacks {slot:?}");
                    let style = theme.style(slot);
                    let reversed = style.add_modifier.contains(Modifier::REVERSED);
                    let colors = style.fg.is_some()
                        || style.bg.is_some()
                        || (theme.depth() == ColorDepth::Ansi16 && reversed && name != "mono");
                    let expected = depth != ColorDepth::Mono && name != "mono";
                    assert_eq!(colors, expected, "{name} {slot:?} {depth:?}");
                }
            }
            assert!(themes.get(Some("nord?")).unwrap_err().to_string().contains("dark, dracula"));
        }
    }

    #[test]
    fn text_meets_minimum_contrast() {
        for (name, file) in rgb_themes() {
            let plain = if name == "high-contrast" { 7.0 } else { 4.5 };
            for slot in TEXT_SLOTS {
                let on_screen = contrast(file.paint[&slot].fg.unwrap(), file.background);
                assert!(on_screen >= plain, "{name} {slot:?}: {on_screen:.2}");
            }
            // The selected row keeps its colors.
            let cursor = &file.paint[&Slot::Selected];
            let bar = cursor.bg.unwrap();
            assert!(cursor.fg.is_none(), "{name}");
            assert!(contrast(bar, file.background) >= 1.2, "{name}: the cursor is faint");
            assert!(contrast(bar, file.paint[&Slot::Text].fg.unwrap()) >= plain, "{name}");
            for slot in TEXT_SLOTS {
                let on_cursor = contrast(bar, file.paint[&slot].fg.unwrap());
                assert!(on_cursor >= 3.0, "{name} {slot:?} on the cursor: {on_cursor:.2}");
            }
            for slot in [Slot::Header, Slot::Banner] {
                let paint = &file.paint[&slot];
                let contrast = contrast(paint.fg.unwrap(), paint.bg.unwrap());
                assert!(contrast >= plain, "{name} {slot:?}: {contrast:.2}");
            }
        }
    }

    /// Returns the CIE76 distance between two colors under simulated color blindness (Machado et
    /// al. 2009).
    fn color_distance(a: HexColor, b: HexColor, vision_matrix: [[f64; 3]; 3]) -> f64 {
        let lab = |hex| {
            let c = linear(hex);
            let [r, g, b] = vision_matrix
                .map(|row| row.iter().zip(c).map(|(m, c)| m * c).sum::<f64>().clamp(0.0, 1.0));
            let f = |t: f64| if t > 0.008_856 { t.cbrt() } else { 7.787 * t + 16.0 / 116.0 };
            let x = f((0.4124 * r + 0.3576 * g + 0.1805 * b) / 0.95047);
            let y = f(0.2126 * r + 0.7152 * g + 0.0722 * b);
            let z = f((0.0193 * r + 0.1192 * g + 0.9505 * b) / 1.08883);
            [116.0 * y - 16.0, 500.0 * (x - y), 200.0 * (y - z)]
        };
        lab(a).iter().zip(lab(b)).map(|(a, b)| (a - b).powi(2)).sum::<f64>().sqrt()
    }

    #[test]
    fn status_colors_are_distinct_with_red_green_color_blindness() {
        let plain = [[1.0, 0.0, 0.0], [0.0, 1.0, 0.0], [0.0, 0.0, 1.0]];
        let protanopia = [
            [0.152_286, 1.052_583, -0.204_868],
            [0.114_503, 0.786_281, 0.099_216],
            [-0.003_882, -0.048_116, 1.051_998],
        ];
        let deuteranopia = [
            [0.367_322, 0.860_646, -0.227_968],
            [0.280_085, 0.672_501, 0.047_413],
            [-0.011_82, 0.042_94, 0.968_881],
        ];
        for (name, file) in rgb_themes() {
            // Icons and labels also convey the state, but no two states may look the same.
            let min_color_blind_distance = if name == "color-blind" { 25.0 } else { 4.0 };
            for (vision_matrix, min_distance) in [
                (plain, 20.0),
                (protanopia, min_color_blind_distance),
                (deuteranopia, min_color_blind_distance),
            ] {
                for (i, a) in STATUS_SLOTS.iter().enumerate() {
                    for b in &STATUS_SLOTS[i + 1..] {
                        let color = |slot| file.paint[slot].fg.unwrap();
                        let apart = color_distance(color(a), color(b), vision_matrix);
                        assert!(apart >= min_distance, "{name} {a:?} {b:?}: {apart:.1}");
                    }
                }
            }
        }
    }

    #[test]
    fn ordinary_elements_do_not_have_the_colors_of_trouble() {
        for depth in [ColorDepth::Ansi16, ColorDepth::Ansi256, ColorDepth::True] {
            let themes = Themes::embedded(TerminalColors { depth, dark: None });
            for name in themes.names().filter(|name| *name != "mono") {
                let theme = themes.get(Some(name)).unwrap();
                let trouble = [Slot::Warn, Slot::Critical].map(|slot| theme.style(slot).fg);
                for slot in [Slot::Title, Slot::Focus, Slot::Key, Slot::Info, Slot::Marked] {
                    assert!(!trouble.contains(&theme.style(slot).fg), "{name} {slot:?} {depth:?}");
                }
            }
        }
    }

    #[test]
    fn user_themes_override_built_in_ones_and_errors_have_line_numbers() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        write("dark.toml", "background = \"#000000\"\n[paint]\ntext = { fg = \"#010203\" }\n");
        write("bad.toml", "background = \"#000000\"\n[paint]\ntext = { fg = \"red\" }\n");
        write("odd.toml", "background = \"#000000\"\n[paint]\n\ntexd = {}\n");
        let colors = TerminalColors { depth: ColorDepth::True, dark: Some(true) };
        let themes = Themes::load(Some(dir.path()), colors);
        let user_theme = themes.get(None).unwrap();
        assert_eq!(user_theme.style(Slot::Text).fg, Some(Color::Rgb(1, 2, 3)));
        assert!(
            user_theme.style(Slot::Critical).fg.is_some(),
            "omitted slots come from the base theme"
        );
        assert_eq!(user_theme.screen().bg, Some(Color::Rgb(0, 0, 0)));
        let message = themes.get(Some("bad")).unwrap_err().to_string();
        assert!(
            message.contains("bad.toml, line 3") && message.contains("invalid color 'red'"),
            "{message}"
        );
        let message = themes.get(Some("odd")).unwrap_err().to_string();
        assert!(message.contains("line 4") && message.contains("texd"), "{message}");
    }

    #[test]
    fn theme_sets_background_when_terminal_brightness_differs() {
        let screen = |name, dark| {
            let colors = TerminalColors { depth: ColorDepth::True, dark };
            Themes::embedded(colors).get(name).unwrap().screen().bg
        };
        assert_eq!(screen(Some("light"), Some(true)), Some(Color::Rgb(255, 255, 255)));
        assert_eq!(screen(Some("light"), Some(false)), None);
        assert_eq!(screen(None, None), None);
        assert_eq!(screen(None, Some(false)), None, "the default theme matches the terminal");
        assert!(screen(Some("nord"), Some(true)).is_some());
    }
}
