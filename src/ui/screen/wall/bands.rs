//! Shares a section's rows between its sites, services and nodes.
//!
//! Every object gets a tile if all names fit. Otherwise, only the notable ones do, and the others
//! are counted.

use std::cmp::Reverse;

use ratatui::{buffer::Buffer, layout::Rect};
use skep_base::sort::SharedSort;

use super::tiles::{Grid, Group, TALL, Tile, TileFigures};
use crate::{names::without_prefix, widget::text};

/// The width of the labels at the left, including their gap. The names of stacks can widen it.
pub(super) const LABEL_WIDTH: u16 = 10;

/// The tiles of a stack's services, with their full names. The name is empty for those in no stack.
pub(super) struct Stack {
    pub name: String,
    pub tiles: Vec<Tile>,
}

/// The tiles of a section. A group without tiles gets one row for a notice, or none for the sites.
pub(super) struct Tiles {
    pub sites: Option<Group>,
    pub stacks: Vec<Stack>,
    pub nodes: Group,
}

/// The tallest tile. A taller one would only be emptier.
const MAX_TILE_HEIGHT: u16 = 16;

/// Groups whose tiles have the same height.
#[derive(Clone, Default)]
struct Band {
    groups: Vec<Group>,
    /// The rows that the band keeps for a notice if it has no tiles.
    notice_rows: u16,
    tile_height: u16,
}

impl Band {
    fn new(groups: Vec<Group>, notice_rows: u16) -> Self {
        Self { groups, notice_rows, tile_height: 1 }
    }

    fn tiles(&self) -> impl Iterator<Item = &Tile> {
        self.groups.iter().flat_map(|group| &group.tiles)
    }

    fn tile_rows(&self, columns: u16) -> u16 {
        self.groups.iter().map(|group| group.row_count(columns)).fold(0, u16::saturating_add)
    }

    fn height(&self, grid: &Grid<'_>) -> u16 {
        let headings = self.groups.iter().filter(|group| grid.has_heading(group)).count();
        let tiles = self.tile_rows(grid.columns).saturating_mul(self.tile_height);
        tiles.saturating_add(u16::try_from(headings).unwrap_or(u16::MAX)).max(self.notice_rows)
    }

    fn folded(&self, capacity: u16) -> Self {
        let groups = self.groups.iter().map(|group| group.folded(capacity.into()));
        Self::new(groups.collect(), self.notice_rows)
    }

    /// Returns how much taller than others the tiles should be, for their traffic or their meters.
    fn head_start(&self) -> u16 {
        let rows = |tile: &Tile| match tile.figures {
            TileFigures::None => 0,
            TileFigures::Meters(_) => 2,
            TileFigures::Traffic(_) => 3,
        };
        self.tiles().map(rows).max().unwrap_or(0)
    }
}

const SITES: usize = 0;
const SERVICES: usize = 1;
const STACKS: usize = 2;
const NODES: usize = 3;

/// The bands of a section in one grid: its sites, services, stacks and nodes.
#[derive(Clone)]
pub(super) struct Bands<'a> {
    grid: Grid<'a>,
    bands: [Band; 4],
}

