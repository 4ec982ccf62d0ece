//! Filled tiles in labeled groups. All tiles have the same width, so that their edges line up.

use std::cmp::Reverse;

use ratatui::{
    buffer::Buffer,
    layout::Rect,
    style::{Modifier, Style},
    text::{Line, Span},
    widgets::{Block, Widget},
};
use skep_base::sort::SharedSort;
use skep_config::{Slot, Theme};

use crate::{
    names::{NameKind, Names},
    screen::wall::status::{Level, Status},
    state::settings::Appearance,
    widget::{big_text::BigText, chart, history, meter, text},
};

/// The minimum width of a tile that has its name and its state on one line, including its gap.
const MIN_WIDTH: u16 = 17;
/// The width that a tile needs beside its name for a state such as `✗ CRASHING`.
const STATE_WIDTH: u16 = 10;
/// From this height on, including the gap, a tile has its state below its name.
pub(super) const TALL: u16 = 3;
/// The width of a tile's padding and of the gap after it.
const TILE_OVERHEAD: usize = 3;
const MAX_NAME_SCALE: u16 = 2;

/// A service, a node, a cluster, or a summary of several.
#[derive(Clone)]
pub(super) struct Tile {
    /// Sanitized text.
    pub name: String,
    pub status: Status,
    /// The status in words. It may be empty if there is no trouble.
    pub state: String,
    /// Further facts such as task counts, longest first. The first one that fits is shown.
    pub details: Vec<String>,
    /// Whether the tile stands for several objects.
    /// Its state then has a count, and is always shown.
    is_summary: bool,
    /// What a tall tile shows below its name.
    pub figures: TileFigures,
}

#[derive(Clone, Default, PartialEq)]
pub(super) enum TileFigures {
    #[default]
    None,
    /// A site's requests per second over time.
    Traffic(Vec<Option<f64>>),
    /// The name and the used share of each of a node's resources.
    Meters(Vec<(&'static str, f64)>),
}

impl Tile {
    pub fn new(name: &str, status: Status, details: Vec<String>) -> Self {
        let state = if status == Status::Ok { "" } else { status.label() };
        let name = text::clean(name).into_owned();
        Self {
            name,
            status,
            state: state.into(),
            details,
            is_summary: false,
            figures: TileFigures::None,
        }
    }

    fn worst<'t>(tiles: &[&'t Self]) -> Option<&'t Self> {
        tiles.iter().copied().max_by_key(|tile| tile.status.rank())
    }

    /// Creates the tile of a stack, which has the worst status of its services and counts those
    /// without a problem.
    pub fn of_stack(name: &str, services: &[&Self]) -> Self {
        let status = Self::worst(services).map_or(Status::Ok, |tile| tile.status);
        let healthy = services.iter().filter(|tile| !tile.is_unhealthy()).count();
        let state = if healthy == services.len() {
            healthy.to_string()
        } else {
            format!("{healthy}/{}", services.len())
        };
        Self { state, is_summary: true, ..Self::new(name, status, Vec::new()) }
    }

    /// Creates one tile in place of `tiles`, which counts those that have the worst status.
    fn in_place_of(name: &str, tiles: &[&Self]) -> Self {
        let status = Self::worst(tiles).map_or(Status::Ok, |tile| tile.status);
        let count = tiles.iter().filter(|tile| tile.status.label() == status.label()).count();
        let state = match status {
            Status::Ok => "ok".to_owned(),
            _ => format!("{count} {}", status.label()),
        };
        Self { state, is_summary: true, ..Self::new(name, status, Vec::new()) }
    }

    pub fn with_state(self, state: String) -> Self {
        Self { state, ..self }
    }

    /// Marks the tile as the cause of an outage, if `is_cause` is true.
    pub fn marked(self, is_cause: bool) -> Self {
        if is_cause { Self { state: "CAUSE".into(), ..self } } else { self }
    }

    pub fn is_unhealthy(&self) -> bool {
        self.status.level() > Level::Busy
    }

    /// Returns true if the object keeps a tile of its own when others are only counted.
    pub fn is_notable(&self) -> bool {
        self.status != Status::Ok
    }

    /// Returns the width of the glyph and the state.
    fn state_width(&self) -> usize {
        if self.state.is_empty() { 1 } else { text::width(&self.state) + 2 }
    }

    /// Returns the width that the tile needs on one line, including its gap. The state can be left
    /// out, because the color and the glyph remain.
    fn min_width(&self) -> u16 {
        let caption = if self.is_summary { self.state_width() } else { 1 };
        let width = text::width(&self.name) + 1 + caption + TILE_OVERHEAD;
        u16::try_from(width).unwrap_or(u16::MAX).max(MIN_WIDTH)
    }

    /// Returns the glyph, and as much of the state and the details as fits in `width`.
    fn caption(&self, glyph: &str, width: usize) -> String {
        let state = format!("{glyph} {}", self.state).trim_end().to_owned();
        let detailed = self.details.iter().map(|detail| format!("{state} {detail}"));
        let mut captions = detailed.chain([state.clone()]);
        captions.find(|caption| text::width(caption) <= width).unwrap_or(glyph.to_owned())
    }
}

