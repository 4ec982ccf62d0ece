//! Arranges the nodes of the map in columns.

use ratatui::layout::{Position, Rect};

/// The smallest box that has room for a name, a task count and one row of cells.
const MIN_BOX: (u16, u16) = (18, 3);
/// The narrowest that a node can be when it is drawn as a single line.
const MIN_LINE_WIDTH: u16 = 5;

/// The positions of the nodes on one page. They fill the first column, then the second, and so on,
/// so that the down key moves down.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Grid {
    area: Rect,
    columns: u16,
    pub rows: u16,
    /// Whether each node has a box with a border, as opposed to a single line.
    pub has_boxes: bool,
}

impl Grid {
    /// Returns the roomiest grid that shows `count` nodes, or the densest grid if none does.
    pub fn new(count: usize, area: Rect) -> Self {
        let count = u16::try_from(count.max(1)).unwrap_or(u16::MAX);
        let boxed =
            |columns: u16| Self { area, columns, rows: count.div_ceil(columns), has_boxes: true };
        // A box looks balanced when it has about three times as many columns as rows.
        let roominess = |grid: &Self| {
            let (width, height) = grid.node_size();
            (width.min(3 * height), u32::from(width) * u32::from(height))
        };
        let candidates = (1..=(area.width / MIN_BOX.0).min(count)).map(boxed);
        let best = candidates.filter(|grid| grid.node_size().1 >= MIN_BOX.1).max_by_key(roominess);
        best.unwrap_or_else(|| {
            let height = area.height.max(1);
            let columns = count.div_ceil(height).min(area.width / MIN_LINE_WIDTH).max(1);
            Self { area, columns, rows: count.div_ceil(columns).min(height), has_boxes: false }
        })
    }

    /// Returns the number of nodes on a page, which is never zero.
    pub fn capacity(&self) -> usize {
        (usize::from(self.columns) * usize::from(self.rows)).max(1)
    }

    /// Returns the width and the height of one node.
    pub fn node_size(&self) -> (u16, u16) {
        let height = if self.has_boxes { self.area.height / self.rows.max(1) } else { 1 };
        (self.area.width / self.columns.max(1), height)
    }

    /// Returns the rows that the meters take up in each box.
    pub fn meter_rows(&self) -> u16 {
        let (width, height) = self.node_size();
        super::meters::height(width.saturating_sub(2), height.saturating_sub(2))
    }

    /// Returns the area of the node at `index` on the page.
    pub fn node_area(&self, index: usize) -> Rect {
        let rows = usize::from(self.rows.max(1));
        let (width, height) = self.node_size();
        let column = (index / rows) as u16;
        let row = (index % rows) as u16;
        let x = self.area.x + column * width;
        let y = self.area.y + row * height;
        Rect { x, y, width, height }.intersection(self.area)
    }

    /// Returns the index on the page of the node at a screen position.
    pub fn index_at(&self, position: Position) -> Option<usize> {
        (0..self.capacity()).find(|index| self.node_area(*index).contains(position))
    }
}
