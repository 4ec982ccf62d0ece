//! Answers queries for errors from scripted logs, as a session would.

use std::sync::Arc;

use skep::{
    cluster::{
        TaskState, Timestamp,
        logs::{ErrorGrouper, LineKind, RawLine},
    },
    triage::facts::errors::{ErrorQuery, ErrorTally, LogScan, ServiceErrors, TaskLog},
};

use super::cluster_fixture::{Cluster, NOW, ago};

/// A log, as the age of each entry in seconds and its lines.
pub type Log = Vec<(i64, String)>;

/// Returns `count` entries that end at the age `last`, a second apart. `{}` becomes a number.
pub fn repeated(text: &str, count: i64, last: i64) -> Log {
    (last..last + count).rev().map(|age| (age, text.replace("{}", &age.to_string()))).collect()
}

/// Replaces the tasks of the last service with tasks of version 1.9, `age` seconds ago.
pub fn released(mut c: Cluster, age: i64) -> Cluster {
    let service = c.last();
    service.template = 2;
    service.version = 100;
    service.image = "shop/api:1.9".into();
    service.previous = Some("{ }".into());
    service.updated = Some(ago(age + 2));
    let id = service.id.clone();
    let mut slots = Vec::new();
    for task in c.tasks.iter_mut().filter(|task| task.service == id) {
        task.state = TaskState::Shutdown;
        task.desired = TaskState::Shutdown;
        task.since = Some(ago(age));
        task.updated = Some(ago(age));
        task.version += 1_000;
        slots.push(task.slot);
    }
    for slot in slots {
        c = c.task(slot, TaskState::Running, "", age);
        let spec = Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec);
        spec.template = 2;
        spec.image = "shop/api:1.9".into();
    }
    c
}

/// Reads the part of `log` from `since` to `until`.
pub fn scan(mut log: Log, [since, until]: [Option<Timestamp>; 2]) -> LogScan {
    log.sort_by_key(|(age, _)| -age);
    log.retain(|(age, _)| Some(ago(*age)) >= since);
    let mut grouper = ErrorGrouper::new(ago(900).nanos()..=NOW.nanos()).with_all_levels();
    for (age, entry) in log.iter().filter(|(age, _)| until.is_none_or(|until| ago(*age) <= until)) {
        for text in entry.split('\n') {
            grouper.push(&RawLine {
                at: ago(*age).nanos(),
                kind: LineKind::Stdout,
                text: text.into(),
            });
        }
    }
    LogScan {
        groups: grouper.finish(),
        oldest: log.first().map(|(age, _)| ago(*age)),
        ..LogScan::default()
    }
}

/// Answers `query`. `logs` returns a task's whole log, or `None` if it is unreadable.
pub fn answer(query: &ErrorQuery, logs: impl Fn(&TaskLog) -> Option<Log>) -> ServiceErrors {
    let read = |log: &TaskLog| match logs(log) {
        Some(lines) => scan(lines, [log.since, log.until]),
        None => LogScan { failure: Some("the node did not respond".into()), ..LogScan::default() },
    };
    let mut tally = ErrorTally::new(query);
    query.logs.iter().for_each(|log| tally.add(log, read(log)));
    tally.baseline_logs().iter().for_each(|log| tally.add_to_baseline(log, read(log)));
    tally.finish()
}

/// Returns the first line of a task that the cluster fixture has created with its service.
pub fn startup() -> Log {
    vec![(12 * 86_400, "listening".into())]
}

/// Returns true if `log` belongs to a task that [`released`] has created.
pub fn is_new_task(c: &Cluster, log: &TaskLog) -> bool {
    c.tasks.iter().any(|task| task.id == log.task && task.spec.template == 2)
}
