//! Runs real clients against the simulated Swarm over its socket: the docker CLI, bollard and the
//! skep binary. Many of the tests inject faults.

#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    reason = "tests may panic, and they report when they are skipped"
)]

#[path = "../support/mod.rs"]
mod support;

mod api_version;
mod budget;
mod cleanup;
mod clusters;
mod compose;
mod crashes;
mod deployed_secrets;
mod disclosure;
mod docker_cli;
mod docker_flags;
mod doctor;
mod errors;
mod events;
mod exec_engine;
mod external_editor;
mod fail_on;
mod failover;
mod faults;
mod forward;
mod front_ends;
mod habits;
mod hostile;
mod installer;
mod interruptions;
mod jobs;
mod keyboard;
mod log_driver;
mod logs;
mod maintenance;
mod mock_proxy;
mod monitor;
mod monitor_setup;
mod network_check;
mod output;
mod protections;
mod proxy;
mod reading;
mod registries;
mod requests;
mod response_bodies;
mod rotation;
mod service_commands;
mod shells;
mod signals;
mod silences;
mod ssh_config;
mod stack_command_line;
mod stack_files;
mod stacks;
mod swapped_swarm;
mod swarm;
mod tables;
mod tags;
mod tasks;
mod terminals;
mod usage;
mod volumes;
mod wall;
mod wall_reconnect;
mod watching;
mod why;
mod writes;

use skep::demo::{Demo, Faults, Options};
use support::{forward_process, harm, live, monitor_process, run, tui};

/// Starts a simulated Swarm on its own socket.
pub fn serve(scenario: &str, faults: &[&str]) -> (Demo, tempfile::TempDir) {
    serve_seed(7, scenario, faults)
}

/// Like [`serve`], but with a custom seed. Each seed produces a different Swarm.
pub fn serve_seed(seed: u64, scenario: &str, faults: &[&str]) -> (Demo, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let faults: Vec<String> = faults.iter().map(|f| (*f).to_owned()).collect();
    let options = Options {
        scenario: scenario.into(),
        size: None,
        seed,
        faults: Faults::parse(&faults).unwrap(),
    };
    let demo = Demo::start(&dir.path().join("docker.sock"), options).unwrap();
    (demo, dir)
}

pub fn host(demo: &Demo) -> String {
    format!("unix://{}", demo.socket().display())
}

/// Runs skep, and returns its exit code, stdout and stderr. It waits for evidence for longer than
/// the slowest machine needs.
pub async fn skep(args: &[&str]) -> (i32, String, String) {
    let mut command = support::patient_skep_command();
    command.args(args);
    support::output(command).await
}

/// Like [`skep`], for a test in which some evidence never arrives.
pub async fn skep_with_evidence_timeout(timeout: &str, args: &[&str]) -> (i32, String, String) {
    let mut command = support::skep_command();
    command.env("SKEP_EVIDENCE_TIMEOUT", timeout).args(args);
    support::output(command).await
}

/// Runs skep against `host`, with the arguments in `line` separated by spaces.
pub async fn skep_at(host: &str, line: &str) -> (i32, String, String) {
    skep(&Vec::from_iter(["-H", host].into_iter().chain(line.split(' ')))).await
}

/// Reports that the current test is skipped. Unlike `eprintln!`, this is not captured.
fn report_skip(reason: &str) {
    use std::io::Write;
    let thread = std::thread::current();
    let line = format!("skipped {}: {reason}\n", thread.name().unwrap_or("a test"));
    std::io::stderr().write_all(line.as_bytes()).unwrap();
}
