//! `skep help`: the pages in `docs/`, embedded in the binary and rendered as plain text.

mod command_list;
mod examples;
mod layout;
mod lookup;
mod markdown;
mod section;

use self::layout::Page;
pub use self::{
    command_list::{help_template, short_help},
    examples::{EXAMPLES, add_examples, ui_examples},
    lookup::{Answer, look_up},
    section::Section,
};

/// A page of the manual.
#[derive(Debug)]
pub struct Topic {
    /// The heading that the page is listed under.
    pub group: &'static str,
    /// The name on the command line.
    pub name: &'static str,
    /// The page's file, relative to the project's root.
    pub path: &'static str,
    /// A one-line summary.
    pub about: &'static str,
    markdown: &'static str,
}

// `docs` in this crate is a link to the top-level folder, which `cargo package` resolves.
macro_rules! topics {
    ($($group:literal in $dir:literal { $($name:literal => $about:literal,)* })*) => {
        &[$($(Topic {
            group: $group,
            name: $name,
            path: concat!("docs/", $dir, "/", $name, ".md"),
            about: $about,
            markdown: include_str!(concat!("../docs/", $dir, "/", $name, ".md")),
        },)*)*]
    };
}

/// All pages of the manual, in reading order.
pub const TOPICS: &[Topic] = topics! {
    "Start here" in "start" {
        "getting-started" => "A tour of the demo",
        "install" => "Install and upgrade skep",
        "connect" => "Connect to the managers and the nodes, and check the setup",
        "how-do-i" => "The key and the command for each task",
        "troubleshooting" => "From a symptom to its cause",
        "switching" => "Coming from k9s, Portainer, swarmcli and others",
    }
    "Guides" in "guides" {
        "why" => "Follow a problem to its cause",
        "logs" => "Read and search logs",
        "routes" => "Find where a request fails",
        "networks" => "Create and check overlay networks",
        "resources" => "Find what uses CPU, memory and disk space",
        "tasks" => "Open a shell, run a command, copy files or forward a port",
        "services" => "Scale, change, stop and roll back a service",
        "rollouts" => "Roll out an image, with a canary if you like",
        "stacks" => "Deploy and export a stack, and find drift",
        "secrets" => "Create and rotate secrets and configs",
        "volumes" => "Back up, restore and move data",
        "maintenance" => "Drain, reboot and rebalance nodes",
        "monitor" => "Get notified, and silence planned work",
        "wall" => "Put the Swarm on a wall display",
        "recipes" => "Deploy from CI, alert by email, let a script investigate",
    }
    "Concepts" in "concepts" {
        "views" => "The views, filters and the command palette",
        "rules" => "The problems that skep detects",
        "plans" => "How a change is previewed, confirmed and followed",
    }
    "Reference" in "reference" {
        "keys" => "Key bindings",
        "flags" => "Commands and flags",
        "config" => "Settings, themes and plugins",
        "exit-codes" => "Exit codes, and skep in scripts",
        "formats" => "JSON output, the audit log and Prometheus metrics",
        "security" => "What skep sends, runs, stores and masks",
        "limits" => "Known limitations, size limits and timeouts",
    }
};

/// Renders the list of all pages.
pub fn contents() -> String {
    let mut page = Page::default();
    page.title("The skep manual");
    page.paragraph(
        "Run `skep help WORD` with a page, a command, an action, a rule or a task, as in \
         `skep help drain`. Other words are searched for.",
    );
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
    fn keys_are_case_sensitive() {
        for (key, action) in
            [("D", "drain"), ("d", "describe"), ("R", "report"), ("Ctrl-k", "restart-task")]
        {
            let Some(Answer::Key(actions)) = look_up(key) else { panic!("{key}") };
            assert!(actions[0].contains(&format!("`skep help {action}`")), "{actions:?}");
        }
    }

    #[test]
    fn every_page_fits_80_columns() {
        let pages = TOPICS.iter().map(|topic| Answer::Page(topic).render());
        for text in pages.chain([contents(), look_up("timeout").unwrap().render()]) {
            assert!(text.lines().count() > 8 && text.ends_with('\n'), "{text}");
            for line in text.lines() {
                assert!(line.width() <= 80, "{line}");
                assert_eq!(line, line.trim_end());
            }
        }
    }
}
