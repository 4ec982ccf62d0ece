//! The describe page, which shows all details of an object. Fields from the model appear at once
//! and stay up to date. The remaining fields appear once the full object has been fetched.

pub(crate) mod brief;
pub(crate) mod compare;
pub(crate) mod connectivity;
mod container;
mod extra_fields;
mod machine;
pub(crate) mod node;
pub(crate) mod objects;
pub(crate) mod service;
pub(crate) mod summary;
pub(crate) mod task;
mod usage;
pub(crate) mod versions;

use std::time::Duration;

use ratatui::text::{Line, Span};
use serde_json::Value;
use skep_action::{plan::assess_node_loss, spec::mask_command_of};
use skep_base::{
    sort::SharedSort,
    text::{format_age, format_duration_exact},
};
use skep_cluster::{NodeId, StatePart, Subject, Task, Timestamp};
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    pane::unavailable_message,
    screen::tasks,
    state::cluster::Cluster,
    widget::text,
};

/// Builds the describe page for `subject`. `fetched` is the fetched object, or `None` while it is
/// loading. Sensitive values are masked unless `reveal` is true.
pub(crate) fn lines(
    cluster: &Cluster,
    subject: &Subject,
    fetched: Option<&DocumentResult>,
    reveal: bool,
    width: usize,
) -> Vec<Line<'static>> {
    let store = cluster.model.store();
    let null = Value::Null;
    let document = fetched.and_then(|r| r.as_ref().ok()).map_or(&null, |document| &**document);
    let mut page = PageBuilder { cluster, document, reveal, lines: Vec::new(), width };
    match subject {
        Subject::Service(id) => match store.service(id) {
            Some(service) if service.is_unreadable => {
                page.field("name", &service.name);
                page.field("id", id.as_str());
                let key = page.key(ActionKind::Yaml);
                page.note(&format!(
                    "The spec could not be parsed. Press {key} to view the raw YAML."
                ));
            }
            Some(service) => page.service(id, service),
            None => page.note("This service no longer exists."),
        },
        Subject::Node(id) => match store.node(id) {
            Some(node) => page.node(id, node),
            None => page.note(
                &unavailable_message(cluster, StatePart::Nodes)
                    .unwrap_or("This node no longer exists.".into()),
            ),
        },
        Subject::Task(id, _) => match store.task(id) {
            Some(task) => page.task(id, task),
            None => {
                page.note("This task no longer exists. Swarm retains only a few tasks per slot.")
            }
        },
        Subject::Network(id) => match store.network(id.as_str()) {
            Some(network) => page.network(network),
            None => page.missing_object(StatePart::Networks, "network"),
        },
        Subject::Secret(id) => match store.secret(id.as_str()) {
            Some(secret) => page.secret(secret),
            None => page.missing_object(StatePart::Secrets, "secret"),
        },
        Subject::Config(id) => match store.config(id.as_str()) {
            Some(config) => page.config(config),
            None => page.missing_object(StatePart::Configs, "config"),
        },
        Subject::Volume(name) => match store.relations().volume(name) {
            Some(volume) => page.volume(volume),
            None => page.note("No service mounts this volume."),
        },
        Subject::Stack(name) => match store.relations().stack(name) {
            Some(stack) => page.stack(stack),
            None => page.note("This stack no longer has any services."),
        },
        Subject::Container(node, id) => page.container(node, id),
        Subject::Other => {}
    }
    // Usage goes between the object's summary and its first section.
    // A stack has it below its drift.
    if !matches!(subject, Subject::Stack(_)) {
        let summary_len = page.lines.iter().position(|line| line.width() == 0);
        let sections = page.lines.split_off(summary_len.unwrap_or(page.lines.len()));
        page.usage(subject);
        page.lines.extend(sections);
    }
    match fetched {
        None => page.note("loading details…"),
        Some(Err(error)) => {
            let error = text::clean(error).into_owned();
            page.note(&format!("Cannot load details: {error}"));
        }
        Some(Ok(_)) => {}
    }
    page.lines
}

