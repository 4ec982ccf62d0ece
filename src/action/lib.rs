//! Changes to services, nodes and stacks.
//!
//! [`plan`] computes a change without I/O, [`execute`] applies it, and [`follow`] tracks it until
//! the cluster converges.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod audit;
pub mod cleanup;
pub mod compose;
pub(crate) mod deploy;
pub mod deploy_recorder;
pub mod execute;
pub mod follow;
mod interrupted;
pub mod plan;
mod port_retry;
pub mod spec;
pub mod swarm;
