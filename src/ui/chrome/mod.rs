//! The elements shared by every screen: header, status strip, tabs, footer and borders.

pub(crate) mod demo_hint;
pub(crate) mod footer;
pub(crate) mod header;
pub(crate) mod pane;
pub(crate) mod tabs;

pub(crate) use header::draw_tiny;
pub(crate) use pane::{
    clear, dim, draw_border, draw_empty, draw_notes, draw_rows, draw_rows_with_staleness,
    nodes_ready, paused_badge, popup, services_healthy, tasks_running, title, unavailable_message,
};
