//! The grouped lists of commands in `skep -h` and `skep --help`. clap can only print one list.

use std::fmt::Write;

use clap::{Command, builder::Styles};
use skep_base::text::wrap_options;

const WIDTH: usize = 80;
/// The commands under each heading. All remaining commands are listed last.
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Inspect",
        &[
            "why", "check", "logs", "errors", "events", "sites", "routes", "reach", "top", "nodes",
            "images", "df", "snapshot", "report",
        ],
    ),
    ("Deploy and change", &["stack", "service", "task", "secret", "config", "network"]),
    ("Work in containers", &["exec", "run", "cp", "port-forward"]),
    ("Maintain", &["node", "rebalance", "volume", "image", "container", "prune"]),
    ("Monitor", &["monitor", "silence"]),
];

/// The end of `skep -h`.
const SHORT_OPTIONS: &str = "\
  -H, --host <ENDPOINT>  Manager to connect to, such as ssh://ops@mgr-1
  -c, --context <NAME>   Docker context or configured cluster to connect to
      --read-only        Disable all changes
      --wall             Show a read-only status board for a wall display
      --demo             Use a simulated Swarm

Run 'skep --help' for all options, or 'skep help WORD' for the manual.
";

/// Returns each heading with its visible subcommands of `command`.
fn groups(command: &Command) -> Vec<(&'static str, Vec<&Command>)> {
    let mut remaining: Vec<&Command> =
        command.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let mut groups = Vec::new();
    for (heading, names) in GROUPS {
        let commands = names.iter().filter_map(|name| command.find_subcommand(name));
        groups.push((heading, commands.collect()));
        remaining.retain(|command| !names.contains(&command.get_name()));
    }
    groups.push(("Setup and help", remaining));
    groups
}

/// Returns the summary that `skep -h` prints, which fits on an 80x24 screen.
pub fn short_help(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let mut text = format!(
        "{about}\n\nUsage: skep [OPTIONS]            Start the UI\n       \
         skep [OPTIONS] COMMAND    Run a command\n\nCommands:\n"
    );
    for (heading, commands) in groups(command) {
        let names: Vec<_> = commands.iter().map(|command| command.get_name()).collect();
        let first = format!("  {heading:20}");
        let rest = " ".repeat(22);
        let options = wrap_options(WIDTH).initial_indent(&first).subsequent_indent(&rest);
        let _ = writeln!(text, "{}", textwrap::fill(&names.join(", "), options));
    }
    format!("{text}\nOptions:\n  {SHORT_OPTIONS}")
}

/// Returns a clap help template that lists the subcommands of `command` in groups.
pub fn help_template(command: &Command) -> String {
    let styles = Styles::default();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let groups = groups(command);
    let commands = groups.iter().flat_map(|(_, commands)| commands);
    let name_width = commands.map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    let line_break = format!("\n{:1$}", "", name_width + 4);
    for (heading, commands) in groups {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for command in commands {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let about = textwrap::wrap(&about, WIDTH - name_width - 4).join(&line_break);
            let name = command.get_name();
            let _ = writeln!(template, "  {literal}{name:name_width$}{literal:#}  {about}");
        }
    }
    template + &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}
