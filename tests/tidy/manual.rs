//! Checks that the README and `docs/` match the code.
//!
//! Text between `<!-- BEGIN GENERATED name -->` and `<!-- END GENERATED -->` is generated here.
//! Run `SKEP_UPDATE_DOCS=1 cargo test --test tidy manual` to rewrite it.

use std::{collections::BTreeSet, fs, path::PathBuf};

use clap::{Arg, ArgAction, Args as _, Command, CommandFactory, Parser as _};
use pulldown_cmark::{Event, Options, Parser, Tag};
use skep::{
    commands::{
        cli::{ApplyArgs, Cli, disambiguate_demo_flag},
        help::{EXAMPLES, TOPICS, Topic},
    },
    config::{ColorDepth, EXAMPLE_CONFIG, TerminalColors, Themes},
    engine::{
        ALLOWED_CLEANUP_REQUESTS, ALLOWED_READS, ALLOWED_SHELL_REQUESTS, ALLOWED_TRANSFER_REQUESTS,
        ALLOWED_WRITES,
    },
    triage::{RULES, Role, Rule},
    ui::{
        Keymap,
        actions::{ACTIONS, Action, KeyContext, LIST_VIEWS, VIEWS},
    },
};

use crate::root;

const BEGIN: &str = "<!-- BEGIN GENERATED ";
const END: &str = "<!-- END GENERATED -->";

type Generator = fn() -> String;

const GENERATORS: &[(&str, Generator)] = &[
    ("topics", topics),
    ("keys", keys),
    ("key-contexts", || code_list(KeyContext::ALL.iter().map(|context| context.id()))),
    ("rules", rules),
    ("flags", flags),
    ("themes", themes),
    ("example-config", || format!("```toml\n{EXAMPLE_CONFIG}```\n")),
    ("read-requests", || requests(ALLOWED_READS.iter().map(|path| ("GET", *path)))),
    ("write-requests", || {
        requests(ALLOWED_WRITES.iter().map(|(method, path)| (method.as_str(), *path)))
    }),
    ("cleanup-requests", || {
        requests(ALLOWED_CLEANUP_REQUESTS.iter().map(|(method, path)| (method.as_str(), *path)))
    }),
    ("transfer-requests", || {
        requests(ALLOWED_TRANSFER_REQUESTS.iter().map(|(method, path)| (method.as_str(), *path)))
    }),
    ("shell-requests", || {
        requests(ALLOWED_SHELL_REQUESTS.iter().map(|(method, path)| (method.as_str(), *path)))
    }),
];

fn markdown_files(dir: PathBuf) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect()
}

/// Returns the files in the folders of `docs/`.
fn manual_pages() -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join("docs")).unwrap().map(Result::unwrap);
    let folders = entries.map(|entry| entry.path()).filter(|path| path.is_dir());
    folders.flat_map(markdown_files).collect()
}

fn all_pages() -> Vec<PathBuf> {
    [markdown_files(root()), markdown_files(root().join("docs")), manual_pages()].concat()
}

/// Returns `page` with its generated sections rebuilt, and adds their names to `used`.
fn regenerate(page: &str, used: &mut BTreeSet<&'static str>) -> String {
    let mut out = String::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        out += &format!("{line}\n");
        let Some(marker) = line.strip_prefix(BEGIN) else { continue };
        let (name, generate) = GENERATORS
            .iter()
            .find(|(name, _)| marker.strip_suffix(" -->") == Some(name))
            .unwrap_or_else(|| panic!("no generator for {line}"));
        let end = lines.find(|line| *line == END || line.starts_with(BEGIN));
        assert_eq!(end, Some(END), "{line} is not closed");
        used.insert(name);
        out += &format!("\n{}\n{END}\n", generate());
    }
    out
}

