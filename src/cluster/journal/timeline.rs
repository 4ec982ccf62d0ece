//! Analyzes the journal over time. Counts failures per interval and attributes them to changes.

use std::collections::HashMap;

use serde_json::Value;

use crate::{
    Entry, EntryCategory, Journal, ServiceId, Store, Subject, TaskId, Timestamp,
    spec::{SpecStart, template_fingerprint},
};

/// A failure within this many nanoseconds of a change may have been caused by that change.
const ATTRIBUTION_WINDOW_NANOS: i64 = 10 * 60 * 1_000_000_000;

/// Changes within this many nanoseconds of a spec taking effect are part of the same update.
const SAME_CHANGE_WINDOW_NANOS: i64 = 15 * 1_000_000_000;

/// The longest expected delay before skep notices a change, in nanoseconds.
const DETECTION_DELAY_NANOS: i64 = 2 * 1_000_000_000;

/// The longest time by which the engine's event for a change follows the first task of that change.
const EVENT_DELAY_NANOS: i64 = 250_000_000;

/// A service that failed this many nanoseconds before a change was already failing.
const ALREADY_FAILING_NANOS: i64 = 60 * 1_000_000_000;

/// The task failures that followed a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consequence {
    /// The number of tasks that were created after the change and failed within ten minutes of it.
    pub failures: u32,
    /// The time of the first failure.
    pub first: Timestamp,
}

/// Returns the earliest time at which each task in the journal is known to have existed. The
/// journal outlasts the manager's task history.
fn creation_times(store: &Store) -> HashMap<&TaskId, Timestamp> {
    let mut times = HashMap::new();
    for entry in store.journal().iter() {
        if let Subject::Task(id, _) = &entry.subject {
            let created = || store.task(id).and_then(|task| task.created).unwrap_or(entry.at);
            times.entry(id).or_insert_with(created);
        }
    }
    times
}

/// Returns the failures of the tasks that each change created, keyed by the change's sequence
/// number. A task that fails after the next change still counts against the spec that it ran.
/// A change to a service that was already failing, such as a scale, is not blamed.
pub fn consequences(store: &Store) -> HashMap<u64, Consequence> {
    let created = creation_times(store);
    let mut changes: HashMap<&ServiceId, Vec<(&Entry, bool)>> = HashMap::new();
    let mut last_failures: HashMap<&ServiceId, Timestamp> = HashMap::new();
    let mut consequences: HashMap<u64, Consequence> = HashMap::new();
    for entry in store.journal().iter() {
        match (entry.meaning, &entry.subject) {
            (EntryCategory::Change, Subject::Service(id)) => {
                let was_failing = last_failures
                    .get(id)
                    .is_some_and(|at| at.nanos_until(entry.at) <= ALREADY_FAILING_NANOS);
                changes.entry(id).or_default().push((entry, was_failing));
            }
            // After an automatic rollback or an unobserved change, failures have a different cause.
            (EntryCategory::Other, Subject::Service(id)) => {
                changes.remove(id);
            }
            (EntryCategory::Failure, Subject::Task(task, service)) => {
                let created = created.get(task).unwrap_or(&entry.at).add_nanos(EVENT_DELAY_NANOS);
                last_failures.insert(service, entry.at);
                let mut earlier = changes.get(service).into_iter().flatten();
                let Some((cause, false)) = earlier.rfind(|(change, _)| change.at <= created) else {
                    continue;
                };
                if cause.at.nanos_until(entry.at) > ATTRIBUTION_WINDOW_NANOS {
                    continue;
                }
                let effect = consequences
                    .entry(cause.seq)
                    .or_insert(Consequence { failures: 0, first: entry.at });
                effect.failures += 1;
            }
            _ => {}
        }
    }
    consequences
}

/// Counts the task failures that can be attributed to `spec`, which took effect at `start`.
///
/// Counting stops at the next known spec, at the next change to the service, or after ten minutes.
/// Tasks that ran a different spec are ignored, even if they failed in that period.
pub fn failures_after(
    store: &Store,
    service: &ServiceId,
    spec: &Value,
    (start, next): (SpecStart, Option<SpecStart>),
) -> u32 {
    let journal = store.journal();
    let created = creation_times(store);
    let template = template_fingerprint(spec);
    // The first tasks of a spec may be created before skep notices the change.
    let is_before = |created: Timestamp, start: SpecStart| {
        let margin = if start.is_auto_rollback { 0 } else { DETECTION_DELAY_NANOS };
        created < start.at.add_nanos(-margin)
    };
    let ran_this_spec = |entry: &Entry| {
        let Subject::Task(id, _) = &entry.subject else { return true };
        let created = created.get(id).copied().unwrap_or(entry.at);
        match store.task(id) {
            Some(task) => Some(task.spec.template) == template && !is_before(created, start),
            // The manager has pruned the task, so only the time shows which spec it ran.
            None => created >= start.at,
        }
    };
    let since = start.at;
    let until = next.map(|next| next.at);
    let later = journal.iter().skip_while(|entry| entry.at < since);
    let service_entries = later.filter(|entry| entry.subject.service() == Some(service));
    // The entry for the change itself is recorded within seconds of `since`, so skip it.
    let is_past_end = |entry: &Entry| {
        // A change that skep did not observe has the category `Other`.
        matches!(
            (entry.meaning, &entry.subject),
            (EntryCategory::Change | EntryCategory::Other, Subject::Service(_))
        ) && since.nanos_until(entry.at) > SAME_CHANGE_WINDOW_NANOS
            || since.nanos_until(entry.at) > ATTRIBUTION_WINDOW_NANOS
            || until.is_some_and(|until| entry.at >= until)
    };
    let in_window = service_entries.take_while(|entry| !is_past_end(entry));
    let node_losses: Vec<Timestamp> =
        journal.iter().filter(|e| e.meaning == EntryCategory::NodeLost).map(|e| e.at).collect();
    let is_spec_failure = |entry: &&Entry| {
        entry.meaning == EntryCategory::Failure
            && !(looks_like_engine_shutdown(entry) && is_near_node_loss(&node_losses, entry.at))
            && ran_this_spec(entry)
    };
    in_window.filter(is_spec_failure).count() as u32
}

/// Returns true if the failure is typical of an engine shutdown, which is not the spec's fault.
fn looks_like_engine_shutdown(entry: &Entry) -> bool {
    entry.text.ends_with("non-zero exit (255)") || entry.text.contains(": No such container: ")
}

/// Returns true if a node was lost at about the time `at`. The failures of its tasks are reported
/// only after it returns.
fn is_near_node_loss(node_losses: &[Timestamp], at: Timestamp) -> bool {
    node_losses
        .iter()
        .any(|node_losses| node_losses.nanos_until(at).abs() <= ATTRIBUTION_WINDOW_NANOS)
}

/// Divides a time range into `buckets` equal buckets and counts the failures in each.
pub fn failures(journal: &Journal, from: Timestamp, to: Timestamp, buckets: usize) -> Vec<u32> {
    let mut counts = vec![0; buckets];
    let span = i128::from(to.nanos()) - i128::from(from.nanos());
    if buckets == 0 || span <= 0 {
        return counts;
    }
    for entry in journal.iter().rev() {
        if entry.meaning != EntryCategory::Failure || entry.at < from || entry.at > to {
            continue;
        }
        let bucket =
            (i128::from(entry.at.nanos()) - i128::from(from.nanos())) * buckets as i128 / span;
        let bucket = usize::try_from(bucket).unwrap_or(0).min(buckets - 1);
        counts[bucket] += 1;
    }
    counts
}
