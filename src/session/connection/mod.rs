//! Manages the connection to a Swarm: manager selection, failover and reconnection backoff.

pub(in crate::session) mod failover;
pub(in crate::session) mod leaderless;
pub(super) mod log_in;
pub(in crate::session) mod managers;
pub(in crate::session) mod one_shot;
pub(in crate::session) mod race;
pub(in crate::session) mod selector;
