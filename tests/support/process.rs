//! Runs the skep binary without access to the user's environment, config, state and Docker logins.

use std::{
    ffi::OsString,
    path::PathBuf,
    process::{Command, Output, Stdio},
    sync::LazyLock,
};

use portable_pty::CommandBuilder;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::Semaphore;

/// Returns the path of the binary under test: `SKEP_BINARY`, or else the one that Cargo has built.
pub fn binary() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| match std::env::var_os("SKEP_BINARY") {
        Some(path) => {
            let path = std::fs::canonicalize(path).expect("SKEP_BINARY must name a file");
            path.display().to_string()
        }
        None => env!("CARGO_BIN_EXE_skep").to_owned(),
    });
    &PATH
}

/// Returns the current test's directory for skep's state and config.
///
/// Each test and each scenario runs on a thread of its own. The directory belongs to that thread,
/// and is removed when the thread exits.
pub fn state_home() -> PathBuf {
    thread_local! {
        static DIR: TempDir = TempDir::with_prefix("skep-state-").unwrap();
    }
    DIR.with(|dir| dir.path().to_owned())
}

/// The only variables that a process inherits. Tests must pass whatever their values are.
const INHERITED_VARIABLES: [&str; 5] = ["PATH", "RUST_BACKTRACE", "TMPDIR", "TZ", "USER"];

/// Returns the whole environment of a process, which has none of the user's settings.
fn environment() -> Vec<(&'static str, OsString)> {
    let mut variables = vec![
        ("DOCKER_CONFIG", state_home().join("docker").into()),
        ("HOME", state_home().into()),
        ("LANG", "C.UTF-8".into()),
        ("SHELL", "/bin/sh".into()),
        ("XDG_CONFIG_HOME", state_home().into()),
        ("XDG_STATE_HOME", state_home().into()),
    ];
    for name in INHERITED_VARIABLES {
        variables.extend(std::env::var_os(name).map(|value| (name, value)));
    }
    variables
}

/// Returns a command that runs `program` in the current test's [`environment`].
pub fn isolated(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(environment());
    command
}

/// Like [`isolated`], for a program that runs in a pseudo-terminal.
pub fn isolated_in_terminal(program: &str) -> CommandBuilder {
    let mut command = CommandBuilder::new(program);
    command.env_clear();
    command.env("TERM", "xterm-256color");
    // The prompt for an image would otherwise ask Docker Hub for the tags of a test's image.
    command.env("HTTPS_PROXY", "http://127.0.0.1:9");
    command.env("NO_PROXY", "localhost,127.0.0.0/8,10.0.0.0/8,::1");
    for (name, value) in environment() {
        command.env(name, value);
    }
    command
}

/// Returns a command that runs skep in the current test's [`environment`].
pub fn skep_command() -> Command {
    isolated(binary())
}

/// Like [`skep_command`], but waits for evidence for longer than the slowest machine needs.
pub fn patient_skep_command() -> Command {
    let mut command = skep_command();
    command.env("SKEP_EVIDENCE_TIMEOUT", "10m");
    command
}

/// Runs skep and returns its exit code, and its stdout followed by its stderr.
pub fn skep(args: &[&str]) -> (i32, String) {
    skep_with_env(args, &[])
}

/// Like [`skep`], with additional environment variables.
pub fn skep_with_env(args: &[&str], env: &[(String, String)]) -> (i32, String) {
    combined_output(skep_command().envs(env.iter().cloned()).args(args))
}

/// Runs `command` without input, and returns its exit code, and its stdout followed by its stderr.
pub fn combined_output(command: &mut Command) -> (i32, String) {
    let result = command.stdin(Stdio::null()).output();
    let (code, out, err) = decode(result.unwrap_or_else(|error| panic!("{command:?}: {error}")));
    (code, out + &err)
}

/// Runs `program` in the current test's [`environment`]. Returns its exit code, stdout and stderr.
pub async fn run(program: &str, args: &[&str]) -> (i32, String, String) {
    let mut command = isolated(program);
    command.args(args);
    output(command).await
}

/// Runs `command` without blocking the runtime, and returns its exit code, stdout and stderr.
pub async fn output(command: Command) -> (i32, String, String) {
    let mut command = tokio::process::Command::from(command);
    decode(command.output().await.unwrap_or_else(|error| panic!("{command:?}: {error}")))
}

fn decode(output: Output) -> (i32, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr))
}

/// Parses the JSON at the start of a combined output. Messages from stderr may follow it.
#[track_caller]
pub fn leading_json(text: &str) -> Value {
    match serde_json::Deserializer::from_str(text).into_iter().next() {
        Some(Ok(json)) => json,
        _ => panic!("expected JSON: {text}"),
    }
}

/// Runs one of the many cases of a test, once fewer than two such cases per core are running.
///
/// The number of test threads bounds only the tests. Without this limit, tests that run their cases
/// concurrently would start enough processes to make skep miss its own deadlines.
pub async fn with_bounded_load<T>(case: impl Future<Output = T>) -> T {
    static PERMITS: LazyLock<Semaphore> =
        LazyLock::new(|| Semaphore::new(2 * std::thread::available_parallelism().unwrap().get()));
    let _permit = PERMITS.acquire().await.unwrap();
    case.await
}
