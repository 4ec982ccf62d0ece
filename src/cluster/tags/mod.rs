//! Reads the versions in image tags, which follow conventions but no standard.

mod order;
mod series;
mod version;
mod words;

pub use self::{
    order::{is_offered, order},
    series::{NewerVersions, Series},
    version::TagVersion,
};
