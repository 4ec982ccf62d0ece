//! The journal, a chronological record of engine events and of the changes that skep observes.

mod coverage;
mod derive;
mod maintenance;
mod observations;
mod replay;
mod timeline;

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use skep_base::{sort::SharedSort, text::truncate_message};

use super::{
    ConfigId, ContainerId, NetworkId, NodeId, SecretId, ServiceId, TaskId, TaskState, Timestamp,
    UpdateState,
};

pub use coverage::Period;
pub use observations::{
    Disruption, DisruptionKind, NodeObservations, Observations, PastChange, ProblemOnset,
};
pub use timeline::{Consequence, consequences, failures, failures_after};

/// The object that a journal entry is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    #[serde(rename = "Node")]
    Node(NodeId),
    #[serde(rename = "Service")]
    Service(ServiceId),
    /// A task and its service.
    #[serde(rename = "Task")]
    Task(TaskId, ServiceId),
    #[serde(rename = "Network")]
    Network(NetworkId),
    #[serde(rename = "Secret")]
    Secret(SecretId),
    #[serde(rename = "Config")]
    Config(ConfigId),
    /// A volume, identified by name.
    #[serde(rename = "Volume")]
    Volume(Arc<str>),
    /// A container on a node. Managers do not track containers.
    #[serde(rename = "Container")]
    Container(NodeId, ContainerId),
    /// A stack, identified by name. The empty name stands for services without a stack.
    #[serde(rename = "Stack")]
    Stack(Arc<str>),
    /// Anything else, such as the Swarm itself or the connection.
    #[serde(rename = "Other")]
    Other,
}

impl Subject {
    /// Returns the service ID if the subject is a service or a task.
    pub fn service(&self) -> Option<&ServiceId> {
        match self {
            Self::Service(id) | Self::Task(_, id) => Some(id),
            _ => None,
        }
    }

    /// Returns true if the engine can inspect the subject.
    /// Volumes and stacks are only derived from services.
    pub fn is_inspectable(&self) -> bool {
        !matches!(self, Self::Volume(_) | Self::Stack(_) | Self::Other)
    }

    /// Returns the object type, such as `service` or `node`.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Node(_) => "node",
            Self::Service(_) => "service",
            Self::Task(..) => "task",
            Self::Network(_) => "network",
            Self::Secret(_) => "secret",
            Self::Config(_) => "config",
            Self::Volume(_) => "volume",
            Self::Stack(_) => "stack",
            Self::Container(..) => "container",
            Self::Other => "",
        }
    }
}

/// The importance of a journal entry, and whether it is good or bad news.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EntryLevel {
    /// A routine, transient state.
    #[serde(rename = "Quiet")]
    Quiet,
    /// A change.
    #[serde(rename = "Note")]
    Note,
    /// A recovery.
    #[serde(rename = "Good")]
    Good,
    /// A failure.
    #[serde(rename = "Bad")]
    Bad,
}

/// The category of a journal entry, used to connect causes with their consequences.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EntryCategory {
    /// A service was created, changed or removed, or a node changed in a way that may evict tasks.
    #[serde(rename = "Change")]
    Change,
    /// A node's labels changed. This can evict only tasks whose constraints use those labels.
    #[serde(rename = "Labels")]
    Labels,
    /// A node's availability changed in a way that evicts no task, such as its activation.
    #[serde(rename = "Availability")]
    Availability,
    /// An update or rollback changed state.
    #[serde(rename = "Update")]
    Update,
    /// A task failed.
    #[serde(rename = "Failure")]
    Failure,
    /// A node went down or disconnected.
    #[serde(rename = "NodeLost")]
    NodeLost,
    /// A manager became unreachable from the other managers.
    #[serde(rename = "ManagerLost")]
    ManagerLost,
    /// A lost node is ready again.
    #[serde(rename = "NodeBack")]
    NodeBack,
    /// A different manager became the leader.
    #[serde(rename = "Leader")]
    Leader,
    /// A user performed an action through skep.
    #[serde(rename = "Action")]
    Action,
    #[default]
    #[serde(rename = "Other")]
    Other,
}