/// Capitalizes a description and escapes Markdown syntax outside its code spans.
fn prose(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let first_word = text.split([' ', ',', ':']).next().unwrap_or_default();
    let capitalize = first_word.chars().all(|c| c.is_ascii_lowercase())
        && !["skep", "stdout", "docker"].contains(&first_word);
    let mut out = String::new();
    let mut in_code = false;
    for (index, c) in text.chars().enumerate() {
        in_code ^= c == '`';
        if !in_code && "\\*<[~".contains(c) {
            out.push('\\');
        }
        out.push(if index == 0 && capitalize { c.to_ascii_uppercase() } else { c });
    }
    out
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

fn code_list<'a>(items: impl Iterator<Item = &'a str>) -> String {
    format!("{}\n", items.map(code).collect::<Vec<_>>().join(", "))
}

fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut out = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(N));
    for row in rows {
        out += &format!("| {} |\n", row.map(|cell| cell.replace('|', "\\|")).join(" | "));
    }
    out
}

fn topics() -> String {
    let link = |topic: &Topic| format!("[{}]({})", topic.name, &topic.path["docs/".len()..]);
    let tables = TOPICS.chunk_by(|a, b| a.group == b.group).map(|topics| {
        let rows = topics.iter().map(|topic| [link(topic), prose(topic.about)]);
        table([topics[0].group, "Contents"], rows)
    });
    tables.collect::<Vec<_>>().join("\n")
}

fn rules() -> String {
    let row = |rule: &Rule| {
        let severity = if rule.role == Role::Cause { "cause" } else { rule.severity.as_str() };
        [code(rule.id.as_str()), severity.to_owned(), prose(rule.description)]
    };
    table(["Rule", "Severity", "Condition"], RULES.iter().map(row))
}

fn themes() -> String {
    code_list(Themes::embedded(TerminalColors { depth: ColorDepth::True, dark: None }).names())
}

fn requests<'a>(requests: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let lines: Vec<_> = requests.map(|(method, path)| format!("{method:<7}{path}")).collect();
    format!("```text\n{}\n```\n", lines.join("\n"))
}

/// Lists each action in the first section that it applies to, and again where its keys differ.
fn keys() -> String {
    // The title, the context whose keys are shown, and other contexts that an action must have.
    let sections: [(&str, KeyContext, &[KeyContext]); 12] = [
        ("In tables, Events, Problems and Logs", KeyContext::Table, VIEWS),
        ("In tables, Events and Problems", KeyContext::Table, LIST_VIEWS),
        ("In tables", KeyContext::Table, &[]),
        ("In Logs", KeyContext::Log, &[]),
        ("In Events", KeyContext::Events, &[]),
        ("In Problems", KeyContext::Problems, &[]),
        ("In Clusters", KeyContext::Clusters, &[]),
        ("On the wall", KeyContext::Wall, &[]),
        ("On a details page", KeyContext::Page, &[]),
        ("In a plan", KeyContext::Plan, &[]),
        ("In the editor", KeyContext::Editor, &[]),
        ("In a prompt", KeyContext::Prompt, &[]),
    ];
    assert!(KeyContext::ALL.iter().all(|context| sections.iter().any(|s| s.1 == *context)));
    let keymap = Keymap::default();
    let mut listed = BTreeSet::new();
    let mut out = Vec::new();
    for (title, context, others) in sections {
        let applies = |action: &&Action| {
            others.iter().chain([&context]).all(|context| action.contexts.contains(context))
        };
        let mut rows = Vec::new();
        for action in ACTIONS.iter().filter(applies) {
            let keys: Vec<_> =
                keymap.keys_or_command(action, context).split(' ').map(code).collect();
            if listed.insert((action.id, keys.clone())) {
                rows.push([keys.join(" "), code(action.id), prose(action.description)]);
            }
        }
        if !rows.is_empty() {
            out.push(format!("## {title}\n\n{}", table(["Key", "Action", "Description"], rows)));
        }
    }
    out.join("\n")
}

fn flags() -> String {
    let mut command = Cli::command();
    command.build();
    let (global, ui): (Vec<_>, Vec<_>) = arguments(&command).partition(|arg| arg.is_global_set());
    let shared = shared_flags();
    let mut sections = vec![
        format!("## Global flags\n\n{}", flag_table(&global)),
        format!(
            "## Shared flags\n\nEach command below lists the shared flags that it takes.\n\n{}",
            flag_table(&Vec::from_iter(arguments(&shared)))
        ),
        format!("## `skep`\n\nStart the terminal UI.\n\n{}", flag_table(&ui)),
    ];
    subcommand_sections("skep", &command, &mut sections, &mut Vec::new());
    sections.join("\n")
}

