//! The Stacks screen. Services that belong to no stack are grouped in one extra row.

use std::{borrow::Cow, collections::HashMap, sync::Arc};

use skep_base::sort::SharedSort;
use skep_cluster::{DataKind, ServiceId, StackProgress, StatePart, Store, Subject, Timestamp};
use skep_config::Slot;
use skep_triage::{Problem, Severity};

use crate::{
    names::{image::short_version, order::natural_cmp, without_prefix},
    screen::{
        generic_list::{List, ListKind},
        problems::format,
        usage::columns::{HasUsage, cpu_column, memory_column},
    },
    state::{cluster::Cluster, model::Model},
    table::{
        Row,
        columns::{Cell, Column, Key, column},
        health::Health,
    },
};

pub(crate) type Stacks = List<StackKind>;

#[derive(Clone, Debug)]
pub(crate) struct StackRow {
    name: Arc<str>,
    services: Vec<ServiceId>,
    progress: StackProgress,
    /// The number of services without a problem.
    healthy_services: usize,
    has_stopped_service: bool,
    /// The severity and message of the worst problem among the stack's services. The message leaves
    /// out the stack's prefix.
    worst: Option<(Severity, String)>,
    images: String,
    /// The time of the latest change to any of the stack's service specs.
    changed: Option<Timestamp>,
    /// Drift since the last deploy: the number of changed or removed services, the total number of
    /// services, and a summary.
    drift: Option<(usize, usize, String)>,
}

impl HasUsage for StackRow {
    fn usage_subject(&self, _: &Model) -> Subject {
        Subject::Stack(self.name.clone())
    }
}

impl Row for StackRow {
    type Id = Arc<str>;
    fn id(&self) -> Arc<str> {
        self.name.clone()
    }
}

fn health(row: &StackRow) -> Health {
    let progress = &row.progress;
    match row.worst.as_ref().map(|(severity, _)| *severity) {
        Some(Severity::Critical) => Health::Down,
        Some(Severity::Warning) => Health::Degraded,
        _ if progress.updating > 0 || progress.converged < progress.services => Health::Changing,
        _ if progress.desired == 0 && row.has_stopped_service => Health::Stopped,
        _ => Health::Healthy,
    }
}

fn name(row: &StackRow) -> &str {
    if row.name.is_empty() { "(no stack)" } else { &row.name }
}

/// Returns a ratio cell, which takes the stack's health color if the count falls short.
fn ratio_cell(row: &StackRow, current: u64, total: u64) -> Cell<'static> {
    let slot = if current < total { health(row).slot() } else { Slot::Text };
    Cell::new(format!("{current}/{total}"), slot)
}

/// Lists images by their last path component and the versions in use: `api:1.8 web:2.3,2.4`.
fn images(stack: &skep_cluster::Stack) -> String {
    let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
    for image in &stack.images {
        let short = image.repository.rsplit('/').next().unwrap_or_default();
        let version = short_version(&image.version);
        match groups.last_mut().filter(|(name, _)| *name == short) {
            Some((_, versions)) => versions.push(version),
            None => groups.push((short, vec![version])),
        }
    }
    let format_group =
        |(name, versions): &(&str, Vec<&str>)| format!("{name}:{}", versions.join(","));
    groups.iter().map(format_group).collect::<Vec<_>>().join(" ")
}

/// Returns the worst problem of each stack, including problems folded into another problem.
fn worst_by_stack(cluster: &Cluster) -> HashMap<&str, &Problem> {
    let store = cluster.model.store();
    let mut worst = HashMap::new();
    for problem in cluster.active_problems() {
        let folded = problem.related.iter().map(|folded| &folded.subject);
        for subject in [&problem.subject].into_iter().chain(folded) {
            if let Some(service) = subject.service().and_then(|id| store.service(id)) {
                // Problems are sorted worst first, so keep the first one.
                worst.entry(service.stack.as_deref().unwrap_or_default()).or_insert(problem);
            }
        }
    }
    worst
}

pub(crate) struct StackKind;

impl ListKind for StackKind {
    type Row = StackRow;

