//! The global options and the list of subcommands. Doc comments on arguments are their `--help` text.

mod effects;

use std::{ffi::OsString, path::PathBuf};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

pub(crate) use self::effects::Coverage;
use crate::{
    check::CheckArgs,
    config::ConfigArgs,
    container::ContainerCommand,
    cp::CpArgs,
    demo_serve::DemoServeArgs,
    df::DfArgs,
    errors::ErrorsArgs,
    events::EventsArgs,
    exec::ExecArgs,
    help::{TOPICS, add_examples, help_template, ui_examples},
    image::ImageCommand,
    images::ImagesArgs,
    logs::LogsArgs,
    monitor::MonitorArgs,
    network::NetworkCommand,
    node::NodeCommand,
    nodes::NodesArgs,
    port_forward::PortForwardArgs,
    prune::PruneArgs,
    reach::ReachArgs,
    rebalance::RebalanceArgs,
    report::ReportArgs,
    routes::RoutesArgs,
    run::RunArgs,
    shared::content::ContentCommand,
    silence::SilenceCommand,
    sites::SitesArgs,
    snapshot::SnapshotArgs,
    stack::StackCommand,
    task::TaskCommand,
    top::TopArgs,
    volume::VolumeCommand,
    why::WhyArgs,
};
pub use crate::{service::ServiceCommand, shared::args::ApplyArgs};

pub(crate) const GLOBAL: &str = "Global options";

/// A terminal UI for live Docker Swarm operation.
#[derive(Debug, Parser)]
#[command(name = "skep", version = env!("SKEP_VERSION"), disable_help_subcommand = true)]
#[command(about = "A terminal UI for live Docker Swarm operation")]
#[command(help_template = help_template(&CliCommand::augment_subcommands(clap::Command::new(""))))]
#[command(after_help = ui_examples(), mut_subcommands = |command| add_examples(command, ""))]
pub struct Cli {
    /// Docker daemon to connect to (can be repeated).
    ///
    /// An endpoint is unix:///path, tcp://host:port, ssh://user@host or one of
    /// Docker's short forms (host:2375, :2375, unix://, /path). Repeat it to add more managers of
    /// one Swarm, or more Swarms. By default, skep tries the config file, DOCKER_HOST,
    /// DOCKER_CONTEXT, the current Docker context and the local socket, in that order. The two
    /// variables choose among the clusters of the config file.
    #[arg(short = 'H', long = "host", value_name = "ENDPOINT", global = true, help_heading = GLOBAL)]
    pub hosts: Vec<String>,
    /// Docker context or cluster (can be repeated)
    #[arg(short = 'c', long = "context", value_name = "NAME", global = true, help_heading = GLOBAL)]
    pub contexts: Vec<String>,
    /// Disable all changes (or set SKEP_READ_ONLY=1)
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub read_only: bool,
    /// Contact only the given managers, unless an action needs more.
    ///
    /// skep then doesn't log in to other nodes, send requests to sites, query Prometheus or list a
    /// registry's tags by itself. A shell, a backup or a prune still reaches its node. See
    /// 'skep help contacts'.
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub manager_only: bool,
    /// If SSH can't reach a node, connect through the Swarm without asking.
    ///
    /// skep then starts a temporary task with root access on that node, and removes it when it exits.
    /// See 'skep help via-swarm'.
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub via_swarm: bool,
    /// True if the subcommand has --yes or --dry-run, so that the user expects no plan to confirm.
    #[arg(skip)]
    pub(crate) is_unattended: bool,
    /// True if the subcommand has `--no-pre-pull`.
    #[arg(skip)]
    pub(crate) skips_pre_pull: bool,
    /// Show the values of variables in redirected output, JSON and reports, as on a screen
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub reveal: bool,
    /// Color theme: dark, light, high-contrast, color-blind, nord, gruvbox, solarized, dracula,
    /// sixteen, mono or a custom theme [default: dark or light, to match the terminal]
    #[arg(long, value_name = "NAME")]
    pub theme: Option<String>,
    /// Show a read-only status board for a wall display
    #[arg(long)]
    pub wall: bool,
    /// Initial view: overview, services, nodes, tasks, events, logs, problems, sites, errors,
    /// stacks, networks, secrets, configs, images, volumes, containers, forwards, usage, map, all
    /// or clusters
    #[arg(long, value_name = "VIEW")]
    pub view: Option<String>,
    /// Use this config file instead of the default
    #[arg(long, value_name = "FILE", global = true, help_heading = GLOBAL)]
    pub config: Option<PathBuf>,
    /// Maximum percentage of a manager's time to spend on polling [default: 5]
    #[arg(long, value_name = "PERCENT")]
    pub budget: Option<f64>,
    /// Request less data and redraw less often, for very slow connections
    #[arg(long)]
    pub low_bandwidth: bool,
    /// Use only ASCII characters (automatic if the locale specifies a non-UTF-8 character set)
    #[arg(long)]
    pub ascii: bool,
    /// Disable mouse support
    #[arg(long)]
    pub no_mouse: bool,
    /// Level of skep's own log.
    ///
    /// The levels are off, error, warn, info, debug and trace. The log is in the state directory.
    #[arg(long, value_name = "LEVEL", default_value = "warn", global = true, help_heading = GLOBAL)]
    #[arg(value_parser = ["off", "error", "warn", "info", "debug", "trace"], hide_possible_values = true)]
    pub log_level: String,
    /// Use a simulated Swarm, which needs no Docker.
    ///
    /// The scenarios are story, incidents, calm, stall and no-ssh.
    #[arg(long, value_name = "SCENARIO", num_args = 0..=1, default_missing_value = "story")]
    #[arg(global = true, help_heading = GLOBAL)]
    pub demo: Option<String>,
    /// The subcommand to run instead of the UI.
    #[command(subcommand)]
    pub command: Option<CliCommand>,
}

