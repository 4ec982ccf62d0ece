//! Filled tiles, arranged in labeled groups that grow to fill an area.

use std::cmp::Reverse;

use ratatui::{
    buffer::Buffer,
    layout::Rect,
    style::{Modifier, Style},
    text::Line,
    widgets::{Block, Widget},
};

use super::status::{Level, Status};
use crate::{
    config::Slot,
    sort::SharedSort,
    ui::{
        app::Appearance,
        widget::{big_text::BigText, text},
    },
};

/// The minimum width of a tile that has its name and its state on one line, including its gap.
const MIN_WIDTH: u16 = 17;
/// The minimum width of a tile that has its state below its name.
const MIN_TALL_WIDTH: u16 = 13;
/// From this height on, including the gap, a tile has its state below its name.
const TALL: u16 = 3;
/// The width of a label such as `CRASHING`, with its glyph and the gaps around it.
const STATE_WIDTH: u16 = 10;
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
}

impl Tile {
    pub fn new(name: &str, status: Status, details: Vec<String>) -> Self {
        let state = if status == Status::Ok { "" } else { status.label() };
        Self { name: text::clean(name).into_owned(), status, state: state.into(), details }
    }

    /// Creates one tile for all of `tiles`, with their worst status.
    pub fn summary<'t>(name: &str, tiles: impl Iterator<Item = &'t Self> + Clone) -> Self {
        let statuses = tiles.map(|tile| tile.status);
        let worst = statuses.clone().max_by_key(|status| status.rank()).unwrap_or(Status::Ok);
        let count = statuses.filter(|status| status.label() == worst.label()).count();
        match worst {
            Status::Ok => Self::new(name, worst, vec![format!("{count} ok")]),
            _ => Self {
                state: format!("{count} {}", worst.label()),
                ..Self::new(name, worst, vec![])
            },
        }
    }

    /// Marks the tile as the cause of an outage, if `is_cause` is true.
    pub fn marked(self, is_cause: bool) -> Self {
        if is_cause { Self { state: "CAUSE".into(), ..self } } else { self }
    }

    pub fn is_unhealthy(&self) -> bool {
        self.status.level() > Level::Busy
    }

    /// Returns the glyph, the state and as much detail as fits in `width`.
    fn caption(&self, glyph: &str, width: usize) -> String {
        let state = format!("{glyph} {}", self.state).trim_end().to_owned();
        let mut captions = self.details.iter().map(|detail| format!("{state} {detail}"));
        captions.find(|caption| text::width(caption) <= width).unwrap_or(state)
    }
}

/// Tiles with a label to their left.
pub(super) struct Group {
    pub label: String,
    pub tiles: Vec<Tile>,
}

/// The parts of groups that share a row, each with its label.
type Row<'g> = Vec<(&'g str, &'g [Tile])>;

/// Where and how tiles are drawn.
pub(super) struct Grid<'a> {
    pub appearance: &'a Appearance,
    /// The area, including the labels.
    pub area: Rect,
    pub label_width: u16,
    /// Whether the tiles show the last known state, in which case they are gray.
    pub is_outdated: bool,
}

