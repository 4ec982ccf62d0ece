//! Command-line arguments. Doc comments on the arguments are their `--help` text.

mod effects;
mod logs;
mod service;
mod transfer;

use std::{ffi::OsString, net::SocketAddr, path::PathBuf, time::Duration};

use clap::{Arg, ArgAction, CommandFactory, Parser, Subcommand, builder::BoolishValueParser};
use skep_action::plan::PortMapping;
use skep_config::FailOn;

pub(crate) use self::effects::Coverage;
pub use self::{
    logs::{ErrorsArgs, EventsArgs, LogsArgs, MinLevel, NodeLogsArgs, SelectArgs, WhyArgs},
    service::{Format, ListArgs, NetworkCreateArgs, RolloutArgs, UpdateArgs},
    transfer::{BackupArgs, ImageCommand, MoveArgs, RestoreArgs, VolumeCommand},
};
use crate::help::{TOPICS, add_examples, help_template, ui_examples};

const GLOBAL: &str = "Global options";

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
    /// The scenarios are story, incidents, calm and stall.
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
    Check {
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Also send one request to each site
        #[arg(long)]
        sites: bool,
        /// Check only this rule (can be repeated)
        #[arg(long, value_name = "RULE")]
        only: Vec<String>,
        /// Skip this rule (can be repeated)
        #[arg(long, value_name = "RULE")]
        ignore: Vec<String>,
    },
    /// Serve Prometheus metrics and send notifications until stopped
    Monitor(MonitorArgs),
    /// Generate a Markdown incident report with problems, evidence, changes and a timeline
    Report {
        /// Start of the reported period (15m, 14:00, yesterday, 2026-11-21T14:00)
        #[arg(long, value_name = "TIME", default_value = "1h", allow_hyphen_values = true)]
        since: String,
        /// Write to a new file instead of standard output (the file must not exist)
        #[arg(long, short, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Print the current state of the cluster
    Snapshot {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List nodes with their access method, workload, load, memory, disk and version differences
    Nodes {
        /// Prompt for host keys, passphrases and passwords on nodes that require them
        #[arg(long)]
        login: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Drain or activate a node, or print its own logs
    Node {
        /// The subcommand.
        #[command(subcommand)]
        command: NodeCommand,
    },
    /// Spread tasks evenly across the nodes, starting replacements first
    Rebalance(RebalanceArgs),
    /// List the hosts, paths and ports that lead to services, with their faults
    Routes {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show the request rate, failures and latency of each site (exit 2 if one fails)
    Sites {
        /// Count the requests since this time, such as 1h or 14:30 [default: 1m]
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Find where a request fails (exit 0 yes, 2 no, 3 not fully tested)
    Reach {
        /// The URL to request, or the service or task to connect from
        #[arg(value_name = "URL|FROM")]
        from: String,
        /// The service or host name to connect to, with an optional port
        #[arg(value_name = "TO[:PORT]")]
        to: Option<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List the services, tasks, nodes or stacks that use the most memory or CPU
    Top {
        /// What to list: service, task, node or stack
        #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
        by: TopGroup,
        /// What to sort by: memory or cpu
        #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
        sort: TopOrder,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List the images on all nodes, and the space that a prune would free
    Images {
        /// Check which services run an older image than their tag names
        #[arg(long)]
        outdated: bool,
        /// Also list each service's newest patch, minor and major version
        #[arg(long, requires = "outdated")]
        newer: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show what fills each node's disk
    Df {
        /// Measure only this node (can be repeated)
        #[arg(long = "node", value_name = "NAME")]
        nodes: Vec<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Remove images that no service, rollback or container needs from the nodes
    Prune(PruneArgs),
    /// Copy an image between nodes
    Image {
        /// The subcommand.
        #[command(subcommand)]
        command: ImageCommand,
    },
    /// List, back up, restore and remove volumes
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
    DemoServe {
        /// Unix socket to listen on
        #[arg(long, value_name = "PATH")]
        socket: PathBuf,
        /// Scenario to run if no object counts are given
        #[arg(long, default_value = "story")]
        scenario: String,
        /// Number of nodes
        #[arg(long)]
        nodes: Option<usize>,
        /// Number of services
        #[arg(long)]
        services: Option<usize>,
        /// Number of tasks
        #[arg(long)]
        tasks: Option<usize>,
        /// Number of stacks to divide the services into
        #[arg(long)]
        stacks: Option<usize>,
        /// Number of networks to attach the services to
        #[arg(long)]
        networks: Option<usize>,
        /// Number of task changes per second
        #[arg(long, value_name = "N")]
        churn: Option<f64>,
        /// Seed for the random number generator
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Inject a fault (can be repeated): delay=MS, cut, garbage, error, endless, no-leader,
        /// worker, locked, expired, old, new, skip-events, stall-logs, endless-logs,
        /// silent-logs=NODE, broken-logs=NODE, conflict, wrong-cluster, silent,
        /// silent=PART@FROM-UNTIL, hostile, deny=PART, cut-events=MS
        #[arg(long, value_name = "FAULT")]
        fault: Vec<String>,
    },
    /// Print service logs in chronological order, including those of stopped tasks
    Logs(LogsArgs),
    /// List the distinct errors in the logs of services, new ones first
    Errors(ErrorsArgs),
    /// Print the timeline of changes and failures
    Events(EventsArgs),
    /// Run a shell or a command in a task's container (exits with the command's code, 125 if
    /// unreachable, 126 if it can't start)
    Exec {
        /// Task name (such as web.2), task ID, container ID or a prefix of one of these, or the
        /// name of a service that has a single task
        #[arg(value_name = "TASK")]
        task: String,
        /// Command and its arguments [default: bash if available, otherwise sh]
        #[arg(last = true, value_name = "COMMAND")]
        command: Vec<String>,
        /// Don't ask for confirmation, even in production
        #[arg(long, short)]
        yes: bool,
        /// Run in a debug container that shares the task's processes and network (for images
        /// without a shell)
        #[arg(long)]
        debug: bool,
        /// Treat TASK as a service, and run the command in all of its running tasks
        #[arg(long, short, requires = "command", conflicts_with = "debug")]
        all: bool,
        /// Show the plan without running the command (requires --all)
        #[arg(long, requires = "all")]
        dry_run: bool,
    },
    /// Run a command once with a service's image, environment, secrets and networks (exits with
    /// the command's code)
    Run {
        /// Service name or ID prefix
        #[arg(value_name = "SERVICE")]
        service: String,
        /// Command and its arguments
        #[arg(last = true, required = true, value_name = "COMMAND")]
        command: Vec<String>,
        /// Run the command directly instead of passing it to the entrypoint
        #[arg(long)]
        no_entrypoint: bool,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Copy a file or a directory to or from a task's container
    Cp {
        /// TASK:PATH or a local path (end a directory with /. to copy only its contents)
        #[arg(value_name = "SOURCE")]
        source: String,
        /// A local path or TASK:PATH
        #[arg(value_name = "DESTINATION")]
        destination: String,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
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
    #[command(group = clap::ArgGroup::new("what").required(true), subcommand_negates_reqs = true)]
    Config {
        /// Print the path of the config file
        #[arg(long, group = "what")]
        path: bool,
        /// Print an example config that explains every setting
        #[arg(long, group = "what")]
        example: bool,
        /// The subcommand.
        #[command(subcommand)]
        command: Option<ContentCommand>,
    },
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

/// The options of `skep monitor`.
#[derive(Debug, clap::Args)]
pub struct MonitorArgs {
    /// IP address and port for /metrics and /healthz [default: 127.0.0.1:9675]
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<SocketAddr>,
    /// Also send one request to each site every minute
    #[arg(long)]
    pub sites: bool,
    /// Send a sample message to each notification target and exit
    #[arg(long, conflicts_with = "listen")]
    pub test: bool,
}

/// The options of `skep port-forward`.
#[derive(Debug, clap::Args)]
pub struct PortForwardArgs {
    /// Service to follow across restarts and moves, or a single task (such as web.2)
    #[arg(value_name = "SERVICE|TASK")]
    pub target: String,
    /// TCP port of the task, and the port on 127.0.0.1 if it differs (:PORT picks a free one)
    #[arg(value_name = "[LOCAL:]PORT", required = true)]
    pub ports: Vec<PortMapping>,
    /// Don't ask for confirmation, even in production
    #[arg(long, short)]
    pub yes: bool,
}

/// The subcommands of `skep task`.
#[derive(Debug, Subcommand)]
pub enum TaskCommand {
    /// Stop a task's container and wait until Swarm has replaced the task
    Restart {
        /// Task name (such as web.2), task ID or container ID
        #[arg(value_name = "TASK")]
        task: String,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

/// The options that determine whether a plan is applied.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct ConfirmArgs {
    /// Show the plan without applying it
    #[arg(long)]
    pub dry_run: bool,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// Exit with 1 before the first write if the plan has a warning of this severity or worse
    /// [default with --yes: loss]
    #[arg(long, value_name = "SEVERITY")]
    pub fail_on: Option<FailOn>,
}

/// The kind of object that `skep top` lists.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum TopGroup {
    #[default]
    Service,
    Task,
    Node,
    Stack,
}

/// The metric that `skep top` sorts by.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum TopOrder {
    #[default]
    Memory,
    Cpu,
}

/// The options of every command that applies a plan and waits for the result.
#[derive(Debug, clap::Args)]
pub struct ApplyArgs {
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
    /// How long to wait for services to converge, such as 90s, 15m or 2h
    #[arg(long, value_name = "TIME", default_value = "15m")]
    pub timeout: String,
}

/// The subcommands of `skep node`.
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// A change of the node's availability.
    #[command(flatten)]
    Availability(AvailabilityCommand),
    /// Print the engine's or the kernel's log from a node's systemd journal
    Logs(NodeLogsArgs),
}

/// The subcommands of `skep node` that change the node's availability.
#[derive(Debug, Subcommand)]
pub enum AvailabilityCommand {
    /// Move all tasks off a node and wait until they have left
    Drain {
        /// Hostname or ID of the node
        #[arg(value_name = "NAME")]
        name: String,
        /// Start replacements before stopping tasks, or finish an interrupted graceful drain
        #[arg(long)]
        graceful: bool,
        /// How the plan is applied.
        #[command(flatten)]
        apply: ApplyArgs,
    },
    /// Let a node accept tasks again and wait until it is ready, or undo an interrupted drain
    Activate {
        /// Hostname or ID of the node
        #[arg(value_name = "NAME")]
        name: String,
        /// Exit after the write instead of waiting until the node is ready
        #[arg(long, short)]
        detach: bool,
        /// How the plan is applied.
        #[command(flatten)]
        apply: ApplyArgs,
    },
}

/// The options of `skep rebalance`.
#[derive(Debug, clap::Args)]
pub struct RebalanceArgs {
    /// Services to rebalance [default: all]
    #[arg(value_name = "SERVICE")]
    pub services: Vec<String>,
    /// Undo an interrupted rebalance instead of finishing it
    #[arg(long, conflicts_with = "services")]
    pub undo: bool,
    /// How the plan is applied.
    #[command(flatten)]
    pub apply: ApplyArgs,
}

/// The subcommands of `skep network`.
#[derive(Debug, Subcommand)]
pub enum NetworkCommand {
    /// Compare each node's view of the overlay networks with the manager's tasks (exit 0 healthy,
    /// 2 unhealthy, 3 unknown)
    Check(NetworkCheckArgs),
    /// List the Swarm's networks
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Create an overlay network
    Create(NetworkCreateArgs),
    /// Remove networks that no service uses
    #[command(visible_alias = "remove")]
    Rm {
        /// Network names or IDs
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
}

/// The options of `skep network check`.
#[derive(Debug, clap::Args)]
pub struct NetworkCheckArgs {
    /// Network name or ID [default: all overlay networks]
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    /// Also test DNS, virtual IPs and small and large packets from inside a task on each node
    #[arg(long)]
    pub probe: bool,
    /// Don't ask for confirmation before probing
    #[arg(long, short)]
    pub yes: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The options of `skep prune`.
#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Prune only this node (can be repeated)
    #[arg(long = "node", value_name = "NAME")]
    pub nodes: Vec<String>,
    /// Keep images and build cache that are newer than this, such as 12h or 30d
    #[arg(long, value_name = "TIME", default_value = "7d")]
    pub older_than: String,
    /// Also remove images that may not exist in any registry
    #[arg(long)]
    pub include_local: bool,
    /// Also remove the build cache
    #[arg(long)]
    pub build_cache: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
    /// Print JSON (requires --yes or --dry-run)
    #[arg(long)]
    pub json: bool,
}

/// The subcommands of `skep silence`.
#[derive(Debug, Subcommand)]
pub enum SilenceCommand {
    /// Silence nodes, services, stacks or rules for a limited time
    Add(SilenceArgs),
    /// List the silences that are in effect
    #[command(visible_alias = "list")]
    Ls {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// End silences early
    #[command(visible_alias = "remove")]
    Rm {
        /// Silence names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
}

/// The options of `skep silence add`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("scope").required(true).multiple(true))]
pub struct SilenceArgs {
    /// Silence this node (can be repeated)
    #[arg(long = "node", value_name = "NAME", group = "scope")]
    pub nodes: Vec<String>,
    /// Silence this service (can be repeated)
    #[arg(long = "service", value_name = "NAME", group = "scope")]
    pub services: Vec<String>,
    /// Silence this stack (can be repeated)
    #[arg(long = "stack", value_name = "NAME", group = "scope")]
    pub stacks: Vec<String>,
    /// Silence only this rule (can be repeated)
    #[arg(long = "rule", value_name = "RULE", group = "scope")]
    pub rules: Vec<String>,
    /// How long the silence lasts, such as 30m or 2h (at most 30d)
    #[arg(long = "for", value_name = "TIME")]
    pub duration: String,
    /// The reason, which is shown with each silenced problem
    #[arg(long, value_name = "TEXT")]
    pub comment: Option<String>,
    /// How the plan is applied.
    #[command(flatten)]
    pub options: ApplyArgs,
}

/// The subcommands of `skep secret` and `skep config`.
#[derive(Debug, Subcommand)]
pub enum ContentCommand {
    /// Create one from a file or standard input
    Create(ContentArgs),
    /// Create the next version (NAME-HASH), and update the services that use it one at a time
    Rotate(ContentArgs),
}

/// The arguments for creating or rotating a secret or config.
#[derive(Debug, clap::Args)]
pub struct ContentArgs {
    /// Name of the secret or config
    #[arg(value_name = "NAME")]
    pub name: String,
    /// File with the content, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// How the plan is applied.
    #[command(flatten)]
    pub options: ApplyArgs,
}

/// The subcommands of `skep service`.
#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// List services
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// List the tasks of services
    Ps {
        /// Service names or IDs
        #[arg(value_name = "SERVICE", required = true)]
        names: Vec<String>,
        /// Which tasks are printed, and how.
        #[command(flatten)]
        list: ListArgs,
    },
    /// Print the engine's description of services as YAML
    Inspect {
        /// Service names or IDs
        #[arg(value_name = "SERVICE", required = true)]
        names: Vec<String>,
        /// Print a JSON array, as Docker does
        #[arg(long)]
        json: bool,
        /// With "json", the same as --json
        #[arg(long, short, value_parser = Format::parse_for_inspect)]
        format: Option<Format>,
        /// Don't mask values that look like passwords or tokens
        #[arg(long)]
        reveal: bool,
    },
    /// Print service logs, like 'skep logs'
    Logs(LogsArgs),
    /// Scale services and wait until they converge (exit 0 converged, 1 failed)
    Scale {
        /// A service and its replica count, such as web=5, web=+2 or web=-1
        #[arg(value_name = "SERVICE=REPLICAS", required = true)]
        counts: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        rollout: RolloutArgs,
    },
    /// Update a service and wait until it converges (exit 0 converged, 1 failed or rolled back)
    #[command(args_override_self = true)]
    Update(UpdateArgs),
    /// Restore a service's previous spec and wait until it converges (exit 0 converged, 1 failed)
    Rollback {
        /// Service name or ID
        #[arg(value_name = "SERVICE")]
        name: String,
        /// How the plan is applied.
        #[command(flatten)]
        rollout: RolloutArgs,
    },
    /// Remove services (volumes are kept)
    #[command(visible_alias = "remove")]
    Rm {
        /// Service names or IDs
        #[arg(value_name = "SERVICE", required = true)]
        names: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
    /// Move a service to another node together with its local volumes
    Move(MoveArgs),
    /// Stop all tasks of services, and remember how to start them again
    Stop {
        /// Service names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
    /// Start stopped services
    Start {
        /// Service names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// Start on any node, even if the service's local volume is on another one
        #[arg(long)]
        no_pin: bool,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
}

/// The subcommands of `skep stack`. They accept the command lines of `docker stack`.
#[derive(Debug, Subcommand)]
pub enum StackCommand {
    /// Show what a deploy would change (exit 0 no changes, 2 changes, 1 error)
    #[command(mut_args = allow_explicit_bool)]
    Plan {
        /// The Compose files and their options.
        #[command(flatten)]
        files: StackFiles,
        /// Exit with 1 if the plan has a warning of this severity or worse
        #[arg(long, value_name = "SEVERITY")]
        fail_on: Option<FailOn>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Create or update a stack and wait until it converges (exit 0 converged, 1 failed)
    #[command(visible_alias = "up", mut_args = allow_explicit_bool)]
    Deploy {
        /// The Compose files and their options.
        #[command(flatten)]
        files: StackFiles,
        /// How the plan is applied.
        #[command(flatten)]
        options: DeployArgs,
    },
    /// List stacks
    #[command(visible_alias = "list")]
    Ls {
        /// Format the output with a Go template, as Docker does
        #[arg(long, value_name = "TEMPLATE", conflicts_with = "json")]
        format: Option<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show changes made since the last deploy (exit 0 none, 2 changes, 1 error)
    Drift {
        /// Stack name [default: all stacks]
        #[arg(value_name = "NAME")]
        name: Option<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Print the changes as a Compose file that overrides the deployed one
        #[arg(long, requires = "name", conflicts_with = "json")]
        yaml: bool,
    },
    /// Print a running stack as a Compose file
    Export {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// Write DIR/compose.yml and the config files instead (- for standard output)
        #[arg(long, short, value_name = "DIR")]
        output: Option<PathBuf>,
    },
    /// List the tasks of a stack
    #[command(mut_args = allow_explicit_bool)]
    Ps {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// Options that select Docker's output format.
        #[command(flatten)]
        docker: DockerListArgs,
        /// Show IDs instead of names, as Docker does
        #[arg(long, conflicts_with = "json")]
        no_resolve: bool,
        /// Don't truncate Docker's output (skep's own is never truncated)
        #[arg(long)]
        no_trunc: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List the services of a stack
    #[command(mut_args = allow_explicit_bool)]
    Services {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// Options that select Docker's output format.
        #[command(flatten)]
        docker: DockerListArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Stop the services of a stack, except for jobs and finished one-shots
    Stop {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
    /// Start the stopped services of a stack
    Start {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// Start on any node, even if a service's local volume is on another one
        #[arg(long)]
        no_pin: bool,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
    /// Remove stacks with their services, secrets, configs and networks (volumes are kept)
    #[command(visible_aliases = ["remove", "down"], mut_args = allow_explicit_bool)]
    Rm {
        /// Stack names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
        /// Exit after the last removal instead of waiting for all tasks to stop
        #[arg(long, short)]
        detach: bool,
    },
    /// Print the merged and interpolated Compose files, as Docker does
    #[command(mut_args = allow_explicit_bool)]
    Config {
        /// Compose file, or - for standard input (can be repeated)
        #[arg(short = 'c', long = "compose-file", value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// Replaces the global option, so that `-c` can name a Compose file.
        #[arg(long = "context", value_name = "NAME", hide = true)]
        contexts: Vec<String>,
        /// Merge the files without substituting variables
        #[arg(long)]
        skip_interpolation: bool,
    },
}

/// The options that determine the plan of a deploy.
#[derive(Debug, clap::Args)]
pub struct StackFiles {
    /// Stack name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Compose file, or - for standard input (can be repeated)
    #[arg(short = 'c', long = "compose-file", value_name = "FILE", required = true)]
    #[arg(value_delimiter = ',')]
    pub files: Vec<PathBuf>,
    /// Docker context or cluster (-c is --compose-file)
    // Replaces the global option, so that `-c` can name a Compose file as it does in Docker.
    #[arg(long = "context", value_name = "NAME", help_heading = GLOBAL)]
    pub contexts: Vec<String>,
    /// Read variables for the Compose files from FILE, such as .env (can be repeated)
    #[arg(long = "env-file", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
    /// Read the files with Docker Compose, and deploy in the order of depends_on
    #[arg(long)]
    pub compose_spec: bool,
    /// Enable the services of this Compose profile (can be repeated)
    #[arg(long = "profile", value_name = "NAME")]
    pub profiles: Vec<String>,
    /// Remove services that are not in the Compose files
    #[arg(long)]
    pub prune: bool,
    /// When to query the registry for image digests [default: always]
    #[arg(long, value_name = "WHEN", value_parser = ["always", "changed", "never"])]
    pub resolve_image: Option<String>,
    /// Create a new version (NAME-HASH) of each config whose content has changed
    #[arg(long)]
    pub rotate: bool,
    /// Create a new version (NAME-HASH) of this secret (can be repeated)
    #[arg(long, value_name = "NAME")]
    pub rotate_secret: Vec<String>,
    /// Send registry credentials to the nodes
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Update one task of each service at a time, and monitor it before continuing
    #[arg(long)]
    pub canary: bool,
}

/// The options that determine how the plan of a deploy is applied.
#[derive(Debug, clap::Args)]
pub struct DeployArgs {
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
    /// Exit after the last write instead of waiting for the services to converge
    #[arg(long, short)]
    pub detach: bool,
    /// Don't print progress while services converge
    #[arg(long, short)]
    pub quiet: bool,
    /// Roll back the whole deploy, without asking, if it fails or does not converge
    #[arg(long, alias = "go-back")]
    pub rollback_on_failure: bool,
    /// After convergence, watch this long for failing tasks, failing requests and new errors
    #[arg(long, value_name = "DURATION", value_parser = parse_verify_duration)]
    pub verify: Option<Duration>,
    /// Compare existing secrets with their files even if nothing else has changed
    #[arg(long, action = ArgAction::Set, value_name = "BOOL", value_parser = BoolishValueParser::new())]
    #[arg(num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    #[arg(hide_possible_values = true)]
    pub check_secrets: bool,
    /// How long to wait for convergence after the last write, such as 90s, 15m or 2h
    #[arg(long, value_name = "TIME", default_value = "15m")]
    pub timeout: String,
}

/// Listing options of `docker stack`. If any is given, the Docker CLI produces the output.
#[derive(Debug, clap::Args)]
pub struct DockerListArgs {
    /// Filter the output, as Docker does (can be repeated)
    #[arg(long, short, value_name = "KEY=VALUE", conflicts_with = "json")]
    pub filter: Vec<String>,
    /// Format the output with a Go template, as Docker does
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "json")]
    pub format: Option<String>,
    /// Print only IDs
    #[arg(long, short, conflicts_with = "json")]
    pub quiet: bool,
}

/// Parses the value of `--verify`. An hour is the most of a log that a verification reads.
fn parse_verify_duration(text: &str) -> Result<Duration, &'static str> {
    let range = Duration::from_secs(1)..=Duration::from_secs(3_600);
    let duration =
        skep_base::text::parse_duration(text).filter(|duration| range.contains(duration));
    duration.ok_or("expected a duration from 1s to 1h, such as 30s or 5m")
}

/// Lets a flag take an optional value, as in `--detach=false`, like every flag of the Docker CLI.
fn allow_explicit_bool(arg: Arg) -> Arg {
    if !matches!(arg.get_action(), ArgAction::SetTrue) {
        return arg;
    }
    arg.action(ArgAction::Set)
        .num_args(0..=1)
        .require_equals(true)
        .value_name("BOOL")
        .value_parser(BoolishValueParser::new())
        .default_value("false")
        .default_missing_value("true")
        .hide_default_value(true)
        .hide_possible_values(true)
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
            ("--detach=false --prune=true --go-back", [false, false, true, true]),
            ("--detach -d=false --rollback-on-failure", [false, false, false, true]),
        ] {
            let line = format!("up -c a.yml,b.yml --orchestrator swarm {flags} shop");
            let StackCommand::Deploy { files, options } = parse_stack(&line) else { panic!() };
            let actual = [options.detach, options.quiet, files.prune, options.rollback_on_failure];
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
