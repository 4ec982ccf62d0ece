//! The entry point, which parses the command line and returns an exit code.

use std::process::ExitCode;

use clap::Parser;
use skep::{
    cli::{Cli, with_demo},
    commands::{print_usage, run},
    connect::hold_ssh,
};

fn main() -> ExitCode {
    if let Some(code) = hold_ssh(std::env::args_os()) {
        return ExitCode::from(code);
    }
    ExitCode::from(match Cli::try_parse_from(with_demo(std::env::args_os())) {
        Ok(cli) => run(cli),
        Err(error) => print_usage(&error),
    })
}
