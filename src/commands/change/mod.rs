//! The commands that change services, nodes and their data.

pub(crate) mod content;
pub(crate) mod maintenance;
pub(crate) mod network_objects;
pub(crate) mod prune;
pub(crate) mod service;
pub(crate) mod silence;
pub(crate) mod volume;
