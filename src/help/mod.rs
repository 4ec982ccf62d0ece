//! `skep help TOPIC`: the pages in `docs/`, embedded in the binary and rendered as plain text.

mod command_list;
mod layout;
mod markdown;

pub use self::command_list::help_template;
use self::layout::Page;

/// A page of the manual.
pub struct Topic {
    /// The heading that the page is listed under.
    pub group: &'static str,
    /// The name on the command line. The page is `docs/NAME.md`.
    pub name: &'static str,
    /// Other names that select the page.
    pub aliases: &'static [&'static str],
    /// A one-line summary.
    pub about: &'static str,
    markdown: &'static str,
}

macro_rules! topics {
    ($($group:literal: { $($name:literal $(| $alias:literal)* => $about:literal,)* })*) => {
        &[$($(Topic {
            group: $group,
            name: $name,
            aliases: &[$($alias),*],
            about: $about,
            markdown: include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/", $name, ".md")),
        },)*)*]
    };
}

/// All pages of the manual, in reading order.
pub const TOPICS: &[Topic] = topics! {
    "First steps": {
        "getting-started" => "A tour of the demo, and your first connection",
        "install" => "Platforms, packages, the container image and completions",
        "upgrade" => "Upgrading skep, and what stays compatible",
        "connect" => "Endpoints, SSH, TLS, failover and multiple clusters",
        "doctor" => "Checking your setup, and reporting a bug",
        "switching" | "k9s" => "Coming from k9s, lazydocker or the docker CLI",
    }
    "The interface": {
        "views" => "The views, filters and the command palette",
        "keys" => "Key bindings and how to change them",
        "plugins" => "Running your own commands on the selection",
        "wall" => "The wall display and its alert hook",
    }
    "Finding problems": {
        "rules" => "The problems that skep detects",
        "logs" => "Reading, searching and saving logs",
        "routes" | "reach" | "traefik" => "Why a request fails although every task runs",
        "usage" => "CPU and memory, skep top and Prometheus",
        "nodes" => "Node access, host metrics and containers",
        "networks" => "Diagnosing overlay networks",
        "shell" => "Running a shell or a command in a task",
        "forward" | "port-forward" => "Forwarding a local port to a service or a task",
    }
    "Making changes": {
        "plans" => "Scaling, updating, rolling back and draining",
        "editing" => "Changing a service's settings, and creating a service",
        "rollouts" => "Canary rollouts",
        "stacks" => "Planning and deploying Compose files, and drift",
        "compose" | "export" => "Current Compose files, deploy order and exporting a stack",
        "secrets" | "configs" => "Creating and rotating secrets and configs",
        "registries" => "Digests, private images and checking for updates",
        "tasks" | "run" | "cp" => "Restarting a task, one-off commands and copying files",
    }
    "Maintenance": {
        "maintenance" | "rebalance" => "Draining and rebalancing without downtime",
        "images" | "prune" | "df" => "Images, volumes and freeing disk space",
        "volumes" | "backup" | "move" => "Backups, moving a service and copying images",
        "swarm" => "Swarm settings, join tokens and unlocking a manager",
    }
    "Monitoring and scripts": {
        "monitor" | "notify" => "Notifications, and running skep monitor as a service",
        "silences" | "silence" => "Silence the alerts for planned work",
        "metrics" => "Prometheus metrics, alert rules and the Grafana dashboard",
        "scripting" => "Health checks, snapshots and incident reports",
        "services" | "service" => "Scaling, updating and listing services from a script",
    }
    "Reference": {
        "config" => "Settings, themes and the state directory",
        "flags" => "All commands and flags",
        "exit-codes" => "Exit codes of each command",
        "json" => "JSON output and the audit log format",
        "security" => "What skep sends, runs, stores and masks",
        "limits" => "Known limitations, size limits and timeouts",
        "performance" | "costs" => "Measurements and how to reproduce them",
        "architecture" => "Layers, data flow and design decisions",
    }
};

/// Renders the named topic, or the list of topics if `name` is `None`.
///
/// Returns `None` if there is no such topic.
pub fn help(name: Option<&str>) -> Option<String> {
    let Some(name) = name else { return Some(topic_list()) };
    let topic = TOPICS.iter().find(|topic| topic.name == name || topic.aliases.contains(&name))?;
    Some(markdown::render(topic.markdown))
}

fn topic_list() -> String {
    let mut page = Page::default();
    page.title("The skep manual");
    page.paragraph("Run `skep help TOPIC` to read a page.");
    for topics in TOPICS.chunk_by(|a, b| a.group == b.group) {
        let header = vec![topics[0].group.to_owned(), "Contents".to_owned()];
        let rows = topics.iter().map(|topic| vec![topic.name.to_owned(), topic.about.to_owned()]);
        page.table(&std::iter::once(header).chain(rows).collect::<Vec<_>>());
    }
    page.paragraph("In the UI, press `?` to list the keys for the current view.");
    page.into_string()
}

#[cfg(test)]
mod tests {
    use unicode_width::UnicodeWidthStr;

    use super::*;

    #[test]
    fn every_topic_fits_80_columns() {
        for name in TOPICS.iter().map(|topic| Some(topic.name)).chain([None]) {
            let text = help(name).unwrap();
            assert!(text.lines().count() > 8 && text.ends_with('\n'), "{name:?}");
            for line in text.lines() {
                assert!(line.width() <= 80, "{name:?}: {line}");
                assert_eq!(line, line.trim_end(), "{name:?}");
            }
        }
    }

    #[test]
    fn released_topic_names_still_work() {
        let released = "keys rules connect nodes logs shell stacks rollouts wall config security \
                        costs flags exit-codes";
        for name in released.split(' ') {
            assert!(help(Some(name)).is_some(), "{name}");
        }
        assert_eq!(help(Some("costs")), help(Some("performance")));
        assert_eq!(help(Some("nothing")), None);
    }
}
