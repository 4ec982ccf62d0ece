//! End-to-end tests that run skep in a pseudo-terminal against a real Swarm with five nodes and
//! three engine versions.
//!
//! The suite requires root on Debian or Ubuntu, and installs any missing packages. It is skipped
//! unless `SKEP_SWARM` is set, in which case it fails if the Swarm can't start. Several runs can
//! share one machine. Command-line arguments select the scenarios whose titles contain any of them.
//! If the first argument is `workload`, the [`workload`] suite runs instead of the scenarios. If it
//! is `mesh`, that suite sends its requests through the routing mesh of a virtual machine. If it is
//! `wiring`, the [`wiring`] suite runs.
//!
//! Environment variables:
//!
//! - `SKEP_SWARM`: `1` runs the suite. `full` adds the slow tests, such as monitoring a healthy
//!   Swarm for ten minutes.
//! - `SKEP_HALF`: `1` or `2` runs only that half of the scenarios. Scenarios mostly wait, so
//!   running both halves in parallel takes half the time.
//! - `SKEP_SEED`: the seed of the differential test and the workload sample. Defaults to 1.
//! - `SKEP_CASES`: the number of differential test cases. Defaults to 30, or 300 with `full`.
//! - `SKEP_ENGINES`: the engines to assign to the nodes, round-robin. Each is either a Debian suite
//!   (`bookworm` for 20.10, `trixie` for 26.1, `sid` for 28.5) or a directory that contains
//!   dockerd, docker-proxy and runc, which run with sid's containerd. Engine 29 requires runc 1.2.
//!   The suffix `+containerd` selects the containerd image store.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests may panic and print to stdout")]

mod calm;
mod causes;
mod cleanup;
mod compose;
mod containers;
mod crashes;
mod differential;
mod drain_restarts;
mod drift_override;
mod form;
mod forward;
mod forward_process;
mod harm;
mod hostile;
mod lab;
mod log_search;
mod logs;
mod maintenance;
mod monitor;
#[allow(dead_code, reason = "the client tests use the other helpers")]
mod monitor_process;
mod networks;
mod node_reach;
mod nodes;
mod notation;
mod objects;
mod plans;
mod production;
mod proxy;
mod quorum;
mod reach;
mod registry;
mod rollouts;
mod rotation;
mod scenarios;
mod sent;
mod service_commands;
mod shell;
mod stacks;
mod swarm_page;
mod tasks;
mod triage;
mod tui;
mod usage;
mod versions;
mod virtual_machine;
mod volumes;
mod wiring;
mod workload;
mod writes;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    process::ExitCode,
    time::Instant,
};

/// Returns the temporary state directory of this test run.
pub fn state_home() -> PathBuf {
    std::env::temp_dir().join(format!("skep-state-{}", std::process::id()))
}

/// Returns true if the slow tests are enabled.
pub fn is_full() -> bool {
    std::env::var("SKEP_SWARM").is_ok_and(|mode| mode == "full")
}

fn main() -> ExitCode {
    if std::env::var_os("SKEP_SWARM").is_none() {
        println!(
            "skipped: the real-Swarm suite requires root and installs Docker. Set SKEP_SWARM=1 to run it."
        );
        println!("0 passed, 0 failed, {} skipped", scenarios::ALL.len());
        return ExitCode::SUCCESS;
    }
    let filters: Vec<String> =
        std::env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect();
    match filters.split_first().map(|(name, rest)| (&**name, rest)) {
        Some(("workload", cells)) => return workload::run(cells, workload::Route::HostPorts),
        Some(("wiring", mutations)) => return wiring::run(mutations),
        Some(("mesh", cells)) => return workload::run(cells, workload::Route::Mesh),
        _ => {}
    }
    let lab = lab::Lab::up();
    let (mut passed, mut failed) = (0, Vec::new());
    let slow = if is_full() { scenarios::SLOW } else { &[] };
    let (first, second) = scenarios::ALL.split_at(scenarios::ALL.len() / 2);
    let (slow_first, slow_second) = slow.split_at(slow.len().div_ceil(2));
    let selected: Vec<_> = match std::env::var("SKEP_HALF").as_deref() {
        Err(_) => scenarios::ALL.iter().chain(slow).collect(),
        Ok("1") => first.iter().chain(slow_first).collect(),
        Ok("2") => second.iter().chain(slow_second).collect(),
        Ok(other) => panic!("SKEP_HALF must be 1 or 2, not {other}"),
    };
    for (name, scenario) in selected {
        if !filters.is_empty() && !filters.iter().any(|filter| name.contains(filter.as_str())) {
            continue;
        }
        if passed == 0 && failed.is_empty() && *name != scenarios::ALL[0].0 {
            // The first scenario normally creates the shared `web` service, but it was skipped.
            lab.create_web_service();
        }
        if run_scenario(&lab, name, *scenario) {
            passed += 1;
        } else {
            failed.push(*name);
        }
    }
    drop(lab);
    let _ = std::fs::remove_dir_all(state_home());
    failed.iter().for_each(|name| println!("FAILED  {name}"));
    println!("{passed} passed, {} failed", failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs a scenario and returns true if it passes. Replaces the Swarm after a failure.
///
/// Docker itself occasionally crashes, so a scenario that loses an engine that way gets a second
/// attempt. A crash that the scenario causes every time still fails it.
fn run_scenario(lab: &lab::Lab, name: &str, scenario: fn(&lab::Lab)) -> bool {
    for can_retry in [true, false] {
        let started_at = Instant::now();
        let passed = catch_unwind(AssertUnwindSafe(|| scenario(lab))).is_ok();
        let seconds = started_at.elapsed().as_secs_f64();
        if passed {
            println!("ok      {name} ({seconds:.1} s)");
            return true;
        }
        let crash = lab.engine_crash();
        let retries = can_retry && crash.is_some();
        println!("{:7} {name} ({seconds:.1} s)", if retries { "RETRY" } else { "FAILED" });
        print!("{}", crash.unwrap_or_default());
        lab.print_diagnostics();
        let _ = std::fs::remove_dir_all(state_home());
        lab.reset();
        if !retries {
            break;
        }
    }
    false
}

/// Prints how long something took. The `reactions` benchmark compares these times with their targets.
fn report_time(label: &str, time: std::time::Duration) {
    println!("        time: {label}: {} ms", time.as_millis());
}
