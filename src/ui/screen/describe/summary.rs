//! The summaries that the preview shows for objects without a log. They always mask credentials.

use std::cmp::Reverse;

use ratatui::text::{Line, Span};
use serde_json::Value;
use skep_base::{
    sort::SharedSort,
    text::{format_bytes, format_cpus, name_list},
};
use skep_cluster::{
    Node, NodeId, ServiceId, StatePart, Subject, Task,
    hosts::StoredVolume,
    usage::{Measurement, Metric, OtherUsage, Sample},
};
use skep_config::Slot;

use crate::{
    names::{NameKind, order::natural_cmp},
    pane::unavailable_message,
    screen::{describe::PageBuilder, services, tasks},
    state::cluster::Cluster,
    widget::text,
};

/// The maximum number of tasks or services that are listed for one object.
const MAX_ROWS: usize = 200;
/// The maximum number of marked objects that are summarized.
const MAX_SUBJECTS: usize = 20;
/// The width that a row keeps for the text after the name.
const MIN_DETAIL_WIDTH: usize = 20;
/// The width of a row's glyph and of the gaps around its name.
const ROW_OVERHEAD: usize = 4;
/// The width of the CPU and the memory, with the gaps after them.
const USAGE_WIDTH: usize = 14;

/// The masked lines of a config, or the reason that they can't be shown.
pub(crate) type ConfigContent = Result<Vec<String>, String>;

/// A task or a service in a summary.
struct NamedRow {
    glyph: &'static str,
    slot: Slot,
    name: String,
    detail: String,
    /// The CPU and the memory, as far as they are known.
    usage: Sample,
}

/// Returns a sort key that puts the rows in trouble first.
fn urgency(slot: Slot) -> (bool, bool) {
    (slot != Slot::Critical, slot != Slot::Warn)
}

/// Returns a sort key that puts the heaviest row first. Nearly idle rows keep their order, because
/// only the memory decides among them.
fn weight(usage: &Sample) -> Reverse<[u64; 2]> {
    let value = |metric| usage.get(metric).unwrap_or(0.0) as u64;
    Reverse([value(Metric::Cpu) / 5, value(Metric::Memory)])
}

/// Returns true if `subject` has a summary.
pub(crate) fn exists_for(subject: &Subject) -> bool {
    match subject {
        Subject::Node(_)
        | Subject::Network(_)
        | Subject::Secret(_)
        | Subject::Config(_)
        | Subject::Volume(_)
        | Subject::Container(..) => true,
        Subject::Service(_) | Subject::Task(..) | Subject::Stack(_) | Subject::Other => false,
    }
}

/// Returns the summaries of `subjects`. `content` belongs to the only subject, if that is a config.
pub(crate) fn lines(
    cluster: &Cluster,
    subjects: &[Subject],
    content: Option<&ConfigContent>,
    width: usize,
) -> Vec<Line<'static>> {
    let mut page =
        PageBuilder { cluster, document: &Value::Null, reveal: false, lines: Vec::new(), width };
    for subject in subjects.iter().take(MAX_SUBJECTS) {
        if subjects.len() > 1 {
            page.heading(&text::clean(&cluster.model.name_of(subject)));
        }
        page.object_summary(subject);
    }
    page.note_omitted(subjects.len(), MAX_SUBJECTS);
    page.lines.retain(|line| line.width() > 0);

    if let Some(content) = content {
        page.masked_content(content);
    }
    page.lines
}

