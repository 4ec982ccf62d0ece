//! The subcommands, one per module, and their shared code: errors, exit codes and one-shot reads of
//! a Swarm.

mod check;
mod contexts;
mod demo_serve;
mod ends;
mod exec;
mod fault;
pub mod help;
mod log_in;
mod logs;
mod nodes;
mod output;
mod permit;
mod read_swarms;
mod report;
mod snapshot;
mod stack;
mod table;
mod taken;
mod target;
mod tui;

use std::{io::IsTerminal, path::Path, time::Duration};

use clap::CommandFactory;

use self::fault::{FAILED, Fault, USAGE, fault};
use self::output::{clean_panics, complain, log_to_file, print};
pub use self::{
    check::{Verdict, check},
    contexts::{ContextLine, contexts_text},
    exec::find_task,
    logs::LogPrinter,
    nodes::{NodeLine, nodes_json, nodes_text},
    output::print_usage,
    permit::{permit, permit_shell},
    snapshot::{snapshot_json, snapshot_text},
    stack::{drift_json, drift_text, stack_plan_json, stack_plan_text},
    taken::Taken,
    tui::keymap,
};
use crate::{
    cli::{self, Cli, StackSub, Sub},
    cluster::{Since, Timestamp},
    config::{ConfigFile, EXAMPLE, default_path, state_dir},
    connect::{Choice, DockerDir, Endpoint, Wanted, choose, unopened},
    demo,
    keep::{self, History, Versions},
    session::LogQuery,
    text::parse_ago,
};

/// Runs the command given on the command line and returns its exit code.
pub fn run(cli: Cli) -> u8 {
    clean_panics();
    keep::allow_own_files();
    match without_a_swarm(&cli).and_then(|done| done.map_or_else(|| with_a_swarm(cli), Ok)) {
        Ok(code) => code,
        Err(Fault { lines, code }) => {
            complain(&lines);
            code
        }
    }
}

/// Runs the command if it needs neither the config file nor an engine. Returns `None` otherwise.
fn without_a_swarm(cli: &Cli) -> Result<Option<u8>, Fault> {
    let text = match &cli.command {
        Some(Sub::Completions { shell }) => {
            // Generate into a buffer, because `clap_complete` panics on write errors.
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut cli::for_completion(), "skep", &mut script);
            String::from_utf8_lossy(&script).into_owned()
        }
        Some(Sub::Man) => {
            let mut page = Vec::new();
            let man = clap_mangen::Man::new(Cli::command());
            man.render(&mut page).map_err(|e| fault(FAILED)(e.to_string()))?;
            String::from_utf8_lossy(&page).into_owned()
        }
        Some(Sub::Config { path: true, .. }) => {
            let path = default_path().ok_or_else(|| fault(FAILED)("no home directory".into()))?;
            format!("{}\n", path.display())
        }
        Some(Sub::Config { .. }) => EXAMPLE.to_owned(),
        Some(Sub::Help { topic }) => help::help(topic.as_deref()).unwrap_or_default(),
        _ => return Ok(None),
    };
    print(&text).map(|()| Some(0))
}

fn with_a_swarm(cli: Cli) -> Result<u8, Fault> {
    let file = ConfigFile::load(cli.config.as_deref()).map_err(|e| fault(USAGE)(e.to_string()))?;
    let _log = log_to_file(&cli.log_level);
    crate::recorder::end_left_over();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|e| fault(FAILED)(e.to_string()))?;
    let code = runtime.block_on(dispatch(cli, file));
    // Don't wait for streams that are blocked on an unresponsive engine.
    runtime.shutdown_timeout(Duration::from_millis(200));
    if keep::DISK.is_behind() {
        complain(&["the state directory's disk is still not responding. Pending audit and shell records may be lost, and skep may be unable to exit until the disk recovers.".into()]);
    }
    code
}

