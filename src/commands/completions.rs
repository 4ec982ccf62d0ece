//! Shell completions. The scripts complete commands and flags themselves, and run
//! `skep __complete LINE` for the names of objects in the cluster.

use std::{ffi::OsString, time::Duration};

use clap::{Arg, Command, CommandFactory, Parser};
use clap_complete::Shell;
use skep_base::sort::SharedSort;
use skep_config::ConfigFile;
use skep_engine::connect::{DockerDir, choose};
use skep_session::{Needs, ServiceNeed, direct::DirectSession};

use crate::{
    cli::{Cli, completion_command},
    shared::output::print,
};

const SUBCOMMAND: &str = "__complete";
/// How long a completion waits for the cluster, including an SSH login.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The global options that select the cluster.
const CONNECTION_OPTIONS: [&str; 3] = ["host", "context", "config"];

const BASH_HOOK: &str = r#"    COMPREPLY=($("$1" __complete "${COMP_LINE:0:COMP_POINT}" 2>/dev/null))
    [[ ${#COMPREPLY[@]} -gt 0 ]] && return 0
"#;
const ZSH_HOOK: &str = r#"    local -a names
    names=(${(f)"$($words[1] __complete "${(j: :)words[1,CURRENT]}" 2>/dev/null)"})
    (( $#names )) && compadd -a names && return 0
"#;
const FISH_HOOK: &str = r#"function __skep_has_names
    set -g __skep_names (skep __complete (commandline -cp | string collect) 2>/dev/null)
    test -n "$__skep_names"
end
complete -c skep -f -n __skep_has_names -a '$__skep_names'
"#;

/// Returns the completion script for `shell`.
pub fn script(shell: Shell) -> String {
    // Generate into a buffer, because `clap_complete` panics on write errors.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut completion_command(), "skep", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    let with_hook = |hook: &str| script.replacen("_skep() {\n", &format!("_skep() {{\n{hook}"), 1);
    match shell {
        Shell::Bash => with_hook(BASH_HOOK),
        Shell::Zsh => with_hook(ZSH_HOOK),
        Shell::Fish => script + FISH_HOOK,
        _ => script,
    }
}

/// Prints the names that complete a command line, if `args` ask for that. Returns false otherwise.
/// Errors are not reported, because they would garble the user's prompt.
pub fn complete_names(args: impl Iterator<Item = OsString>) -> bool {
    let args: Vec<OsString> = args.skip(1).collect();
    let [subcommand, line] = args.as_slice() else { return false };
    if subcommand != SUBCOMMAND {
        return false;
    }
    let query = line.to_str().and_then(Query::parse);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    if let (Some(query), Ok(runtime)) = (query, runtime) {
        let names = runtime.block_on(async { tokio::time::timeout(TIMEOUT, query.names()).await });
        let _ = print(names.ok().flatten().unwrap_or_default().concat());
        runtime.shutdown_background();
    }
    true
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ObjectKind {
    Service,
    Stack,
    Node,
    Network,
}

impl ObjectKind {
    /// Returns the kind of object that `arg` names. `path` holds the subcommands that lead to it.
    fn of(arg: &Arg, path: &[&str]) -> Option<Self> {
        let value_name = arg.get_value_names()?.first()?.as_str();
        let noun = match (value_name, arg.get_long(), path) {
            ("NAME", Some(long), _) => long,
            ("NAME", None, [noun, verb]) if *verb != "create" => noun,
            // A task's name starts with that of its service.
            ("SERVICE|TASK" | "SERVICE=REPLICAS" | "TASK", ..) => "service",
            ("NAME", ..) => return None,
            _ => value_name,
        };
        match noun.to_ascii_lowercase().as_str() {
            "service" => Some(Self::Service),
            "stack" => Some(Self::Stack),
            "node" => Some(Self::Node),
            "network" => Some(Self::Network),
            _ => None,
        }
    }
}

/// A request for the names that can complete the last word of a command line.
struct Query {
    kind: ObjectKind,
    prefix: String,
    /// The options on the line that select the cluster.
    options: Vec<String>,
}

impl Query {
    fn parse(line: &str) -> Option<Self> {
        let mut words = shlex::split(line)?;
        let prefix = if line.ends_with(' ') { String::new() } else { words.pop()? };
        let mut root = Cli::command();
        root.build();
        let mut command = &root;
        let mut path = Vec::new();
        let mut options = Vec::new();
        let mut positionals = 0;
        let mut words = words.iter().skip(1);
        let mut arg = None;
        while let Some(word) = words.next() {
            // The demo's objects differ from those of the configured cluster.
            if word == "--" || word.starts_with("--demo") {
                return None;
            } else if let Some((option, value)) = find_option(command, word) {
                let value = value.or_else(|| words.next().map(String::as_str));
                arg = value.is_none().then_some(option);
                let long = option.get_long().filter(|long| CONNECTION_OPTIONS.contains(long));
                options.extend(long.zip(value).map(|(long, value)| format!("--{long}={value}")));
            } else if let Some(subcommand) = command.find_subcommand(word) {
                command = subcommand;
                path.push(command.get_name());
            } else if !word.starts_with('-') {
                positionals += 1;
            }
        }
        let is_repeatable = |arg: &&Arg| arg.get_num_args().is_some_and(|n| n.max_values() > 1);
        let arg = arg
            .or_else(|| command.get_positionals().nth(positionals))
            .or_else(|| command.get_positionals().last().filter(is_repeatable))?;
        let kind = ObjectKind::of(arg, &path).filter(|_| !prefix.starts_with('-'))?;
        Some(Self { kind, prefix, options })
    }

    /// Returns the matching names, each with a newline.
    async fn names(&self) -> Option<Vec<String>> {
        let args = ["skep"].into_iter().chain(self.options.iter().map(String::as_str));
        let cli = Cli::try_parse_from(args).ok()?;
        let env = |name: &str| std::env::var(name).ok();
        let file = ConfigFile::load(cli.config.as_deref()).ok()?;
        let choice = choose(&cli.hosts, &cli.contexts, &file, &DockerDir::find(env), env).ok()?;
        let needs = match self.kind {
            ObjectKind::Service if !self.prefix.is_empty() => {
                Needs { services: ServiceNeed::named([&self.prefix]), ..Needs::default() }
            }
            ObjectKind::Service | ObjectKind::Stack => {
                Needs { services: ServiceNeed::All, ..Needs::default() }
            }
            ObjectKind::Node => Needs::nodes(),
            ObjectKind::Network => Needs { objects: true, ..Needs::default() },
        };
        let session = DirectSession::open(choice.clusters.first()?, needs).await.ok()?;
        let store = session.store();
        let names: Vec<&str> = match self.kind {
            ObjectKind::Service => store.services().map(|service| &*service.name).collect(),
            ObjectKind::Stack => store.services().filter_map(|s| s.stack.as_deref()).collect(),
            ObjectKind::Node => store.nodes().map(|node| &*node.hostname).collect(),
            ObjectKind::Network => store.networks().map(|network| &*network.name).collect(),
        };

        // The names come from the cluster, and a shell inserts them without quotes.
        let is_plain = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        let names =
            names.into_iter().filter(|name| name.starts_with(&self.prefix) && is_plain(name));
        let mut names: Vec<String> = names.map(|name| format!("{name}\n")).collect();
        names.shared_sort();
        names.dedup();
        Some(names)
    }
}

/// Returns the option in `word` if it requires a value, and that value if it is part of the word.
fn find_option<'c, 'w>(command: &'c Command, word: &'w str) -> Option<(&'c Arg, Option<&'w str>)> {
    let requires_value = |arg: &&Arg| arg.get_num_args().is_some_and(|n| n.min_values() > 0);
    let mut options = command.get_arguments().filter(requires_value);
    if let Some(long) = word.strip_prefix("--") {
        let (name, value) = long.split_once('=').map_or((long, None), |(n, v)| (n, Some(v)));
        return Some((options.find(|arg| arg.get_long() == Some(name))?, value));
    }
    let mut chars = word.strip_prefix('-')?.chars();
    let short = chars.next()?;
    let value = Some(chars.as_str().trim_start_matches('=')).filter(|value| !value.is_empty());
    Some((options.find(|arg| arg.get_short() == Some(short))?, value))
}
