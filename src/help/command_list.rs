//! The grouped list of commands in `skep --help`, which clap can only print as one list.

use std::fmt::Write;

use clap::{Command, builder::Styles};

const WIDTH: usize = 80;
/// The commands under each heading. All remaining commands are listed last.
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Inspect",
        &["check", "logs", "routes", "reach", "top", "nodes", "images", "df", "snapshot", "report"],
    ),
    ("Deploy and change", &["stack", "service", "task", "secret", "config", "network"]),
    ("Work in containers", &["exec", "run", "cp", "port-forward"]),
    ("Maintain", &["node", "rebalance", "volume", "image", "prune"]),
    ("Monitor", &["monitor", "silence"]),
];

/// Returns a clap help template that lists the subcommands of `command` in groups.
pub fn help_template(command: &Command) -> String {
    let styles = Styles::default();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut remaining: Vec<&Command> =
        command.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let name_width = remaining.iter().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut groups = Vec::new();
    for (heading, names) in GROUPS {
        let commands = names.iter().filter_map(|name| command.find_subcommand(name));
        groups.push((heading, commands.collect()));
        remaining.retain(|command| !names.contains(&command.get_name()));
    }
    groups.push(("Setup and help", remaining));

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
