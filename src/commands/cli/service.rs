//! The arguments of `skep service` and `skep network` that mirror Docker's.

use std::{net::IpAddr, ops::Deref};

use clap::{Arg, ArgAction, ArgMatches, Command, builder::BoolishValueParser};
use ipnet::IpNet;
use skep_action::plan::{FlagUsage, UpdateFlag, UpdateFlags};
use skep_cluster::spec::{Element, Kind, Unit};

use super::{ApplyArgs, allow_explicit_bool};

/// The options of the commands that change services and wait for them.
#[derive(Debug, clap::Args)]
#[command(mut_args = allow_docker_bool)]
pub struct RolloutArgs {
    /// How the plan is applied.
    #[command(flatten)]
    pub apply: ApplyArgs,
    /// Exit after the last write instead of waiting for the services to converge
    #[arg(long, short)]
    pub detach: bool,
    /// Don't print progress while services converge
    #[arg(long, short)]
    pub quiet: bool,
}

/// Lets the switches that scripts set from a variable take a value, as in `--detach=false`.
fn allow_docker_bool(arg: Arg) -> Arg {
    let ids = ["detach", "no_resolve_image", "with_registry_auth"];
    if ids.contains(&arg.get_id().as_str()) { allow_explicit_bool(arg) } else { arg }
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
    pub(super) fn parse_for_inspect(text: &str) -> Result<Self, String> {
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
    /// Filter by id, name, label or mode (services), by id, name, node or desired-state (tasks), or
    /// by id, name, label, driver or scope (networks)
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

/// The arguments of `skep service update`.
#[derive(Debug, clap::Args)]
#[command(mut_args = allow_docker_bool)]
pub struct UpdateArgs {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Update one task at a time, and monitor it before continuing
    #[arg(long)]
    pub canary: bool,
    /// After convergence, watch this long for failing tasks, failing requests and new errors
    #[arg(long, value_name = "DURATION", value_parser = super::parse_verify_duration)]
    pub verify: Option<std::time::Duration>,
    /// Roll back, without asking, if the update does not converge or fails --verify
    #[arg(long)]
    pub rollback_on_failure: bool,
    /// Don't query the registry for the image's digest
    #[arg(long)]
    pub no_resolve_image: bool,
    /// Store your registry login in the service, so that nodes can pull its image
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Restore the previous spec, like 'skep service rollback'
    #[arg(long)]
    pub rollback: bool,
    /// How the plan is applied.
    #[command(flatten)]
    pub rollout: RolloutArgs,
    /// The changes to the spec.
    #[command(flatten)]
    pub flags: SpecFlags,
}

/// The flags of `docker service update` that change a spec, which come from the spec table.
#[derive(Debug)]
pub struct SpecFlags(UpdateFlags);

impl Deref for SpecFlags {
    type Target = UpdateFlags;

    fn deref(&self) -> &UpdateFlags {
        &self.0
    }
}

impl clap::Args for SpecFlags {
    fn augment_args(command: Command) -> Command {
        command.args(UpdateFlag::all().iter().map(spec_arg))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for SpecFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Vec::new();
        for flag in UpdateFlag::all() {
            let name = long_name(&flag);
            let values: Vec<String> = match flag.usage {
                FlagUsage::Switch => {
                    Vec::from_iter(matches.get_one::<bool>(name).map(bool::to_string))
                }
                _ => matches.get_many::<String>(name).into_iter().flatten().cloned().collect(),
            };
            flags
                .extend(values.into_iter().map(|value| (flag, with_inherited_value(&flag, value))));
        }
        Ok(Self(UpdateFlags(flags)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Completes `--env-add NAME` with the variable's value, as Docker does.
fn with_inherited_value(flag: &UpdateFlag, text: String) -> String {
    let inherits = flag.name == "env-add" && !text.is_empty() && !text.contains('=');
    match inherits.then(|| std::env::var(&text)) {
        Some(Ok(value)) => format!("{text}={value}"),
        _ => text,
    }
}

/// Returns skep's name for a flag. `--read-only` is one of skep's global flags.
fn long_name(flag: &UpdateFlag) -> &'static str {
    if flag.name == "read-only" { "read-only-rootfs" } else { flag.name }
}

fn spec_arg(flag: &UpdateFlag) -> Arg {
    let name = long_name(flag);
    let short = name.chars().next().filter(|_| ["tty", "user", "workdir"].contains(&name));
    let arg = Arg::new(name).long(name).short(short).help(help(flag)).help_heading("Spec");
    match flag.usage {
        FlagUsage::Switch => arg
            .num_args(0..=1)
            .require_equals(true)
            .value_name("BOOL")
            .value_parser(BoolishValueParser::new())
            .default_missing_value("true")
            .hide_possible_values(true),
        FlagUsage::Set => arg
            .value_name(value_name(flag))
            .allow_hyphen_values(flag.field.range.0 < 0 || flag.field.kind == Kind::CommandLine),
        FlagUsage::Add | FlagUsage::Remove => {
            arg.value_name(value_name(flag)).action(ArgAction::Append)
        }
    }
}

fn help(flag: &UpdateFlag) -> String {
    let field = flag.field;
    let label = field.element_label.or(field.label).unwrap_or(flag.name);
    match (flag.name, flag.usage, field.kind) {
        ("force", ..) => "Replace all tasks, even if nothing has changed".into(),
        ("no-healthcheck", ..) => "Disable the health check".into(),
        ("entrypoint", ..) => "Set the entrypoint".into(),
        ("log-driver", ..) => "Set the log driver, and replace its options".into(),
        ("log-opt", ..) => "Add or replace an option of the log driver".into(),
        ("max-concurrent", ..) => "Set how many tasks of a job run at the same time".into(),
        ("cap-add", ..) => "Add a capability, or undo --cap-drop".into(),
        ("cap-drop", ..) => "Drop a capability, or undo --cap-add".into(),
        ("env-add", ..) => "Add or replace an environment variable".into(),
        ("env-rm", ..) => "Remove an environment variable".into(),
        ("generic-resource-add", ..) => "Add or replace a generic resource".into(),
        ("generic-resource-rm", ..) => "Remove a generic resource".into(),
        (_, FlagUsage::Switch, _) => format!("Enable the {label}, or disable it with =false"),
        (_, FlagUsage::Add, _) => format!("Add a {label}"),
        (_, FlagUsage::Remove, _) => format!("Remove a {label}"),
        (_, _, Kind::Choice(choice)) => format!("Set the {label}: {}", choice.values.join(", ")),
        _ => format!("Set the {label}"),
    }
}

fn value_name(flag: &UpdateFlag) -> &'static str {
    match (flag.field.kind, flag.usage) {
        (Kind::Integer(Unit::Nanoseconds), _) => "TIME",
        (Kind::Integer(Unit::Bytes), _) => "SIZE",
        (Kind::Integer(_) | Kind::Ratio, _) => "N",
        (Kind::CommandLine, _) => "COMMAND",
        (Kind::List(Element::Network), _) => "NETWORK",
        (Kind::List(Element::Env) | Kind::Map, FlagUsage::Remove) => "KEY",
        (Kind::List(Element::Env) | Kind::Map | Kind::Section, FlagUsage::Add) => "KEY=VALUE",
        _ => "VALUE",
    }
}

/// The arguments of `skep network create`.
#[derive(Debug, clap::Args)]
pub struct NetworkCreateArgs {
    /// Name of the new network
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Accepted for compatibility. The driver is always overlay.
    #[arg(long, short, value_parser = ["overlay"], hide_possible_values = true)]
    pub driver: Option<String>,
    /// Subnet in CIDR notation (can be repeated) [default: chosen by Swarm]
    #[arg(long, value_name = "CIDR")]
    pub subnet: Vec<IpNet>,
    /// Gateway of a subnet
    #[arg(long, value_name = "IP")]
    pub gateway: Vec<IpAddr>,
    /// Assign addresses only from this part of a subnet
    #[arg(long, value_name = "CIDR")]
    pub ip_range: Vec<IpNet>,
    /// Let standalone containers attach
    #[arg(long)]
    pub attachable: bool,
    /// Block access to and from other networks
    #[arg(long)]
    pub internal: bool,
    /// Enable IPv6
    #[arg(long)]
    pub ipv6: bool,
    /// Driver option, such as encrypted (can be repeated)
    #[arg(long, short, value_name = "KEY[=VALUE]")]
    pub opt: Vec<String>,
    /// Label (can be repeated)
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub label: Vec<String>,
    /// How the plan is applied.
    #[command(flatten)]
    pub options: ApplyArgs,
}
