//! The subcommands. Each has a file or a folder of its name, and `shared` has their common code.
//! Their arguments are declared in [`crate::cli`].
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod check;
pub mod cli;
mod completions;
mod config;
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

use crate::images::outdated::TagListing;
use skep_session::TagSource;
use std::{
    io::{IsTerminal, stderr, stdin},
    path::Path,
    time::Duration,
};

use anyhow::{Context, Error, Result, anyhow};
use clap::CommandFactory;
use skep_action::plan::task::TaskRequest;
use skep_cluster::{Since, Timestamp};
use skep_config::{ConfigFile, NodeConfig, default_path, shadowed_path, state_dir};
use skep_engine::connect::{
    ClusterSelection, ClusterTarget, CredentialStore, DockerDir, Endpoint, choose,
    configured_clusters, prompts::prompt_in_command, unopened_clusters,
};
use skep_session::terminal::signals::is_in_background;
use skep_state::{History, Retention, SpecHistory};
use skep_triage::SiteRequests;

use self::shared::{
    error::{USAGE, WithExitCode},
    output::{install_panic_hook, log_to_file, print, print_error, print_notices},
    target::TargetResolver,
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
    snapshot::{snapshot_json, snapshot_text},
    stack::{drift_json, drift_text, stack_plan_json},
    tui::keymap,
};
use crate::cli::{
    Cli, CliCommand, ConfirmArgs, MonitorArgs, NetworkCommand, NodeCommand, StackCommand,
    VolumeCommand,
};
pub use skep_action::plan::task::find_task;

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
        Some(CliCommand::Config { path, example, command: Some(_) }) if *path || *example => {
            let error = anyhow!("--path and --example can't be used with a subcommand");
            return Err(error).exit_code(USAGE);
        }
        Some(CliCommand::Config { path: true, .. }) => config::path_text()?,
        Some(CliCommand::Config { command: None, .. }) => config::example_text(),
        Some(CliCommand::Help { words }) if words.is_empty() => help::contents(),
        Some(CliCommand::Help { words }) => help::look_up(&words.join(" "))
            .context("the manual doesn't mention that. Run 'skep help' to list its pages.")
            .exit_code(USAGE)?
            .render(),
        _ => return Ok(None),
    };
    print(&text).map(|()| Some(0))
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
    skep_action::recorder::clean_up_stale_recordings();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("can't start the async runtime")?;
    let code = match cli.command {
        Some(CliCommand::Doctor { json }) => runtime.block_on(doctor::run(&cli, file, json)),
        _ => runtime.block_on(dispatch(cli, file?)),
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
        Some(CliCommand::Nodes { login: true, .. }) => true,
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
            CliCommand::Check { sites: true, .. }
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

async fn dispatch(cli: Cli, file: ConfigFile) -> Result<u8> {
    let env = |name: &str| std::env::var(name).ok();
    let docker = DockerDir::find(env);
    if let Some(serve @ CliCommand::DemoServe { .. }) = &cli.command {
        return demo_serve::run(serve).await;
    }
    if let Some(CliCommand::Stack {
        command: StackCommand::Config { files, skip_interpolation, .. },
        ..
    }) = &cli.command
    {
        return stack::config(files, *skip_interpolation).await;
    }
    let settings = tui::ui_settings(&cli, &file)?;
    if let Some(CliCommand::Contexts) = &cli.command {
        return contexts::run(&file, &docker, env).await;
    }
    // The simulated Swarm runs until `demo` is dropped.
    let (mut choice, demo) = match &cli.demo {
        None => {
            let choice = choose(&cli.hosts, &cli.contexts, &file, &docker, env);
            (choice.exit_code(USAGE)?, None)
        }
        Some(scenario) => {
            let demo = skep_demo::start(scenario).await.map_err(Error::msg).exit_code(USAGE)?;
            let clusters = vec![demo_cluster(&demo, &file)];
            (ClusterSelection { clusters, ..ClusterSelection::default() }, Some(demo))
        }
    };
    if choice.clusters.is_empty() {
        return Err(anyhow!(choice.notices.join("; "))).exit_code(USAGE);
    }
    let mut resolver = TargetResolver::new(cli.coverage());
    resolver.apply_environment(&mut choice).await?;
    // In demo mode, don't offer the real clusters that are configured on this machine.
    let mut unopened =
        if demo.is_none() { unopened_clusters(&choice, &file, &docker) } else { Vec::new() };
    let others = unopened.iter_mut().filter_map(|entry| entry.target.as_mut().ok());
    for cluster in choice.clusters.iter_mut().chain(others) {
        cluster.read_only |= cli.is_read_only() || file.read_only || is_read_only_by_environment();
        cluster.fail_on = file.fail_on;
        cluster.timeline = history(&file, demo.as_ref(), cluster.read_only).timeline;
    }
    if cli.may_write() && demo.is_none() {
        let configured = configured_clusters(&file, &docker);
        for cluster in &mut choice.clusters {
            resolver.guard_writes(cluster, &configured).await?;
        }
    }
    let is_read_only = choice.clusters.iter().all(|cluster| cluster.read_only);
    let history = history(&file, demo.as_ref(), is_read_only);
    let thresholds = file.triage.thresholds();
    let run_job = |choice: ClusterSelection, request: TaskRequest, confirm: ConfirmArgs| {
        shared::job::run(choice, history.clone(), credential_store(demo.as_ref()), request, confirm)
    };
    match &cli.command {
        Some(CliCommand::Check { json, only, ignore, .. }) => {
            check::run(choice, &history, thresholds, *json, only, ignore).await
        }
        Some(CliCommand::Monitor(args)) => {
            // The path of the demo's socket is different in every run.
            if let (Some(_), [cluster]) = (&demo, choice.clusters.as_mut_slice()) {
                cluster.name = Some("demo".to_owned());
            }
            monitor::run(choice, &file, history, settings.budget, args).await
        }
        Some(CliCommand::Why(args)) => why::run(choice, &file, &history, args).await,
        Some(CliCommand::Logs(args)) => logs::run(choice, args).await,
        Some(CliCommand::Errors(args)) => errors::run(choice, args).await,
        Some(CliCommand::Events(args)) => {
            events::run(choice, thresholds, history, settings.budget, args).await
        }
        Some(CliCommand::Report { since, out }) => {
            let since = parse_time("--since", since)?;
            report::run(choice, &thresholds, history, since, out.as_deref()).await
        }
        Some(CliCommand::Sites { since, json }) => {
            sites::run(choice, &thresholds, &history, since.as_deref(), *json).await
        }
        Some(CliCommand::Routes { json }) => routes::run(choice, *json).await,
        Some(CliCommand::Reach { from, to, json }) => {
            let arguments: Vec<&str> = [from].into_iter().chain(to).map(String::as_str).collect();
            reach::run(choice, &history, &arguments, *json).await
        }
        Some(CliCommand::Top { by, sort, json }) => top::run(choice, *by, *sort, *json).await,
        Some(CliCommand::Nodes { login, json }) => nodes::run(choice, *login, *json).await,
        Some(CliCommand::Node { command: NodeCommand::Logs(args) }) => {
            node::logs::run(choice, args).await
        }
        Some(CliCommand::Node { command: NodeCommand::Availability(command) }) => {
            node::run(choice, history, command).await
        }
        Some(CliCommand::Rebalance(args)) => rebalance::run(choice, history, args).await,
        Some(CliCommand::Images { outdated: true, newer, json }) => {
            let credentials = credential_store(demo.as_ref());
            let listing = match (newer, file.no_tag_list) {
                (false, _) => TagListing::NotRequested,
                (true, true) => TagListing::TurnedOff("no_tag_list is set"),
                (true, false) => TagListing::From(tag_source(demo.as_ref())),
            };
            images::outdated::run(choice, &credentials, listing, *json).await
        }
        Some(CliCommand::Images { outdated: false, json, .. }) => {
            images::run(choice, &history.versions, *json).await
        }
        Some(CliCommand::Df { nodes, json }) => df::run(choice, nodes, *json).await,
        Some(CliCommand::Prune(args)) => prune::run(choice, history, args).await,
        Some(CliCommand::Network { command: NetworkCommand::Check(args) }) => {
            network::check::run(choice, &history, args).await
        }
        Some(CliCommand::Network { command: NetworkCommand::Ls(args) }) => {
            network::list(choice, args).await
        }
        Some(CliCommand::Network { command: NetworkCommand::Create(args) }) => {
            network::create(choice, history, args).await
        }
        Some(CliCommand::Network { command: NetworkCommand::Rm { names, options } }) => {
            network::remove(choice, history, names, options).await
        }
        Some(CliCommand::Task { command }) => {
            let (request, confirm) = task::request(command);
            run_job(choice, request, confirm).await
        }
        Some(CliCommand::Run { service, command, no_entrypoint, confirm }) => {
            run_job(choice, run::request(service, command, *no_entrypoint), *confirm).await
        }
        Some(CliCommand::Volume { command: VolumeCommand::Ls { json } }) => {
            volume::list(choice, *json).await
        }
        Some(CliCommand::Volume { command: VolumeCommand::Rm { name, node, confirm } }) => {
            volume::remove(choice, history, (name, node), *confirm).await
        }
        Some(CliCommand::Volume { command: VolumeCommand::Backup(args) }) => {
            run_job(choice, TaskRequest::Transfer(volume::backup_request(args)?), args.confirm)
                .await
        }
        Some(CliCommand::Volume { command: VolumeCommand::Restore(args) }) => {
            run_job(choice, TaskRequest::Transfer(volume::restore_request(args)), args.confirm)
                .await
        }
        Some(CliCommand::Image { command }) => {
            let (request, confirm) = image::request(command);
            run_job(choice, request, confirm).await
        }
        Some(CliCommand::Cp { source, destination, confirm }) => {
            run_job(choice, cp::request(source, destination), *confirm).await
        }
        Some(CliCommand::Exec { task, command, yes, all: true, dry_run, .. }) => {
            let request = TaskRequest::ExecAll { service: task.clone(), command: command.clone() };
            let confirm = ConfirmArgs { dry_run: *dry_run, yes: *yes, fail_on: None };
            run_job(choice, request, confirm).await
        }
        Some(CliCommand::Exec { task, command, yes, debug, .. }) => {
            let options = exec::ExecOptions { task, command, yes: *yes, debug: *debug };
            exec::run(choice, &history, &options).await
        }
        Some(CliCommand::PortForward(args)) => port_forward::run(choice, &history, args).await,
        Some(CliCommand::Silence { command }) => silence::run(choice, history, command).await,
        Some(CliCommand::Secret { command }) => secret::run(choice, history, command).await,
        Some(CliCommand::Config { command: Some(command), .. }) => {
            config::run(choice, history, command).await
        }
        Some(CliCommand::Service { command }) => {
            let credentials = credential_store(demo.as_ref());
            let canary_watch = file.rollout.watch.max(tui::MIN_CANARY_WATCH);
            service::run(choice, history, command, credentials, canary_watch, &thresholds).await
        }
        Some(CliCommand::Stack { command, .. }) => {
            let canary_watch = file.rollout.watch.max(tui::MIN_CANARY_WATCH);
            stack::run(choice, command, history, canary_watch, &thresholds).await
        }
        Some(CliCommand::Snapshot { json }) => {
            snapshot::run(choice, &history, &thresholds, *json).await
        }
        _ => tui::run(&cli, &file, (choice, unopened), demo.as_ref(), settings).await,
    }
}

/// Returns the connection settings for the manager and the nodes of `demo`.
fn demo_cluster(demo: &skep_demo::Demo, file: &ConfigFile) -> ClusterTarget {
    let endpoints = vec![Endpoint::Unix(demo.socket().to_owned())];
    let mut cluster = ClusterTarget { endpoints, ..ClusterTarget::default() };
    cluster.nodes.manager_only = file.manager_only;
    for (hostname, socket) in demo.node_sockets() {
        let endpoint = Some(Endpoint::Unix(socket.clone()).to_string());
        let config = NodeConfig { endpoint, ..NodeConfig::default() };
        cluster.nodes.config.overrides.insert(hostname.clone(), config);
    }
    cluster
}

/// Parses the value of `flag`. If its meaning depends on the time zone or the date,
/// prints that meaning.
fn parse_time(flag: &str, text: &str) -> Result<Since> {
    let zone = skep_cluster::display_zone();
    let since = Since::parse(text, shared::read_swarms::now(), &zone)
        .with_context(|| {
            format!(
                "invalid {flag} value '{text}'. Examples: 15m, 14:00, yesterday, 2026-11-21T14:00"
            )
        })
        .exit_code(USAGE)?;
    if let (Since::At(at), None) = (since, Timestamp::parse(text)) {
        print_notices(&[format!("{flag} {text} means {}", at.format_local_and_utc())]);
    }
    Ok(since)
}

/// Returns true if `SKEP_READ_ONLY` is set.
/// An unexpected value counts as set, which is the safe side.
fn is_read_only_by_environment() -> bool {
    let value = std::env::var_os("SKEP_READ_ONLY").unwrap_or_default();
    !["", "0", "false", "no", "off"].iter().any(|off| value.eq_ignore_ascii_case(off))
}

/// Parses a `--tail` value. Returns `None` for `all`.
fn parse_tail<T: std::str::FromStr>(text: &str) -> Result<Option<T>> {
    if text == "all" {
        return Ok(None);
    }
    let invalid = |_| anyhow!("invalid --tail value '{text}'. Use a number or 'all'.");
    text.parse().map(Some).map_err(invalid).exit_code(USAGE)
}

/// Returns the user's registry credentials. A demo never reads them.
fn credential_store(demo: Option<&skep_demo::Demo>) -> CredentialStore {
    match demo {
        Some(_) => CredentialStore::default(),
        None => CredentialStore::find(|name| std::env::var(name).ok()),
    }
}

/// Returns the locations of the persistent history. A demo's history is temporary, because its
/// Swarm is recreated on every run.
fn history(file: &ConfigFile, demo: Option<&skep_demo::Demo>, is_read_only: bool) -> History {
    let demo = demo.and_then(|demo| demo.socket().parent());
    let dir = demo.map_or_else(state_dir, Path::to_owned);

    // Specs contain the values of variables, and a read-only run can't roll back to them.
    let specs = SpecHistory::new(Some(dir.join("versions")));
    let versions = match file.history.specs {
        Some(false) => SpecHistory::new(None),
        None if is_read_only && demo.is_none() => specs.in_memory(),
        Some(true) | None => specs,
    };
    History {
        timeline: demo.is_none().then(|| dir.join("timeline")),
        audit: dir.join("audit.jsonl"),
        versions,
        retention: Retention {
            max_age: file.history.retention,
            max_bytes: file.history.max_size_mib.saturating_mul(1 << 20),
        },
    }
}

/// Returns where tags are listed. The demo never contacts a real registry.
fn tag_source(demo: Option<&skep_demo::Demo>) -> TagSource {
    demo.map_or(TagSource::Registry, |_| TagSource::Simulated(skep_demo::tags))
}
