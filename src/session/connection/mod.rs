//! Manages the connection to a Swarm: manager selection, failover, and loading it once.

pub(crate) mod configured;
pub(crate) mod failover;
pub(crate) mod fetch;
pub(crate) mod identify;
pub(crate) mod leaderless;
pub(crate) mod load;
pub(super) mod log_in;
pub(crate) mod managers;
pub(crate) mod needs;
pub(crate) mod one_shot;
pub(crate) mod probe;
pub(crate) mod race;
pub(crate) mod replacement;
pub(crate) mod selector;
pub(crate) mod swarm_claims;