/// Tiles with a label.
#[derive(Clone)]
pub(super) struct Group {
    pub label: String,
    pub tiles: Vec<Tile>,
}

impl Group {
    pub fn new(label: &str, tiles: Vec<Tile>) -> Self {
        Self { label: label.to_owned(), tiles }
    }

    pub fn row_count(&self, columns: u16) -> u16 {
        u16::try_from(self.tiles.len().div_ceil(columns.into())).unwrap_or(u16::MAX)
    }

    /// Returns the group with at most `capacity` tiles: as many of its notable tiles as fit, and one
    /// that counts the others.
    pub fn folded(&self, capacity: usize) -> Self {
        let notable = self.tiles.iter().filter(|tile| tile.is_notable()).count();
        if self.tiles.len() <= capacity.min(notable + 1) {
            return self.clone();
        }

        let mut worst_first: Vec<(usize, &Tile)> = self.tiles.iter().enumerate().collect();
        worst_first.shared_sort_by_key(|(_, tile)| Reverse(tile.status.rank()));
        let (kept, others) = worst_first.split_at_mut(notable.min(capacity.saturating_sub(1)));
        kept.shared_sort_by_key(|(index, _)| *index);

        let others = Vec::from_iter(others.iter().map(|(_, tile)| *tile));
        let name = format!("{} {}", if kept.is_empty() { "all" } else { "other" }, others.len());
        let tiles = kept.iter().map(|(_, tile)| (*tile).clone());
        Self::new(&self.label, tiles.chain([Tile::in_place_of(&name, &others)]).collect())
    }
}

/// Where a tile has its name and its state.
#[derive(Clone, Copy)]
enum Shape {
    /// Both are on the first line, above the tile's figures.
    Line,
    /// The state is below the name, which has the given scale.
    Centered(u16),
}

/// Where and how tiles are drawn.
#[derive(Clone, Copy)]
pub(super) struct Grid<'a> {
    pub appearance: &'a Appearance,
    /// The area, including the labels.
    pub area: Rect,
    /// The width of the labels at the left. If it is 0, each label has a row above its tiles.
    pub label_width: u16,
    pub columns: u16,
    /// Whether the tiles show the last known state, in which case they are gray.
    pub is_outdated: bool,
}

