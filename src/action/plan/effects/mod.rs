//! Effects of a change on running tasks, and its risks.

mod foreseen;
pub(super) mod interrupted;
pub(super) mod placement;
pub(super) mod preview;
pub(super) mod removal;
pub(super) mod reruns;
pub(super) mod scaling;

use std::{collections::BTreeMap, time::Duration};

use serde_json::Value;

use foreseen::{last_failure, starts_in_vain};
use placement::{foresee, room_after, wished};
use preview::Preview;
use reruns::{
    early_end, of_idle_slots, of_job, of_paused_update, of_rollback, of_unfinished_update,
};
use scaling::{empty_slots, fewer, more, stopped};

use super::{
    Change, Document, Target,
    change::replicas,
    document::image_of,
    rollout::policy::{is_careful, remarks},
};
use crate::{
    cluster::{
        Service, Store, Task, UpdateState, endpoint_of, may_run, older_than_previous, template_of,
        unmet,
    },
    text::{count, exact},
};

/// Describes the effects of a change.
pub(super) fn describe(
    document: &Document,
    after: &Value,
    change: &Change,
    store: &Store,
) -> Preview {
    if let Change::Node(change) = change {
        return change.touches(document, store);
    }
    if *change == Change::Remove {
        return removal::touches(document, store);
    }
    let (change, watch) = change.parts();
    let is_policy = matches!(change, Change::Policy(_) | Change::GoOn(_));
    let service = document.target.service().and_then(|id| store.service(id));
    let mut warnings = Vec::new();
    let mut dangerous = false;
    let (from, to) = (replicas(&document.spec), replicas(after));
    if let (Some(from), Some(0)) = (from, to)
        && from > 0
    {
        let idle = service.filter(|s| running(s, store) == 0);
        let rests = idle.map(|s| store.missing(s)).filter(|m| m.none()).map(|m| m.rests);
        match rests {
            // Its work is done: nobody is served by it.
            Some(rests) if rests.waiting > 0 => warnings.push("its next run will not start".into()),
            Some(rests) if rests.done > 0 => {}
            _ if service.is_some_and(|s| s.mode.is_job()) => {
                warnings.push("no task of the job will run".into());
            }
            _ => {
                warnings.push("all replicas stop: the service will be gone for its users".into());
                dangerous = true;
            }
        }
    }
    if let Some(watch) = watch {
        let tasks = tasks(document, after, store);
        warnings.extend(remarks(&document.name, tasks, watch));
    }
    if let Some((service, update)) = service.and_then(|s| Some((s, s.update.as_ref()?))) {
        let is_careful = is_careful(&service.update_config) && !replaces(document, after);
        match update.state {
            UpdateState::Paused | UpdateState::RollbackPaused => {
                let why = store.with_names(&update.message);
                warnings.push(format!("the last update is {}: {why}", update.state));
            }
            // That is what it is for.
            _ if !update.is_running() || is_policy => {}
            _ if is_careful => warnings.push(
                "a careful rollout is under way: with this write its next task is replaced at once"
                    .into(),
            ),
            _ => warnings.push(format!(
                "an update is already running ({}): this starts a new one",
                update.state
            )),
        }
    }
    if is_policy {
        warnings.push(
            "the engine keeps one earlier spec: from now on that is this one with the other policy, and its \
             own rollback undoes no more than that"
                .into(),
        );
    }
    if let Some(service) = service {
        let replaces = replaces(document, after);
        if let Some(old) = of_paused_update(service, store).filter(|_| !replaces) {
            warnings.push(format!(
                "this resumes the paused update: {} of the old spec {} replaced",
                count(old, "running task", "running tasks"),
                if old == 1 { "is" } else { "are" },
            ));
            dangerous = true;
        }
        if let Some(job) = of_job(service, to, store) {
            warnings.extend(job.warning);
        } else if replaces {
            let empty = empty_slots(document, after, service, store);
            warnings.extend(of_idle_slots(service, empty, store).warning);
            if *change != Change::Rollback {
                warnings.extend(early_end(&after["UpdateConfig"], service, store));
            }
        } else if *change == Change::Rollback {
            let empty = empty_slots(document, after, service, store);
            warnings.extend(of_rollback(service, empty, store).warning);
        }
    }
    if let Some(service) = service
        && (to > from || replaces(document, after) || of_paused_update(service, store).is_some())
    {
        warnings.extend(starts_in_vain(&document.spec, after, service, store));
    }
    warnings.extend(dropped_digest(change, after));
    // A deploy tells it of all its services together.
    if !matches!(change, Change::Deploy(_))
        && let Some(image) = new_image(document, after)
        && !image.contains('@')
    {
        warnings
            .push(format!("{image} has no digest: nodes may run different images under one tag"));
        let mut running = store.tasks().filter(|task| store.is_running(task));
        if !running.any(|task| task.image_tag() == image) {
            let failed = service.and_then(|service| last_failure(service, image, None, store));
            dangerous |= failed.is_some();
            warnings.push(failed.unwrap_or_else(|| unseen(image)));
        }
    }
    // After another update the previous spec may have the same failing image.
    if let Some(service) = service.filter(|_| *change == Change::Rollback)
        && new_image(document, after).is_none()
        && let Some(image) = image_of(after)
        && let Some(failed) = last_failure(service, image, service.previous_template, store)
    {
        dangerous = true;
        warnings.push(format!("the image stays {image}, and {failed}"));
    }
    if let Some(service) = service.filter(|_| *change == Change::Rollback)
        && let Some(task) = older_than_previous(service, store)
    {
        dangerous = true;
        warnings.push(format!(
            "tasks still run an even older spec ({}): the update to the previous one ({}) never finished, so it may fail as well",
            task.image_tag(),
            image_of(after).map_or("", |image| image.split_once('@').map_or(image, |(tag, _)| tag)),
        ));
    }
    let placed = service.map(|service| foresee(document, after, change, service, store));
    let placed = placed.unwrap_or_default();
    let is_endless = placed.is_endless;
    warnings.extend(placed.warnings);
    dangerous |= placed.ends_all;
    if let Some(service) = service.filter(|s| *change == Change::Rollback && s.was_rolled_back()) {
        let failed = store.failed_before_rollback(service).map_or(String::new(), |task| {
            format!(
                ", and its tasks failed ({})",
                if task.err.is_empty() { task.state.word() } else { &task.err }
            )
        });
        warnings.push(format!("the last rollback left this spec: this returns to it{failed}"));
    } else if *change == Change::Rollback
        && let Some(task) = service.and_then(|service| store.failed_before_change(service))
    {
        let said = "tasks of the previous spec were failing when it was replaced";
        warnings.push(format!("{said} ({})", task.err));
    }
    if *change == Change::Rollback && from != to {
        let (from, to) = (from.unwrap_or(0), to.unwrap_or(0));
        warnings.push(format!("the previous spec has {to} replicas, now there are {from}"));
    }
    Preview {
        text: placed
            .text
            .unwrap_or_else(|| text(document, after, change, service, is_endless, store)),
        warnings,
        swarm: None,
        dangerous,
        leaving: Vec::new(),
    }
}