/// The state that a task or a service's update has entered.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EnteredState {
    #[serde(rename = "Task")]
    Task(TaskState),
    #[serde(rename = "Update")]
    Update(UpdateState),
}

/// A journal entry. The serde names here and in the nested types are part of the on-disk format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// A sequence number that increases in the order in which skep learned of the entries.
    #[serde(skip)]
    pub seq: u64,
    /// True if the entry has been written to disk or was loaded from it.
    #[serde(skip)]
    pub kept: bool,
    /// The time of the event, by the manager's clock.
    #[serde(rename = "at")]
    pub at: Timestamp,
    /// The engine's name for the object type, such as `task`, `service` or `node`.
    #[serde(rename = "kind")]
    pub kind: Arc<str>,
    /// The object's name.
    #[serde(rename = "name")]
    pub name: Arc<str>,
    /// A human-readable description.
    #[serde(rename = "text")]
    pub text: Arc<str>,
    #[serde(rename = "subject")]
    pub subject: Subject,
    #[serde(rename = "gravity")]
    pub gravity: EntryLevel,
    #[serde(rename = "meaning", default)]
    pub meaning: EntryCategory,
    /// The user who made the change, if known.
    #[serde(rename = "who", default, skip_serializing_if = "Option::is_none")]
    pub who: Option<Arc<str>>,
    /// The new state, if the entry is about the progress of a task or an update.
    #[serde(rename = "state", default, skip_serializing_if = "Option::is_none")]
    pub state: Option<EnteredState>,
}

impl Entry {
    /// Returns the description, followed by the user if one is known.
    pub fn description(&self) -> Cow<'_, str> {
        match &self.who {
            Some(user) => format!("{} by {user}", self.text).into(),
            None => Cow::Borrowed(&self.text),
        }
    }

    /// Splits the text of an entry about a task into the change of state and the engine's error.
    /// Entries outlive their tasks, so the error exists only in the text.
    pub fn split_task_error(&self) -> Option<(&str, &str)> {
        self.text.split_once(": ").filter(|_| matches!(self.state, Some(EnteredState::Task(_))))
    }

    /// Returns true if the entry is about a service, a node or another object, rather than a task.
    pub fn is_change(&self) -> bool {
        self.gravity != EntryLevel::Quiet && !matches!(self.subject, Subject::Task(..))
    }

    /// Adds the `state` to an entry from an earlier release, which stored it only in the text. The
    /// formats that this parses are frozen, so the text of new entries can change freely.
    #[must_use]
    pub fn upgraded(mut self) -> Self {
        match (&self.subject, self.meaning) {
            _ if self.state.is_some() => {}
            // For example, `update started` or `update rollback_started → rollback_completed`.
            (_, EntryCategory::Update) => {
                let state = match self.text.rsplit_once(' ').unwrap_or(("", &self.text)) {
                    ("rollback", state) => UpdateState::from_api(&format!("rollback_{state}")),
                    (_, "started") => UpdateState::Updating,
                    (_, state) => UpdateState::from_api(state),
                };
                self.state = Some(EnteredState::Update(state));
            }
            // For example, `running → failed on n1: reason`, or `→ failed` for a first state.
            (Subject::Task(..), EntryCategory::Failure | EntryCategory::Other) => {
                let after = self.text.split_once("→ ").map_or(&*self.text, |(_, after)| after);
                let state = after.split([' ', ':']).next().unwrap_or_default();
                self.state = Some(EnteredState::Task(TaskState::from_api(state)));
                if let Some(text) = self.text.strip_prefix("→ ") {
                    self.text = text.into();
                }
            }
            _ => {}
        }
        self
    }

    /// Returns the state that a task reached, for detecting duplicates. A task reaches each state
    /// only once, but skep instances poll at different times and may see different prior states.
    pub fn task_state(&self) -> Option<TaskState> {
        match (&self.subject, self.meaning, &self.state) {
            (Subject::Task(..), EntryCategory::Failure, _) => Some(TaskState::Failed),
            (_, _, Some(EnteredState::Task(state))) => Some(state.clone()),
            _ => None,
        }
    }

    /// Returns a stable key that identifies the entry and determines its position in the journal.
    pub fn key(&self) -> (Timestamp, u64) {
        (self.at, self.seq)
    }
}

