//! Tiles: large numbers with captions, arranged in a grid.

use std::cmp::Reverse;

use ratatui::{Frame, layout::Rect, style::Modifier, text::Line};

use crate::{
    config::Slot,
    ui::{
        app::cluster::Cluster,
        widget::{big_text, caption},
    },
};

const MAX_CAPTION_SCALE: u16 = 3;

/// A large number and the text below it.
pub(super) struct Tile {
    pub value: String,
    pub slot: Slot,
    /// A name for the number, which is drawn in large letters if there is room.
    pub caption: String,
    /// Details in normal text. They must make sense without the caption.
    pub lines: Vec<Line<'static>>,
}

/// An arrangement of tiles in an evenly spaced grid.
pub(super) struct TileLayout<'t> {
    tiles: &'t [Tile],
    area: Rect,
    columns: u16,
    /// The scale of the numbers. Zero means normal text.
    scale: u16,
    /// The scale of the captions. Zero means that they are left out.
    caption_scale: u16,
    /// The captions, shortened to fit.
    captions: Vec<String>,
}

impl<'t> TileLayout<'t> {
    /// Returns the layout with the largest numbers, and only normal text below them.
    pub fn with_small_captions(tiles: &'t [Tile], area: Rect) -> Self {
        let layouts = Self::column_counts(tiles, area).map(|n| Self::new(tiles, area, n, 0));
        layouts.max_by_key(Self::rank).unwrap_or_else(|| Self::new(tiles, area, 1, 0))
    }

    /// Returns the best layout in which both numbers and captions are large, if there is one.
    pub fn with_large_captions(cluster: &Cluster, tiles: &'t [Tile], area: Rect) -> Option<Self> {
        if cluster.settings.appearance.ascii {
            return None;
        }
        let names: Vec<&str> = tiles.iter().map(|tile| tile.caption.as_str()).collect();
        let layouts = Self::column_counts(tiles, area).flat_map(|columns| {
            (caption::MIN_SCALE..=MAX_CAPTION_SCALE)
                .map(move |scale| Self::new(tiles, area, columns, scale))
        });
        // At twice the scale of a number, a caption is as large as that number.
        let balanced = layouts.filter(|layout| layout.caption_scale <= 2 * layout.scale);
        let fitted = balanced.filter_map(|layout| {
            let width = layout.tile_size().0.saturating_sub(2);
            let captions = caption::fit_names(&names, width, layout.caption_scale)?;
            Some(Self { captions, ..layout })
        });
        fitted.max_by_key(|layout| (layout.captions == names, layout.caption_scale, layout.rank()))
    }

    fn column_counts(tiles: &[Tile], area: Rect) -> std::ops::RangeInclusive<u16> {
        1..=(tiles.len() as u16).min(area.width)
    }

    fn new(tiles: &'t [Tile], area: Rect, columns: u16, caption_scale: u16) -> Self {
        let layout = Self { tiles, area, columns, scale: 0, caption_scale, captions: Vec::new() };
        let (width, height) = layout.tile_size();
        let lines = tiles.iter().flat_map(|tile| layout.lines(tile));
        if lines.map(|line| line.width()).max().unwrap_or(0) >= width.into() {
            return layout;
        }
        let widest =
            tiles.iter().map(|t| &*t.value).max_by_key(|v| v.chars().count()).unwrap_or("");
        // A caption has its own gap above it.
        let below = layout.text_height() + u16::from(caption_scale == 0);
        let scale = big_text::scale(widest, width.saturating_sub(2), height.saturating_sub(below));
        Self { scale, ..layout }
    }

    /// Returns true if the numbers are larger than normal text.
    pub fn is_large(&self) -> bool {
        self.scale > 0
    }

    fn rows(&self) -> u16 {
        (self.tiles.len() as u16).div_ceil(self.columns).max(1)
    }

    /// Among layouts with the same scale, the one with the fewest empty cells ranks highest.
    fn rank(&self) -> (u16, Reverse<u16>, u16) {
        (self.scale, Reverse(self.rows() * self.columns), self.columns)
    }

    fn tile_size(&self) -> (u16, u16) {
        (self.area.width / self.columns, self.area.height / self.rows())
    }

    /// Returns a tile's normal text. Below a large caption, it is joined into one line if that fits.
    fn lines(&self, tile: &Tile) -> Vec<Line<'static>> {
        let mut joined = Line::default();
        for line in tile.lines.iter().filter(|line| line.width() > 0) {
            if !joined.spans.is_empty() {
                joined.push_span("  ");
            }
            joined.extend(line.spans.iter().map(|span| span.clone().patch_style(line.style)));
        }
        match self.caption_scale > 0 && joined.width() < self.tile_size().0.into() {
            true => vec![joined],
            false => tile.lines.clone(),
        }
    }

    /// Returns the rows below each number. All tiles reserve as many, so that the numbers line up.
    fn text_height(&self) -> u16 {
        let lines = self.tiles.iter().map(|tile| self.lines(tile).len()).max().unwrap_or(0);
        self.caption_scale * caption::HEIGHT + lines as u16
    }

    pub fn draw(&self, cluster: &Cluster, frame: &mut Frame<'_>) {
        let ((width, height), text_height) = (self.tile_size(), self.text_height());
        for (index, tile) in self.tiles.iter().enumerate() {
            let (column, row) = (index as u16 % self.columns, index as u16 / self.columns);
            let (x, y) = (self.area.x + column * width, self.area.y + row * height);
            let area = Rect { x, y, width, height };
            let (number_width, number_height) = big_text::size(&tile.value, self.scale);
            let gap = u16::from(self.is_large() && height > number_height + text_height + 1);
            let mut y = y + height.saturating_sub(number_height + gap + text_height) / 2;
            let centered = |width: u16, y: u16, height: u16| {
                let x = area.x + area.width.saturating_sub(width) / 2;
                Rect { x, y, width, height }.intersection(area)
            };
            let style = cluster.style(tile.slot).add_modifier(Modifier::BOLD);
            let place = centered(number_width, y, number_height);
            big_text::draw(&tile.value, self.scale, place, frame.buffer_mut(), style);
            y += number_height + gap;
            if let Some(name) = self.captions.get(index) {
                let place = centered(width, y, self.caption_scale * caption::HEIGHT);
                let style = cluster.style(Slot::Text);
                caption::draw_centered(name, self.caption_scale, place, frame.buffer_mut(), style);
                y += place.height;
            }
            for (index, mut line) in self.lines(tile).into_iter().enumerate() {
                // Without large letters, the first line serves as the caption.
                if index == 0 && self.captions.is_empty() {
                    if line.style == cluster.style(Slot::Dim) {
                        line.style = cluster.style(Slot::Text);
                    }
                    line.style = line.style.add_modifier(Modifier::BOLD);
                }
                let line_width = (line.width() as u16).min(width.saturating_sub(1));
                frame.render_widget(line, centered(line_width, y, 1));
                y += 1;
            }
        }
    }
}