/// Said of images that no task runs: perhaps no node has them.
pub(super) fn unseen(images: &str) -> String {
    format!(
        "no task runs {images} now, so perhaps no node has it: then tasks start only if a registry gives it"
    )
}

fn new_image<'a>(document: &Document, after: &'a Value) -> Option<&'a str> {
    image_of(after).filter(|new| image_of(&document.spec) != Some(new))
}

/// Says so when what was typed kept the digest of the old tag.
fn dropped_digest(change: &Change, after: &Value) -> Option<String> {
    let asked = match change {
        Change::Image(image) => image,
        Change::Spec(spec) => image_of(spec)?,
        _ => return None,
    };
    let (_, digest) = asked.split_once('@').filter(|_| image_of(after) != Some(asked))?;
    let digest = digest.get(..19).unwrap_or(digest);
    Some(format!(
        "@{digest}… is left out: it is the old image's, which would run on under the new tag"
    ))
}

/// The policy that the engine replaces tasks by.
fn policy(change: &Change) -> &'static str {
    if *change == Change::Rollback { "RollbackConfig" } else { "UpdateConfig" }
}

/// Whether the orchestrator replaces tasks: only these two make it (swarmkit `orchestrator/task.go`).
pub(super) fn replaces(document: &Document, after: &Value) -> bool {
    document.spec["TaskTemplate"] != after["TaskTemplate"] || moves_endpoint(document, after)
}

