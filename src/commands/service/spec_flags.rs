//! The flags of `skep service update` that change a spec.

use std::ops::Deref;

use clap::{Arg, ArgAction, ArgMatches, Command, builder::BoolishValueParser};
use skep_action::plan::{FlagUsage, UpdateFlag, UpdateFlags};
use skep_cluster::spec::{Element, Kind, Unit};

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