impl Grid<'_> {
    fn width(&self) -> u16 {
        // The last tile of a row needs no gap.
        (self.area.width + 1).saturating_sub(self.label_width)
    }

    /// Breaks `groups` into rows of at most `columns` tiles. Small groups share a row.
    fn rows<'g>(&self, groups: &'g [Group], columns: usize) -> Vec<Row<'g>> {
        let mut rows: Vec<Row<'g>> = Vec::new();
        let mut free = 0;
        for Group { label, tiles } in groups.iter().filter(|group| !group.tiles.is_empty()) {
            if let Some(row) = rows.last_mut().filter(|_| tiles.len() <= free) {
                row.push((label, tiles));
                free -= tiles.len();
                continue;
            }
            let count = tiles.len().div_ceil(columns);
            let start = |row: usize| (row * tiles.len()).div_ceil(count);
            let label = |row| if row == 0 { label.as_str() } else { "" };
            rows.extend(
                (0..count).map(|row| vec![(label(row), &tiles[start(row)..start(row + 1)])]),
            );
            free = columns.saturating_sub(tiles.len());
        }
        rows
    }

    /// Returns the width of a tile in the fullest row, including its gap.
    fn tile_width(&self, rows: &[Row<'_>]) -> u16 {
        let widths = rows.iter().map(|row| {
            let labels = (row.len() - 1) * usize::from(self.label_width + 1);
            let count: usize = row.iter().map(|(_, tiles)| tiles.len()).sum();
            usize::from(self.width()).saturating_sub(labels) / count
        });
        widths.min().unwrap_or(0) as u16
    }

    /// Returns the rows that give the tiles the best shape, and the scale of the names. All names
    /// have the same scale, so that none seems more important. Returns `None` if no layout fits.
    fn arrange<'g>(&self, groups: &'g [Group]) -> Option<(Vec<Row<'g>>, u16)> {
        let names = || groups.iter().flat_map(|group| &group.tiles).map(|tile| &tile.name);
        let longest = names().map(|name| text::width(name)).max().unwrap_or(0).clamp(6, 30) as u16;
        let layouts = (1..=self.width() / MIN_TALL_WIDTH).rev().filter_map(|columns| {
            let rows = self.rows(groups, columns.into());
            let height = (usize::from(self.area.height) / rows.len().max(1)) as u16;
            let width = self.tile_width(&rows);
            let (min_width, extra) =
                if height < TALL { (MIN_WIDTH, STATE_WIDTH) } else { (MIN_TALL_WIDTH, 3) };
            if height == 0 || width < min_width {
                return None;
            }
            let shrink = |scale: u16, name: &String| {
                let (height, ascii) = (height.saturating_sub(2), self.appearance.ascii);
                Some(scale.min(BigText::new(name)?.max_scale(width - 3, height, ascii)))
                    .filter(|scale| *scale > 0)
            };
            let scale = names().try_fold(MAX_NAME_SCALE, shrink).unwrap_or(0);
            let shape = (width * 4 / longest).min(height * 4);
            Some(((width >= longest + extra, scale, shape, height), rows))
        });
        layouts.max_by_key(|(score, _)| *score).map(|((_, scale, ..), rows)| (rows, scale))
    }

    /// Draws one group. If its tiles don't fit, the healthiest are merged into one.
    pub fn draw_folded(&self, label: &str, mut tiles: Vec<Tile>, buf: &mut Buffer) {
        let capacity = usize::from(self.width() / MIN_WIDTH) * usize::from(self.area.height);
        if tiles.len() > capacity {
            let mut order: Vec<_> = tiles.into_iter().enumerate().collect();
            order.shared_sort_by_key(|(_, tile)| {
                Reverse(tile.is_unhealthy().then(|| tile.status.rank()))
            });
            let rest = order.split_off(capacity.saturating_sub(1));
            order.shared_sort_by_key(|(index, _)| *index);
            let rest = Tile::summary(&format!("+{}", rest.len()), rest.iter().map(|(_, t)| t));
            tiles = order.into_iter().map(|(_, tile)| tile).chain([rest]).collect();
        }
        self.draw(&[Group { label: label.to_owned(), tiles }], buf);
    }

    /// Draws `groups`. Returns false, and draws nothing, if they don't fit.
    pub fn draw(&self, groups: &[Group], buf: &mut Buffer) -> bool {
        let Some((rows, scale)) = self.arrange(groups) else { return false };
        // All tiles have the same size, so that none seems more important.
        let (tile_width, height) = (self.tile_width(&rows), self.area.height / rows.len() as u16);
        let mut places = Vec::new();
        for (index, row) in rows.iter().enumerate() {
            let (mut x, y) = (self.area.x, self.area.y + index as u16 * height);
            for (label, tiles) in row {
                let width = self.label_width.saturating_sub(1);
                let label = text::name(label, width.into());
                let place = Rect::new(x, y + height.saturating_sub(2) / 2, width, 1);
                Line::styled(label, self.appearance.theme.style(Slot::Title))
                    .right_aligned()
                    .render(place, buf);
                x += self.label_width;
                for tile in *tiles {
                    places.push((tile, Rect::new(x, y, tile_width - 1, height)));
                    x += tile_width;
                }
                x += 1;
            }
        }
        let names: Vec<&str> = places.iter().map(|(tile, _)| &*tile.name).collect();
        let reserved = if height < TALL { 7 } else { 2 };
        let names = text::shorten_names(&names, tile_width.saturating_sub(reserved + 1).into());
        for ((tile, area), name) in places.iter().zip(&names) {
            self.draw_tile(tile, name, scale, *area, buf);
        }
        true
    }

    /// Draws a tile in `area`, whose last row is mostly a gap unless it is the only one.
    fn draw_tile(&self, tile: &Tile, short_name: &str, scale: u16, area: Rect, buf: &mut Buffer) {
        let (theme, level) = (&self.appearance.theme, tile.status.level());
        let level = if self.is_outdated { Level::Unknown } else { level };
        let (fill, glyph) = (level.fill(theme), level.glyph());
        let body = Rect { height: (area.height - 1).max(1), ..area };
        buf.set_style(body, fill);
        let gap = Rect { y: body.bottom(), height: area.height - body.height, ..area };
        if let Some(color) = fill.bg.filter(|_| !self.appearance.ascii) {
            Line::styled("▀".repeat(gap.width.into()), Style::new().fg(color)).render(gap, buf);
        } else if level < Level::Warning && fill.bg.is_none() && area.height > TALL {
            Block::bordered().border_style(theme.style(Slot::Border)).render(area, buf);
        }
        let bold = match level {
            Level::Ok | Level::Busy => fill.patch(theme.style(Slot::Text)),
            _ => fill,
        };
        let bold = bold.add_modifier(Modifier::BOLD);
        let inner = Rect { x: body.x + 1, width: body.width - 2, ..body };
        let width = usize::from(inner.width);
        let fit = |max| if text::width(&tile.name) <= max { &tile.name } else { short_name };
        if area.height < TALL {
            let caption = tile.caption(glyph, width.saturating_sub(text::width(short_name) + 1));
            let max = width.saturating_sub(text::width(&caption) + 1);
            // The name matters more than the word, because the color and the glyph remain.
            let is_cramped = max < text::width(short_name).min(8);
            let (caption, max) =
                if is_cramped { (glyph.into(), width - 2) } else { (caption, max) };
            Line::styled(text::name(fit(max), max), bold).render(Rect { height: 1, ..inner }, buf);
            return Line::raw(caption).right_aligned().render(inner, buf);
        }
        let name_rows = BigText::rows(scale).max(1);
        let name_rows = name_rows + u16::from(scale > 0 && inner.height > name_rows + 2);
        let y = inner.y + inner.height.saturating_sub(name_rows) / 2;
        let name_area = Rect { y, height: name_rows, ..inner };
        match BigText::new(&tile.name).filter(|_| scale > 0) {
            Some(name) => name.draw(scale, name_area, buf, bold),
            None => Line::styled(fit(width), bold).centered().render(name_area, buf),
        }
        let y = name_area.bottom().min(inner.bottom() - 1);
        // A long state, such as `SITE DOWN`, may need the padding of a narrow tile.
        Line::raw(tile.caption(glyph, width)).centered().render(Rect { y, height: 1, ..body }, buf);
    }
}