impl PageBuilder<'_> {
    fn object_summary(&mut self, subject: &Subject) {
        let store = self.cluster.model.store();
        if let Subject::Container(node, id) = subject {
            return self.container(node, id);
        }

        self.problems(subject);
        match subject {
            Subject::Node(id) => store.node(id).into_iter().for_each(|node| {
                self.tasks_on(node);
                self.reservations(node);
            }),
            Subject::Volume(name) => {
                let volume = store.relations().volume(name);
                let nodes = volume.into_iter().flat_map(|volume| store.nodes_with_volume(volume));
                let names = Vec::from_iter(nodes.map(|node| store.hostname(node)));
                self.user_rows(store.users_of(subject));
                if store.users_of(subject).is_empty() {
                    self.containers_with(name);
                }
                if !names.is_empty() {
                    self.note(&text::clean(&format!("Has been mounted on {}", names.join(", "))));
                }
            }
            Subject::Config(_) if !store.users_of(subject).is_empty() => {
                self.heading("Used by");
                self.user_rows(store.users_of(subject));
            }
            _ => self.user_rows(store.users_of(subject)),
        }
    }

    /// Adds a line with what the node's tasks reserve.
    fn reservations(&mut self, node: &Node) {
        let store = self.cluster.model.store();
        let tally = store.node_tally(&node.id);
        if store.tasks_known() {
            self.note(&format!(
                "Reserved: {} of {} CPUs, {} of {}",
                format_cpus(tally.nano_cpus),
                format_cpus(node.nano_cpus),
                format_bytes(tally.memory),
                format_bytes(node.memory),
            ));
        }
    }

    /// Returns a row for each running container outside Swarm, and one for the rest of the host.
    fn rows_outside_swarm(&self, node: &Node) -> Vec<NamedRow> {
        let model = &self.cluster.model;
        let Some(OtherUsage { containers, processes }) =
            model.other_containers.on(&node.id, model.now)
        else {
            return Vec::new();
        };
        let row = |name: &str, detail: &str, usage| NamedRow {
            glyph: " ",
            slot: Slot::Dim,
            name: name.to_owned(),
            detail: detail.to_owned(),
            usage,
        };
        let mut rows = Vec::from_iter(
            containers.iter().map(|(name, usage)| row(name, "container outside Swarm", *usage)),
        );

        let store = model.store();
        let Some(host) = store.usage().host(&node.id).filter(|host| host.is_live(model.now)) else {
            return rows;
        };
        // A part whose usage is unknown would make the rest look larger than it is.
        let rest = |metric: Metric| {
            let tasks = match store
                .usage_of(&Subject::Node(node.id.clone()), metric, model.now)
                .measurement
            {
                Measurement::NotRunning => 0.0,
                Measurement::Complete(sum) => sum,
                Measurement::Unknown | Measurement::Stale(_) | Measurement::Partial(_) => {
                    return None;
                }
            };
            let others: f64 =
                containers.iter().map(|(_, usage)| usage.get(metric)).sum::<Option<_>>()?;
            let capacity = metric
                .amount(host.machine.cpus?.saturating_mul(1_000_000_000), host.machine.memory?)?;
            Some((host.share(metric)? * capacity - tasks - others).max(0.0))
        };
        let usage = Sample::default()
            .with(Metric::Cpu, rest(Metric::Cpu))
            .with(Metric::Memory, rest(Metric::Memory));
        if usage != Sample::default() {
            let busiest = processes.iter().map(|(name, percent)| format!("{name} {percent}%"));
            let busiest = Vec::from_iter(busiest).join(", ");
            let detail = if busiest.is_empty() { "the host's other processes" } else { &busiest };
            rows.push(row("Outside Docker", detail, usage));
        }
        rows
    }

    fn tasks_on(&mut self, node: &Node) {
        if let Some(reason) = unavailable_message(self.cluster, StatePart::Tasks) {
            return self.note(&format!("Tasks: {reason}"));
        }

        let store = self.cluster.model.store();
        let usage_of = |task: &Task| {
            let usage = store
                .usage()
                .task(&task.id)
                .filter(|usage| usage.is_current(self.cluster.model.now));
            usage.map(|usage| usage.latest).unwrap_or_default()
        };
        let row = |task: &Task| {
            let global = store.service(&task.service).filter(|service| service.mode.is_global());
            let name = global.map_or_else(|| store.task_name(task), |s| s.name.to_string());
            let age = self.cluster.model.age(task.since);
            let slot = tasks::slot(task, store);
            NamedRow {
                glyph: tasks::health(task, store).glyph_and_color().0,
                slot: if slot == Slot::Ok { Slot::Dim } else { slot },
                name: self.cluster.model.names.unique_part(&text::clean(&name)).to_owned(),
                detail: format!("{} {age:>4}  {}", tasks::state_label(task, store), task.reason()),
                usage: usage_of(task),
            }
        };

        let mut tasks = Vec::from_iter(store.tasks_on(&node.id).filter(|task| task.is_live()));
        let count = tasks.len();

        // This runs for every frame, so only the tasks that will be listed are formatted.
        if count > MAX_ROWS {
            let ranks = &self.cluster.model.order.service_ranks;
            let key = |task: &Task| {
                (
                    urgency(tasks::slot(task, store)),
                    weight(&usage_of(task)),
                    ranks.get(&task.service),
                    task.slot,
                )
            };
            let mut ranked = Vec::from_iter(tasks.iter().map(|task| (key(task), *task)));
            ranked.select_nth_unstable_by_key(MAX_ROWS, |(key, _)| *key);
            tasks = ranked[..MAX_ROWS].iter().map(|(_, task)| *task).collect();
        }
        let rows = tasks.into_iter().map(row).chain(self.rows_outside_swarm(node)).collect();
        self.named_rows(rows);
        if count == 0 {
            self.note("No tasks run on this node.");
        }
        self.note_omitted(count, MAX_ROWS);
    }

    /// Adds the nodes on which a container outside Swarm mounts the volume `name`.
    fn containers_with(&mut self, name: &str) {
        let model = &self.cluster.model;
        let is_mounted = |volume: &StoredVolume| {
            *volume.name == *name && volume.containers > volume.exited_tasks.len()
        };
        let has_container = |node: &&NodeId| {
            model.storage.volumes.on(node).unwrap_or_default().iter().any(is_mounted)
        };
        let nodes = model.order.nodes.iter().filter(has_container);
        let nodes = name_list(nodes.map(|node| model.node_name(node)));
        if !nodes.is_empty() {
            self.note(&text::clean(&format!("A container outside Swarm mounts it on {nodes}.")));
        }
    }

    /// Adds the services that use an object.
    fn user_rows(&mut self, users: &[ServiceId]) {
        let model = &self.cluster.model;
        if !model.store().services_known() {
            self.note("This list may be incomplete because some services are unavailable.");
        } else if users.is_empty() {
            self.note("Not used by any service.");
        }

        let services = users.iter().filter_map(|id| model.store().service(id));
        let rows = services.map(|service| {
            let (glyph, slot) = services::health(service, model).glyph_and_color();
            let detail = services::replicas(service, model);
            NamedRow {
                glyph,
                slot,
                name: model.names.unique_part(&text::clean(&service.name)).to_owned(),
                detail,
                usage: Sample::default(),
            }
        });
        self.named_rows(rows.collect());
    }

    /// Adds one line for each row, with those in trouble first, and then the heaviest.
    fn named_rows(&mut self, mut rows: Vec<NamedRow>) {
        rows.shared_sort_by(|a, b| {
            let rank = |row: &NamedRow| (urgency(row.slot), weight(&row.usage));
            rank(a).cmp(&rank(b)).then_with(|| natural_cmp(&a.name, &b.name))
        });
        let count = rows.len();
        rows.truncate(MAX_ROWS);
        let has_usage = rows.iter().any(|row| row.usage != Sample::default());
        let overhead = ROW_OVERHEAD + if has_usage { USAGE_WIDTH } else { 0 };

        let names = Vec::from_iter(rows.iter().map(|row| text::clean(&row.name).into_owned()));
        let names = Vec::from_iter(names.iter().map(String::as_str));
        let details = rows.iter().map(|row| text::width(row.detail.trim_end()));
        let reserved = details.max().unwrap_or(0).min(MIN_DETAIL_WIDTH) + overhead;
        let max_width = self.width.saturating_sub(reserved).max(self.width / 2);
        let names = self.cluster.model.names.fit_all(NameKind::Object, &names, max_width);
        let name_width = names.iter().map(|name| text::width(name)).max().unwrap_or(0);
        let detail_width = self.width.saturating_sub(name_width + overhead);
        let usage_text = |cpu: &str, memory: &str| {
            if has_usage { format!("{cpu:>5}  {memory:>5}  ") } else { String::new() }
        };
        if has_usage {
            let unit = text::truncate("(100% is one core)", detail_width);
            let heading = format!("  {:name_width$}  {}{unit}", "", usage_text("CPU", "MEM"));
            self.lines.push(Line::styled(heading, self.cluster.style(Slot::Dim)));
        }

        for (row, name) in rows.iter().zip(&names) {
            let padding = " ".repeat(name_width - text::width(name));
            let detail =
                text::truncate(text::clean(&row.detail).trim_end(), detail_width).into_owned();
            let [cpu, memory] = [Metric::Cpu, Metric::Memory].map(|metric| {
                row.usage.get(metric).map_or_else(|| "?".to_owned(), |value| metric.format(value))
            });
            let detail_slot = if row.slot == Slot::Ok { Slot::Text } else { row.slot };
            self.lines.push(Line::from(vec![
                Span::styled(format!("{} ", row.glyph), self.cluster.style(row.slot)),
                Span::styled(format!("{name}{padding}  "), self.cluster.style(Slot::Text)),
                Span::styled(usage_text(&cpu, &memory), self.cluster.style(Slot::Text)),
                Span::styled(detail, self.cluster.style(detail_slot)),
            ]));
        }
        self.note_omitted(count, MAX_ROWS);
    }

    fn note_omitted(&mut self, count: usize, shown: usize) {
        if count > shown {
            self.note(&format!("and {} more", count - shown));
        }
    }

    fn masked_content(&mut self, content: &ConfigContent) {
        self.lines.push(Line::from(vec![
            Span::styled("Content", self.cluster.style(Slot::Title)),
            Span::styled(" (only recognized secrets are masked)", self.cluster.style(Slot::Dim)),
        ]));
        match content {
            Err(reason) => self.note(&text::clean(reason)),
            Ok(lines) => {
                let style = self.cluster.style(Slot::Text);
                let fit =
                    |line: &String| text::truncate(&text::clean(line), self.width).into_owned();
                let lines = Vec::from_iter(lines.iter().map(|line| Line::styled(fit(line), style)));
                self.lines.extend(lines);
            }
        }
    }
}
