//! `skep service ls`, `ps` and `inspect`.

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};

use super::find_service;
use crate::{
    action::spec::{mask_document, to_yaml},
    cli::ListArgs,
    cluster::{Service, Store, Task},
    commands::{
        apply::load,
        inspect::snapshot::{service_json, task_json, time_json},
        shared::{
            error::{USAGE, WithExitCode},
            output::print,
            table::json_text,
        },
        stack::list::{report_unreadable, services_table, sorted_tasks, tasks_table},
    },
    connect::ClusterTarget,
    text::{clean, sanitize_multiline},
};

/// The key of a `--filter`, and a function that tests an object against the filter's value.
type FilterKey<T> = (&'static str, fn(&T, &str, &Store) -> bool);

const SERVICE_FILTERS: [FilterKey<Service>; 4] = [
    ("id", |service, prefix, _| service.id.as_str().starts_with(prefix)),
    ("name", |service, prefix, _| service.name.starts_with(prefix)),
    ("mode", |service, mode, _| service.mode.as_str() == mode),
    ("label", |service, label, _| {
        let (key, value) = label.split_once('=').map_or((label, None), |(k, v)| (k, Some(v)));
        service.labels.iter().any(|(k, v)| **k == *key && value.is_none_or(|value| **v == *value))
    }),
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

/// Parses filters into a predicate. As in Docker, an object must match one value of each key, and
/// every label.
fn parse_filters<'a, T>(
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

fn id_lines<'a>(ids: impl Iterator<Item = &'a str>) -> String {
    ids.map(|id| format!("{}\n", clean(id))).collect()
}

/// Prints the services, sorted by name.
pub(super) async fn services(cluster: &ClusterTarget, args: &ListArgs) -> Result<u8> {
    let is_match = parse_filters(&args.filter, &SERVICE_FILTERS)?;
    let loaded = load(cluster).await?;
    let store = &loaded.store;
    let mut services: Vec<&Service> = store.services().filter(|s| is_match(s, store)).collect();
    services.sort_by_key(|service| &service.name);
    print(&if args.quiet {
        id_lines(services.iter().map(|service| service.id.as_str()))
    } else if args.json {
        let entries: Vec<Value> = services.iter().map(|s| service_json(store, s)).collect();
        json_text(&json!({ "as_of": time_json(Some(loaded.at)), "services": entries }))
    } else {
        services_table(store, services.into_iter())
    })?;
    Ok(report_unreadable(store))
}

/// Prints the tasks of the named services.
pub(super) async fn tasks(
    cluster: &ClusterTarget,
    names: &[String],
    args: &ListArgs,
) -> Result<u8> {
    let is_match = parse_filters(&args.filter, &TASK_FILTERS)?;
    let loaded = load(cluster).await?;
    let store = &loaded.store;
    let targets = super::find_services(names, store)?;
    let ids: Vec<_> = targets.iter().filter_map(|target| target.service().cloned()).collect();
    let mut tasks = sorted_tasks(store, &ids);
    tasks.retain(|task| is_match(task, store));
    print(&if args.quiet {
        id_lines(tasks.iter().map(|task| task.id.as_str()))
    } else if args.json {
        let entries: Vec<Value> = tasks
            .iter()
            .map(|task| {
                let mut entry = task_json(store, task);
                entry["image"] = (*task.spec.image).into();
                entry
            })
            .collect();
        json_text(&json!({ "as_of": time_json(Some(loaded.at)), "tasks": entries }))
    } else {
        tasks_table(store, &tasks, loaded.at)
    })?;
    Ok(report_unreadable(store))
}

/// Prints the engine's documents of the named services.
pub(super) async fn inspect(
    cluster: &ClusterTarget,
    names: &[String],
    json: bool,
    reveal: bool,
) -> Result<u8> {
    let loaded = load(cluster).await?;
    let mut documents = Vec::new();
    for name in names {
        let id = find_service(name, &loaded.store)?.id.as_str();
        let document = loaded.engine.inspect_json("services", id).await;
        let mut document = document.with_context(|| format!("can't read {name}"))?;
        if !reveal {
            mask_document(&mut document);
        }
        documents.push(document);
    }
    print(&match json {
        true => json_text(&documents.into()),
        false => {
            let texts: Vec<String> = documents.iter().map(to_yaml).collect();
            sanitize_multiline(&texts.join("---\n")).into_owned()
        }
    })?;
    Ok(0)
}
