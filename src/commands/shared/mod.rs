//! Errors, exit codes, output and one-shot reads of a Swarm, for all commands.

pub(super) mod apply;
pub(super) mod args;
pub(super) mod cluster_snapshot;
pub(super) mod content;
pub(super) mod disclosure;
pub(super) mod error;
pub(super) mod grants;
pub(super) mod investigate;
pub(super) mod job;
pub(super) mod output;
pub(super) mod read_swarms;
pub mod removal;
pub(super) mod stays;
pub(super) mod swarm_access;
pub(super) mod table;
pub(super) mod target;
pub(super) mod unread_input;
pub(super) mod user;
