//! The subcommands. Each has a file or a folder of its name, with its arguments and a function
//! `run(cx, args)`. `context` has what they get, and `shared` has their common code.
//!
//! `cli` declares the commands and their flags, `help` renders and searches the manual, and `tui`
//! starts the UI. `shared/apply` is the commands' front end to the life cycle of a change.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod check;
pub mod cli;
mod completions;
mod config;
mod container;
mod context;
mod contexts;
mod cp;
mod demo_serve;
mod df;
mod doctor;
mod errors;
mod events;
mod exec;
pub mod help;
mod image;
mod images;
mod logs;
mod monitor;
mod network;
mod node;
mod nodes;
mod port_forward;
mod prune;
mod reach;
mod rebalance;
mod report;
mod routes;
mod run;
mod secret;
mod service;
mod shared;
mod silence;
mod sites;
mod snapshot;
mod stack;
mod task;
mod top;
mod tui;
mod volume;
mod why;

use std::{
    io::{IsTerminal, stderr, stdin},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use clap::CommandFactory;
use skep_config::{ConfigFile, default_path, shadowed_path};
use skep_engine::connect::prompts::prompt_in_command;
use skep_session::{access::close_helpers, terminal::signals::is_in_background};
use skep_triage::SiteRequests;

use self::{
    check::CheckArgs,
    cli::{Cli, CliCommand},
    config::ConfigArgs,
    context::CommandContext,
    monitor::MonitorArgs,
    nodes::NodesArgs,
    shared::{
        error::{USAGE, WithExitCode},
        output::{install_panic_hook, log_to_file, print, print_error, print_notices},
    },
    stack::StackCommand,
};
pub use self::{
    check::{CheckError, Verdict, check},
    completions::complete_names,
    contexts::{ContextRow, contexts_text},
    nodes::{NodeRow, node_json, nodes_text},
    shared::{
        apply::plan_text,
        cluster_snapshot::ClusterSnapshot,
        grants::{cleanup_grant, shell_grant, write_grant},
        output::print_usage,
    },
    snapshot::{snapshot_text, write_snapshot_json},
    stack::{drift_json, drift_text, stack_plan_json},
    tui::keymap,
};

/// Runs the command given on the command line and returns its exit code.
pub fn run(cli: Cli) -> u8 {
    install_panic_hook();
    skep_state::prepare_file_access();
    if cli.reveal {
        shared::disclosure::reveal_values();
    }
    run_offline_command(&cli)
        .and_then(|code| code.map_or_else(|| run_cluster_command(cli), Ok))
        .unwrap_or_else(|error| print_error(&error))
}

/// Runs the command if it needs neither the config file nor an engine. Returns `None` otherwise.
fn run_offline_command(cli: &Cli) -> Result<Option<u8>> {
    let text = match &cli.command {
        Some(CliCommand::Completions { shell }) => completions::script(*shell),
        Some(CliCommand::Man) => {
            let mut page = Vec::new();
            let man = clap_mangen::Man::new(Cli::command());
            man.render(&mut page).context("can't render the man page")?;
            String::from_utf8_lossy(&page).into_owned()
        }
        Some(CliCommand::Config(ConfigArgs { path, example, command: Some(_) }))
            if *path || *example =>
        {
            let error = anyhow!("--path and --example can't be used with a subcommand");
            return Err(error).exit_code(USAGE);
        }
        Some(CliCommand::Config(ConfigArgs { path: true, .. })) => config::path_text()?,
        Some(CliCommand::Config(ConfigArgs { command: None, .. })) => config::example_text(),
        Some(CliCommand::Help { words }) if words.is_empty() => help::contents(),
        Some(CliCommand::Help { words }) => help::look_up(&words.join(" "))
            .context("the manual doesn't mention that. Run 'skep help' to list its pages.")
            .exit_code(USAGE)?
            .render(),
        _ => return Ok(None),
    };
    print(shared::disclosure::Output::verbatim(text)).map(|()| Some(0))
}

fn run_cluster_command(cli: Cli) -> Result<u8> {
    // `skep doctor` reports an invalid config file as one of its results, and prints no paths.
    let is_doctor = matches!(cli.command, Some(CliCommand::Doctor { .. }));
    let file = match ConfigFile::load(cli.config.as_deref()) {
        Err(error) if !is_doctor => return Err(error).exit_code(USAGE),
        file => file.map(|file| with_contact_limits(file, &cli)),
    };
    if let (None, Some(ignored), Some(used)) = (&cli.config, shadowed_path(), default_path())
        && !is_doctor
    {
        let ignored = ignored.display();
        let used = used.display();
        print_notices(&[format!("Ignoring {ignored}, because {used} takes precedence.")]);
    }
    if may_prompt(&cli) {
        prompt_in_command();
    }
    let _log = log_to_file(&cli.log_level);
    skep_action::deploy_recorder::clean_up_stale_recordings();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("can't start the async runtime")?;
    let code = match cli.command {
        Some(CliCommand::Doctor { json }) => runtime.block_on(doctor::run(&cli, file, json)),
        _ => runtime.block_on(run_with_config(&cli, &file?)),
    };
    // Don't wait for streams that are blocked on an unresponsive engine.
    runtime.shutdown_timeout(Duration::from_millis(200));
    if skep_state::DISK.is_stalled() {
        print_notices(&["the state directory's disk is still not responding. Pending audit and \
            shell records may be lost, and skep may be unable to exit until the disk \
            recovers."
            .into()]);
    }
    code
}

/// Returns true if ssh may prompt during the subcommand. The UI arranges its own prompts.
fn may_prompt(cli: &Cli) -> bool {
    match cli.command {
        None | Some(CliCommand::Monitor(_)) => false,
        Some(CliCommand::Nodes(NodesArgs { login: true, .. })) => true,
        // A prompt would stop a background job, such as a command under `timeout`.
        Some(_) => stdin().is_terminal() && stderr().is_terminal() && !is_in_background(),
    }
}

/// Applies the flags that decide what skep contacts by itself.
fn with_contact_limits(mut file: ConfigFile, cli: &Cli) -> ConfigFile {
    file.manager_only |= cli.manager_only;
    file.triage.manager_only = file.manager_only;

    // `--sites` asks for these requests, so it also wins over manager-only mode.
    let asks_for_sites = matches!(
        cli.command,
        Some(
            CliCommand::Check(CheckArgs { sites: true, .. })
                | CliCommand::Monitor(MonitorArgs { sites: true, .. })
        )
    );
    if asks_for_sites {
        file.triage.site_requests = SiteRequests::Always;
    } else if file.manager_only {
        file.triage.site_requests = SiteRequests::Never;
    }
    file
}

/// Runs a command that needs the config file.
async fn run_with_config(cli: &Cli, file: &ConfigFile) -> Result<u8> {
    match &cli.command {
        Some(CliCommand::DemoServe(args)) => return demo_serve::run(args).await,
        Some(CliCommand::Stack { command: StackCommand::Config(args), .. }) => {
            return stack::config(args).await;
        }
        _ => {}
    }
    let settings = tui::ui_settings(cli, file)?;
    if let Some(CliCommand::Contexts) = &cli.command {
        return contexts::run(file).await;
    }

    let cx = CommandContext::new(cli, file, settings.budget).await?;
    let result = match &cli.command {
        Some(command) => dispatch(&cx, command).await,
        None => tui::run(cx, cli, settings).await,
    };
    close_helpers().await;
    result
}

async fn dispatch(cx: &CommandContext<'_>, command: &CliCommand) -> Result<u8> {
    match command {
        CliCommand::Check(args) => check::run(cx, args).await,
        CliCommand::Config(args) => config::run(cx, args).await,
        CliCommand::Cp(args) => cp::run(cx, args).await,
        CliCommand::Df(args) => df::run(cx, args).await,
        CliCommand::Errors(args) => errors::run(cx, args).await,
        CliCommand::Events(args) => events::run(cx, args).await,
        CliCommand::Exec(args) => exec::run(cx, args).await,
        CliCommand::Images(args) => images::run(cx, args).await,
        CliCommand::Logs(args) => logs::run(cx, args).await,
        CliCommand::Monitor(args) => monitor::run(cx, args).await,
        CliCommand::Nodes(args) => nodes::run(cx, args).await,
        CliCommand::PortForward(args) => port_forward::run(cx, args).await,
        CliCommand::Container { command } => container::run(cx, command).await,
        CliCommand::Prune(args) => prune::run(cx, args).await,
        CliCommand::Reach(args) => reach::run(cx, args).await,
        CliCommand::Rebalance(args) => rebalance::run(cx, args).await,
        CliCommand::Report(args) => report::run(cx, args).await,
        CliCommand::Routes(args) => routes::run(cx, args).await,
        CliCommand::Run(args) => run::run(cx, args).await,
        CliCommand::Sites(args) => sites::run(cx, args).await,
        CliCommand::Snapshot(args) => snapshot::run(cx, args).await,
        CliCommand::Top(args) => top::run(cx, args).await,
        CliCommand::Why(args) => why::run(cx, args).await,
        CliCommand::Image { command } => image::run(cx, command).await,
        CliCommand::Network { command } => network::run(cx, command).await,
        CliCommand::Node { command } => node::run(cx, command).await,
        CliCommand::Secret { command } => secret::run(cx, command).await,
        CliCommand::Service { command } => service::run(cx, command).await,
        CliCommand::Silence { command } => silence::run(cx, command).await,
        CliCommand::Stack { command, .. } => stack::run(cx, command).await,
        CliCommand::Task { command } => task::run(cx, command).await,
        CliCommand::Volume { command } => volume::run(cx, command).await,
        CliCommand::Completions { .. }
        | CliCommand::Contexts
        | CliCommand::DemoServe(_)
        | CliCommand::Doctor { .. }
        | CliCommand::Help { .. }
        | CliCommand::Man => bail!("this command doesn't use a cluster"),
    }
}