/// Builds the blast radius page for a node: a summary, then the impact on each service.
pub(crate) fn blast_radius_lines(
    cluster: &Cluster,
    id: &NodeId,
    width: usize,
) -> Vec<Line<'static>> {
    let store = cluster.model.store();
    let document = &Value::Null;
    let mut page = PageBuilder { cluster, document, reveal: false, lines: Vec::new(), width };
    let Some(node) = store.node(id) else {
        page.note("This node no longer exists.");
        return page.lines;
    };
    let blast = skep_triage::blast_radius(store, node);
    for message in blast.describe() {
        page.field("", message);
    }
    // The lookups are stored only in the live store.
    let (risks, query) = assess_node_loss(id, cluster.model.live());
    for risk in risks {
        page.styled_field("", risk.to_string(), Slot::Warn);
    }
    page.field("", query.describe_gaps(cluster.model.live()).unwrap_or_default());
    if !blast.services.is_empty() {
        page.heading("Affected services");
    }
    for impact in &blast.services {
        let (slot, message) = if impact.is_unschedulable && impact.goes_down() {
            (Slot::Critical, "goes down because no other node is eligible")
        } else if impact.is_unschedulable {
            (Slot::Critical, "no other node is eligible for these tasks")
        } else if blast.loses_quorum() && !impact.global {
            (Slot::Critical, "not rescheduled until quorum is restored")
        } else if impact.replacements_fail() {
            (Slot::Critical, "replacements would fail like its latest task")
        } else if impact.global {
            (Slot::Dim, "global service, no replacement needed")
        } else if impact.goes_down() {
            (Slot::Critical, "down until it is rescheduled")
        } else if impact.lost_tasks == 0 {
            (Slot::Dim, "can be rescheduled on another node")
        } else {
            (Slot::Warn, "the remaining tasks take the load")
        };
        page.styled_field(&impact.name, format!("{}: {message}", impact.summary()), slot);
    }
    page.lines
}

/// Width of the label column.
const LABEL_WIDTH: usize = 16;

/// Builds a page of headings and labeled fields.
struct PageBuilder<'a> {
    cluster: &'a Cluster,
    /// The object's API representation, or null if it is not available.
    document: &'a Value,
    /// Whether sensitive values are shown unmasked.
    reveal: bool,
    lines: Vec<Line<'static>>,
    /// The page width. Longer values wrap instead of being truncated.
    width: usize,
}

