//! Folds repeated events into one row, and the steps of a deploy into the row of its change.

use std::{collections::HashMap, time::Duration};

use skep_cluster::{
    EnteredState, Entry, EntryCategory, EntryLevel, Store, Subject, Timestamp, UpdateState,
};

use crate::table::Row;

/// An event that follows the last step of a deploy by more than this is not part of it.
const MAX_STEP_INTERVAL: Duration = Duration::from_secs(300);
/// The start of an update can be recorded up to this long before the change that causes it.
const MAX_START_LEAD: Duration = Duration::from_secs(2);

/// The other entries that a row represents.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fold {
    /// The entry is the latest of this many that are alike.
    Repeats(usize),
    /// The entry is a change, which this many uneventful steps have followed.
    Deploy(usize),
}

#[derive(Clone, Debug)]
pub struct EventRow {
    /// The key of the row's first entry, which stays the same as the row grows.
    id: (Timestamp, u64),
    pub(super) entry: Entry,
    pub(super) fold: Fold,
}

impl Row for EventRow {
    type Id = (Timestamp, u64);
    fn id(&self) -> Self::Id {
        self.id
    }
}

impl EventRow {
    fn new(entry: Entry) -> Self {
        Self { id: entry.key(), entry, fold: Fold::Repeats(1) }
    }

    /// Returns true if this is the start of the update that `change` causes.
    fn announces(&self, change: &Entry) -> bool {
        self.entry.state == Some(EnteredState::Update(UpdateState::Updating))
            && self.entry.at.age(change.at) <= MAX_START_LEAD
    }

    pub(super) fn event_count(&self) -> usize {
        match self.fold {
            Fold::Repeats(count) => count,
            Fold::Deploy(steps) => steps + 1,
        }
    }
}

/// The rows of one object since its last change, which later entries may join.
#[derive(Default)]
struct OpenRows<'e> {
    /// The row of a deploy that is in progress, and the time of its last step.
    deploy: Option<(usize, Timestamp)>,
    /// The row for each state and error of a task, and for each text of other entries.
    repeats: HashMap<(Option<&'e EnteredState>, &'e str), usize>,
}

/// Returns the rows for `entries`, which are in chronological order. Without `is_folded`, only
/// consecutive gaps are joined.
pub(super) fn fold(entries: &[&Entry], store: &Store, is_folded: bool) -> Vec<EventRow> {
    // A row that repeats moves to the end, and leaves `None` behind.
    let mut rows: Vec<Option<EventRow>> = Vec::new();
    let mut objects: HashMap<Subject, OpenRows<'_>> = HashMap::new();

    // Each run of skep on a quiet cluster leaves a gap, and nothing else.
    for run in entries.chunk_by(|earlier, later| earlier.is_gap() && later.is_gap()) {
        let entry = run[0];
        let mut row = EventRow::new(match run {
            [first, .., last] => store.join_gaps(first, last),
            _ => entry.clone(),
        });
        if !is_folded || entry.subject == Subject::Other || entry.meaning == EntryCategory::Action {
            rows.push(Some(row));
            continue;
        }

        let service = entry.subject.service().cloned().map(Subject::Service);
        let open = objects.entry(service.unwrap_or_else(|| entry.subject.clone())).or_default();
        if entry.meaning == EntryCategory::Change {
            let is_service = matches!(entry.subject, Subject::Service(_));
            let start = open
                .repeats
                .values()
                .copied()
                .find(|index| rows[*index].as_ref().is_some_and(|row| row.announces(entry)));
            let steps =
                start.and_then(|index| rows[index].take()).map_or(0, |row| row.event_count());
            *open = OpenRows {
                deploy: is_service.then_some((rows.len(), entry.at)),
                ..OpenRows::default()
            };
            row.fold = Fold::Deploy(steps);
        } else if let Some((index, last_step)) = open.deploy.take()
            && is_uneventful_step(entry)
            && last_step.age(entry.at) <= MAX_STEP_INTERVAL
            && let Some(EventRow { fold: Fold::Deploy(steps), .. }) = &mut rows[index]
        {
            *steps += 1;
            open.deploy = Some((index, entry.at));
            continue;
        } else if let Some(index) = open.repeats.insert(likeness(entry), rows.len())
            && let Some(EventRow { id, fold: Fold::Repeats(count), .. }) = rows[index].take()
        {
            row = EventRow { id, fold: Fold::Repeats(count + 1), ..row };
        }
        rows.push(Some(row));
    }
    rows.into_iter().flatten().collect()
}

/// Returns true for what every rollout brings, as opposed to a failure, a pause or a rollback.
fn is_uneventful_step(entry: &Entry) -> bool {
    match &entry.state {
        Some(EnteredState::Task(_)) => entry.gravity != EntryLevel::Bad,
        Some(EnteredState::Update(state)) => {
            matches!(state, UpdateState::Updating | UpdateState::Completed)
        }
        None => false,
    }
}

/// Returns what the entries that repeat each other have in common. The node of a task may differ.
fn likeness(entry: &Entry) -> (Option<&EnteredState>, &str) {
    match &entry.state {
        Some(state @ EnteredState::Task(_)) => {
            (Some(state), entry.split_task_error().map_or("", |(_, error)| error))
        }
        _ => (None, &entry.text),
    }
}
