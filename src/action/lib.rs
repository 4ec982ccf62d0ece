//! Changes to services, nodes and stacks.
//!
//! [`plan`] computes a change without I/O, [`execute`] applies it, and [`follow`] tracks it until
//! the cluster converges.
//!
//! | Module | Subject |
//! |---|---|
//! | `spec` | Comparing, validating, masking and printing specs |
//! | `compose` | Converting Compose files, and exporting a stack as one |
//! | `deploy_recorder` | The writes that `docker stack deploy` would send, and its variables |
//! | `plan` | What a change would do. Its own comment lists its layers. |
//! | `execute` | Writing each step exactly once |
//! | `cleanup`, `swarm` | Applying a prune, and a change to the Swarm itself |
//! | `audit`, `interrupted` | The record of a write, and its completion after a crash |
//! | `follow` | Deciding when a change has converged or failed |
//!
//! `spec`, `compose`, `plan` and `follow` perform no I/O, so the UI may use them.
//!
//! A plan's `Warning` gets its text and its severity where it is detected. Most
//! warnings are built in `plan/effects`, and those about a whole stack in `plan/stack`.
//! `plan/review/outline` has the verdict, the table and the kind of confirmation, and
//! `plan/object/command` builds the equivalent `docker` command.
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
mod slow_stop;
pub mod spec;
pub mod swarm;
