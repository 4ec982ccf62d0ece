//! Formats an observation as the text that follows its time and the name of its object.

use std::time::Duration;

use skep_base::text::{format_age, pluralize, truncate_end};
use skep_cluster::{
    Service, Store, Task, TaskId,
    evidence::{Confinement, Fact, Observation},
    logs::{LogLevel, shorten},
};

use crate::{
    facts::{
        observations::{SIGTERM_EXIT_CODE, task_of},
        upstream::services_at,
    },
    problem::wording::format_optional,
};

const MAX_CHANGE_CHARS: usize = 120;
const MAX_INLINE_QUOTE_CHARS: usize = 48;
/// A task that takes this long to run has left a gap that is worth stating.
const MIN_START_DELAY: Duration = Duration::from_secs(5);

/// Returns how long a running task had to wait, such as for a drained node.
fn late_start(task: &Task) -> Option<Duration> {
    Some(task.created?.age(task.since?)).filter(|delay| *delay >= MIN_START_DELAY)
}

pub(super) fn describe(
    store: &Store,
    service: Option<&Service>,
    observation: &Observation,
) -> String {
    let [start, end] = [observation.began_at, observation.ended_at]
        .map(|at| at.map(|at| at.format_time_with_zone()));
    let until = format_optional(", until ", end.as_ref().filter(|_| end != start));
    let task =
        |id: &TaskId| store.task(id).map_or("a task".to_owned(), |task| task_label(store, task));
    let place = |confinement: &Confinement| match confinement {
        Confinement::Task(id) => task(id),
        Confinement::Upstream(name) | Confinement::Node(name) => service
            .and_then(|service| task_of(store, service, confinement))
            .map_or(name.clone(), |found| task(&found.id)),
        Confinement::Version { is_current: true } => "the current version".to_owned(),
        Confinement::Version { is_current: false } => "the earlier version".to_owned(),
        Confinement::Path(path) => path.to_string(),
    };
    let only = |confinement: &Option<Confinement>| match confinement {
        Some(path @ Confinement::Path(_)) => format!(", for {}", place(path)),
        Some(other) => format!(", from {}", place(other)),
        None => String::new(),
    };
    let times = |count: u64| if count == 1 { "once".to_owned() } else { format!("{count} times") };
    let rate = |per_minute: &u64| {
        if *per_minute == 0 { "under 1".to_owned() } else { per_minute.to_string() }
    };
    let connections = |count: &u64| pluralize(*count, "connection", "connections");
    let text = match &observation.fact {
        Fact::NewLine { level, count, peer, has_returned } => {
            let noun = if *level < LogLevel::Warning { "line" } else { level.as_str() };
            let server = service
                .zip(peer.as_ref())
                .and_then(|(client, peer)| services_at(store, client, peer).pop());
            let about = format_optional(", about ", server.map(|server| &server.name));
            let novelty = if *has_returned { "returning" } else { "new" };
            format!("{novelty} {noun}, {}{about}", times(*count))
        }
        Fact::RecurringLine { level, count } => {
            format!("recurring {}, {}", level.as_str(), times(*count))
        }
        Fact::StoppedLine { per_minute } => {
            let line = observation.line.as_ref().map_or("", |line| &line.text);
            let line = shorten(line, MAX_INLINE_QUOTE_CHARS);
            format!("stopped logging \"{line}\" (was {} a minute)", rate(per_minute))
        }
        Fact::StoppedRequests { per_minute } => {
            format!("stopped logging requests (was {} a minute)", rate(per_minute))
        }
        Fact::Status { status, count, total, confined_to } => {
            format!("{status} for {count} of {total} requests{}", only(confined_to))
        }
        Fact::MoreRequests { before, after, path, user_agent } => {
            let path = format_optional(", mostly ", path.as_deref());
            let agent = user_agent.as_ref().map(|agent| truncate_end(agent, MAX_CHANGE_CHARS));
            let agent = format_optional(", mostly from ", agent);
            format!("{after} requests a minute (was {before}){path}{agent}")
        }
        Fact::Slower { before, after, count, total, confined_to } => {
            format!(
                "took {after:.1?} instead of {before:.0?} for {count} of {total} requests{}",
                only(confined_to)
            )
        }
        Fact::OddReplica { replica, status, usual, count, total } => {
            format!(
                "{} answers {count} of {total} requests with {status}, where the other tasks \
                 return {usual}",
                place(replica)
            )
        }
        Fact::AcceptQueue { task: id, count } => {
            format!("{} has {} waiting to be accepted", task(id), connections(count))
        }
        Fact::UnreadData { task: id, count } => {
            format!("{} has data waiting to be read on {}", task(id), connections(count))
        }
        Fact::Unacknowledged { server, node, count } => {
            let node = format_optional(" on ", node.as_ref());
            format!("keeps resending overlay packets to {server}{node} ({})", connections(count))
        }
        Fact::Created => "created".to_owned(),
        Fact::Changed(text) => truncate_end(text, MAX_CHANGE_CHARS),
        Fact::Crashed { count, exit_code } => {
            let exit = exit_code.map(|code| format!(" (exit {code})")).unwrap_or_default();
            let verb =
                if *exit_code == Some(SIGTERM_EXIT_CODE) { "was stopped" } else { "crashed" };
            format!("{verb} {}{exit}", times(*count as u64))
        }
        Fact::Restarted(id) => match store.task(id).and_then(late_start) {
            Some(delay) => {
                format!("{} was created, and started {} later", task(id), format_age(delay))
            }
            None => format!("{} was started", task(id)),
        },
        Fact::FileWritten { path, node } => format!("{path} on {node} was written"),
    };
    text + &until
}

fn task_label(store: &Store, task: &Task) -> String {
    store.task_name(task)
        + &format_optional(" on ", task.node.as_ref().map(|node| store.hostname(node)))
}
