//! A list with a cursor, for a popup whose rows are no objects of the Swarm.

use std::{cell::Cell, ops::Range};

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_config::Slot;

use crate::{
    pane::draw_lines,
    state::cluster::Cluster,
    table::rows::Navigable,
    widget::{cursor, scrollbar},
};

/// The position in a list.
#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    pub index: usize,
    pub len: usize,
    first_visible: Cell<usize>,
    visible_rows: Cell<usize>,
}

impl Cursor {
    pub fn new(len: usize) -> Self {
        Self { index: 0, len, first_visible: Cell::new(0), visible_rows: Cell::new(0) }
    }

    /// Returns this position in a list that now has `len` rows.
    pub fn within(&self, len: usize) -> Self {
        Self { index: self.index.min(len.saturating_sub(1)), len, ..self.clone() }
    }

    /// Scrolls to where `drawn` has been drawn.
    pub fn keep_window_of(&self, drawn: &Self) {
        self.first_visible.set(drawn.first_visible.get());
        self.visible_rows.set(drawn.visible_rows.get());
    }

    /// Scrolls as little as possible to show the cursor in `rows`, and returns the visible range.
    pub fn window(&self, rows: usize) -> Range<usize> {
        let first =
            self.first_visible.get().max((self.index + 1).saturating_sub(rows)).min(self.index);
        self.first_visible.set(first);
        self.visible_rows.set(rows);
        first..self.len.min(first + rows)
    }
}

impl Navigable for Cursor {
    fn step(&mut self, delta: isize) {
        self.index = self.index.saturating_add_signed(delta).min(self.len.saturating_sub(1));
    }

    fn jump(&mut self, to_top: bool) {
        self.index = if to_top { 0 } else { self.len.saturating_sub(1) };
    }

    fn page_size(&self) -> usize {
        self.visible_rows.get()
    }
}

/// Draws a heading and the visible rows of a list. `row` returns the cells of one row.
pub(crate) fn draw_list(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    (heading, position): (String, &Cursor),
    row: impl Fn(usize) -> Vec<Span<'static>>,
) {
    let rows = Rect { y: area.y + 1, height: area.height.saturating_sub(1), ..area };
    let visible = position.window(rows.height.into());
    let mut lines = vec![Line::styled(format!("  {heading}"), cluster.style(Slot::Dim))];
    for index in visible.clone() {
        let is_selected = index == position.index;
        let marker =
            Span::styled(if is_selected { "› " } else { "  " }, cluster.style(Slot::Focus));
        let line = Line::from_iter(std::iter::once(marker).chain(row(index)));
        lines.push(if is_selected { cursor::highlight(line, cluster.theme()) } else { line });
    }
    draw_lines(frame, area, lines);
    scrollbar::draw(frame.buffer_mut(), rows, visible, position.len);
}
