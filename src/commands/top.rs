//! `skep top`: samples every running task once and lists the biggest consumers.

use anyhow::{Result, anyhow};
use serde_json::{Value, json};
use skep_base::{sort::SharedSort, text::clean};
use skep_cluster::{
    Delta, Store, Subject, Timestamp,
    usage::{Measurement, Metric, SampleSource},
};
use skep_session::{Needs, SampleSources};

use crate::{
    CommandContext,
    shared::{
        error::{UNKNOWN, WithExitCode},
        output::{print, print_notices},
        swarm_access::report_nodes_without_ssh,
        table::{Fit, format_columns, json_text},
    },
};

/// The arguments of `skep top`.
#[derive(Debug, clap::Args)]
pub struct TopArgs {
    /// What to list: service, task, node or stack
    #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
    pub by: TopGroup,
    /// What to sort by: memory or cpu
    #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
    pub sort: TopOrder,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The kind of object that `skep top` lists.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum TopGroup {
    #[default]
    Service,
    Task,
    Node,
    Stack,
}

/// The metric that `skep top` sorts by.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum TopOrder {
    #[default]
    Memory,
    Cpu,
}

/// Prints the usage. Exits with [`UNKNOWN`] if tasks are running but none could be sampled.
pub async fn run(cx: &CommandContext<'_>, args: &TopArgs) -> Result<u8> {
    let mut session = cx.open(Needs::everything()).await.default_exit_code(UNKNOWN)?;
    let at = session.loaded_at();
    let nodes = session.nodes().clone();
    let store = session.store_mut();
    if let Some(names) = store.unavailable().essential_names() {
        return Err(anyhow!("cannot read the {names}")).exit_code(UNKNOWN);
    }
    let targets: Vec<_> = store.tasks().filter_map(|task| store.sample_target(task)).collect();
    let is_idle = targets.is_empty();
    let sources = SampleSources { nodes, prometheus: cx.cluster()?.nodes.prometheus.clone() };
    let batches = sources.sample_once(targets).await;
    let reported = report_nodes_without_ssh(&sources.nodes).await;
    for batch in batches {
        let is_reported = matches!(&batch.source, SampleSource::Node(id) if reported.contains(id));
        if !is_reported && let Err(error) = &batch.samples {
            let source = match &batch.source {
                SampleSource::Node(id) => store.hostname(id),
                SampleSource::Prometheus => "Prometheus",
            };
            print_notices(&[format!("no usage from {source}: {}; {}", error.reason, error.hint)]);
        }
        store.apply(Delta::Samples(batch), at);
    }
    let report = Report { store, at, order: args.sort };
    print(&if args.json { json_text(&report.json()) } else { report.text(args.by).into() })?;
    Ok(if is_idle || store.usage().has_samples() { 0 } else { UNKNOWN })
}

struct Report<'a> {
    store: &'a Store,
    at: Timestamp,
    order: TopOrder,
}

impl Report<'_> {
    /// Returns the objects of one kind with their names, biggest consumer first.
    fn ranking(&self, group: TopGroup) -> Vec<(String, Subject)> {
        let store = self.store;
        let mut rows: Vec<(String, Subject)> = match group {
            TopGroup::Service => store
                .services()
                .map(|s| (s.name.to_string(), Subject::Service(s.id.clone())))
                .collect(),
            TopGroup::Task => store
                .tasks()
                .filter(|task| store.is_running(task))
                .map(|t| (store.task_name(t), Subject::Task(t.id.clone(), t.service.clone())))
                .collect(),
            TopGroup::Node => store
                .nodes()
                .map(|n| (n.hostname.to_string(), Subject::Node(n.id.clone())))
                .collect(),
            TopGroup::Stack => {
                let stacks = store.relations().stacks().iter().filter(|s| !s.name.is_empty());
                stacks.map(|s| (s.name.to_string(), Subject::Stack(s.name.clone()))).collect()
            }
        };
        let metric = match self.order {
            TopOrder::Memory => Metric::Memory,
            TopOrder::Cpu => Metric::Cpu,
        };
        rows.shared_sort_by_cached_key(|(name, subject)| {
            (store.usage_of(subject, metric, self.at).measurement.sort_key(), name.clone())
        });
        rows
    }

    fn node_of(&self, subject: &Subject) -> Option<&str> {
        let node = self.store.usage_tasks(subject).next()?.node.as_ref()?;
        self.store.node(node).map(|node| &*node.hostname)
    }

    fn text(&self, group: TopGroup) -> String {
        let (name, second) = match group {
            TopGroup::Service => ("SERVICE", "TASKS"),
            TopGroup::Task => ("TASK", "NODE"),
            TopGroup::Node => ("NODE", "TASKS"),
            TopGroup::Stack => ("STACK", "TASKS"),
        };
        let headings = [name, second, "CPU", "CPU LIMIT", "MEM", "MEM LIMIT", "NET IN", "NET OUT"];
        let mut rows = vec![headings.map(str::to_owned).to_vec()];
        for (name, subject) in self.ranking(group) {
            let total = |metric| self.store.usage_of(&subject, metric, self.at);
            let memory = total(Metric::Memory);
            if memory.measurement == Measurement::NotRunning {
                continue;
            }
            let second = match group {
                TopGroup::Task => clean(self.node_of(&subject).unwrap_or("?")).into_owned(),
                _ if memory.sampled == memory.running => memory.running.to_string(),
                _ => format!("{} of {}", memory.sampled, memory.running),
            };
            let value = |metric| total(metric).measurement.format(metric);
            let limit = |metric: Metric| {
                total(metric).limit.map_or("-".into(), |limit| metric.format(limit))
            };
            rows.push(vec![
                clean(&name).into_owned(),
                second,
                value(Metric::Cpu),
                limit(Metric::Cpu),
                value(Metric::Memory),
                limit(Metric::Memory),
                value(Metric::NetworkIn),
                value(Metric::NetworkOut),
            ]);
        }
        format_columns(
            rows,
            Fit::without(&["TASKS", "MEM LIMIT", "CPU LIMIT", "NET IN", "NET OUT"]),
        )
    }

    /// Returns the report as JSON. Fields may be added but never renamed.
    fn json(&self) -> Value {
        let list = |group| -> Vec<Value> {
            self.ranking(group).iter().map(|(name, subject)| self.row_json(name, subject)).collect()
        };
        json!({
            "services": list(TopGroup::Service),
            "tasks": list(TopGroup::Task),
            "nodes": list(TopGroup::Node),
            "stacks": list(TopGroup::Stack),
        })
    }

    fn row_json(&self, name: &str, subject: &Subject) -> Value {
        let memory = self.store.usage_of(subject, Metric::Memory, self.at);
        let cpu = self.store.usage_of(subject, Metric::Cpu, self.at).measurement.current();
        let cpu_percent = cpu.map(|percent| (percent * 100.0).round() / 100.0);
        let memory_bytes = memory.measurement.current().map(|bytes| bytes as u64);
        match subject {
            Subject::Task(_, service) => json!({
                "name": name,
                "service": self.store.service(service).map(|service| &*service.name),
                "node": self.node_of(subject),
                "cpu_percent": cpu_percent,
                "memory_bytes": memory_bytes,
                "memory_limit_bytes": memory.limit.map(|bytes| bytes as u64),
            }),
            _ => json!({
                "name": name,
                "cpu_percent": cpu_percent,
                "memory_bytes": memory_bytes,
                "tasks_sampled": memory.sampled,
                "tasks_running": memory.running,
            }),
        }
    }
}
