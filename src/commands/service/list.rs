//! `skep service ls`, `ps` and `inspect`.

use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use skep_action::{
    plan::Target,
    spec::{mask_document, to_yaml},
};
use skep_base::{
    sort::SharedSort,
    text::{clean, format_age, sanitize_json, sanitize_multiline},
};
use skep_cluster::{Service, ServiceId, Store, Task, Timestamp};
use skep_session::{Needs, ServiceNeed};

use super::find_services;
use crate::shared::disclosure::Output;
use crate::{
    CommandContext,
    shared::{
        args::ListArgs,
        error::{USAGE, WithExitCode},
        output::print,
        table::json_text,
    },
    snapshot::{ports, service_json, task_json, time_json},
    stack::list::{report_unreadable, services_table, sorted_tasks, tasks_table},
};

/// The key of a `--filter`, and a function that tests an object against the filter's value.
pub(crate) type FilterKey<T> = (&'static str, fn(&T, &str, &Store) -> bool);

const SERVICE_FILTERS: [FilterKey<Service>; 4] = [
    ("id", |service, prefix, _| service.id.as_str().starts_with(prefix)),
    ("name", |service, prefix, _| service.name.starts_with(prefix)),
    ("mode", |service, mode, _| service.mode.as_str() == mode),
    ("label", |service, label, _| has_label(&service.labels, label)),
];

const TASK_FILTERS: [FilterKey<Task>; 4] = [
    ("id", |task, prefix, _| task.id.as_str().starts_with(prefix)),
    ("name", |task, prefix, store| {
        format!("{}.{}", store.task_name(task), task.id).starts_with(prefix)
    }),
    ("desired-state", |task, state, _| task.desired.as_str() == state),
    ("node", |task, name, store| {
        task.node.as_ref().is_some_and(|node| node.as_str() == name || store.hostname(node) == name)
    }),
];

/// Returns true if `labels` match a filter of the form `KEY` or `KEY=VALUE`.
pub(crate) fn has_label(labels: &[(Arc<str>, Arc<str>)], filter: &str) -> bool {
    let (key, value) = filter.split_once('=').map_or((filter, None), |(k, v)| (k, Some(v)));
    labels.iter().any(|(k, v)| **k == *key && value.is_none_or(|value| **v == *value))
}

/// Parses filters into a predicate. As in Docker, an object must match one value of each key, and
/// every label.
pub(crate) fn parse_filters<'a, T>(
    filters: &'a [String],
    keys: &'a [FilterKey<T>],
) -> Result<impl Fn(&T, &Store) -> bool + 'a> {
    let parse = |filter: &'a String| {
        let known = filter
            .split_once('=')
            .and_then(|(key, value)| Some((keys.iter().find(|(name, _)| *name == key)?, value)));
        let names: Vec<&str> = keys.iter().map(|(name, _)| *name).collect();
        known.ok_or_else(|| {
            anyhow!("invalid filter '{filter}'. Use KEY=VALUE with one of: {}", names.join(", "))
        })
    };
    let filters: Vec<_> = filters.iter().map(parse).collect::<Result<_>>().exit_code(USAGE)?;
    Ok(move |object: &T, store: &Store| {
        filters.iter().all(|((key, matches), value)| match *key {
            "label" => matches(object, value, store),
            _ => filters
                .iter()
                .any(|((other, _), value)| other == key && matches(object, value, store)),
        })
    })
}

pub(crate) fn id_lines<'a>(ids: impl Iterator<Item = &'a str>) -> String {
    ids.map(|id| format!("{}\n", clean(id))).collect()
}

/// Returns a service with the fields of `docker service ls --format json`.
fn docker_service(store: &Store, service: &Service) -> Value {
    let own = service_json(store, service);
    let suffix = match (store.service_progress(service).job, service.max_per_node) {
        (Some((done, total)), _) => format!(" ({done}/{total} completed)"),
        (None, 0) => String::new(),
        (None, max) => format!(" (max {max} per node)"),
    };
    json!({
        "ID": service.id.as_str(),
        "Image": service.image_tag(),
        "Mode": service.mode.as_str(),
        "Name": &*service.name,
        "Ports": ports(service).join(", "),
        "Replicas": format!("{}/{}{suffix}", own["running"], own["desired"]),
    })
}

/// Returns a task with the fields of `docker service ps --format json`, except for its ports.
fn docker_task(store: &Store, task: &Task, now: Timestamp) -> Value {
    let capitalize = |state: &str| -> String {
        let mut chars = state.chars();
        chars.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(chars).collect()
    };
    let age = task.since.map(|since| format!(" {} ago", format_age(since.age(now))));
    json!({
        "CurrentState": capitalize(task.state.as_str()) + &age.unwrap_or_default(),
        "DesiredState": capitalize(task.desired.as_str()),
        "Error": &*task.err,
        "ID": task.id.as_str(),
        "Image": &*task.spec.image,
        "Name": store.task_name(task),
        "Node": task.node.as_ref().map_or("", |node| store.hostname(node)),
    })
}