    const TITLE: &'static str = "Stacks";
    const SOURCE_KINDS: &'static [DataKind] =
        &[DataKind::Swarm, DataKind::Services, DataKind::Tasks, DataKind::Nodes, DataKind::Usage];
    const PART: StatePart = StatePart::Services;
    const EMPTY_MESSAGE: &'static str = "no stacks yet; deploy one with :stack deploy FILE NAME";
    const SEARCH_FIELDS: &'static str = "name, images, problems, services";
    const COLUMNS: &'static [Column<StackRow>] = &[
        column("", 1..=1).sorted(
            |r, _| health(r).cell(),
            |r, _| Key::Number(health(r).min(Health::Healthy) as i64),
        ),
        column("STACK", 10..=32).cells(|r, _| Cell::name(name(r), Slot::Text)),
        column("SERVICES", 8..=9).right().sorted(
            |r, _| ratio_cell(r, r.healthy_services as u64, r.progress.services as u64),
            |r, _| Key::Largest(r.progress.services as i64),
        ),
        column("TASKS", 5..=9).right().sorted(
            |r, _| match &r.progress {
                tasks if tasks.desired == 0 && r.has_stopped_service => Cell::dim("stopped"),
                // The stack has only completed jobs.
                tasks if tasks.desired == 0 && tasks.done > 0 => {
                    Cell::dim(format!("{} done", tasks.done))
                }
                tasks => ratio_cell(r, tasks.running, tasks.desired),
            },
            |r, _| Key::Largest(r.progress.desired as i64),
        ),
        cpu_column(),
        memory_column(),
        column("CHANGED", 4..=7)
            .priority(1)
            .right()
            .sorted(|r, m| Cell::dim(m.age(r.changed)), |r, _| Key::newest_first(r.changed)),
        column("DRIFT", 5..=40).priority(1).sorted(
            |r, m| match &r.drift {
                None if !r.name.is_empty() && !m.store().is_drift_loaded() => Cell::dim("…"),
                Some((drifted, total, summary)) => {
                    let ratio = format!("{drifted} of {total}");
                    let full_label = format!("{ratio}: {summary}");
                    // A truncated summary is more useful than no summary.
                    Cell::dim(full_label.clone()).with_short_form(move |width| {
                        if width < 12 { &ratio } else { &full_label }.clone()
                    })
                }
                None => Cell::dim(""),
            },
            |r, _| Key::Largest(r.drift.as_ref().map_or(0, |(drifted, ..)| *drifted) as i64),
        ),
        column("TOP PROBLEM", 28..=80).sorted(
            |r, _| match &r.worst {
                Some((severity, summary)) => Cell::new(&**summary, format::slot(*severity)),
                None if r.progress.updating > 0 => {
                    Cell::new(format!("{} updating", r.progress.updating), Slot::Busy)
                }
                None => Cell::dim(""),
            },
            |r, _| Key::Number(health(r).min(Health::Healthy) as i64),
        ),
        column("IMAGES", 11..=60)
            .priority(4)
            .sorted(|r, _| Cell::dim(&*r.images), |r, _| Key::text(&*r.images)),
    ];

    fn rows(cluster: &Cluster) -> Vec<StackRow> {
        let store = cluster.model.store();
        let worst = worst_by_stack(cluster);
        let mut rows: Vec<StackRow> = store
            .relations()
            .stacks()
            .iter()
            .map(|stack| {
                let worst = worst.get(&*stack.name);
                let services = stack.services.iter().filter_map(|id| store.service(id));
                let drift = store.drift(&stack.name).map(|drift| {
                    let unfinished = drift.unfinished.as_ref().map(|entry| {
                        if entry.is_in_progress {
                            "deploy in progress".to_owned()
                        } else {
                            "deploy incomplete".to_owned()
                        }
                    });
                    let newest = unfinished.or_else(|| Some(drift.newest()?.summary(&stack.name)));
                    let removed = drift.services.iter().filter(|entry| entry.is_removed).count();
                    let total = stack.services.len() + removed;
                    (drift.services.len(), total, newest.unwrap_or_default())
                });
                StackRow {
                    name: stack.name.clone(),
                    services: stack.services.clone(),
                    progress: store.progress(stack),
                    healthy_services: services
                        .clone()
                        .filter(|s| cluster.model.is_healthy(s))
                        .count(),
                    has_stopped_service: (stack.services.iter())
                        .any(|id| store.service(id).is_some_and(|service| service.is_stopped())),
                    worst: worst.map(|problem| {
                        let message = format::message(problem, &cluster.model.names);
                        (problem.severity, without_prefix(&message, &stack.name).to_owned())
                    }),
                    images: images(stack),
                    changed: services.filter_map(|s| store.spec_changed_at(s)).max(),
                    drift,
                }
            })
            .collect();
        // Services without a stack come last.
        rows.shared_sort_by(|a, b| {
            a.name.is_empty().cmp(&b.name.is_empty()).then_with(|| natural_cmp(&a.name, &b.name))
        });
        rows
    }

    fn count(store: &Store) -> usize {
        store.relations().stacks().len()
    }

    fn subject(row: &StackRow) -> Subject {
        Subject::Stack(row.name.clone())
    }

    fn search_texts<'r>(row: &'r StackRow, model: &'r Model) -> Vec<Cow<'r, str>> {
        let mut texts: Vec<Cow<'_, str>> = vec![name(row).into(), (&*row.images).into()];
        texts.extend(row.worst.iter().map(|(_, summary)| Cow::from(&**summary)));
        let services = row.services.iter().filter_map(|id| model.store().service(id));
        for service in services {
            texts.push((&*service.name).into());
            texts.extend(service.secrets.iter().map(|secret| Cow::from(&*secret.name)));
            texts.extend(service.configs.iter().map(|config| Cow::from(&*config.name)));
            let networks = service.networks.iter();
            let networks = networks.filter_map(|id| model.store().network(id.as_str()));
            texts.extend(networks.map(|network| Cow::from(&*network.name)));
            texts.extend(service.mounts.iter().map(|mount| Cow::from(&*mount.source)));
        }
        texts
    }
}
