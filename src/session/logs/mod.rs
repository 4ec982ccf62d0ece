//! Reads the logs of tasks, containers and nodes: as a stream, as a search, or as evidence.

pub(super) mod access;
pub(crate) mod command;
pub(super) mod ends;
pub(super) mod errors;
pub(super) mod follow;
mod outage;
mod pace;
#[cfg(test)]
mod scripted;
pub(super) mod search;
mod throttle;
pub(super) mod watch;
