//! Shares a section's rows between its sites, services and nodes.
//!
//! Every object gets a tile if all names fit. Otherwise, only the notable ones do, and the others
//! are counted.

use std::cmp::Reverse;

use ratatui::{buffer::Buffer, layout::Rect};
use skep_base::sort::SharedSort;

use super::tiles::{Grid, Group, Tile};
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

/// One way to show the services.
enum Services {
    /// A tile for each service.
    Each(Vec<Group>),
    /// A tile for each notable service, above one for each stack.
    ByStack { notable: Group, stacks: Group },
}

/// Where the parts of a section go.
pub(super) struct Bands<'a> {
    grid: Grid<'a>,
    services: Services,
    pub sites_area: Rect,
    pub services_area: Rect,
    pub nodes_area: Rect,
}

/// The rows that the sites or the nodes can use.
#[derive(Clone, Copy, Default)]
struct Heights {
    /// The rows for the notable tiles and a count.
    min: u16,
    /// The rows for all tiles.
    full: u16,
}

impl Heights {
    fn of(group: &Group, grid: &Grid<'_>) -> Self {
        if group.tiles.is_empty() {
            return Self { min: 1, full: 1 };
        }
        let full = grid.min_height(std::slice::from_ref(group));
        let notable = group.tiles.iter().filter(|tile| tile.is_notable());
        let notable = Group::new(&group.label, notable.cloned().collect());
        let with_count = grid.min_height(&[notable]).saturating_add(1);
        let limit = (grid.area.height / 4).max(1);
        Self { min: with_count.min(full).min(limit), full }
    }

    /// Returns the rows for all tiles if `spare` has enough of them, and the minimum otherwise.
    fn claim(self, spare: &mut u16) -> u16 {
        match spare.checked_sub(self.full - self.min) {
            Some(rest) => {
                *spare = rest;
                self.full
            }
            None => self.min,
        }
    }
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

    fn services_by_stack(&self) -> Services {
        let mut notable = Vec::from_iter(self.services().filter(|tile| tile.is_notable()).cloned());
        notable.shared_sort_by_key(|tile| Reverse(tile.status.level()));
        let stack_tile =
            |stack: &Stack| Tile::of_stack(self.stack_label(stack), &Vec::from_iter(&stack.tiles));
        Services::ByStack {
            notable: Group::new("services", notable),
            stacks: Group::new("stacks", self.stacks.iter().map(stack_tile).collect()),
        }
    }

    /// Returns the heights of the sites and of the nodes.
    fn other_heights(&self, grid: &Grid<'_>) -> [Heights; 2] {
        let sites = self.sites.as_ref().filter(|_| grid.area.height >= 4);
        [
            sites.map_or(Heights::default(), |sites| Heights::of(sites, grid)),
            Heights::of(&self.nodes, grid),
        ]
    }
}

impl Services {
    fn min_height(&self, grid: &Grid<'_>) -> u16 {
        let height = |group| grid.min_height(std::slice::from_ref(group));
        match self {
            Self::Each(groups) => grid.min_height(groups).max(1),
            Self::ByStack { notable, stacks } => height(notable).saturating_add(height(stacks)),
        }
    }
}

/// Chooses how to show the services, and the width of the labels that this needs.
fn choose_services<'a>(tiles: &Tiles, grid: Grid<'a>) -> (Services, Grid<'a>) {
    let grouped = tiles.grouped_services();
    let widest_label = grouped.iter().map(|group| text::width(&group.label)).max().unwrap_or(0);
    let mut options = Vec::new();
    if widest_label < usize::from(grid.area.width / 3) {
        let label_width = LABEL_WIDTH.max(widest_label as u16 + 1);
        options.push((Services::Each(grouped), Grid { label_width, ..grid }));
    }
    let flat = Group::new("services", tiles.services().cloned().collect());
    options.push((Services::Each(vec![flat]), grid));

    let first_that_fits = |height_of: fn(Heights) -> u16| {
        options.iter().position(|(services, grid)| {
            let others = tiles.other_heights(grid).map(height_of);
            others.into_iter().fold(services.min_height(grid), u16::saturating_add)
                <= grid.area.height
        })
    };
    match first_that_fits(|heights| heights.full).or_else(|| first_that_fits(|heights| heights.min))
    {
        Some(index) => options.swap_remove(index),
        None => (tiles.services_by_stack(), grid),
    }
}

impl<'a> Bands<'a> {
    /// Divides the area of `grid`.
    pub fn new(tiles: &Tiles, grid: Grid<'a>) -> Self {
        let area = grid.area;
        let (services, grid) = choose_services(tiles, grid);
        let [sites, nodes] = tiles.other_heights(&grid);
        let mut spare = area
            .height
            .saturating_sub(sites.min + nodes.min)
            .saturating_sub(services.min_height(&grid));
        let mut nodes_height = nodes.claim(&mut spare);
        let mut sites_height = sites.claim(&mut spare);

        // Sites and nodes get tiles that are tall enough to read from afar.
        // The services get the rest.
        let tall_height = (area.height / 6).clamp(2, 4);
        let has_site_tiles = tiles.sites.as_ref().is_some_and(|sites| !sites.tiles.is_empty());
        for (height, can_grow) in [(&mut sites_height, has_site_tiles), (&mut nodes_height, true)] {
            if can_grow && *height > 0 {
                let factor = (tall_height / *height).max(2).min(1 + spare / 2 / *height);
                spare -= *height * (factor - 1);
                *height *= factor;
            }
        }

        let sites_area = Rect { height: sites_height, ..area }.intersection(area);
        let nodes_y = area.bottom().saturating_sub(nodes_height).max(sites_area.bottom());
        let nodes_area = Rect { y: nodes_y, height: area.bottom() - nodes_y, ..area };
        let services_area =
            Rect { y: sites_area.bottom(), height: nodes_y - sites_area.bottom(), ..area };
        Self { grid, services, sites_area, services_area, nodes_area }
    }

    pub fn label_width(&self) -> u16 {
        self.grid.label_width
    }

    pub fn draw(&self, tiles: &Tiles, buf: &mut Buffer) {
        let grid = |area| Grid { area, ..self.grid };
        if let Some(sites) = &tiles.sites {
            grid(self.sites_area).draw_folded(sites, buf);
        }
        let area = self.services_area;
        match &self.services {
            Services::Each(groups) => grid(area).draw(groups, buf),
            Services::ByStack { notable, stacks } => {
                let height = self.notable_height(notable, stacks);
                grid(Rect { height, ..area }).draw_folded(notable, buf);
                let below = Rect { y: area.y + height, height: area.height - height, ..area };
                grid(below).draw_folded(stacks, buf);
            }
        }
        grid(self.nodes_area).draw_folded(&tiles.nodes, buf);
    }

    /// Returns the rows for the notable services. They come first, and also get spare rows first.
    fn notable_height(&self, notable: &Group, stacks: &Group) -> u16 {
        let available = self.services_area.height;
        let needed = self.grid.min_height(std::slice::from_ref(notable));
        let beside_stacks =
            available.saturating_sub(self.grid.min_height(std::slice::from_ref(stacks)));
        match beside_stacks.checked_div(needed) {
            None => 0,
            Some(0) => needed.min(available.saturating_sub(1).max(1)).min(available),
            Some(rows_each) => needed * rows_each.min(3),
        }
    }
}
