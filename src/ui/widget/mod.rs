//! Widgets and text helpers shared by the screens.

pub mod bar;
pub mod big_text;
pub mod cursor;
pub mod diff;
pub mod scrollbar;
pub mod sparkline;
pub mod text;
pub mod usage_chart;