/// The subcommands that run without the UI.
#[derive(Debug, Subcommand)]
pub enum CliCommand {
    /// Find what is wrong, and follow it to its cause
    Why(WhyArgs),
    /// Check cluster health (exit 0 OK, 1 warning, 2 critical, 3 unknown)
    Check(CheckArgs),
    /// Serve Prometheus metrics and send notifications until stopped
    Monitor(MonitorArgs),
    /// Generate a Markdown incident report with problems, evidence, changes and a timeline
    Report(ReportArgs),
    /// Print the current state of the cluster
    Snapshot(SnapshotArgs),
    /// List nodes with their access method, workload, load, memory, disk and version differences
    Nodes(NodesArgs),
    /// Drain or activate a node, or print its own logs
    Node {
        /// The subcommand.
        #[command(subcommand)]
        command: NodeCommand,
    },
    /// Spread tasks evenly across the nodes, starting replacements first
    Rebalance(RebalanceArgs),
    /// List the hosts, paths and ports that lead to services, with their faults
    Routes(RoutesArgs),
    /// Show the request rate, failures and latency of each site (exit 2 if one fails)
    Sites(SitesArgs),
    /// Find where a request fails (exit 0 yes, 2 no, 3 not fully tested)
    Reach(ReachArgs),
    /// List the services, tasks, nodes or stacks that use the most memory or CPU
    Top(TopArgs),
    /// List the images on all nodes, and the space that a prune would free
    Images(ImagesArgs),
    /// Show what fills each node's disk
    Df(DfArgs),
    /// Remove images that no service, rollback or container needs from the nodes
    Prune(PruneArgs),
    /// Remove a stopped container that Swarm doesn't own
    Container {
        /// The subcommand.
        #[command(subcommand)]
        command: ContainerCommand,
    },
    /// Copy an image between nodes
    Image {
        /// The subcommand.
        #[command(subcommand)]
        command: ImageCommand,
    },
    /// List, browse, back up, restore and remove volumes
    Volume {
        /// The subcommand.
        #[command(subcommand)]
        command: VolumeCommand,
    },
    /// Create, remove and diagnose overlay networks
    Network {
        /// The subcommand.
        #[command(subcommand)]
        command: NetworkCommand,
    },
    /// Serve the simulated Swarm to any Docker client
    DemoServe(DemoServeArgs),
    /// Print service logs in chronological order, including those of stopped tasks
    Logs(LogsArgs),
    /// List the distinct errors in the logs of services, new ones first
    Errors(ErrorsArgs),
    /// Print the timeline of changes and failures
    Events(EventsArgs),
    /// Run a shell or a command in a task's container (exits with the command's code, 125 if
    /// unreachable, 126 if it can't start)
    Exec(ExecArgs),
    /// Run a command once with a service's image, environment, secrets and networks (exits with
    /// the command's code)
    Run(RunArgs),
    /// Copy a file or a directory to or from a task's container
    Cp(CpArgs),
    /// Forward local ports to a service or a task until stopped
    PortForward(PortForwardArgs),
    /// Restart a single task
    Task {
        /// The subcommand.
        #[command(subcommand)]
        command: TaskCommand,
    },
    /// List, scale, update, roll back, stop and remove services
    Service {
        /// The subcommand.
        #[command(subcommand)]
        command: ServiceCommand,
    },
    /// Plan, deploy, list, stop and remove stacks
    #[command(args_override_self = true)]
    Stack {
        /// Accepted for compatibility with Docker 20.10.
        #[arg(long, global = true, hide = true, value_parser = ["swarm"])]
        orchestrator: Option<String>,
        /// The subcommand.
        #[command(subcommand)]
        command: StackCommand,
    },
    /// List Docker contexts and configured clusters with their endpoints and reachability
    Contexts,
    /// Check the setup and the connections, and print a report that is safe to share (exit 0 no
    /// failures, 1 failures)
    Doctor {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Silence the alerts for planned work
    Silence {
        /// The subcommand.
        #[command(subcommand)]
        command: SilenceCommand,
    },
    /// Create and rotate secrets
    Secret {
        /// The subcommand.
        #[command(subcommand)]
        command: ContentCommand,
    },
    /// Create and rotate Swarm configs, or print the path or an example of skep's config file
    Config(ConfigArgs),
    /// Read or search the manual
    Help {
        /// A page, a command, an action, a rule, or words to search for (omit to list the pages)
        #[arg(value_name = "WORD")]
        words: Vec<String>,
    },
    /// Print a shell completion script
    Completions {
        /// Shell to generate completions for
        shell: clap_complete::Shell,
    },
    /// Print the man page
    Man,
}

impl Cli {
    /// Parses a command line.
    ///
    /// # Errors
    /// Returns the usage error, or the help that was requested.
    pub fn from_args(args: impl Iterator<Item = OsString>) -> Result<Self, clap::Error> {
        let mut command = Self::command();
        let matches = command.try_get_matches_from_mut(disambiguate_demo_flag(args))?;
        let mut cli =
            Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;

        let mut innermost = &matches;
        while let Some((_, subcommand)) = innermost.subcommand() {
            innermost = subcommand;
        }
        let is_set = |flag| matches!(innermost.try_get_one(flag), Ok(Some(true)));
        cli.is_unattended = is_set("yes") || is_set("dry_run");
        cli.skips_pre_pull = is_set("no_pre_pull");
        Ok(cli)
    }
}

/// Rewrites a bare `--demo` so that a subcommand, or an argument of one, is not parsed as a
/// scenario name. Arguments after `--` belong to another program and are left alone.
pub fn disambiguate_demo_flag(mut args: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let cli = Cli::command();
    let mut out: Vec<OsString> = Vec::new();
    let mut in_subcommand = false;
    while out.last().is_none_or(|last| last != "--")
        && let Some(arg) = args.next()
    {
        in_subcommand |= !out.is_empty() && cli.find_subcommand(&arg).is_some();
        if let Some(last) = out.last_mut().filter(|last| *last == "--demo")
            && in_subcommand
            && !skep_demo::SCENARIOS.iter().any(|scenario| arg == *scenario)
        {
            *last = "--demo=story".into();
        }
        out.push(arg);
    }
    out.extend(args);
    out
}

/// Returns the command definition used to generate shell completions. Help topics become
/// subcommands, because not every shell can complete positional values.
pub fn completion_command() -> clap::Command {
    let topics = TOPICS.iter().map(|topic| clap::Command::new(topic.name).about(topic.about));
    let help = clap::Command::new("help").about("Show help on a topic").subcommands(topics);
    Cli::command().mut_subcommand("help", |_| help.disable_help_subcommand(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn c_is_a_context_before_the_subcommand_and_a_file_after_it() {
        let line = "skep -c prod stack plan shop -c a.yml -cb.yml --json";
        let cli = Cli::try_parse_from(line.split(' ')).unwrap();
        assert_eq!(cli.contexts, ["prod"]);
        let Some(CliCommand::Stack { command: StackCommand::Plan { files, json, .. }, .. }) =
            cli.command
        else {
            panic!("{:?}", cli.command)
        };
        assert_eq!(files.files, [PathBuf::from("a.yml"), "b.yml".into()]);
        assert!(json && files.name == "shop");
        for line in ["skep check -c prod", "skep stack plan shop --context prod -c a.yml"] {
            assert_eq!(Cli::try_parse_from(line.split(' ')).unwrap().contexts, ["prod"], "{line}");
        }
        let help =
            Cli::try_parse_from(["skep", "stack", "deploy", "--help"]).unwrap_err().to_string();
        assert_eq!(help.matches(" -c, ").count(), 1, "{help}");
    }

    #[test]
    fn own_options_come_before_the_global_ones() {
        let help = Cli::try_parse_from(["skep", "volume", "backup", "-h"]).unwrap_err().to_string();
        let (own, global) = help.split_once(GLOBAL).unwrap();
        assert!(
            own.contains("--node") && !own.contains("--host") && global.contains("--host"),
            "{help}"
        );
    }

    fn parse_stack(line: &str) -> StackCommand {
        match Cli::try_parse_from(format!("skep stack {line}").split(' ')).unwrap().command {
            Some(CliCommand::Stack { command, .. }) => command,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn docker_flag_syntax_is_accepted() {
        for (flags, expected) in [
            ("--prune", [false, false, true, false]),
            ("-dq", [true, true, false, false]),
            ("--detach=false --prune=true --rollback-on-failure", [false, false, true, true]),
            ("--detach -d=false --rollback-on-failure", [false, false, false, true]),
        ] {
            let line = format!("up -c a.yml,b.yml --orchestrator swarm {flags} shop");
            let StackCommand::Deploy { files, options } = parse_stack(&line) else { panic!() };
            let actual =
                [options.detach, options.quiet, files.flags.prune, options.rollback_on_failure];
            assert_eq!((actual, files.files.len()), (expected, 2), "{flags}");
        }
        let removal = parse_stack("down --detach=false a b");
        assert!(
            matches!(removal, StackCommand::Rm { names, detach: false, .. } if names == ["a", "b"])
        );
        for line in ["list", "ps --no-trunc -qf name=a a", "services a", "config -c a.yml"] {
            parse_stack(line);
        }
    }

    #[test]
    fn subcommand_or_its_argument_after_demo_flag_is_not_parsed_as_scenario() {
        for (line, demo) in [
            ("--demo", "story"),
            ("--demo calm", "calm"),
            ("--demo stack ls", "story"),
            ("stack ls --demo", "story"),
            ("stack ls --demo calm", "calm"),
            ("stack ps --demo shop", "story"),
        ] {
            let args = ["skep"].into_iter().chain(line.split(' ')).map(OsString::from);
            let cli = Cli::try_parse_from(disambiguate_demo_flag(args)).unwrap();
            assert_eq!(
                (cli.demo.as_deref(), cli.command.is_some()),
                (Some(demo), line.contains("stack"))
            );
        }
    }

    #[test]
    fn demo_flag_in_a_container_command_is_not_rewritten() {
        let args: Vec<OsString> =
            "skep exec web -- app --demo check".split(' ').map(OsString::from).collect();
        assert_eq!(disambiguate_demo_flag(args.clone().into_iter()), args);
    }
}
