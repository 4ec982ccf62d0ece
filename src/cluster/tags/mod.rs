//! Reads the versions in image tags, which follow conventions but no standard.

mod version;

pub use self::version::TagVersion;
