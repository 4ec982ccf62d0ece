//! The options that several commands share.

use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::{Arg, ArgAction, builder::BoolishValueParser};
use skep_base::text::parse_ago;
use skep_cluster::{Since, Timestamp};
use skep_config::FailOn;

use super::{
    error::{USAGE, WithExitCode},
    output::print_notices,
    read_swarms::now,
};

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

/// The options of the commands that replace tasks.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ReleaseArgs {
    /// Don't download images to the nodes before the first task stops
    #[arg(long)]
    pub no_pre_pull: bool,
    /// Print the result and the downtime as JSON, and everything else to standard error
    #[arg(long)]
    pub json: bool,
}

/// The values of `--format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The JSON that the Docker CLI prints.
    Json,
}

impl Format {
    /// Parses the format of a listing, which has one object per line.
    fn parse_for_list(text: &str) -> Result<Self, String> {
        Self::parse(text, |path| format!("--format json | jq -r '{}'", path.unwrap_or(".Name")))
    }

    /// Parses the format of `inspect`, which prints an array.
    pub(crate) fn parse_for_inspect(text: &str) -> Result<Self, String> {
        Self::parse(text, |path| format!("--json | jq -r '.[]{}'", path.unwrap_or(".Spec.Name")))
    }

    /// `example` returns the replacement for a template, given the path of its first field.
    fn parse(text: &str, example: fn(Option<&str>) -> String) -> Result<Self, String> {
        if ["json", "{{json.}}"].contains(&&*text.replace(' ', "")) {
            return Ok(Self::Json);
        }
        let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
        let example = example(words.find(|word| word.starts_with('.') && word.len() > 1));
        Err(format!(
            "Go templates are not supported. Use --json or --format json with jq:\n\n  {example}"
        ))
    }
}

/// The options of `skep service ls`, `skep service ps` and `skep network ls`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// The filters. Each command's help names its own keys.
    #[arg(long, short, value_name = "KEY=VALUE")]
    pub filter: Vec<String>,
    /// Print only IDs
    #[arg(long, short, conflicts_with = "json")]
    pub quiet: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// With "json", print one object per line with Docker's field names
    #[arg(long, value_parser = Format::parse_for_list, conflicts_with = "json")]
    pub format: Option<Format>,
    /// Accepted for compatibility. IDs in JSON, images and errors are never truncated.
    #[arg(long)]
    pub no_trunc: bool,
}

/// Returns a function that describes `--filter` for a command that accepts `keys`.
pub(crate) fn filter_help(keys: &'static str) -> impl FnOnce(Arg) -> Arg {
    move |arg| arg.help(format!("Filter by {keys} (can be repeated)"))
}

/// Parses the value of `--verify`. An hour is the most of a log that a verification reads.
pub fn parse_verify_duration(text: &str) -> Result<Duration, &'static str> {
    let range = Duration::from_secs(1)..=Duration::from_secs(3_600);
    let duration =
        skep_base::text::parse_duration(text).filter(|duration| range.contains(duration));
    duration.ok_or("expected a duration from 1s to 1h, such as 30s or 5m")
}

/// Lets a flag take an optional value, as in `--detach=false`, like every flag of the Docker CLI.
pub fn allow_explicit_bool(arg: Arg) -> Arg {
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

/// Parses the value of `flag`. If its meaning depends on the time zone or the date,
/// prints that meaning.
pub fn parse_time(flag: &str, text: &str) -> anyhow::Result<Since> {
    let zone = skep_cluster::display_zone();
    let since = Since::parse(text, now(), &zone)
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

/// Parses the value of `--timeout`.
pub fn parse_timeout(text: &str) -> anyhow::Result<Duration> {
    parse_ago(text)
        .with_context(|| format!("Invalid --timeout {text}. Examples: 90s, 15m, 2h"))
        .exit_code(USAGE)
}

/// Rejects `--detach` together with any of `flags` that is set. clap's own conflicts would also
/// reject `--detach=false`.
pub fn check_detach(detach: bool, flags: &[(&str, bool)]) -> anyhow::Result<()> {
    match flags.iter().find(|(_, is_set)| *is_set) {
        Some((flag, _)) if detach => {
            Err(anyhow!("--detach can't be used with {flag}, which has to wait for the result"))
                .exit_code(USAGE)
        }
        _ => Ok(()),
    }
}
