//! Widgets and text helpers shared by the screens.

pub(crate) mod ascii;
pub mod big_text;
pub mod chart;
pub mod cursor;
pub mod diff;
pub mod history;
pub(crate) mod line_editor;
pub mod meter;
pub mod scrollbar;
pub mod sparkline;
pub mod text;
pub(crate) mod wrap;