/// Prints the services, sorted by name.
pub(super) async fn services(cx: &CommandContext<'_>, args: &ListArgs) -> Result<u8> {
    let is_match = parse_filters(&args.filter, &SERVICE_FILTERS)?;
    let prefixes = Vec::from_iter(args.filter.iter().filter_map(|f| f.strip_prefix("name=")));
    let is_narrow = !prefixes.is_empty() && !prefixes.contains(&"");
    let services = if is_narrow { ServiceNeed::named(prefixes) } else { ServiceNeed::All };
    let shows_counts = !args.quiet;
    let needs =
        Needs { services, task_counts: shows_counts, nodes: shows_counts, ..Needs::default() };

    let mut session = cx.open(needs).await?;
    let now = session.loaded_at();
    print(&session.evaluate(|store| services_text(store, &is_match, args, now)).await?)?;
    Ok(report_unreadable(session.store()))
}

fn services_text(
    store: &Store,
    is_match: impl Fn(&Service, &Store) -> bool,
    args: &ListArgs,
    now: Timestamp,
) -> Output {
    let mut services: Vec<&Service> = store.services().filter(|s| is_match(s, store)).collect();
    services.shared_sort_by_key(|service| &service.name);
    if args.quiet {
        id_lines(services.iter().map(|service| service.id.as_str())).into()
    } else if args.format.is_some() {
        Output::json_lines(services.iter().map(|service| docker_service(store, service)))
    } else if args.json {
        let entries: Vec<Value> = services.iter().map(|s| service_json(store, s)).collect();
        json_text(&json!({ "as_of": time_json(Some(now)), "services": entries }))
    } else {
        services_table(store, services.into_iter()).into()
    }
}

/// Prints the tasks of the named services.
pub(super) async fn tasks(
    cx: &CommandContext<'_>,
    names: &[String],
    args: &ListArgs,
) -> Result<u8> {
    let is_match = parse_filters(&args.filter, &TASK_FILTERS)?;
    let mut session = cx.open(Needs::services(names)).await?;
    let now = session.loaded_at();
    let targets = session.look_up(|store| find_services(names, store)).await??;
    print(&session.evaluate(|store| tasks_text(store, &targets, &is_match, args, now)).await?)?;
    Ok(report_unreadable(session.store()))
}

fn tasks_text(
    store: &Store,
    targets: &[Target],
    is_match: impl Fn(&Task, &Store) -> bool,
    args: &ListArgs,
    now: Timestamp,
) -> Output {
    let ids: Vec<_> = targets.iter().filter_map(|target| target.service().cloned()).collect();
    let mut tasks = sorted_tasks(store, &ids);
    tasks.retain(|task| is_match(task, store));
    if args.quiet {
        id_lines(tasks.iter().map(|task| task.id.as_str())).into()
    } else if args.format.is_some() {
        Output::json_lines(tasks.iter().map(|task| docker_task(store, task, now)))
    } else if args.json {
        let entries: Vec<Value> = tasks
            .iter()
            .map(|task| {
                let mut entry = task_json(store, task);
                entry["image"] = (*task.spec.image).into();
                entry
            })
            .collect();
        json_text(&json!({ "as_of": time_json(Some(now)), "tasks": entries }))
    } else {
        tasks_table(store, &tasks, now).into()
    }
}

/// Prints the engine's documents of the named services.
pub(super) async fn inspect(
    cx: &CommandContext<'_>,
    names: &[String],
    json: bool,
    reveal: bool,
) -> Result<u8> {
    let mut session =
        cx.open(Needs { services: ServiceNeed::named(names), ..Needs::default() }).await?;
    let find = |store: &Store| {
        let ids = names.iter().map(|name| store.find_service(name).map(|s| s.id.clone()));
        ids.collect::<Result<Vec<_>, _>>()
    };
    let ids = session.look_up(find).await??;

    let manager = session.manager();
    let read = async |(id, name): (&ServiceId, &String)| {
        let document = manager.inspect_json("services", id.as_str()).await;
        document.with_context(|| format!("can't read {name}"))
    };
    let mut documents = try_join_all(ids.iter().zip(names).map(read)).await?;
    if !reveal {
        documents.iter_mut().for_each(mask_document);
    }
    print(Output::verbatim(if json {
        format!("{}\n", sanitize_json(&format!("{:#}", Value::from(documents))))
    } else {
        let texts: Vec<String> = documents.iter().map(to_yaml).collect();
        sanitize_multiline(&texts.join("---\n")).into_owned()
    }))?;
    Ok(0)
}
