//! Shared parts of the screens.

pub mod bar;
pub mod big;
pub mod diff;
pub mod image;
pub mod spark;
pub mod text;
