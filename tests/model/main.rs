//! Tests the store, the decoders (on recorded JSON), lossless writes, plans and triage rules.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "../fixtures/cluster.rs"]
mod cluster_fixture;
#[path = "../fixtures/overlay.rs"]
mod overlay_fixture;

pub mod compose;
pub mod diagnosis;
mod golden;
pub mod monitor;
pub mod operations;
pub mod planning;
mod reports;
pub mod specs;
pub mod state;
