//! The entry point, which parses the command line and returns an exit code.

use std::process::ExitCode;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use skep::{
    cluster::use_system_zone,
    commands::{cli::Cli, complete_names, print_usage, run},
    engine::connect::run_ssh_holder,
};

/// The desired soft limit on open files. macOS rejects a higher one (`OPEN_MAX`).
const MAX_OPEN_FILES: u64 = 10_240;

fn main() -> ExitCode {
    if let Some(code) = run_ssh_holder(std::env::args_os()) {
        return ExitCode::from(code);
    }
    if complete_names(std::env::args_os()) {
        return ExitCode::SUCCESS;
    }
    raise_open_file_limit();
    use_system_zone();
    ExitCode::from(match Cli::from_args(std::env::args_os()) {
        Ok(cli) => run(cli),
        Err(error) => print_usage(&error),
    })
}

/// Raises the soft limit for skep and its ssh processes. A forwarded connection takes four files,
/// and macOS allows only 256 by default.
fn raise_open_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let desired = maximum.unwrap_or(u64::MAX).min(MAX_OPEN_FILES);
    if current.is_some_and(|current| current < desired) {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(desired), maximum });
    }
}
