//! The entry point, which parses the command line and returns an exit code.

use std::process::ExitCode;

use clap::Parser;
use skep::{
    cli::{Cli, disambiguate_demo_flag},
    commands::{complete_names, print_usage, run},
    connect::run_ssh_holder,
};

fn main() -> ExitCode {
    if let Some(code) = run_ssh_holder(std::env::args_os()) {
        return ExitCode::from(code);
    }
    if complete_names(std::env::args_os()) {
        return ExitCode::SUCCESS;
    }
    ExitCode::from(match Cli::try_parse_from(disambiguate_demo_flag(std::env::args_os())) {
        Ok(cli) => run(cli),
        Err(error) => print_usage(&error),
    })
}