/// An entry that has not been added to the journal yet.
#[derive(Clone, Debug)]
pub struct NewEntry<'a> {
    /// The object type, such as `task`, `service` or `node`.
    pub kind: &'a str,
    /// The object's name.
    pub name: &'a str,
    /// A human-readable description.
    pub text: String,
    pub subject: Subject,
    pub level: EntryLevel,
    pub category: EntryCategory,
    /// The user who made the change, if known.
    pub user: Option<&'a str>,
    pub state: Option<EnteredState>,
}

/// Detects duplicate entries, even if one was observed live and the other was reconstructed from
/// the manager's history.
#[derive(Default)]
struct KnownEntries {
    exact: HashSet<(Timestamp, Arc<str>, Arc<str>)>,
    /// The states that tasks have reached. A task reaches each state only once.
    task_states: HashSet<(Subject, TaskState)>,
    /// The times of spec changes and update states. These are matched approximately, because
    /// different sources give slightly different times.
    changed: HashMap<(Subject, EntryCategory, Option<EnteredState>), Vec<Timestamp>>,
}

/// Changes to one service that are closer together than this are treated as the same change.
const DEDUP_WINDOW_NANOS: i64 = 3_000_000_000;

impl KnownEntries {
    /// Returns the key for `changed`. It includes the update state, because an update can pass
    /// through several states in quick succession.
    fn change_key(e: &Entry) -> (Subject, EntryCategory, Option<EnteredState>) {
        (e.subject.clone(), e.meaning, e.state.clone())
    }

    fn add(&mut self, e: &Entry) {
        if let Some(state) = e.task_state() {
            self.task_states.insert((e.subject.clone(), state));
            return;
        }
        match e.meaning {
            EntryCategory::Change | EntryCategory::Update => {
                self.changed.entry(Self::change_key(e)).or_default().push(e.at);
            }
            _ => drop(self.exact.insert((e.at, e.name.clone(), e.text.clone()))),
        }
    }

    fn contains(&self, e: &Entry) -> bool {
        if let Some(state) = e.task_state() {
            return self.task_states.contains(&(e.subject.clone(), state));
        }
        match e.meaning {
            EntryCategory::Change | EntryCategory::Update => {
                self.changed.get(&Self::change_key(e)).is_some_and(|times| {
                    times.iter().any(|at| at.nanos_until(e.at).abs() < DEDUP_WINDOW_NANOS)
                })
            }
            _ => self.exact.contains(&(e.at, e.name.clone(), e.text.clone())),
        }
    }
}

/// A bounded list of entries, oldest first.
#[derive(Clone, Debug)]
pub struct Journal {
    entries: VecDeque<Entry>,
    /// Interned strings. The same names and descriptions recur in many entries.
    interned: HashSet<Arc<str>>,
    prune_threshold: usize,
    next: u64,
    /// The value of `next` when entries were last taken for persistence.
    persisted_seq: u64,
    /// True if recently added entries may be out of chronological order.
    is_unordered: bool,
}

/// The number of unused interned strings to tolerate before pruning.
const PRUNE_SLACK: usize = 256;

impl Default for Journal {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            interned: HashSet::new(),
            prune_threshold: PRUNE_SLACK,
            next: 0,
            persisted_seq: 0,
            is_unordered: false,
        }
    }
}

impl Journal {
    /// The maximum number of entries.
    pub const MAX_ENTRIES: usize = 10_000;