fn moves_endpoint(document: &Document, after: &Value) -> bool {
    document.spec["EndpointSpec"] != after["EndpointSpec"]
}

/// Running tasks that are not yet as the spec will be: half of an update that was paused are still as
/// they were before it, whatever was written since.
fn replaced(document: &Document, after: &Value, service: &Service, store: &Store) -> u64 {
    let running = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
    let template = template_of(after);
    let wished = wished(service, after);
    // Specs that differ in their placement alone have one template: there the node decides.
    let fits = |task: &Task| {
        let node = task.node.as_ref().and_then(|node| store.node(node));
        task.spec.constraints == wished.constraints
            || node.is_some_and(|node| unmet(&wished.constraints, node).is_none())
    };
    // Tasks keep the ports of their time: in the middle of an update that changes them some have the old ones.
    let (endpoint, moves) = (endpoint_of(&after.to_string()), moves_endpoint(document, after));
    let is_placement = only_placement(document, after);
    let has_ports = |task: &Task| {
        is_placement || store.memory().endpoint_of(task).map_or(!moves, |of| of == endpoint)
    };
    let stays = |task: &Task| Some(task.spec.template) == template && fits(task) && has_ports(task);
    running.filter(|task| !stays(task)).count() as u64
}

/// Whether the templates differ in their placement and in nothing else: then the orchestrator keeps tasks
/// whose node meets the constraints, whatever else of the spec differs (measured; swarmkit
/// `orchestrator/task.go`).
fn only_placement(document: &Document, after: &Value) -> bool {
    let without = |spec: &Value| {
        let mut template = spec["TaskTemplate"].clone();
        if let Some(template) = template.as_object_mut() {
            template.shift_remove("Placement");
        }
        template
    };
    let placement = |spec: &Value| spec["TaskTemplate"]["Placement"].clone();
    placement(&document.spec) != placement(after) && without(&document.spec) == without(after)
}

/// Tasks that a service is to have.
pub(super) fn tasks(document: &Document, after: &Value, store: &Store) -> u64 {
    let nodes = || {
        let service = document.target.service().and_then(|id| store.service(id));
        let wished = service.map(|service| wished(service, after));
        wished.map_or(0, |wished| store.nodes().filter(|n| may_run(&wished, n)).count() as u64)
    };
    replicas(after).unwrap_or_else(nodes)
}

/// Running tasks that end with a change, and get none in their place.
pub(super) fn ending(document: &Document, after: &Value, change: &Change, store: &Store) -> u64 {
    match (change.parts().0, &document.target) {
        (Change::Node(change), Target::Node(id)) => change.ending(id, store),
        (_, target) => {
            let service = target.service().and_then(|id| store.service(id));
            service.map_or(0, |service| stopped(after, service, store))
        }
    }
}

/// Running tasks that a write of `after` makes the engine replace or stop.
pub(super) fn restarts(document: &Document, after: &Value, store: &Store) -> u64 {
    let Some(service) = document.target.service().and_then(|id| store.service(id)) else {
        return 0;
    };
    if service.mode.is_job() {
        return store.tally(&service.id).running;
    }
    let placed = foresee(document, after, &Change::Deploy(None), service, store);
    let replaced = match (placed.stops, replaces(document, after)) {
        (Some(stops), _) => stops,
        (None, true) => replaced(document, after, service, store),
        (None, false) => of_unfinished_update(service, store).unwrap_or(0),
    };
    let stopped = stopped(after, service, store);
    replaced.min(running(service, store) - stopped) + stopped
}

