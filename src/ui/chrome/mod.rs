//! The elements shared by every screen: header, status strip, tabs, footer and borders.

pub(in crate::ui) mod demo_hint;
pub(in crate::ui) mod footer;
pub(in crate::ui) mod header;
pub(in crate::ui) mod pane;
pub(in crate::ui) mod tabs;

pub(in crate::ui) use header::draw_tiny;
pub(in crate::ui) use pane::{
    clear, dim, draw_border, draw_empty, draw_notes, draw_rows, draw_rows_with_staleness,
    nodes_ready, paused_badge, popup, services_healthy, tasks_running, title, unavailable_message,
};
