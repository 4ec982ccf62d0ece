//! Interprets the tests that run only on demand.

pub mod network_check;
pub mod reach;
