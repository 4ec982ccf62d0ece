//! Runs real clients against the simulated Swarm over its socket: the docker CLI, bollard and the
//! skep binary. Many of the tests inject faults.

#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    reason = "tests may panic, and they report when they are skipped"
)]

mod api_version;
mod budget;
mod cleanup;
mod clusters;
mod compose;
mod crashes;
mod docker_cli;
mod docker_flags;
mod doctor;
mod exec_engine;
mod external_editor;
mod fail_on;
mod failover;
mod faults;
mod forward;
#[path = "../swarm/forward_process.rs"]
#[allow(dead_code, reason = "the tests against a real Swarm use the other helpers")]
mod forward_process;
mod habits;
#[path = "../swarm/harm.rs"]
mod harm;
mod hostile;
mod installer;
mod jobs;
mod keyboard;
#[allow(dead_code, reason = "the soak test uses the other helpers")]
mod live;
mod log_driver;
mod logs;
mod maintenance;
mod mock_proxy;
mod monitor;
#[path = "../swarm/monitor_process.rs"]
#[allow(dead_code, reason = "the benchmarks use the other helpers")]
mod monitor_process;
mod monitor_setup;
mod network_check;
mod output;
mod proxy;
mod reading;
mod registries;
mod response_bodies;
mod rotation;
mod service_commands;
mod shells;
mod signals;
mod silences;
mod ssh_config;
mod stack_command_line;
mod stacks;
mod swapped_swarm;
mod swarm;
mod tasks;
#[path = "../swarm/tui.rs"]
#[allow(dead_code, reason = "the tests against a real Swarm use the other helpers")]
mod tui;
mod usage;
mod volumes;
mod wall;
mod wall_reconnect;
mod writes;

use std::path::PathBuf;

use skep::demo::{Demo, Faults, Options};

/// Returns the state directory for these tests.
pub fn state_home() -> PathBuf {
    std::env::temp_dir().join(format!("skep-client-{}", std::process::id()))
}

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

/// Runs a program to completion and returns its exit code, stdout and stderr.
pub async fn run(program: &str, args: &[&str]) -> (i32, String, String) {
    let state: PathBuf = std::env::temp_dir().join("skep-client-tests");
    let out = tokio::process::Command::new(program)
        .args(args)
        .env("XDG_STATE_HOME", &state)
        .env("XDG_CONFIG_HOME", &state)
        .env("DOCKER_CONFIG", state.join("docker"))
        .env_remove("DOCKER_AUTH_CONFIG")
        .env_remove("DOCKER_HOST")
        .output()
        .await
        .unwrap_or_else(|e| panic!("{program}: {e}"));
    let text = |b: &[u8]| String::from_utf8_lossy(b).into_owned();
    (out.status.code().unwrap_or(-1), text(&out.stdout), text(&out.stderr))
}

pub async fn skep(args: &[&str]) -> (i32, String, String) {
    run(env!("CARGO_BIN_EXE_skep"), args).await
}

/// Reports that the current test is skipped. Unlike `eprintln!`, this is not captured.
fn report_skip(reason: &str) {
    use std::io::Write;
    let thread = std::thread::current();
    let line = format!("skipped {}: {reason}\n", thread.name().unwrap_or("a test"));
    std::io::stderr().write_all(line.as_bytes()).unwrap();
}