impl PageBuilder<'_> {
    /// Returns the key to mention for an action on this page.
    fn key(&self, act: ActionKind) -> String {
        self.cluster.key_hint_in(act, KeyContext::Page)
    }

    fn note(&mut self, message: &str) {
        for line in text::wrap_words(message, self.width.max(20)) {
            self.lines.push(Line::styled(line.to_owned(), self.cluster.style(Slot::Dim)));
        }
    }

    fn heading(&mut self, name: &str) {
        self.lines.push(Line::default());
        self.lines.push(Line::styled(name.to_owned(), self.cluster.style(Slot::Title)));
    }

    fn field(&mut self, name: &str, value: impl AsRef<str>) {
        self.styled_field(name, value, Slot::Text);
    }

    fn styled_field(&mut self, name: &str, value: impl AsRef<str>, slot: Slot) {
        let value = text::clean(value.as_ref()).into_owned();
        if value.is_empty() {
            return;
        }
        let name = text::clean(name);
        // A label that is too wide for its column gets a line of its own.
        let name = if text::width(&name) > LABEL_WIDTH {
            let full_name = text::truncate(&name, self.width.max(LABEL_WIDTH));
            self.lines.push(Line::styled(full_name.into_owned(), self.cluster.style(Slot::Dim)));
            "".into()
        } else {
            name
        };
        let pad = LABEL_WIDTH.saturating_sub(text::width(&name));
        let mut label = format!("{}{name}  ", " ".repeat(pad));
        for line in text::wrap_words(&value, self.width.saturating_sub(LABEL_WIDTH + 2).max(20)) {
            self.lines.push(Line::from(vec![
                Span::styled(label, self.cluster.style(Slot::Dim)),
                Span::styled(line.to_owned(), self.cluster.style(slot)),
            ]));
            label = " ".repeat(LABEL_WIDTH + 2);
        }
    }

    /// Formats an environment variable or label as `key=value`, masking sensitive values.
    fn format_pair(&self, key: &str, value: &str) -> String {
        let secret = !self.reveal && skep_cluster::looks_secret(key, value);
        format!("{key}={}", if secret { skep_cluster::SECRET_PLACEHOLDER } else { value })
    }

    /// Masks sensitive values in a command line unless they have been revealed.
    fn mask_command(&self, command: &str) -> String {
        if self.reveal { command.to_owned() } else { mask_command_of(command, self.document) }
    }

    /// Adds the unresolved problems of `subject`, worded as in the Problems view.
    fn problems(&mut self, subject: &Subject) {
        self.problems_of(std::slice::from_ref(subject));
    }

    /// Adds the unresolved problems of all `subjects`, worst first.
    fn problems_of(&mut self, subjects: &[Subject]) {
        let mut problems = Vec::new();
        for root in self.cluster.problems().iter().filter(|root| root.resolved_at.is_none()) {
            // The crashes of a client are grouped under the problem of its server.
            let clients = root
                .related
                .iter()
                .filter(|p| p.subject != root.subject && p.logged_error.is_some());
            problems.extend(std::iter::once(root).chain(clients));
        }
        problems.retain(|p| subjects.contains(&p.subject));
        problems.shared_sort_by_key(|problem| std::cmp::Reverse(problem.severity));
        for problem in problems {
            let slot = crate::screen::problems::format::slot(problem.severity);
            let is_advice = problem.severity == skep_triage::Severity::Advice;
            self.styled_field(
                if is_advice { "advice" } else { "problem" },
                problem.message_with_log_line(),
                slot,
            );
            self.styled_field("", &problem.explanation, Slot::Dim);
        }
    }

    fn format_time(&self, at: impl Into<Option<Timestamp>>) -> String {
        let Some(at) = at.into() else { return String::new() };
        let now = self.cluster.model.now;
        let relative = if at > now {
            format!("in {}", format_age(now.age(at)))
        } else {
            format!("{} ago", format_age(at.age(now)))
        };
        format!("{} ({relative})", at.format_date_time())
    }

    fn task_line(&mut self, task: &Task) {
        let store = self.cluster.model.store();
        let node = task.node.as_ref().map_or("", |n| store.hostname(n));
        let age = self.cluster.model.age(task.since);
        let exit = task.exit_code.map_or(String::new(), |c| format!(" exit {c}"));
        let message =
            format!("{:<10} {age:>4}  {node}{exit}  {}", task.state.as_str(), task.reason());
        self.styled_field(&store.task_name(task), message, tasks::slot(task, store));
    }

    /// Adds the latest journal entries for `subject`, newest first.
    fn history(&mut self, subject: &Subject) {
        let is_relevant = |s: &Subject| match (s, subject) {
            (Subject::Task(_, service_id), Subject::Service(id)) => service_id == id,
            (a, b) => a == b,
        };
        let entries: Vec<(String, String)> = self
            .cluster
            .model
            .store()
            .journal()
            .iter()
            .rev()
            .filter(|e| is_relevant(&e.subject))
            .take(15)
            .map(|e| {
                let model = &self.cluster.model;
                let description =
                    model.names.in_message(&format!("{} {}", e.name, e.description()));
                (e.at.format_time_or_date(model.now), description)
            })
            .collect();
        if !entries.is_empty() {
            self.heading("Recent events");
            for (at, description) in entries {
                self.field(&at, &*skep_cluster::logs::mask_credentials(&description));
            }
        }
    }
}

/// Returns a JSON string value, or an empty string for any other type.
fn json_str(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Formats a JSON number of nanoseconds as a duration, such as `5s` or `1m30s`.
fn json_duration(value: &Value) -> String {
    format_duration_exact(Duration::from_nanos(value.as_u64().unwrap_or(0)))
}

/// Joins a JSON array of strings with spaces.
fn join_strings(value: &Value) -> String {
    let words = value.as_array().into_iter().flatten().filter_map(Value::as_str);
    words.collect::<Vec<_>>().join(" ")
}

/// An object's API representation, or the error from fetching it.
pub type DocumentResult = Result<Box<serde_json::Value>, String>;

/// Styles a line of YAML, using different colors for the key and the value.
pub fn yaml_line(cluster: &Cluster, line: &str) -> Line<'static> {
    let sanitized = text::clean(line).into_owned();
    match sanitized.split_once(": ") {
        Some((key, value)) if !key.contains('"') => Line::from(vec![
            Span::styled(format!("{key}: "), cluster.style(Slot::Info)),
            Span::styled(value.to_owned(), cluster.style(Slot::Text)),
        ]),
        _ if sanitized.ends_with(':') => Line::styled(sanitized, cluster.style(Slot::Info)),
        _ => Line::styled(sanitized, cluster.style(Slot::Text)),
    }
}
