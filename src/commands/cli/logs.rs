//! The arguments of the commands that read logs and events.

use clap::{Args, ValueEnum, builder::RangedU64ValueParser};
use skep_cluster::logs::MAX_CONTEXT_LINES;
use skep_session::LogRoute;

/// The options of `skep logs`.
#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Service names, stack names or service ID prefixes [default with --grep: all]
    #[arg(required_unless_present = "grep", value_name = "SERVICE")]
    pub services: Vec<String>,
    /// Which lines are shown.
    #[command(flatten)]
    pub select: SelectArgs,
    /// Number of lines to read from the end of each task's log, or "all" [default: all, or 1000
    /// with --follow or on a terminal without a search or a period]
    #[arg(long, short = 'n', value_name = "N")]
    pub tail: Option<String>,
    /// Print one JSON object per line
    #[arg(long)]
    pub json: bool,
    /// Show timestamps
    #[arg(long, short)]
    pub timestamps: bool,
    /// Search by one route only, to compare the routes
    #[arg(long, hide = true, conflicts_with = "follow")]
    pub route: Option<LogRoute>,
}

/// The options of `skep why`.
#[derive(Debug, Args)]
pub struct WhyArgs {
    /// A service, stack, node, host name or URL [default: the whole cluster]
    #[arg(value_name = "NAME|URL")]
    pub name: Option<String>,
    /// Search the logs since this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", default_value = "15m", allow_hyphen_values = true)]
    pub since: String,
    /// Show what happened around this time (03:00, 2h, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub at: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The options of `skep errors`.
#[derive(Debug, Args)]
pub struct ErrorsArgs {
    /// Service names, stack names or service ID prefixes [default: all services]
    #[arg(value_name = "SERVICE|STACK")]
    pub names: Vec<String>,
    /// Search since this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", default_value = "15m", allow_hyphen_values = true)]
    pub since: String,
    /// Also list the distinct warnings
    #[arg(long)]
    pub warnings: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The options of `skep events`.
#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Names of services, stacks, nodes or other objects [default: all]
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// Show events since this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", default_value = "24h", allow_hyphen_values = true)]
    pub since: String,
    /// Leave out the events of tasks
    #[arg(long)]
    pub changes: bool,
    /// Keep printing new events, except for the audit records of other skep processes
    #[arg(long, short)]
    pub follow: bool,
    /// Print one JSON object per line
    #[arg(long)]
    pub json: bool,
}

/// The options of `skep node logs`.
#[derive(Debug, Args)]
pub struct NodeLogsArgs {
    /// Hostname or ID of the node
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Show the kernel's log instead of the engine's
    #[arg(long)]
    pub kernel: bool,
    /// Which lines are shown.
    #[command(flatten)]
    pub select: SelectArgs,
}

/// The options that select the lines of a log.
#[derive(Debug, Args)]
pub struct SelectArgs {
    /// Show logs since this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// Show logs until this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, conflicts_with = "follow")]
    pub until: Option<String>,
    /// Show only lines that match a regular expression (case-insensitive if all lowercase)
    #[arg(long, value_name = "REGEX")]
    pub grep: Option<String>,
    /// Show only lines of at least this severity, with their stack traces
    #[arg(long, value_name = "LEVEL")]
    pub level: Option<MinLevel>,
    /// Show N lines after each match
    #[arg(long, short = 'A', value_name = "N", value_parser = context_lines())]
    pub after_context: Option<usize>,
    /// Show N lines before each match
    #[arg(long, short = 'B', value_name = "N", value_parser = context_lines())]
    pub before_context: Option<usize>,
    /// Show N lines before and after each match
    // `--context` selects a Docker context.
    #[arg(short = 'C', value_name = "N", value_parser = context_lines())]
    pub context_lines: Option<usize>,
    /// Follow log output
    #[arg(long, short)]
    pub follow: bool,
}

/// The values of `--level`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum MinLevel {
    #[value(alias = "warning")]
    Warn,
    Error,
}

fn context_lines() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(..=MAX_CONTEXT_LINES as u64)
}
