//! The fixtures and helpers that the test suites and the benchmarks share.

#![allow(dead_code, unused_imports, reason = "each suite uses only some of the helpers")]

pub mod cluster_fixture;
pub mod driver;
pub mod errors_fixture;
pub mod evidence_fixture;
pub mod forward_process;
pub mod harm;
pub mod live;
pub mod monitor_process;
pub mod overlay_fixture;
mod polling;
mod process;
pub mod realistic_fixture;
mod sweep;
pub mod tui;

pub use self::{
    polling::{poll, wait, wait_for},
    process::{
        binary, combined_output, isolated, isolated_in_terminal, leading_json, output,
        patient_skep_command, run, skep, skep_command, skep_with_env, state_home,
        with_bounded_load,
    },
    sweep::Sweep,
};
