//! `skep stack ls`, `ps` and `services`.

use std::cmp::Reverse;

use serde_json::{Value, json};

use crate::{
    cluster::{Store, Timestamp},
    commands::{
        fault::{FAILED, Fault, fault},
        output::{complain, print},
        read_swarms::first_loaded,
        snapshot::{ports, service_json, task_json, time},
        table::{columns, json_text},
    },
    connect::Wanted,
    text::{age, clean},
};

const SHORT_ID_LEN: usize = 12;

/// Loads the Swarm's state and returns it with the manager's current time.
pub(super) async fn read(cluster: &Wanted) -> Result<(Store, Timestamp), Fault> {
    let (loaded, ()) = first_loaded(cluster, async |_| ()).await.map_err(fault(FAILED))?;
    Ok((loaded.store, loaded.at))
}

/// Prints all stacks.
pub(super) async fn stacks(cluster: &Wanted, json: bool) -> Result<u8, Fault> {
    let (store, _) = read(cluster).await?;
    let stacks = store.relations().stacks().iter().filter(|stack| !stack.name.is_empty());
    let stacks: Vec<_> =
        stacks.map(|stack| (stack.name.to_string(), store.progress(stack))).collect();
    let text = if json {
        let all = stacks.iter().map(|(name, progress)| {
            json!({
                "name": name,
                "services": progress.services,
                "converged": progress.converged,
                "running": progress.running,
                "desired": progress.desired,
            })
        });
        json_text(&json!({ "stacks": all.collect::<Vec<_>>() }))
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
        columns(lines)
    };
    print(&text)?;
    Ok(tell_unread(&store))
}

/// Warns if part of the Swarm was unreadable, since the output may then be incomplete. Returns the
/// exit code.
pub(super) fn tell_unread(store: &Store) -> u8 {
    match store.unread().missing() {
        Some(why) => {
            complain(&[why]);
            FAILED
        }
        None => 0,
    }
}

/// Returns the error for a stack that was not found.
pub(super) fn no_stack(name: &str, store: &Store) -> Fault {
    fault(FAILED)(match store.unread().missing() {
        Some(why) => format!("no readable services found in stack {name}: {why}"),
        None => format!("no such stack: {name}"),
    })
}

/// Prints the services of a stack.
pub(super) async fn services(cluster: &Wanted, name: &str, json: bool) -> Result<u8, Fault> {
    let (store, at) = read(cluster).await?;
    let relations = store.relations();
    let stack = relations.stack(name).filter(|_| !name.is_empty());
    let stack = stack.ok_or_else(|| no_stack(name, &store))?;
    let services = stack.services.iter().filter_map(|id| store.service(id));
    let text = if json {
        let all: Vec<Value> = services.map(|service| service_json(&store, service)).collect();
        json_text(&json!({ "stack": name, "as_of": time(Some(at)), "services": all }))
    } else {
        let head = ["ID", "NAME", "MODE", "REPLICAS", "IMAGE", "PORTS"];
        let mut lines = vec![head.map(String::from).into()];
        lines.extend(services.map(|service| {
            let counts = store.missing(service);
            let replicas = match counts.job {
                Some((done, total)) => format!("{done}/{total} completed"),
                None => format!("{}/{}", counts.running, counts.desired),
            };
            [
                service.id.as_str().get(..SHORT_ID_LEN).unwrap_or(service.id.as_str()),
                &service.name,
                service.mode.word(),
                &replicas,
                service.image_tag(),
                &ports(service).join(", "),
            ]
            .map(|cell| clean(cell).into_owned())
            .into()
        }));
        columns(lines)
    };
    print(&text)?;
    Ok(tell_unread(&store))
}

/// Prints the tasks of a stack.
pub(super) async fn tasks(cluster: &Wanted, name: &str, json: bool) -> Result<u8, Fault> {
    let (store, at) = read(cluster).await?;
    let relations = store.relations();
    let stack = relations.stack(name).filter(|_| !name.is_empty());
    let stack = stack.ok_or_else(|| no_stack(name, &store))?;
    let mut tasks: Vec<_> = stack.services.iter().flat_map(|id| store.tasks_of(id)).collect();
    // `stack.services` is sorted by name.
    let place = |id| stack.services.iter().position(|service| service == id);
    tasks.sort_by_key(|task| {
        let node = task.node.as_ref().filter(|_| task.slot == 0).map(|node| store.hostname(node));
        (place(&task.service), task.slot, node, Reverse(task.created.or(task.since)))
    });
    let text = if json {
        let all: Vec<Value> = tasks.iter().map(|task| task_json(&store, task)).collect();
        json_text(&json!({ "stack": name, "as_of": time(Some(at)), "tasks": all }))
    } else {
        let head = ["TASK", "NODE", "STATE", "DESIRED", "AGE", "IMAGE", "ERROR"];
        let mut lines = vec![head.map(String::from).into()];
        lines.extend(tasks.iter().map(|task| {
            let node = task.node.as_ref().map(|node| store.hostname(node));
            let since = task.since.map(|since| age(since.age(at)));
            [
                store.task_name(task).as_str(),
                node.unwrap_or("-"),
                task.state.word(),
                task.desired.word(),
                since.as_deref().unwrap_or("?"),
                &task.spec.image,
                &task.err,
            ]
            .map(|cell| clean(cell).into_owned())
            .into()
        }));
        columns(lines)
    };
    print(&text)?;
    Ok(tell_unread(&store))
}
