//! The command line.

use std::{ffi::OsString, path::PathBuf};

use clap::{
    Arg, ArgAction, CommandFactory, Parser, Subcommand,
    builder::{BoolishValueParser, PossibleValue, PossibleValuesParser},
};

use crate::commands::help::TOPICS;

/// A terminal UI for live Docker Swarm operation.
#[derive(Debug, Parser)]
#[command(name = "skep", version = env!("SKEP_VERSION"), about, disable_help_subcommand = true)]
pub struct Cli {
    /// Engine to connect to: unix:///path, tcp://host:port, ssh://user@host, or any other of Docker's
    /// ways (host:2375, :2375, unix://, /path). May be repeated, for several managers of one Swarm and
    /// for several Swarms. Default: the config file, DOCKER_HOST,
    /// DOCKER_CONTEXT, Docker's current context, the local socket.
    #[arg(short = 'H', long = "host", value_name = "ENDPOINT", global = true)]
    pub hosts: Vec<String>,
    /// Docker context, or cluster of the config file, to connect to. May be repeated.
    #[arg(short = 'c', long = "context", value_name = "NAME", global = true)]
    pub contexts: Vec<String>,
    /// Never write: no value that can write exists in the process.
    #[arg(long, global = true)]
    pub read_only: bool,
    /// Colors: dark, light, high-contrast, color-blind, nord, gruvbox, solarized, dracula, sixteen,
    /// mono, or one of your own. Default: dark or light, as the terminal's background is.
    #[arg(long, value_name = "NAME")]
    pub theme: Option<String>,
    /// The wall: pages that turn by themselves, read-only, no keys needed.
    #[arg(long)]
    pub wall: bool,
    /// View to begin with: overview, services, nodes, tasks, events, logs, problems, stacks, networks, secrets, configs, volumes, all, clusters.
    #[arg(long, value_name = "VIEW")]
    pub view: Option<String>,
    /// Config file, instead of the one in the config directory.
    #[arg(long, value_name = "FILE", global = true)]
    pub config: Option<PathBuf>,
    /// The share of a manager's time that watching may use, in percent. Default: 5.
    #[arg(long, value_name = "PERCENT")]
    pub budget: Option<f64>,
    /// Ask for less and draw less often, for the slowest links.
    #[arg(long)]
    pub low_bandwidth: bool,
    /// Draw nothing but ASCII. Default: only where the locale names another character set than UTF-8.
    #[arg(long)]
    pub ascii: bool,
    /// Leave the mouse to the terminal.
    #[arg(long)]
    pub no_mouse: bool,
    /// Level of the log file in the state directory.
    #[arg(long, value_name = "LEVEL", default_value = "warn", global = true)]
    #[arg(value_parser = ["off", "error", "warn", "info", "debug", "trace"])]
    pub log_level: String,
    /// An embedded Swarm, no Docker needed: story or calm.
    #[arg(long, value_name = "SCENARIO", num_args = 0..=1, default_missing_value = "story")]
    pub demo: Option<String>,
    /// Command to run instead of the UI.
    #[command(subcommand)]
    pub command: Option<Sub>,
}