async fn dispatch(cli: Cli, file: ConfigFile) -> Result<u8, Fault> {
    let env = |name: &str| std::env::var(name).ok();
    let docker = DockerDir::find(env);
    if let Some(serve @ Sub::DemoServe { .. }) = &cli.command {
        return demo_serve::run(serve).await;
    }
    if let Some(Sub::Stack {
        command: StackSub::Config { files, skip_interpolation, .. }, ..
    }) = &cli.command
    {
        return stack::config(files, *skip_interpolation).await;
    }
    let wishes = tui::wishes(&cli, &file)?;
    if let Some(Sub::Contexts) = &cli.command {
        return contexts::run(&file, &docker, env).await;
    }
    // The simulated Swarm runs until `demo` is dropped.
    let (mut choice, demo) = match &cli.demo {
        None => {
            let choice = choose(&cli.hosts, &cli.contexts, &file, &docker, env);
            (choice.map_err(|e| fault(USAGE)(e.to_string()))?, None)
        }
        Some(scenario) => {
            let demo = demo::start(scenario).await.map_err(fault(USAGE))?;
            let endpoints = vec![Endpoint::Unix(demo.socket().to_owned())];
            let clusters = vec![Wanted { endpoints, ..Wanted::default() }];
            (Choice { clusters, ..Choice::default() }, Some(demo))
        }
    };
    if choice.clusters.is_empty() {
        return Err(fault(USAGE)(choice.notices.join("; ")));
    }
    // In demo mode, don't offer the real clusters that are configured on this machine.
    let mut unopened = if demo.is_none() { unopened(&choice, &file, &docker) } else { Vec::new() };
    let others = unopened.iter_mut().filter_map(|one| one.wanted.as_mut().ok());
    for cluster in choice.clusters.iter_mut().chain(others) {
        cluster.read_only |= cli.read_only || cli.wall || file.read_only;
    }
    let thresholds = file.triage.thresholds();
    match &cli.command {
        Some(Sub::Check { json, only, ignore }) => {
            check::run(choice, thresholds, *json, only, ignore).await
        }
        Some(Sub::Logs { services, since, tail, grep, follow, json, timestamps }) => {
            let query = LogQuery {
                services: services.clone(),
                since: since.as_deref().map(moment).transpose().map_err(fault(USAGE))?,
                tail: match tail.as_str() {
                    "all" => None,
                    n => Some(n.parse().map_err(|_| {
                        fault(USAGE)(format!("invalid --tail value '{n}'. Use a number or 'all'."))
                    })?),
                },
                follow: *follow,
            };
            let on_terminal = std::io::stdout().is_terminal();
            let printer = LogPrinter::new(grep.as_deref(), *json, *timestamps, on_terminal);
            logs::run(choice, query, printer.map_err(fault(USAGE))?).await
        }
        Some(Sub::Report { since, out }) => {
            let since = moment(since).map_err(fault(USAGE))?;
            report::run(choice, &thresholds, history(&file, demo.as_ref()), since, out.as_deref())
                .await
        }
        Some(Sub::Nodes { login, json }) => nodes::run(choice, *login, *json).await,
        Some(Sub::Exec { task, command, yes, debug }) => {
            let wish = exec::Wish { task, command, yes: *yes, debug: *debug };
            exec::run(choice, &history(&file, demo.as_ref()), &wish).await
        }
        Some(Sub::Stack { command, .. }) => {
            let canary_watch = file.rollout.watch.max(tui::SHORTEST_WATCH);
            stack::run(choice, command, history(&file, demo.as_ref()), canary_watch).await
        }
        Some(Sub::Snapshot { json }) => snapshot::run(choice, &thresholds, *json).await,
        _ => tui::run(&cli, &file, (choice, unopened), demo.as_ref(), wishes).await,
    }
}

/// Parses a `--since` value, which is either a timestamp or a duration before now.
fn moment(text: &str) -> Result<Since, String> {
    let at = Timestamp::parse(text).map(Since::At);
    at.or_else(|| parse_ago(text).map(Since::Ago)).ok_or_else(|| {
        format!("invalid --since value '{text}'. Examples: 90s, 15m, 2h, 2026-11-21T14:03:12Z")
    })
}

/// Returns the locations of the persistent history. A demo's history is temporary, because its
/// Swarm is recreated on every run.
fn history(file: &ConfigFile, demo: Option<&demo::Demo>) -> History {
    let demo = demo.and_then(|demo| demo.socket().parent());
    let dir = demo.map_or_else(state_dir, Path::to_owned);
    History {
        timeline: demo.is_none().then(|| dir.join("timeline")),
        audit: dir.join("audit.jsonl"),
        versions: Versions::new(file.history.specs.then(|| dir.join("versions"))),
    }
}
