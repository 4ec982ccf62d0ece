//! Errors, exit codes, output and one-shot reads of a Swarm, for all commands.

pub(crate) mod cluster_snapshot;
pub(crate) mod error;
pub(crate) mod investigate;
pub(crate) mod node_session;
pub(crate) mod output;
pub(crate) mod read_swarms;
mod stays;
pub(crate) mod table;
pub(crate) mod target;
pub(crate) mod user;