/// Commands without a screen.
#[derive(Debug, Subcommand)]
pub enum Sub {
    /// One look; exit 0 ok, 1 warning, 2 critical, 3 unknown.
    Check {
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// Only this rule. May be repeated.
        #[arg(long, value_name = "RULE")]
        only: Vec<String>,
        /// Leave this rule out. May be repeated.
        #[arg(long, value_name = "RULE")]
        ignore: Vec<String>,
    },
    /// An incident report as Markdown: findings with evidence, what changed, the timeline.
    Report {
        /// Start of the report: a time (RFC 3339) or an age (90s, 15m, 2h).
        #[arg(long, value_name = "TIME", default_value = "1h", allow_hyphen_values = true)]
        since: String,
        /// Write to this file instead of stdout; it must not exist yet.
        #[arg(long, short, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// The whole state once.
    Snapshot {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Every node: how its engine is reached, what it runs, load, memory and disk; versions compared.
    Nodes {
        /// Log in to those that need an answer, at the terminal: host keys, passphrases, passwords.
        #[arg(long)]
        login: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// The embedded Swarm for any Docker client.
    DemoServe {
        /// Where to listen.
        #[arg(long, value_name = "PATH")]
        socket: PathBuf,
        /// Scenario, when no numbers are given.
        #[arg(long, default_value = "story")]
        scenario: String,
        /// Nodes.
        #[arg(long)]
        nodes: Option<usize>,
        /// Services.
        #[arg(long)]
        services: Option<usize>,
        /// Tasks.
        #[arg(long)]
        tasks: Option<usize>,
        /// Stacks that the services are of.
        #[arg(long)]
        stacks: Option<usize>,
        /// Networks that they join.
        #[arg(long)]
        networks: Option<usize>,
        /// Task changes a second.
        #[arg(long, value_name = "N")]
        churn: Option<f64>,
        /// Seed of all that is random.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Misbehave, as NAME or NAME=VALUE: delay=MS, cut, garbage, error, endless, no-leader, worker, locked, expired, old, new,
        /// skip-events, stall-logs, endless-logs, silent-logs=NODE, broken-logs=NODE, conflict, wrong-cluster, silent, silent=PART@FROM-UNTIL, hostile, deny=PART, cut-events=MS. May be repeated.
        #[arg(long, value_name = "FAULT")]
        fault: Vec<String>,
    },
    /// Logs of services, their tasks merged by time; of tasks that ended as well.
    Logs {
        /// Names of services or stacks, or the beginnings of services' IDs.
        #[arg(required = true, value_name = "SERVICE")]
        services: Vec<String>,
        /// Only lines since a time (RFC 3339) or an age (90s, 15m, 2h).
        #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
        since: Option<String>,
        /// The last lines of each task, or "all".
        #[arg(long, value_name = "N", default_value = "1000")]
        tail: String,
        /// Only lines that match this regular expression; all small letters ignore case.
        #[arg(long, value_name = "REGEX")]
        grep: Option<String>,
        /// Go on with new lines.
        #[arg(long, short)]
        follow: bool,
        /// Print a JSON object per line.
        #[arg(long)]
        json: bool,
        /// Begin each line with its time.
        #[arg(long, short)]
        timestamps: bool,
    },
    /// A shell, or a command, in a task's container; exits with its code, 126 not started, 125 not reached.
    Exec {
        /// The task: its name as docker prints it (web.2), its id, its container's id, or the beginning of
        /// one of them; the service's name where it has one task.
        #[arg(value_name = "TASK")]
        task: String,
        /// The program and its arguments. Default: bash if there is one, else sh.
        #[arg(last = true, value_name = "COMMAND")]
        command: Vec<String>,
        /// Don't ask, also in production.
        #[arg(long, short)]
        yes: bool,
        /// In a container beside it, with its processes and its network: for images without a shell.
        #[arg(long)]
        debug: bool,
    },
    /// Plan, deploy, list and remove stacks
    #[command(args_override_self = true)]
    Stack {
        /// Accepted for compatibility with Docker 20.10.
        #[arg(long, global = true, hide = true, value_parser = ["swarm"])]
        orchestrator: Option<String>,
        /// The subcommand.
        #[command(subcommand)]
        command: StackSub,
    },
    /// Docker contexts and the config file's clusters: where each leads, and whether it answers.
    Contexts,
    /// The config file: where it belongs, or one to begin with.
    #[command(group = clap::ArgGroup::new("what").required(true))]
    Config {
        /// Print its path.
        #[arg(long, group = "what")]
        path: bool,
        /// Print an example with every setting explained.
        #[arg(long, group = "what")]
        example: bool,
    },
    /// Reference text: keys, rules, costs, security and more; without a topic the list of them.
    Help {
        /// Topic to read.
        #[arg(value_parser = topics())]
        topic: Option<String>,
    },
    /// Shell completions, to stdout.
    Completions {
        /// bash, zsh, fish, elvish or powershell.
        shell: clap_complete::Shell,
    },
    /// The manual page, to stdout.
    Man,
}

/// The subcommands of `skep stack`. They accept the command lines of `docker stack`.
#[derive(Debug, Subcommand)]
pub enum StackSub {
    /// Show what a deploy would change (exit 0 no changes, 2 changes, 1 error)
    #[command(mut_args = allow_explicit_bool)]
    Plan {
        /// The Compose files and their options.
        #[command(flatten)]
        files: StackFiles,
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
    /// Remove stacks with their services, secrets, configs and networks (volumes are kept)
    #[command(visible_aliases = ["remove", "down"], mut_args = allow_explicit_bool)]
    Rm {
        /// Stack names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// Don't ask for confirmation
        #[arg(long, short)]
        yes: bool,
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
    /// Docker context or configured cluster to connect to (-c before the subcommand)
    // Replaces the global option, so that `-c` can name a Compose file as it does in Docker.
    #[arg(long = "context", value_name = "NAME")]
    pub contexts: Vec<String>,
    /// Read variables for the Compose files from FILE, such as .env (can be repeated)
    #[arg(long = "env-file", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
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
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// Exit after the last write instead of waiting for the services to converge
    #[arg(long, short)]
    pub detach: bool,
    /// Don't print progress while services converge
    #[arg(long, short)]
    pub quiet: bool,
    /// Roll back the whole deploy, without asking, if it fails or does not converge
    #[arg(long, alias = "go-back")]
    pub rollback_on_failure: bool,
    /// Compare existing secrets with their files even if nothing else has changed
    #[arg(long)]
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

/// The command line, with a command after `--demo` taken for one and not for a scenario.
pub fn with_demo(args: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let cli = Cli::command();
    let mut out: Vec<OsString> = Vec::new();
    for arg in args {
        if let Some(last) = out.last_mut().filter(|last| *last == "--demo")
            && cli.find_subcommand(&arg).is_some()
        {
            *last = "--demo=story".into();
        }
        out.push(arg);
    }
    out
}

/// The command line as completions see it. Not every shell's complete values that have no flag before
/// them: for these, topics of the help are subcommands.
pub fn for_completion() -> clap::Command {
    let topics = TOPICS.iter().map(|topic| clap::Command::new(topic.name).about(topic.about));
    let help = clap::Command::new("help").about("Reference text").subcommands(topics);
    Cli::command().mut_subcommand("help", |_| help.disable_help_subcommand(true))
}

/// The topics of the help.
fn topics() -> PossibleValuesParser {
    PossibleValuesParser::new(TOPICS.iter().map(|topic| {
        PossibleValue::new(topic.name).aliases(topic.aliases.iter().copied()).help(topic.about)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn c_is_a_context_before_the_subcommand_and_a_file_after_it() {
        let line = "skep -c prod stack plan shop -c a.yml -cb.yml --json";
        let cli = Cli::try_parse_from(line.split(' ')).unwrap();
        assert_eq!(cli.contexts, ["prod"]);
        let Some(Sub::Stack { command: StackSub::Plan { files, json }, .. }) = cli.command else {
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

    fn parse_stack(line: &str) -> StackSub {
        match Cli::try_parse_from(format!("skep stack {line}").split(' ')).unwrap().command {
            Some(Sub::Stack { command, .. }) => command,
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
            let StackSub::Deploy { files, options } = parse_stack(&line) else { panic!() };
            let actual = [options.detach, options.quiet, files.prune, options.rollback_on_failure];
            assert_eq!((actual, files.files.len()), (expected, 2), "{flags}");
        }
        let removal = parse_stack("down --detach=false a b");
        assert!(
            matches!(removal, StackSub::Rm { names, detach: false, .. } if names == ["a", "b"])
        );
        for line in ["list", "ps --no-trunc -qf name=a a", "services a", "config -c a.yml"] {
            parse_stack(line);
        }
    }

    #[test]
    fn a_command_is_no_scenario() {
        for (line, demo) in
            [("--demo", "story"), ("--demo calm", "calm"), ("--demo stack ls", "story")]
        {
            let args = ["skep"].into_iter().chain(line.split(' ')).map(OsString::from);
            let cli = Cli::try_parse_from(with_demo(args)).unwrap();
            assert_eq!(
                (cli.demo.as_deref(), cli.command.is_some()),
                (Some(demo), line.ends_with("ls"))
            );
        }
    }
}