impl Tiles {
    fn stack_label<'s>(&self, stack: &'s Stack) -> &'s str {
        if stack.name.is_empty() { "no stack" } else { &stack.name }
    }

    /// Returns a group for each stack, whose label replaces the prefix of its services.
    fn grouped_services(&self) -> Vec<Group> {
        let group = |stack: &Stack| {
            let mut tiles = stack.tiles.clone();
            for tile in &mut tiles {
                tile.name = without_prefix(&tile.name, &stack.name).to_owned();
            }
            let is_only_group = stack.name.is_empty() && self.stacks.len() == 1;
            Group::new(if is_only_group { "services" } else { self.stack_label(stack) }, tiles)
        };
        self.stacks.iter().map(group).collect()
    }

    fn services(&self) -> impl Iterator<Item = &Tile> {
        self.stacks.iter().flat_map(|stack| &stack.tiles)
    }

    /// Returns the ways to show the services, best first, each with the width of its labels.
    fn service_layouts(&self, width: u16) -> Vec<([Band; 2], u16)> {
        let mut layouts = Vec::new();
        let grouped = self.grouped_services();
        let widest_label = grouped.iter().map(|group| text::width(&group.label)).max().unwrap_or(0);
        if widest_label < usize::from(width / 3) {
            let label_width = LABEL_WIDTH.max(widest_label as u16 + 1);
            layouts.push(([Band::new(grouped.clone(), 1), Band::default()], label_width));
        }
        layouts.push(([Band::new(grouped, 1), Band::default()], 0));
        let flat = Group::new("services", self.services().cloned().collect());
        layouts.push(([Band::new(vec![flat], 1), Band::default()], LABEL_WIDTH));
        layouts
    }

    /// Returns a band for the notable services, and one with a tile for each stack.
    fn services_by_stack(&self) -> [Band; 2] {
        let mut notable = Vec::from_iter(self.services().filter(|tile| tile.is_notable()).cloned());
        notable.shared_sort_by_key(|tile| Reverse(tile.status.level()));
        let stack_tile =
            |stack: &Stack| Tile::of_stack(self.stack_label(stack), &Vec::from_iter(&stack.tiles));
        let stacks = Group::new("stacks", self.stacks.iter().map(stack_tile).collect());
        [Group::new("services", notable), stacks].map(|group| Band::new(vec![group], 0))
    }
}

impl<'a> Bands<'a> {
    /// Divides the area of `grid`, and chooses its columns.
    pub fn new(tiles: &Tiles, grid: Grid<'a>) -> Self {
        let sites = tiles.sites.as_ref().filter(|_| grid.area.height >= 4);
        let sites = sites.map_or(Band::default(), |sites| Band::new(vec![sites.clone()], 1));
        let nodes = Band::new(vec![tiles.nodes.clone()], 1);
        let with = |[services, stacks]: &[Band; 2], label_width: u16| Self {
            grid: Grid { label_width, ..grid },
            bands: [sites.clone(), services.clone(), stacks.clone(), nodes.clone()],
        };
        let layouts = tiles.service_layouts(grid.area.width);
        let each = Vec::from_iter(layouts.iter().map(|(bands, labels)| with(bands, *labels)));
        let by_stack = with(&tiles.services_by_stack(), LABEL_WIDTH);

        const FOLDINGS: [&[usize]; 4] = [&[], &[SITES], &[NODES], &[SITES, NODES]];
        let candidates =
            FOLDINGS.iter().flat_map(|folded| each.iter().map(|bands| bands.folding(folded)));
        let mut candidates =
            candidates.chain(FOLDINGS.iter().map(|folded| by_stack.folding(folded)));
        match candidates.find(Self::fits) {
            Some(bands) => bands.with_best_shape(),
            None => by_stack.folding(&[SITES, NODES]).squeezed(),
        }
    }

    /// Returns the bands in the most columns that fit their names. The `folded` ones have only their
    /// notable tiles and a count.
    fn folding(&self, folded: &[usize]) -> Self {
        let mut this = self.clone();
        for index in folded {
            this.bands[*index] = self.bands[*index].folded(u16::MAX);
        }
        this.grid.columns = this.max_columns()[0];

        let max_rows = (self.grid.area.height / 4).max(1);
        for index in folded {
            this.bands[*index] = self.bands[*index].folded(max_rows * this.grid.columns);
        }
        this
    }

    fn max_columns(&self) -> [u16; 2] {
        self.grid.max_columns(self.bands.iter().flat_map(Band::tiles))
    }

    fn height(&self) -> u16 {
        self.bands.iter().map(|band| band.height(&self.grid)).fold(0, u16::saturating_add)
    }

    fn fits(&self) -> bool {
        self.height() <= self.grid.area.height
    }

