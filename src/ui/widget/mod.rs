//! Widgets and text helpers shared by the screens.

pub mod bar;
pub mod big;
pub mod diff;
pub mod image;
pub mod spark;
pub mod text;