/// Returns a command with the flags that mean the same in many commands.
fn shared_flags() -> Command {
    let json = Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print JSON");
    let mut command = ApplyArgs::augment_args(Command::new("shared")).arg(json);
    command.build();
    command
}

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| !arg.is_hide_set() && arg.get_id() != "help")
}

/// The flags that a command's section describes.
struct DescribedFlags {
    command: String,
    rows: Vec<[String; 2]>,
}

impl DescribedFlags {
    fn contains(&self, arg: &Arg) -> bool {
        arg.get_long().is_some() && self.rows.contains(&flag_row(arg))
    }
}

/// Returns the earlier section that describes most of `args`, if that is enough to refer to it.
fn closest_section<'a>(earlier: &'a [DescribedFlags], args: &[&Arg]) -> Option<&'a DescribedFlags> {
    const MIN_REPEATED_FLAGS: usize = 5;
    let repeated = |section: &&DescribedFlags| args.iter().filter(|a| section.contains(a)).count();
    earlier.iter().filter(|section| repeated(section) >= MIN_REPEATED_FLAGS).max_by_key(repeated)
}

/// Returns true for a flag that sets one field of a service's spec, as in `docker service update`.
fn is_spec_flag(arg: &Arg) -> bool {
    arg.get_help_heading() == Some("Spec")
}

fn flag_names(args: &[&Arg]) -> String {
    let names = Vec::from_iter(args.iter().map(|arg| format!("--{}", arg.get_long().unwrap())));
    code_list(names.iter().map(String::as_str))
}

fn subcommand_sections(
    parent: &str,
    command: &Command,
    sections: &mut Vec<String>,
    described: &mut Vec<DescribedFlags>,
) {
    // skep has its own `help` command, but clap also adds one to each nested command.
    let is_listed =
        |sub: &&Command| !sub.is_hide_set() && (parent == "skep" || sub.get_name() != "help");
    let shared_rows = Vec::from_iter(arguments(&shared_flags()).map(flag_row));
    for sub in command.get_subcommands().filter(is_listed) {
        let name = format!("{parent} {}", sub.get_name());
        let about = sub.get_about().map(ToString::to_string).unwrap_or_default();
        let mut section = format!("## `{name}`\n\n{}.\n", prose(about.trim_end_matches('.')));
        if sub.get_visible_aliases().next().is_some() {
            section += &format!("\nAliases: {}", code_list(sub.get_visible_aliases()));
        }

        let (shared, own): (Vec<_>, Vec<_>) = arguments(sub)
            .filter(|arg| !arg.is_global_set())
            .partition(|arg| shared_rows.contains(&flag_row(arg)));
        let (spec, own): (Vec<_>, Vec<_>) = own.into_iter().partition(|arg| is_spec_flag(arg));
        let closest = closest_section(described, &own);
        let (repeated, own): (Vec<_>, Vec<_>) =
            own.into_iter().partition(|arg| closest.is_some_and(|section| section.contains(arg)));
        if !own.is_empty() {
            section += &format!("\n{}", flag_table(&own));
        }
        if let Some(closest) = closest {
            section += &format!("\nAs in `{}`: {}", closest.command, flag_names(&repeated));
        }
        if !spec.is_empty() {
            section += &format!(
                "\nThese flags change the spec, and `{name} --help` describes each: {}",
                flag_names(&spec)
            );
        }
        if !shared.is_empty() {
            section += &format!("\nShared flags: {}", flag_names(&shared));
        }
        sections.push(section);

        let rows = own.into_iter().map(flag_row).collect();
        described.push(DescribedFlags { command: name.clone(), rows });
        subcommand_sections(&name, sub, sections, described);
    }
}

fn flag_table(args: &[&Arg]) -> String {
    table(["Argument", "Description"], args.iter().map(|arg| flag_row(arg)))
}

