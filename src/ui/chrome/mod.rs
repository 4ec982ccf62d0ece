//! The elements shared by every screen: header, status strip, footer, and pane and popup borders.

pub(in crate::ui) mod footer;
pub(in crate::ui) mod header;
pub(in crate::ui) mod pane;

pub(in crate::ui) use header::tiny;
pub(in crate::ui) use pane::{
    clear, empty, frame_of, missed, nodes_ready, popup, rows, rows_of, services_converged,
    tasks_running, title, unknown,
};
