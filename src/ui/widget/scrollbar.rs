//! The scrollbar in the right border of a pane.

use std::ops::Range;

use ratatui::{
    buffer::Buffer,
    layout::Rect,
    widgets::{Scrollbar, ScrollbarOrientation, ScrollbarState, StatefulWidget},
};

/// Marks the `visible` part of `total` rows on the border to the right of `rows`, unless all are
/// visible. The mark takes the border's color.
pub fn draw(buf: &mut Buffer, rows: Rect, visible: Range<usize>, total: usize) {
    let border = Rect { x: rows.right(), width: 1, ..rows }.intersection(buf.area);
    if visible.len() >= total || border.is_empty() {
        return;
    }
    let positions = total - visible.len() + 1;
    let mut state = ScrollbarState::new(positions)
        .position(visible.start)
        .viewport_content_length(visible.len());
    Scrollbar::new(ScrollbarOrientation::VerticalRight)
        .begin_symbol(None)
        .end_symbol(None)
        .track_symbol(None)
        .thumb_symbol("┃")
        .render(border, buf, &mut state);
}