/// Effect on the tasks, in words.
fn text(
    document: &Document,
    after: &Value,
    change: &Change,
    service: Option<&Service>,
    is_endless: bool,
    store: &Store,
) -> String {
    let Some(service) = service else { return "the service is not on the screen yet".into() };
    let on = nodes_of(service, store);
    let (from, to) = (replicas(&document.spec), replicas(after));
    if let Some(text) = of_job(service, to, store).and_then(|job| job.text) {
        return text;
    }
    let mut parts = Vec::new();
    let stopped = stopped(after, service, store);
    let kept = running(service, store) - stopped;
    let up_to = if is_endless { "up to " } else { "" };
    let room = room_after(document, after, service, store).tasks;
    let empty = empty_slots(document, after, service, store);
    let empty = empty.map(|empty| empty.min(room.saturating_sub(kept)));
    let resumed = of_unfinished_update(service, store);
    if replaces(document, after) || resumed.is_some() {
        let replaced = match resumed.filter(|_| !replaces(document, after)) {
            Some(old) => old,
            None => replaced(document, after, service, store),
        };
        // The others stop.
        let replaced = replaced.min(kept);
        let config = &after[policy(change)];
        let at_once = match config["Parallelism"].as_u64() {
            None => "1 at a time".to_owned(),
            Some(0) => "all at once".to_owned(),
            Some(n) => format!("{n} at a time"),
        };
        let order = config["Order"].as_str().filter(|o| !o.is_empty()).unwrap_or("stop-first");
        let delay = Duration::from_nanos(config["Delay"].as_u64().unwrap_or(0));
        let pause =
            if delay.is_zero() { String::new() } else { format!(", {} apart", exact(delay)) };
        let is_at_once = config["Parallelism"].as_u64().is_some_and(|n| n == 0 || n >= replaced);
        let none_runs = order == "stop-first" && replaced == kept && (is_at_once || replaced == 1);
        let gap = if none_runs { ": none runs meanwhile" } else { "" };
        let fails = config["FailureAction"].as_str().filter(|a| !a.is_empty()).unwrap_or("pause");
        parts.push(match replaced {
            0 => "no running task is replaced".to_owned(),
            n => format!(
                "{up_to}{}, {at_once}{pause}, {order}{gap}; on failure: {fails}",
                count(n, "running task is replaced", "running tasks are replaced")
            ),
        });
        if replaces(document, after) {
            let starts = of_idle_slots(service, empty, store).text;
            parts.extend(starts.map(|starts| format!("{up_to}{starts}")));
        }
    }
    if *change == Change::Rollback && !replaces(document, after) {
        parts.extend(of_rollback(service, empty, store).text);
    }
    match (from, to) {
        (Some(from), Some(to)) if to < from => {
            parts.push(fewer(from, to, stopped));
        }
        (Some(from), Some(to)) if to > from => {
            parts.push(more(from, to, room));
        }
        _ => {}
    }
    if parts.is_empty() {
        return "no task is touched".into();
    }
    if !on.is_empty() {
        parts.push(format!("running on {on}"));
    }
    parts.join("; ")
}

/// Running tasks that are wanted.
fn running(service: &Service, store: &Store) -> u64 {
    let all = store.tasks_of(&service.id);
    all.filter(|t| store.is_running(t) && t.is_wanted()).count() as u64
}

/// `node1 ×2, node3`, at most six named.
fn nodes_of(service: &Service, store: &Store) -> String {
    let mut count: BTreeMap<&str, u64> = BTreeMap::new();
    for task in store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted()) {
        if let Some(node) = &task.node {
            *count.entry(store.hostname(node)).or_default() += 1;
        }
    }
    let mut names: Vec<String> = count
        .iter()
        .take(6)
        .map(|(name, n)| if *n > 1 { format!("{name} ×{n}") } else { (*name).to_owned() })
        .collect();
    if count.len() > 6 {
        names.push(format!("{} more", count.len() - 6));
    }
    names.join(", ")
}
