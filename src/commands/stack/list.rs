//! `skep stack ls`, `ps` and `services`.

use std::cmp::Reverse;

use anyhow::Result;
use serde_json::{Value, json};
use skep_base::{
    sort::SharedSort,
    text::{clean, format_age},
};
use skep_cluster::{PublishMode, Service, ServiceId, Store, Task, Timestamp};
use skep_session::{Needs, ServiceNeed};

use crate::shared::disclosure::Output;
use crate::{
    CommandContext,
    shared::{
        error::FAILED,
        output::{print, print_notices},
        table::{Fit, format_columns, json_text},
    },
    snapshot::{service_json, task_json, time_json},
};

const SHORT_ID_LEN: usize = 12;

/// Prints all stacks.
pub(super) async fn stacks(cx: &CommandContext<'_>, json: bool) -> Result<u8> {
    let needs = Needs { services: ServiceNeed::All, task_counts: true, ..Needs::nodes() };
    let mut session = cx.open(needs).await?;
    print(&session.evaluate(|store| stacks_text(store, json)).await?)?;
    Ok(report_unreadable(session.store()))
}

fn stacks_text(store: &Store, json: bool) -> Output {
    let stacks = store.relations().stacks().iter().filter(|stack| !stack.name.is_empty());
    let stacks: Vec<_> =
        stacks.map(|stack| (stack.name.to_string(), store.progress(stack))).collect();
    if json {
        let entries = stacks.iter().map(|(name, progress)| {
            json!({
                "name": name,
                "services": progress.services,
                "converged": progress.converged,
                "running": progress.running,
                "desired": progress.desired,
            })
        });
        json_text(&json!({ "stacks": entries.collect::<Vec<_>>() }))
    } else {
        let mut lines = vec![["NAME", "SERVICES", "CONVERGED", "TASKS"].map(String::from).into()];
        lines.extend(stacks.iter().map(|(name, progress)| {
            vec![
                clean(name).into_owned(),
                progress.services.to_string(),
                progress.converged.to_string(),
                format!("{}/{}", progress.running, progress.desired),
            ]
        }));
        format_columns(lines, Fit::default()).into()
    }
}

/// Warns if part of the Swarm was unreadable, since the output may then be incomplete. Returns the
/// exit code.
pub(crate) fn report_unreadable(store: &Store) -> u8 {
    match store.unavailable().essential_summary() {
        Some(reason) => {
            print_notices(&[reason]);
            FAILED
        }
        None => 0,
    }
}

/// Prints the services of a stack.
pub(super) async fn services(cx: &CommandContext<'_>, name: &str, json: bool) -> Result<u8> {
    let mut session = cx.open(Needs { task_counts: true, ..Needs::stack(name) }).await?;
    let now = session.loaded_at();
    let ids = session.store().find_stack(name)?.services.clone();
    let to_text = |store: &Store| {
        let services = ids.iter().filter_map(|id| store.service(id));
        if !json {
            return services_table(store, services).into();
        }
        let entries: Vec<Value> = services.map(|service| service_json(store, service)).collect();
        json_text(&json!({ "stack": name, "as_of": time_json(Some(now)), "services": entries }))
    };
    print(&session.evaluate(to_text).await?)?;
    Ok(report_unreadable(session.store()))
}

/// Prints the tasks of a stack.
pub(super) async fn tasks(cx: &CommandContext<'_>, name: &str, json: bool) -> Result<u8> {
    let mut session = cx.open(Needs::stack(name)).await?;
    let now = session.loaded_at();
    let ids = session.store().find_stack(name)?.services.clone();
    let to_text = |store: &Store| {
        let tasks = sorted_tasks(store, &ids);
        if !json {
            return tasks_table(store, &tasks, now).into();
        }
        let entries: Vec<Value> = tasks.iter().map(|task| task_json(store, task)).collect();
        json_text(&json!({ "stack": name, "as_of": time_json(Some(now)), "tasks": entries }))
    };
    print(&session.evaluate(to_text).await?)?;
    Ok(report_unreadable(session.store()))
}

pub(crate) fn services_table<'s>(
    store: &Store,
    services: impl Iterator<Item = &'s Service>,
) -> String {
    let header = ["ID", "NAME", "MODE", "REPLICAS", "IMAGE", "PORTS"];
    let mut lines = vec![header.map(String::from).into()];
    lines.extend(services.map(|service| {
        let counts = store.service_progress(service);
        let replicas = match counts.job {
            Some((done, total)) => format!("{done}/{total} completed"),
            None => format!("{}/{}", counts.running, counts.desired),
        };
        [
            service.id.as_str().get(..SHORT_ID_LEN).unwrap_or(service.id.as_str()),
            &service.name,
            service.mode.as_str(),
            &replicas,
            service.image_tag(),
            &port_ranges(service),
        ]
        .map(|cell| clean(cell).into_owned())
        .into()
    }));
    format_columns(lines, Fit::without(&["IMAGE", "PORTS", "MODE", "ID"]))
}

/// Returns the tasks of `services` in that order, then by slot, and the newest first.
pub(crate) fn sorted_tasks<'s>(store: &'s Store, services: &[ServiceId]) -> Vec<&'s Task> {
    let mut all = Vec::new();
    for service in services {
        let mut tasks = Vec::from_iter(store.tasks_of(service));
        tasks.shared_sort_by_key(|task| {
            let node = task.node.as_ref().filter(|_| task.slot == 0);
            (task.slot, node.map(|node| store.hostname(node)), Reverse(task.created.or(task.since)))
        });
        all.extend(tasks);
    }
    all
}

pub(crate) fn tasks_table(store: &Store, tasks: &[&Task], now: Timestamp) -> String {
    let header = ["TASK", "NODE", "STATE", "DESIRED", "AGE", "IMAGE", "ERROR"];
    let mut lines = vec![header.map(String::from).into()];
    lines.extend(tasks.iter().map(|task| {
        let node = task.node.as_ref().map(|node| store.hostname(node));
        let since = task.since.map(|since| format_age(since.age(now)));
        [
            store.task_name(task).as_str(),
            node.unwrap_or("-"),
            task.state.as_str(),
            task.desired.as_str(),
            since.as_deref().unwrap_or("?"),
            &task.spec.image,
            &task.err,
        ]
        .map(|cell| clean(cell).into_owned())
        .into()
    }));
    format_columns(lines, Fit::without(&["NODE", "AGE", "IMAGE", "DESIRED"]).ending_with_message())
}

/// Formats the ports of the routing mesh as the docker CLI does, such as `*:80-81->80-81/tcp`.
fn port_ranges(service: &Service) -> String {
    let ranges = service.published_ranges();
    let ingress = ranges.iter().filter(|range| range.mode != PublishMode::Host);
    let texts = ingress.map(|r| format!("*:{}->{}/{}", r.published, r.target, r.protocol));
    Vec::from_iter(texts).join(", ")
}
