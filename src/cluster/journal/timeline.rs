//! Analyzes the journal over time. Counts failures per interval and attributes them to changes.

use std::collections::HashMap;

use crate::cluster::{
    Entry, Gravity, Journal, Meaning, ServiceId, SpecStart, Store, Subject, Task, Timestamp,
};

/// A failure within this many nanoseconds of a change may have been caused by that change.
const CONSEQUENCE: i64 = 10 * 60 * 1_000_000_000;

/// Changes within this many nanoseconds of a spec taking effect are part of the same update.
const AT_ONCE: i64 = 15 * 1_000_000_000;

/// The longest expected delay before skep notices a change, in nanoseconds.
const HEARD: i64 = 2 * 1_000_000_000;

/// The task failures that followed a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consequence {
    /// The number of failures in the service before its next change, within ten minutes.
    pub failures: u32,
    /// The time of the first failure.
    pub first: Timestamp,
}

/// Returns the failures that followed each change, keyed by the change's sequence number.
pub fn consequences(journal: &Journal) -> HashMap<u64, Consequence> {
    let mut last: HashMap<&ServiceId, &Entry> = HashMap::new();
    let mut consequences: HashMap<u64, Consequence> = HashMap::new();
    for entry in journal.iter() {
        match (entry.meaning, &entry.subject) {
            (Meaning::Change, Subject::Service(id)) => {
                last.insert(id, entry);
            }
            // The engine rolled back the change, so later failures have a different cause.
            (Meaning::Other, Subject::Service(id)) if entry.gravity == Gravity::Bad => {
                last.remove(id);
            }
            (Meaning::Failure, Subject::Task(_, service)) => {
                let Some(cause) = last.get(service) else { continue };
                if cause.at.until(entry.at) > CONSEQUENCE {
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

/// Counts the task failures that can be attributed to the spec with `image` that took effect at
/// `start`.
///
/// Counting stops at the next known spec, at the next change to the service, or after ten minutes.
/// Tasks that ran a different spec are ignored, even if they failed in that period.
pub fn failures_after(
    store: &Store,
    service: &ServiceId,
    image: &str,
    (start, next): (SpecStart, Option<SpecStart>),
) -> u32 {
    let journal = store.journal();
    // The first tasks of a spec may be created before skep notices the change.
    let is_before = |task: &Task, start: SpecStart| {
        let early = if start.by_engine { 0 } else { HEARD };
        task.created < Some(start.at.shifted(-early))
    };
    let ran_it = |entry: &Entry| {
        let Subject::Task(id, _) = &entry.subject else { return true };
        store.task(id).is_none_or(|task| {
            *task.spec.image == *image
                && !is_before(task, start)
                && next.is_none_or(|next| is_before(task, next))
        })
    };
    let (since, until) = (start.at, next.map(|next| next.at));
    let later = journal.iter().skip_while(|entry| entry.at < since);
    let own = later.filter(|entry| entry.subject.service() == Some(service));
    // The entry for the change itself is recorded within seconds of `since`, so skip it.
    let is_next = |entry: &Entry| {
        entry.meaning == Meaning::Change && since.until(entry.at) > AT_ONCE
            || since.until(entry.at) > CONSEQUENCE
            || until.is_some_and(|until| entry.at >= until)
    };
    let under_it = own.take_while(|entry| !is_next(entry));
    let lost: Vec<Timestamp> =
        journal.iter().filter(|e| e.meaning == Meaning::NodeLost).map(|e| e.at).collect();
    let of_spec = |entry: &&Entry| {
        entry.meaning == Meaning::Failure
            && !(went_with_engine(entry) && is_near(&lost, entry.at))
            && ran_it(entry)
    };
    under_it.filter(of_spec).count() as u32
}

/// Returns true if the failure is typical of an engine shutdown, which is not the spec's fault.
fn went_with_engine(entry: &Entry) -> bool {
    entry.text.ends_with("non-zero exit (255)") || entry.text.contains(": No such container: ")
}

/// Returns true if a node was lost at about the time `at`. The failures of its tasks are reported
/// only after it returns.
fn is_near(lost: &[Timestamp], at: Timestamp) -> bool {
    lost.iter().any(|lost| lost.until(at).abs() <= CONSEQUENCE)
}

/// Divides a time range into `parts` equal buckets and counts the failures in each.
pub fn failures(journal: &Journal, from: Timestamp, to: Timestamp, parts: usize) -> Vec<u32> {
    let mut counts = vec![0; parts];
    let span = i128::from(to.nanos()) - i128::from(from.nanos());
    if parts == 0 || span <= 0 {
        return counts;
    }
    for entry in journal.iter().rev() {
        if entry.meaning != Meaning::Failure || entry.at < from || entry.at > to {
            continue;
        }
        let at = (i128::from(entry.at.nanos()) - i128::from(from.nanos())) * parts as i128 / span;
        let at = usize::try_from(at).unwrap_or(0).min(parts - 1);
        counts[at] += 1;
    }
    counts
}
