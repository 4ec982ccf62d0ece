//! skep is a terminal UI for operating Docker Swarm.
//!
//! This library gathers skep's crates for the binary and its tests, and has no stable API. See
//! `docs/dev/architecture.md` for the layers, the data flow, a glossary and the design decisions.

pub use skep_action as action;
pub use skep_base as base;
pub use skep_cluster as cluster;
pub use skep_commands as commands;
pub use skep_config as config;
pub use skep_demo as demo;
pub use skep_engine as engine;
pub use skep_monitor as monitor;
pub use skep_session as session;
pub use skep_state as state;
pub use skep_triage as triage;
pub use skep_ui as ui;

/// Replaces musl's allocator. It is declared in the library so that the benchmarks use it too.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