    /// Appends an entry, dropping the oldest if the journal is full.
    pub fn push(&mut self, at: Timestamp, entry: NewEntry<'_>) {
        if self.entries.len() == Self::MAX_ENTRIES {
            self.entries.pop_front();
        }
        let texts = [entry.kind, entry.name, &entry.text];
        let [kind, name, text] = texts.map(|text| self.intern(&truncate_message(text)));
        let user = entry.user.map(|user| self.intern(user));
        self.is_unordered |= self.entries.back().is_some_and(|last| last.at > at);
        self.entries.push_back(Entry {
            seq: self.next,
            kept: false,
            at,
            kind,
            name,
            text,
            subject: entry.subject,
            gravity: entry.level,
            meaning: entry.category,
            who: user,
            state: entry.state,
        });
        self.next += 1;
    }

    fn intern(&mut self, text: &str) -> Arc<str> {
        if let Some(existing) = self.interned.get(text) {
            return Arc::clone(existing);
        }
        if self.interned.len() >= self.prune_threshold {
            // Drop the strings that no entry uses anymore.
            self.interned.retain(|text| Arc::strong_count(text) > 1);
            self.prune_threshold = self.interned.len() * 2 + PRUNE_SLACK;
        }
        let text: Arc<str> = text.into();
        self.interned.insert(Arc::clone(&text));
        text
    }

    /// Merges past entries chronologically, skipping duplicates. Returns true if any were new.
    pub fn merge_history(&mut self, past: Vec<Entry>) -> bool {
        let mut known = KnownEntries::default();
        for entry in &self.entries {
            known.add(entry);
        }
        let mut on_disk: HashSet<(Timestamp, Subject)> = HashSet::new();
        let mut fresh: Vec<Entry> = Vec::new();
        for entry in past {
            if !known.contains(&entry) {
                known.add(&entry);
                fresh.push(entry);
            } else if entry.kept {
                on_disk.insert((entry.at, entry.subject));
            }
        }
        for entry in self.entries.iter_mut().filter(|e| !e.kept) {
            entry.kept = on_disk.contains(&(entry.at, entry.subject.clone()));
        }
        if fresh.is_empty() {
            return false;
        }
        for entry in &mut fresh {
            entry.seq = self.next;
            self.next += 1;
        }
        fresh.extend(std::mem::take(&mut self.entries));
        fresh.shared_sort_by_key(Entry::key);
        super::sites::status::drop_repeated_site_events(&mut fresh);
        fresh.drain(..fresh.len().saturating_sub(Self::MAX_ENTRIES));
        self.entries = fresh.into();
        true
    }

    /// Returns the entries that need to be written to disk and marks them as persisted. Skips
    /// transient states, and actions, which are stored in the audit file.
    pub fn take_unpersisted(&mut self) -> Vec<Entry> {
        let from = std::mem::replace(&mut self.persisted_seq, self.next);
        let new = usize::try_from(self.next - from).unwrap_or(usize::MAX);
        let mut unpersisted = Vec::new();
        // New entries are almost always at the end, so scan backward and stop once all are found.
        let added = self.entries.iter_mut().rev().filter(|e| e.seq >= from).take(new);
        for entry in added.filter(|e| !e.kept) {
            entry.kept = true;
            if entry.gravity != EntryLevel::Quiet && entry.meaning != EntryCategory::Action {
                unpersisted.push(entry.clone());
            }
        }
        unpersisted.reverse();
        unpersisted
    }

    /// Restores chronological order. Call this after adding a batch of entries.
    pub fn sort_if_needed(&mut self) {
        if std::mem::take(&mut self.is_unordered) {
            self.entries.make_contiguous().shared_sort_by_key(Entry::key);
        }
    }

