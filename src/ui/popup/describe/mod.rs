//! The describe page, which shows all details of an object. Fields from the model appear at once
//! and stay up to date. The remaining fields appear once the full object has been fetched.

pub(in crate::ui) mod compare;
mod container;
mod further;
mod machine;
pub(in crate::ui) mod node;
pub(in crate::ui) mod objects;
pub(in crate::ui) mod reach;
pub(in crate::ui) mod service;
pub(in crate::ui) mod task;
pub(in crate::ui) mod versions;

use std::time::Duration;

use ratatui::text::{Line, Span};

use serde_json::Value;

use crate::{
    action::plan::mask_text,
    cluster::{NodeId, Part, Subject, Task, Timestamp},
    config::Slot,
    text::exact,
    ui::{app::cluster::Cluster, chrome::unknown, popup, screen::tasks, widget::text},
};

/// Builds the describe page for `subject`. `read` is the fetched object, or `None` while it is
/// loading. Sensitive values are masked unless `reveal` is true.
pub(in crate::ui) fn lines(
    cluster: &Cluster,
    subject: &Subject,
    read: Option<&popup::DocumentResult>,
    reveal: bool,
    width: usize,
) -> Vec<Line<'static>> {
    let store = &cluster.model.store;
    let none = Value::Null;
    let document = read.and_then(|r| r.as_ref().ok()).map_or(&none, |document| &**document);
    let mut page = Sheet { cluster, document, reveal, lines: Vec::new(), width };
    match subject {
        Subject::Service(id) => match store.service(id) {
            Some(service) if service.is_unread => {
                page.field("name", &service.name);
                page.field("id", id.as_str());
                page.say("The spec could not be parsed. Press y to view the raw YAML.");
            }
            Some(service) => page.service(id, service),
            None => page.say("This service no longer exists."),
        },
        Subject::Node(id) => match store.node(id) {
            Some(node) => page.node(id, node),
            None => page.say(
                &unknown(cluster, Part::Nodes).unwrap_or("This node no longer exists.".into()),
            ),
        },
        Subject::Task(id, _) => match store.task(id) {
            Some(task) => page.task(id, task),
            None => {
                page.say("This task no longer exists. Swarm retains only a few tasks per slot.")
            }
        },
        Subject::Network(id) => match store.network(id.as_str()) {
            Some(network) => page.network(network),
            None => page.gone(Part::Networks, "network"),
        },
        Subject::Secret(id) => match store.secret(id.as_str()) {
            Some(secret) => page.secret(secret),
            None => page.gone(Part::Secrets, "secret"),
        },
        Subject::Config(id) => match store.config(id.as_str()) {
            Some(config) => page.config(config),
            None => page.gone(Part::Configs, "config"),
        },
        Subject::Volume(name) => match store.relations().volume(name) {
            Some(volume) => page.volume(volume),
            None => page.say("This volume is no longer mounted by any service."),
        },
        Subject::Stack(name) => match store.relations().stack(name) {
            Some(stack) => page.stack(stack),
            None => page.say("This stack no longer has any services."),
        },
        Subject::Container(node, id) => page.container(node, id),
        Subject::Other => {}
    }
    match read {
        None => page.say("loading details…"),
        Some(Err(why)) => {
            let why = text::clean(why).into_owned();
            page.say(&format!("Cannot load details: {why}"));
        }
        Some(Ok(_)) => {}
    }
    page.lines
}

/// Builds the blast radius page for a node: a summary, then the impact on each service.
pub(in crate::ui) fn blast_lines(
    cluster: &Cluster,
    id: &NodeId,
    width: usize,
) -> Vec<Line<'static>> {
    let store = &cluster.model.store;
    let document = &Value::Null;
    let mut page = Sheet { cluster, document, reveal: false, lines: Vec::new(), width };
    let Some(node) = store.node(id) else {
        page.say("This node no longer exists.");
        return page.lines;
    };
    let blast = crate::triage::blast(store, node);
    for said in blast.sentences() {
        page.field("", said);
    }
    if !blast.hits.is_empty() {
        page.head("Affected services");
    }
    for hit in &blast.hits {
        let (slot, said) = if hit.nowhere && hit.ends() {
            (Slot::Critical, "goes down because no other node is eligible")
        } else if hit.nowhere {
            (Slot::Critical, "no other node is eligible for these tasks")
        } else if hit.is_lost() {
            (Slot::Critical, "replacements would fail like its latest task")
        } else if hit.global {
            (Slot::Dim, "global service, no replacement needed")
        } else if hit.ends() {
            (Slot::Critical, "down until it is rescheduled")
        } else if hit.loses == 0 {
            (Slot::Dim, "can be rescheduled on another node")
        } else {
            (Slot::Warn, "the remaining tasks take the load")
        };
        page.styled(&hit.name, format!("{}: {said}", hit.figures()), slot);
    }
    page.lines
}

/// Width of the label column.
const NAMES: usize = 16;

