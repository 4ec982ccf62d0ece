//! Reads the observations about one service from its logs and its tasks.

use std::time::Duration;

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, ServiceId, Store, Task, Timestamp,
    evidence::{Confinement, Fact, Observation, QuotedLine},
};

const MAX_TASKS: usize = 500;

/// The exit code of a process that has stopped because it received SIGTERM.
pub(crate) const SIGTERM_EXIT_CODE: i64 = 143;

/// Crashes that are at most this far apart are one incident.
const CRASH_GAP: Duration = Duration::from_secs(180);

pub(crate) fn tasks_of<'s>(
    store: &'s Store,
    service: &'s Service,
) -> impl Iterator<Item = &'s Task> {
    store.tasks_of(&service.id).take(MAX_TASKS)
}

/// Returns what the service's own logs show, and what its proxy's log shows about its requests.
pub(crate) fn in_logs<'s>(
    store: &'s Store,
    service: &'s Service,
) -> impl Iterator<Item = &'s Observation> {
    let mut routes = store.wiring().routes_involving(&service.id);
    let is_proxy = routes.any(|route| {
        route.service != service.id && store.forwarded_requests(route).next().is_some()
    });
    let own = store.recent_errors(&service.id).into_iter().flat_map(|log| &log.observations);
    let is_about_backend = move |o: &Observation| is_proxy && o.fact.is_about_requests();
    let forwarded =
        store.wiring().routes_to(&service.id).flat_map(|route| store.forwarded_requests(route));
    own.filter(move |o| !is_about_backend(o))
        .chain(forwarded.flat_map(|requests| &requests.observations))
}

/// Returns true if the log of `service` or that of its proxy was too busy to be read in full.
pub(crate) fn is_sampled(store: &Store, service: &ServiceId) -> bool {
    let proxies =
        store.wiring().routes_to(service).filter_map(|route| route.router()?.proxy.as_ref());
    proxies
        .chain([service])
        .any(|id| store.logged_requests(id).is_some_and(|log| log.sampled_since.is_some()))
}

/// Returns the task that `confinement` stands for.
pub(crate) fn task_of<'s>(
    store: &'s Store,
    service: &'s Service,
    confinement: &Confinement,
) -> Option<&'s Task> {
    match confinement {
        Confinement::Task(id) => store.task(id),
        Confinement::Upstream(upstream) => {
            task_at(store, service, upstream.split(':').next()?.parse().ok()?)
        }
        _ => None,
    }
}

pub(crate) fn task_at<'s>(
    store: &'s Store,
    service: &'s Service,
    address: std::net::IpAddr,
) -> Option<&'s Task> {
    let holders = tasks_of(store, service)
        .filter(|task| task.attachments.iter().any(|a| a.address == address));
    holders.max_by_key(|task| task.created)
}

/// Returns the one replica that returns 5xx responses or hangs, if a restart could help.
pub(crate) fn failing_replica<'s>(store: &'s Store, service: &'s Service) -> Option<&'s Task> {
    let task = in_logs(store, service).find_map(|observation| match &observation.fact {
        // A proxy logs 499 when the client has given up.
        Fact::OddReplica { replica, status: 499.., usual: ..400, .. } => {
            task_of(store, service, replica)
        }
        _ => None,
    })?;
    // During a rollout, the difference may be the version, which a restart would keep.
    let mut running = tasks_of(store, service).filter(|other| store.is_running(other));
    (store.is_running(task) && running.all(|other| other.spec.template == task.spec.template))
        .then_some(task)
}

/// Returns the first restart of `service` after one of its files was written.
pub(crate) fn loaded_at(
    store: &Store,
    service: &Service,
    written_at: Timestamp,
) -> Option<Timestamp> {
    let starts = || tasks_of(store, service).filter_map(|task| task.created);
    starts().filter(|at| *at >= written_at).min().filter(|_| starts().any(|at| at < written_at))
}

pub(crate) fn crashes(store: &Store, service: &Service) -> Vec<Observation> {
    let failed = tasks_of(store, service).filter(|task| task.failed() && !task.never_started());
    let mut failed = Vec::from_iter(failed.filter_map(|task| Some((task.since?, task))));
    failed.shared_sort_by_key(|(at, _)| *at);
    // A task that was asked to stop, for example by a restart, is not part of a series of crashes.
    let was_terminated = |task: &Task| task.exit_code == Some(SIGTERM_EXIT_CODE);
    let series = failed.chunk_by(|(earlier_at, earlier), (later_at, later)| {
        earlier_at.age(*later_at) <= CRASH_GAP && was_terminated(earlier) == was_terminated(later)
    });
    let observations = series.map(|series| {
        let (ended_at, last) = series[series.len() - 1];
        let fact = Fact::Crashed { count: series.len(), exit_code: last.exit_code };
        Observation {
            fact,
            began_at: Some(series[0].0),
            ended_at: Some(ended_at),
            line: crash_line(store, last),
        }
    });
    observations.collect()
}

fn crash_line(store: &Store, task: &Task) -> Option<QuotedLine> {
    let output = store.task_output(task)?;
    let tail = output.tail.as_ref().ok()?;
    let (at, _) = tail.lines.get(tail.reason.as_ref()?.0)?;
    Some(QuotedLine {
        text: store.crash_reason(task)?.line.clone(),
        task: output.task.id.clone(),
        at: *at,
    })
}
