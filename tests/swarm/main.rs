//! End-to-end tests that run skep in a pseudo-terminal against a real Swarm with five nodes and
//! three engine versions.
//!
//! The suite requires root on Debian or Ubuntu, and installs any missing packages. It is skipped
//! unless `SKEP_SWARM` is set, in which case it fails if the Swarm can't start. Several runs can
//! share one machine. Command-line arguments select the [`scenarios`] whose titles contain any of
//! them, from both tiers.
//!
//! If the first argument is `workload`, the [`workload`] suite runs instead of the scenarios. If it
//! is `mesh`, that suite sends its requests through the routing mesh of a virtual machine. If it is
//! `wiring`, the [`wiring`] suite runs.
//!
//! Environment variables:
//!
//! - `SKEP_SWARM`: `1` runs the regular scenarios. `full` runs all, and makes some of them longer.
//! - `SKEP_SEED`: the seed of the order of the scenarios, of generated cases, and of the workload
//!   and wiring samples. Defaults to 1.
//! - `SKEP_JOBS`: the number of scenarios that run at once, each on another Swarm. Defaults to 3.
//! - `SKEP_VIA_SWARM`: `1` makes the scenarios reach the nodes through the Swarm instead of over SSH.
//! - `SKEP_BINARY`: the skep binary to test. Defaults to the one that Cargo has built.
//! - `SKEP_CASES`: the number of differential test cases. Defaults to 30, or 300 with `full`. In
//!   the wiring suite, it is the number of label sets, and defaults to 60, or 240 with `full`.
//! - `SKEP_ENGINES`: the engines to assign to the nodes, round-robin. Each is either a Debian suite
//!   (`bookworm` for 20.10, `trixie` for 26.1, `sid` for 28.5) or a directory that contains
//!   dockerd, docker-proxy and runc, which run with sid's containerd. Engine 29 requires runc 1.2.
//!   The suffix `+containerd` selects the containerd image store.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests may panic and print to stdout")]

#[path = "../support/mod.rs"]
mod support;

mod basics;
mod calm;
mod causes;
mod chains;
mod cleanup;
mod compose;
mod containers;
mod crashes;
mod differential;
mod downloads;
mod drain_restarts;
mod drift_override;
mod form;
mod forward;
mod host_tools;
mod hostile;
mod hosts;
mod inventory;
mod lab;
mod log_search;
mod logins;
mod logs;
mod losses;
mod maintenance;
mod monitor;
mod networks;
mod node_reach;
mod nodes;
mod notation;
mod objects;
mod panes;
mod plans;
mod production;
mod proxy;
mod quorum;
mod reach;
mod registry;
mod releases;
mod rollouts;
mod rotation;
mod runner;
mod scenarios;
mod sent;
mod service_commands;
mod shell;
mod stacks;
mod stored_data;
mod swarm_page;
mod tasks;
mod tools;
mod triage;
mod usage;
mod versions;
mod via_swarm;
mod virtual_machine;
mod volume_files;
mod volumes;
mod watching;
mod wiring;
mod workload;
mod writes;

use std::{process::ExitCode, str::FromStr};

use support::{forward_process, harm, monitor_process, tui};

/// Returns true if the slow tests are enabled.
pub fn is_full() -> bool {
    std::env::var("SKEP_SWARM").is_ok_and(|mode| mode == "full")
}

/// Returns the number in the environment variable `name`, if it is set.
pub fn setting<T: FromStr>(name: &str) -> Option<T> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {value}")))
}

pub fn seed() -> u64 {
    setting("SKEP_SEED").unwrap_or(1)
}

fn main() -> ExitCode {
    if std::env::var_os("SKEP_SWARM").is_none() {
        println!(
            "skipped: the real-Swarm suite requires root and installs Docker. Set SKEP_SWARM=1 to \
             run it."
        );
        println!("0 passed, 0 failed, {} skipped", scenarios::REGULAR.len());
        return ExitCode::SUCCESS;
    }
    let filters: Vec<String> =
        std::env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect();
    match filters.split_first().map(|(name, rest)| (&**name, rest)) {
        Some(("workload", cells)) => {
            tools::install(&[]);
            workload::run(cells, workload::Route::HostPorts)
        }
        Some(("wiring", mutations)) => {
            tools::install(&["traefik"]);
            wiring::run(mutations)
        }
        Some(("mesh", cells)) => {
            tools::install(&["full"]);
            workload::run(cells, workload::Route::Mesh)
        }
        _ => runner::run(&filters),
    }
}

/// Prints how long something took. The `reactions` benchmark compares these times
/// with their targets.
fn report_time(label: &str, time: std::time::Duration) {
    println!("        time: {label}: {} ms", time.as_millis());
}
