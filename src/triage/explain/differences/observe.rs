//! Lists the observations about a service, from its logs, its connections and its changes.

use std::{collections::BTreeSet, time::Duration};

use skep_cluster::{
    EntryCategory, NodeId, Service, Store, Subject, Timestamp,
    evidence::{Fact, Observation},
};

use super::Difference;
use crate::{
    explain::why::last_change,
    facts::{
        observations::{crashes, in_logs, task_at, tasks_of},
        onset_window::SpecChange,
        suspects::connections_of,
    },
};

const MAX_EVENTS: usize = 1_000;
/// How long after a change or a crash its new tasks and its events can appear.
const SETTLE_TIME: Duration = Duration::from_secs(15);

pub(super) fn of_service(store: &Store, service: &Service, now: Timestamp) -> Vec<Observation> {
    let mut all = Vec::from_iter(in_logs(store, service).cloned());
    all.extend(in_vitals(store, service, now));
    all.extend(spec_changes(store, service));
    all.extend(crashes(store, service));
    all.extend(restarts(store, service));
    all
}

fn in_vitals(store: &Store, service: &Service, now: Timestamp) -> Vec<Observation> {
    let mut all = Vec::new();
    for (task, vitals) in store.vitals(&service.id, now) {
        let node = task.node.as_ref().map(|node| store.node_label(node)).unwrap_or_default();
        // The service has never run with another version of an older file.
        let files = vitals.files.iter().filter(|(_, at)| Some(*at) > service.created);
        all.extend(files.map(|(path, at)| {
            Observation::event(Fact::FileWritten { path: path.clone(), node: node.clone() }, *at)
        }));
        let task = task.id.clone();
        // The connections in the accept queue have unread data too.
        all.extend(vitals.sockets.as_ref().and_then(|table| {
            match (table.queued, table.unattended) {
                (0, 0) => None,
                (0, count) => Some(Observation::state(Fact::UnreadData { task, count })),
                (count, _) => Some(Observation::state(Fact::AcceptQueue { task, count })),
            }
        }));
    }
    for (server, connections) in
        connections_of(store, service, now).filter(|(_, to)| to.unacknowledged > 0)
    {
        let task =
            task_at(store, server, connections.server.ip()).filter(|task| store.is_running(task));
        let node = task.and_then(|task| Some(store.node_label(task.node.as_ref()?)));
        all.push(Observation::state(Fact::Unacknowledged {
            server: server.name.clone(),
            node,
            count: connections.unacknowledged,
        }));
    }
    all
}

fn spec_changes(store: &Store, service: &Service) -> Vec<Observation> {
    let mut all = Vec::from_iter(service.created.map(|at| Observation::event(Fact::Created, at)));
    let last = last_change(store, service)
        .filter(|_| service.previous.is_some() || service.update.is_some());
    all.extend(last.map(|change| Observation::event(Fact::Changed(change.description), change.at)));
    // Scaling a service overwrites the record of its release.
    all.extend(SpecChange::hidden_release(service, store).map(|release| {
        Observation::event(Fact::Changed(release.describe(service, store).text), release.at)
    }));
    let line = store.recent_errors(&service.id).and_then(|log| log.release_line.clone());
    let current = tasks_of(store, service).filter(|task| task.spec.template == service.template);
    let released_at = current.filter_map(|task| task.created).min();
    let is_release = |o: &&mut Observation| {
        o.began_at.zip(released_at).is_some_and(|(a, b)| super::distance(a, b) <= SETTLE_TIME)
    };
    if let Some(release) = all.iter_mut().rfind(is_release) {
        release.line = line;
    }
    // The manager keeps only one earlier spec, but the timeline may know of more changes.
    for entry in store.journal().iter().rev().take(MAX_EVENTS) {
        let is_change = matches!(&entry.subject, Subject::Service(id) if *id == service.id)
            && matches!(entry.meaning, EntryCategory::Change | EntryCategory::Other);
        if is_change
            && all
                .iter()
                .filter_map(|known| known.began_at)
                .all(|at| super::distance(at, entry.at) > SETTLE_TIME)
        {
            all.push(Observation::event(Fact::Changed(entry.text.to_string()), entry.at));
        }
    }
    all
}

/// Returns the starts of running tasks that neither an update nor a crash explains.
fn restarts(store: &Store, service: &Service) -> Vec<Observation> {
    if service.mode.is_job() || service.is_cron_job() || service.is_updating() {
        return Vec::new();
    }
    let rolled_out_at = store
        .spec_changed_at(service)
        .max(service.update.as_ref().and_then(|update| update.completed));
    let crashes = Vec::from_iter(
        tasks_of(store, service).filter(|task| task.failed()).filter_map(|task| task.since),
    );
    let starts = tasks_of(store, service)
        .filter(|task| store.is_running(task))
        .filter_map(|task| Some((task, task.created?)));
    starts
        .filter(|(_, at)| rolled_out_at.is_some_and(|end| end.age(*at) > SETTLE_TIME))
        .filter(|(_, at)| crashes.iter().all(|crash| super::distance(*crash, *at) > SETTLE_TIME))
        .map(|(task, at)| Observation::event(Fact::Restarted(task.id.clone()), at))
        .collect()
}

/// Returns the changes of `nodes`, and those of the services that have been removed.
pub(super) fn outside_services<'s>(
    store: &'s Store,
    nodes: &'s BTreeSet<&NodeId>,
) -> impl Iterator<Item = Difference> {
    let entries =
        store.journal().iter().rev().take(MAX_EVENTS).filter(move |entry| match &entry.subject {
            _ if entry.meaning == EntryCategory::Action => false,
            Subject::Node(id) => nodes.contains(id),
            Subject::Service(id) => store.service(id).is_none(),
            _ => false,
        });
    entries.map(|entry| {
        // The first event of a node has only its ID.
        let name = match &entry.subject {
            Subject::Node(id) if store.node(id).is_some() => store.node_label(id).into(),
            _ => entry.name.clone(),
        };
        let observation = Observation::event(Fact::Changed(entry.text.to_string()), entry.at);
        Difference::new(store, (entry.subject.clone(), name), observation)
    })
}
