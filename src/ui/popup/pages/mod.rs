//! Full-screen, read-only pages and their content.

pub(crate) mod describe;
pub(crate) mod export;
pub(crate) mod page;
pub(crate) mod plugin_output;
pub(crate) mod search;
pub(crate) mod stats;