impl Grid<'_> {
    fn width(&self) -> u16 {
        // The last tile of a row needs no gap.
        (self.area.width + 1).saturating_sub(self.label_width)
    }

    /// Returns true if the label of `group` takes a row of its own.
    pub fn has_heading(&self, group: &Group) -> bool {
        self.label_width == 0 && !group.label.is_empty() && !group.tiles.is_empty()
    }

    /// Returns the width of every tile, including its gap.
    pub fn tile_width(&self) -> u16 {
        self.width() / self.columns
    }

    /// Returns the most columns in which `tiles` have their whole names, and the most in which they
    /// also have room for their states.
    pub fn max_columns<'t>(&self, tiles: impl IntoIterator<Item = &'t Tile>) -> [u16; 2] {
        let widest = tiles.into_iter().map(Tile::min_width).max().unwrap_or(MIN_WIDTH);
        [widest, widest.saturating_add(STATE_WIDTH)].map(|width| (self.width() / width).max(1))
    }

    /// Returns the scale of the names in tiles of `height` rows. All names have the same scale, so
    /// that none seems more important.
    pub fn name_scale(&self, groups: &[Group], height: u16) -> u16 {
        let width = self.tile_width().saturating_sub(TILE_OVERHEAD as u16);
        let shrink = |scale: u16, tile: &Tile| {
            let max = BigText::new(&tile.name)?.max_scale(
                width,
                height.saturating_sub(2),
                self.appearance.ascii,
            );
            (max > 0 && tile.figures == TileFigures::None).then_some(scale.min(max))
        };
        groups.iter().flat_map(|group| &group.tiles).try_fold(MAX_NAME_SCALE, shrink).unwrap_or(0)
    }

    /// Draws `groups` with tiles of `height` rows, as far as they fit.
    pub fn draw(&self, groups: &[Group], height: u16, buf: &mut Buffer) {
        let tile_width = self.tile_width();
        if usize::from(tile_width) <= TILE_OVERHEAD {
            return;
        }

        let mut places = Vec::new();
        let mut y = self.area.y;
        for group in groups.iter().filter(|group| !group.tiles.is_empty()) {
            let label = Line::styled(&*group.label, self.appearance.theme.style(Slot::Title));
            if self.has_heading(group) {
                label.render(Rect { y, height: 1, ..self.area }.intersection(self.area), buf);
                y += 1;
            } else {
                let width = self.label_width.saturating_sub(1);
                let place = Rect::new(self.area.x, y + height.saturating_sub(2) / 2, width, 1);
                label.right_aligned().render(place.intersection(self.area), buf);
            }

            for tiles in group.tiles.chunks(self.columns.into()) {
                if y + height > self.area.bottom() {
                    break;
                }
                for (column, tile) in (0..).zip(tiles) {
                    let x = self.area.x + self.label_width + column * tile_width;
                    places.push((tile, Rect::new(x, y, tile_width - 1, height)));
                }
                y += height;
            }
        }

        // Only a name that is wider than a whole row is cut.
        let names: Vec<&str> = places.iter().map(|(tile, _)| &*tile.name).collect();
        let name_width = usize::from(tile_width).saturating_sub(TILE_OVERHEAD + 2);
        let names = Names::default().fit_all(NameKind::Object, &names, name_width);
        let scale = self.name_scale(groups, height);
        let has_figures = places.iter().any(|(tile, _)| tile.figures != TileFigures::None);
        for ((tile, area), name) in places.iter().zip(&names) {
            let shape =
                if height < TALL || has_figures { Shape::Line } else { Shape::Centered(scale) };
            self.draw_tile(tile, name, shape, *area, buf);
        }
    }

    /// Draws a tile in `area`, whose last row is mostly a gap unless it is the only one.
    fn draw_tile(&self, tile: &Tile, name: &str, shape: Shape, area: Rect, buf: &mut Buffer) {
        let theme = &self.appearance.theme;
        let level = tile.status.level();
        let level = if self.is_outdated { Level::Unknown } else { level };
        let fill = level.fill(theme);
        let glyph = level.glyph();
        let body = Rect { height: (area.height - 1).max(1), ..area };
        buf.set_style(body, fill);
        let gap = Rect { y: body.bottom(), height: area.height - body.height, ..area };
        if let Some(color) = fill.bg.filter(|_| !self.appearance.ascii) {
            Line::styled("▀".repeat(gap.width.into()), Style::new().fg(color)).render(gap, buf);
        } else if level < Level::Warning
            && fill.bg.is_none()
            && area.height > TALL
            && matches!(shape, Shape::Centered(_))
        {
            Block::bordered().border_style(theme.style(Slot::Border)).render(area, buf);
        }
        let bold = match level {
            Level::Ok | Level::Busy => fill.patch(theme.style(Slot::Text)),
            _ => fill,
        };
        let bold = bold.add_modifier(Modifier::BOLD);
        let inner = Rect { x: body.x + 1, width: body.width - 2, ..body };
        let width = usize::from(inner.width);
        let Shape::Centered(scale) = shape else {
            let below = Rect { y: inner.y + 1, height: inner.height - 1, ..inner };
            let has_meters = self.draw_figures(tile, level, below, buf);
            let available = width.saturating_sub(text::width(name) + 1);
            let caption = tile.caption(
                glyph,
                if has_meters { available.min(tile.state_width()) } else { available },
            );
            // Without color, a caption at the right edge is closest to the next tile's name.
            if fill.bg.is_none() {
                let spans = [Span::styled(name, bold), Span::raw(" "), Span::raw(caption)];
                return Line::from_iter(spans).render(inner, buf);
            }
            Line::styled(name, bold).render(Rect { height: 1, ..inner }, buf);
            return Line::raw(caption).right_aligned().render(inner, buf);
        };
        let name_rows = BigText::rows(scale).max(1);
        let name_rows = name_rows + u16::from(scale > 0 && inner.height > name_rows + 2);
        let y = inner.y + inner.height.saturating_sub(name_rows) / 2;
        let name_area = Rect { y, height: name_rows, ..inner };
        match BigText::new(&tile.name).filter(|_| scale > 0) {
            Some(name) => name.draw(scale, name_area, buf, bold),
            None => Line::styled(name, bold).centered().render(name_area, buf),
        }
        let y = name_area.bottom().min(inner.bottom() - 1);
        Line::raw(tile.caption(glyph, width.max(tile.state_width())))
            .centered()
            .render(Rect { y, height: 1, ..body }, buf);
    }

    /// Draws a site's traffic or a node's meters in `area`. Returns true if it has drawn meters.
    fn draw_figures(&self, tile: &Tile, level: Level, area: Rect, buf: &mut Buffer) -> bool {
        if area.is_empty() {
            return false;
        }

        // On a solid color, only the tile's own text color is readable.
        let theme = &self.appearance.theme;
        let is_tinted = level < Level::Unknown;
        let own_color = Style { fg: level.fill(theme).fg, ..Style::new() };
        match &tile.figures {
            TileFigures::None => false,
            TileFigures::Traffic(rates) => {
                let style = if is_tinted { theme.style(Slot::Info) } else { own_color };
                let scale = (history::peak(rates) * 1.2).max(1.0);
                chart::draw_line(rates, rates.len(), scale, style, area, buf);
                false
            }
            TileFigures::Meters(meters) => {
                let Some(lines) = meter_lines(meters, area, theme) else { return false };
                for (mut line, row) in lines.into_iter().zip(area.rows()) {
                    if !is_tinted {
                        line.iter_mut().for_each(|span| span.style = own_color);
                    }
                    line.render(row, buf);
                }
                true
            }
        }
    }
}

/// Returns a line for each meter if `area` is tall enough, and otherwise one line for all of them.
/// Returns `None` if their percentages don't fit.
fn meter_lines(meters: &[(&str, f64)], area: Rect, theme: &Theme) -> Option<Vec<Line<'static>>> {
    const MAX_METER_WIDTH: usize = 25;
    let per_line = if usize::from(area.height) >= meters.len() { 1 } else { meters.len() };
    let label_width = |name: &str| if per_line == 1 { "disk ".len() } else { name.len() + 1 };
    let labels: usize = meters.iter().take(per_line).map(|(name, _)| label_width(name) + 2).sum();
    let width = (usize::from(area.width) + 2).checked_sub(labels)? / per_line;
    if width < meter::PERCENT_WIDTH {
        return None;
    }

    let to_line = |meters: &[(&str, f64)]| {
        let mut line = Line::default();
        for (name, share) in meters {
            line.push_span(Span::styled(
                text::pad(name, label_width(name)),
                theme.style(Slot::Dim),
            ));
            line.extend(meter::spans(*share, width.min(MAX_METER_WIDTH), theme));
            line.push_span("  ");
        }
        line
    };
    Some(meters.chunks(per_line).map(to_line).collect())
}