/// Builds a page of headings and labeled fields.
struct Sheet<'a> {
    cluster: &'a Cluster,
    /// The object's API representation, or null if it is not available.
    document: &'a Value,
    /// Whether sensitive values are shown unmasked.
    reveal: bool,
    lines: Vec<Line<'static>>,
    /// The page width. Longer values wrap instead of being truncated.
    width: usize,
}

impl Sheet<'_> {
    fn say(&mut self, said: &str) {
        for line in text::wrapped(said, self.width.max(20)) {
            self.lines.push(Line::styled(line.to_owned(), self.cluster.style(Slot::Dim)));
        }
    }

    fn head(&mut self, name: &str) {
        self.lines.push(Line::default());
        self.lines.push(Line::styled(name.to_owned(), self.cluster.style(Slot::Title)));
    }

    fn field(&mut self, name: &str, value: impl AsRef<str>) {
        self.styled(name, value, Slot::Text);
    }

    fn styled(&mut self, name: &str, value: impl AsRef<str>, slot: Slot) {
        let value = text::clean(value.as_ref()).into_owned();
        if value.is_empty() {
            return;
        }
        let name = text::clean(name);
        // A label that is too wide for its column gets a line of its own.
        let name = if text::width(&name) > NAMES {
            let whole = text::cut(&name, self.width.max(NAMES));
            self.lines.push(Line::styled(whole.into_owned(), self.cluster.style(Slot::Dim)));
            "".into()
        } else {
            name
        };
        let pad = NAMES.saturating_sub(text::width(&name));
        let mut label = format!("{}{name}  ", " ".repeat(pad));
        for line in text::wrapped(&value, self.width.saturating_sub(NAMES + 2).max(20)) {
            self.lines.push(Line::from(vec![
                Span::styled(label, self.cluster.style(Slot::Dim)),
                Span::styled(line.to_owned(), self.cluster.style(slot)),
            ]));
            label = " ".repeat(NAMES + 2);
        }
    }

    /// Formats an environment variable or label as `key=value`, masking sensitive values.
    fn pair(&self, key: &str, value: &str) -> String {
        let secret = !self.reveal && crate::cluster::looks_secret(key, value);
        format!("{key}={}", if secret { crate::cluster::HIDDEN } else { value })
    }

    /// Masks sensitive values in a command line unless they have been revealed.
    fn masked(&self, command: &str) -> String {
        if self.reveal { command.to_owned() } else { mask_text(command) }
    }

    /// Adds the unresolved problems of `subject`, worded as in the Problems view.
    fn problems(&mut self, subject: &Subject) {
        for problem in self.cluster.problems().to_vec() {
            if problem.subject == *subject && problem.resolved.is_none() {
                let slot = crate::ui::screen::problems::words::slot(problem.severity);
                self.styled("problem", &problem.message, slot);
                self.styled("", &problem.why, Slot::Dim);
            }
        }
    }

    fn when(&self, at: impl Into<Option<Timestamp>>) -> String {
        let Some(at) = at.into() else { return String::new() };
        let now = self.cluster.model.now;
        let away = match at > now {
            true => format!("in {}", text::age(now.age(at))),
            false => format!("{} ago", text::age(at.age(now))),
        };
        format!("{} ({away})", at.date_clock())
    }

    fn task_line(&mut self, task: &Task) {
        let store = &self.cluster.model.store;
        let node = task.node.as_ref().map_or("", |n| store.hostname(n));
        let age = self.cluster.model.age(task.since);
        let exit = task.exit_code.map_or(String::new(), |c| format!(" exit {c}"));
        let said = format!("{:<10} {age:>4}  {node}{exit}  {}", task.state.word(), task.err);
        self.styled(&store.task_name(task), said, tasks::slot(task, store));
    }

    /// Adds the latest journal entries for `subject`, newest first.
    fn history(&mut self, subject: &Subject) {
        let about = |s: &Subject| match (s, subject) {
            (Subject::Task(_, of), Subject::Service(id)) => of == id,
            (a, b) => a == b,
        };
        let found: Vec<(String, String)> = self
            .cluster
            .model
            .store
            .journal()
            .iter()
            .rev()
            .filter(|e| about(&e.subject))
            .take(15)
            .map(|e| (e.at.clock(), format!("{} {}", e.name, e.said())))
            .collect();
        if !found.is_empty() {
            self.head("Recent events");
            for (at, what) in found {
                self.field(&at, what);
            }
        }
    }
}

/// Returns a JSON string value, or an empty string for any other type.
fn text_of(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Formats a JSON number of nanoseconds as a duration, such as `5s` or `1m30s`.
fn span(value: &Value) -> String {
    exact(Duration::from_nanos(value.as_u64().unwrap_or(0)))
}

/// Joins a JSON array of strings with spaces.
fn words(value: &Value) -> String {
    let words = value.as_array().into_iter().flatten().filter_map(Value::as_str);
    words.collect::<Vec<_>>().join(" ")
}