fn flag_row(arg: &Arg) -> [String; 2] {
    let short = arg.get_short().map(|short| format!("-{short}"));
    let long = arg.get_long().map(|long| format!("--{long}"));
    let mut usage = short.into_iter().chain(long).collect::<Vec<_>>().join(", ");
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut description = format!("{}.", prose(help.trim_end_matches('.')));
    // A flag such as `--prune[=true]` takes a value only for compatibility with Docker.
    if arg.get_action().takes_values() && !arg.is_require_equals_set() {
        for value in arg.get_value_names().unwrap_or_default() {
            usage += &format!(" {value}");
        }
        let values = arg.get_possible_values();
        let values = Vec::from_iter(values.iter().filter(|value| !value.is_hide_set()));
        if values.iter().any(|value| !help.contains(value.get_name())) {
            let names = code_list(values.iter().map(|value| value.get_name()));
            description += &format!(" One of {}.", names.trim_end());
        }
        for default in arg.get_default_values() {
            description += &format!(" Default: `{}`.", default.to_string_lossy());
        }
    }
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        description += &format!(" Alias: `--{alias}`.");
    }
    [code(usage.trim()), description]
}

#[test]
fn generated_sections_are_up_to_date() {
    let update = std::env::var_os("SKEP_UPDATE_DOCS").is_some_and(|value| value == "1");
    let mut used = BTreeSet::new();
    let mut stale = Vec::new();
    for path in all_pages() {
        let current = fs::read_to_string(&path).unwrap();
        let expected = regenerate(&current, &mut used);
        if current != expected && update {
            fs::write(&path, expected).unwrap();
        } else if current != expected {
            stale.push(path);
        }
    }
    assert_eq!(used, GENERATORS.iter().map(|(name, _)| *name).collect());
    assert!(
        stale.is_empty(),
        "{stale:?} are stale. Run: SKEP_UPDATE_DOCS=1 cargo test --test tidy manual"
    );
}

#[test]
fn every_page_for_users_is_a_help_topic() {
    let is_for_users = |page: &PathBuf| !page.starts_with(root().join("docs/dev"));
    let pages: BTreeSet<_> = manual_pages().into_iter().filter(is_for_users).collect();
    assert_eq!(pages, TOPICS.iter().map(|topic| root().join(topic.path)).collect());
}

#[test]
fn links_and_images_resolve() {
    let mut broken = Vec::new();
    for path in all_pages() {
        let page = fs::read_to_string(&path).unwrap();
        for event in Parser::new_ext(&page, Options::ENABLE_TABLES) {
            let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = event
            else {
                continue;
            };
            let (file, anchor) = dest_url.split_once('#').unwrap_or((&dest_url, ""));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            let has_anchor = |topic: &'static Topic| {
                target.file_stem().is_some_and(|name| name == topic.name)
                    && topic.sections().iter().any(|section| section.anchor() == anchor)
            };
            let exists = target.exists() && (anchor.is_empty() || TOPICS.iter().any(has_anchor));
            if !exists && !file.contains("://") {
                broken.push(format!("{}: {dest_url}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn example_commands_are_valid() {
    let mut lines: Vec<String> = EXAMPLES.iter().map(|line| format!("skep {line}")).collect();
    for page in all_pages().into_iter().map(|path| fs::read_to_string(path).unwrap()) {
        let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        for block in blocks.map(|block| block.replace("\\\n", " ")) {
            lines.extend(block.lines().filter(|line| line.starts_with("skep ")).map(Into::into));
        }
    }
    let is_invalid = |line: &&String| {
        let line =
            line.split_once("<(").map_or((*line).clone(), |(start, _)| format!("{start}FILE"));
        let words = shlex::split(&line).unwrap().into_iter();
        let words = words.take_while(|word| !word.starts_with(['|', '>', '<', '&', ';']));
        Cli::try_parse_from(disambiguate_demo_flag(words.map(Into::into)))
            .is_err_and(|error| error.use_stderr())
    };
    let invalid: Vec<_> = lines.iter().filter(is_invalid).collect();
    assert!(invalid.is_empty(), "{invalid:#?}");
}
