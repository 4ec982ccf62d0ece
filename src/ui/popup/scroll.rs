//! Scrolling of a popup's lines.

use std::cell::Cell;

use ratatui::{Frame, layout::Rect, text::Line};

use crate::ui::{
    app::cluster::Cluster,
    input::actions::{Act, KeyContext},
    popup::behaviour::lines_at,
    table::rows::Moving,
};

/// Position in a text; drawing keeps it within what there is.
#[derive(Debug, Default)]
pub struct Scroll {
    /// The first line shown.
    first: Cell<usize>,
    /// Lines that there was room for when it was last drawn.
    room: Cell<usize>,
}

impl Scroll {
    /// The first of so many lines to draw in so many rows: the last page is a full one.
    pub fn fit(&self, lines: usize, room: usize) -> usize {
        self.room.set(room);
        self.first.set(self.first.get().min(lines.saturating_sub(room)));
        self.first.get()
    }
}

impl Moving for Scroll {
    fn step(&mut self, by: isize) {
        self.first.set(self.first.get().saturating_add_signed(by));
    }

    fn jump(&mut self, to_top: bool) {
        self.first.set(if to_top { 0 } else { usize::MAX });
    }

    fn page_size(&self) -> usize {
        self.room.get()
    }
}

/// The keys that scroll: `j k`.
pub(in crate::ui) fn scroll_keys(cluster: &Cluster, context: KeyContext) -> String {
    let keys = [Act::Down, Act::Up].into_iter().filter_map(|act| cluster.key_of(act, context));
    keys.collect::<Vec<_>>().join(" ")
}

/// Draws the lines from the scroll position on, which stops at the last page.
pub(in crate::ui) fn scrolled(
    frame: &mut Frame<'_>,
    area: Rect,
    lines: Vec<Line<'_>>,
    scroll: &Scroll,
) {
    let from = scroll.fit(lines.len(), area.height.into());
    lines_at(frame, area, lines.into_iter().skip(from).collect());
}