    /// Folds the stacks, and then the notable services, until they fit.
    fn squeezed(mut self) -> Self {
        let columns = self.grid.columns;
        let others = self.bands[SITES].height(&self.grid) + self.bands[NODES].height(&self.grid);
        let available = self.grid.area.height.saturating_sub(others);
        let service_rows =
            self.bands[SERVICES].tile_rows(columns).min(available.saturating_sub(1).max(1));
        let stack_rows = available.saturating_sub(service_rows);

        self.bands[SERVICES] = self.bands[SERVICES].folded(service_rows * columns);
        if stack_rows == 0 {
            self.bands[STACKS] = Band::default();
        } else {
            self.bands[STACKS] = self.bands[STACKS].folded(stack_rows * columns);
        }
        self
    }

    /// Chooses the columns that give the tiles the best shape. The states of the tiles don't count,
    /// so that no tile moves when one changes.
    fn with_best_shape(mut self) -> Self {
        let [max_columns, columns_with_states] = self.max_columns();
        let mut best = None;
        for columns in 1..=max_columns {
            self.grid.columns = columns;
            if !self.grow() {
                continue;
            }
            let shown = self.bands.iter().filter(|band| band.tile_rows(columns) > 0);
            let height = shown.map(|band| band.tile_height).min().unwrap_or(1);
            let services = &self.bands[SERVICES];
            let has_states = height >= TALL || columns <= columns_with_states;
            let has_figures =
                self.bands.iter().all(|band| band.head_start() == 0 || band.tile_height >= TALL);
            let scale = self.grid.name_scale(&services.groups, services.tile_height);
            let shape = (self.grid.tile_width() / 4).min(height * 4);
            best = best.max(Some(((has_states, has_figures, scale, shape, height), columns)));
        }

        self.grid.columns = best.map_or(max_columns, |(_, columns)| columns);
        self.grow();
        self
    }

    /// Makes the tiles as tall as the area allows. Returns false if they don't fit at all.
    fn grow(&mut self) -> bool {
        self.bands.iter_mut().for_each(|band| band.tile_height = 1);
        let Some(mut spare) = self.grid.area.height.checked_sub(self.height()) else {
            return false;
        };

        let columns = self.grid.columns;
        let needs = self.bands.each_ref().map(|band| (band.tile_rows(columns), band.head_start()));
        loop {
            // Spare rows must not make the nodes seem more important than the services.
            let services = self.bands[SERVICES].tile_height.max(self.bands[STACKS].tile_height);
            let bands = self.bands.iter_mut().zip(needs);
            let can_grow = bands.filter(|(band, (rows, head_start))| {
                let max_height = (services + 1 + head_start).min(MAX_TILE_HEIGHT);
                (1..=spare).contains(rows) && band.tile_height < max_height
            });
            let shortest =
                can_grow.min_by_key(|(band, (_, head_start))| band.tile_height + TALL - head_start);
            let Some((band, (rows, _))) = shortest else { return true };
            band.tile_height += 1;
            spare -= rows;
        }
    }

    /// Returns the width of a label that stands beside a notice or a chart.
    pub fn label_width(&self) -> u16 {
        self.grid.label_width.max(LABEL_WIDTH)
    }

    /// Returns the area of each band. Rows that no band can use are between the services and the nodes.
    fn areas(&self) -> [Rect; 4] {
        let area = self.grid.area;
        let mut heights = self.bands.each_ref().map(|band| band.height(&self.grid));
        heights[STACKS] += area.height.saturating_sub(self.height());
        let mut y = area.y;
        heights.map(|height| {
            let band = Rect { y, height, ..area }.intersection(area);
            y = y.saturating_add(height);
            band
        })
    }

    /// Returns the areas of the sites, the services and the nodes, for a notice in place of tiles.
    pub fn notice_areas(&self) -> [Rect; 3] {
        let areas = self.areas();
        [areas[SITES], areas[SERVICES].union(areas[STACKS]), areas[NODES]]
    }

    pub fn draw(&self, buf: &mut Buffer) {
        for (band, area) in self.bands.iter().zip(self.areas()) {
            Grid { area, ..self.grid }.draw(&band.groups, band.tile_height.max(1), buf);
        }
    }
}
