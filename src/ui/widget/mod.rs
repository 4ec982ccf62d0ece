//! Widgets and text helpers shared by the screens.

pub mod bar;
pub mod big_text;
pub mod diff;
pub mod image;
pub mod sparkline;
pub mod text;
pub mod usage_chart;