    /// Returns the entries, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Entry> + ExactSizeIterator {
        self.entries.iter()
    }

    /// Returns the entry with this key, if it is still in the journal.
    pub fn get(&self, key: (Timestamp, u64)) -> Option<&Entry> {
        self.entries.get(self.entries.binary_search_by_key(&key, Entry::key).ok()?)
    }

    /// Returns the sequence number that the next entry will get.
    pub fn next_seq(&self) -> u64 {
        self.next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(at: i64, task: &str, text: &str, meaning: EntryCategory) -> Entry {
        Entry {
            seq: 0,
            kept: true,
            at: Timestamp::from_secs(at),
            kind: "task".into(),
            name: "web.1".into(),
            text: text.into(),
            subject: Subject::Task(task.into(), "web".into()),
            gravity: EntryLevel::Bad,
            meaning,
            who: None,
            state: None,
        }
        .upgraded()
    }

    #[test]
    fn observed_and_backfilled_entries_are_deduplicated() {
        let mut journal = Journal::default();
        let seen = vec![
            entry(10, "t1", "running → failed", EntryCategory::Failure),
            entry(9, "x", "image a → b", EntryCategory::Change),
        ];
        assert!(journal.merge_history(seen));
        let backfilled = vec![
            entry(10, "t1", "→ failed", EntryCategory::Failure),
            entry(10, "x", "image a → b", EntryCategory::Change),
            entry(12, "t2", "→ failed", EntryCategory::Failure),
        ];
        assert!(journal.merge_history(backfilled.clone()));
        assert!(!journal.merge_history(backfilled));
        let texts: Vec<&str> = journal.iter().map(|e| &*e.text).collect();
        assert_eq!(texts, ["image a → b", "running → failed", "failed"]);
        assert!(
            journal.iter().map(Entry::key).is_sorted() && journal.take_unpersisted().is_empty()
        );
    }

    #[test]
    fn update_states_with_the_same_timestamp_are_both_recorded() {
        let mut journal = Journal::default();
        let step = |at, text| entry(at, "x", text, EntryCategory::Update);
        let started = "update rollback_started";
        let ended = "update rollback_started → rollback_completed";
        assert!(journal.merge_history(vec![step(10, started), step(10, ended)]));
        assert!(
            !journal.merge_history(vec![step(11, "update rollback_completed")]),
            "the backfilled entry should be a duplicate"
        );
        let texts: Vec<&str> = journal.iter().map(|e| &*e.text).collect();
        assert_eq!(texts, [started, ended]);
    }

    #[test]
    fn rollback_that_starts_right_after_its_update_is_recorded() {
        let mut journal = Journal::default();
        let step = |at, text| entry(at, "x", text, EntryCategory::Update);
        journal.merge_history(vec![step(10, "update started"), step(11, "rollback started")]);
        assert_eq!(journal.iter().len(), 2);
    }

    #[test]
    fn entry_from_an_earlier_release_gets_its_state_from_the_text() {
        use EnteredState::{Task, Update};
        use EntryCategory as Category;
        for (text, category, state) in [
            ("starting → running on n1", Category::Other, Some(Task(TaskState::Running))),
            ("→ rejected: a → b", Category::Failure, Some(Task(TaskState::Rejected))),
            ("update started", Category::Update, Some(Update(UpdateState::Updating))),
            ("rollback paused", Category::Update, Some(Update(UpdateState::RollbackPaused))),
            ("update updating → completed", Category::Update, Some(Update(UpdateState::Completed))),
            ("restart → done", Category::Action, None),
        ] {
            assert_eq!(entry(10, "t1", text, category).state, state, "{text}");
        }
    }

    #[test]
    fn task_state_is_recorded_once_regardless_of_prior_state() {
        let mut journal = Journal::default();
        assert!(journal.merge_history(vec![entry(
            10,
            "t1",
            "starting → running on n1",
            EntryCategory::Other
        )]));
        let other = |at, task, text| vec![entry(at, task, text, EntryCategory::Other)];
        assert!(!journal.merge_history(other(11, "t1", "ready → running on n1")));
        assert!(journal.merge_history(other(12, "t1", "running → complete on n1")));
        assert!(journal.merge_history(other(13, "t2", "ready → running on n1")));
    }
}
