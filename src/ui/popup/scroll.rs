//! Scrolling for popups.

use std::cell::Cell;

use ratatui::{Frame, layout::Rect, text::Line};

use crate::ui::{
    app::cluster::Cluster,
    input::actions::{Act, KeyContext},
    popup::behaviour::lines_at,
    table::rows::Moving,
};

/// A scroll position. It is clamped to the content when the popup is drawn.
#[derive(Debug, Default)]
pub struct Scroll {
    /// The index of the first visible line.
    first: Cell<usize>,
    /// The number of visible rows at the last draw.
    room: Cell<usize>,
}

impl Scroll {
    /// Clamps the position so that the last page is full, and returns the first visible line.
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

/// Returns the keys that scroll, such as `j k`.
pub(in crate::ui) fn scroll_keys(cluster: &Cluster, context: KeyContext) -> String {
    let keys = [Act::Down, Act::Up].into_iter().filter_map(|act| cluster.key_of(act, context));
    keys.collect::<Vec<_>>().join(" ")
}

/// Draws the lines that are visible at the scroll position.
pub(in crate::ui) fn scrolled(
    frame: &mut Frame<'_>,
    area: Rect,
    lines: Vec<Line<'_>>,
    scroll: &Scroll,
) {
    let from = scroll.fit(lines.len(), area.height.into());
    lines_at(frame, area, lines.into_iter().skip(from).collect());
}
