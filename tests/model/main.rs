//! Tests the store, the decoders (on recorded JSON), lossless writes, plans and triage rules.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "../support/mod.rs"]
mod support;

pub mod compose;
pub mod diagnosis;
mod expected_warning;
mod golden;
pub mod monitor;
pub mod operations;
pub mod planning;
mod reports;
pub mod specs;
pub mod state;

use support::{cluster_fixture, errors_fixture, overlay_fixture};
