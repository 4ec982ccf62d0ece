//! Derives journal entries from changes to the store.

use serde_json::{Map, Value, json};
use skep_base::sort::SharedSort;

use super::maintenance::{has_same_own_labels, is_move, is_paused_for_drain};
use crate::{
    Availability, EngineEvent, EntryLevel, Mode, Node, NodeId, NodeState, Reachability, Role,
    Service, ServiceId, Store, Subject, Task, TaskState, Timestamp, UpdateState,
    journal::{Disruption, DisruptionKind, EnteredState, Entry, EntryCategory, NewEntry},
    spec::differences,
};

/// The maximum number of past task failures to add to the journal. The newest are kept.
const MAX_BACKFILLED_FAILURES: usize = 4_000;

/// The number of recent entries to search when checking whether a change was already recorded from
/// an event or a list.
const DEDUP_LOOKBACK: usize = 2_000;
const CREATED: &str = "created";
const REMOVED: &str = "removed";

impl Store {
    pub(crate) fn journal_node(&mut self, before: &Node, after: &Node, at: Timestamp) {
        let mut record = |text: String, level, category| {
            let subject = Subject::Node(after.id.clone());
            let name = &*after.hostname;
            self.record_entry(
                at,
                NewEntry {
                    kind: "node",
                    name,
                    text,
                    subject,
                    level,
                    category,
                    state: None,
                    user: None,
                },
            );
        };
        if before.state != after.state {
            let reason = if after.message.is_empty() || after.state == NodeState::Ready {
                String::new()
            } else {
                format!(": {}", after.message)
            };
            let level = match after.state {
                NodeState::Ready => EntryLevel::Good,
                // Every node is `unknown` for a few seconds after a leader change, which is normal.
                NodeState::Unknown => EntryLevel::Quiet,
                _ => EntryLevel::Bad,
            };
            let category = match after.state {
                NodeState::Down | NodeState::Disconnected => EntryCategory::NodeLost,
                NodeState::Ready => EntryCategory::NodeBack,
                _ => EntryCategory::Other,
            };
            record(format!("{} → {}{reason}", before.state, after.state), level, category);
        }
        let mut changed = Vec::new();
        if before.availability != after.availability {
            changed.push(format!("availability {} → {}", before.availability, after.availability));
        }
        if before.role != after.role {
            changed.push(format!("role {} → {}", before.role, after.role));
        }
        if !changed.is_empty() {
            // Making a node active never evicts tasks, so it can't be the cause of a failure.
            let is_harmless = before.role == after.role
                && (after.availability == Availability::Active || is_paused_for_drain(after));
            let category =
                if is_harmless { EntryCategory::Availability } else { EntryCategory::Change };
            record(changed.join(", "), EntryLevel::Note, category);
        }
        if before.labels != after.labels {
            let description = differences(&labels(before), &labels(after)).join(", ");
            let category = if has_same_own_labels(before, after) {
                EntryCategory::Other
            } else {
                EntryCategory::Labels
            };
            record(description, EntryLevel::Note, category);
        }
        if after.is_leader() && !before.is_leader() {
            record("became the leader".into(), EntryLevel::Note, EntryCategory::Leader);
        }
        if let (Some(b), Some(a)) = (&before.manager, &after.manager)
            && b.reachability != a.reachability
            // A demoted manager also becomes unreachable, but that is not a loss.
            && after.role == Role::Manager
        {
            let (level, category) = match a.reachability {
                Reachability::Reachable => (EntryLevel::Good, EntryCategory::Other),
                _ => (EntryLevel::Bad, EntryCategory::ManagerLost),
            };
            let text = format!("manager {} → {}", b.reachability, a.reachability);
            record(text, level, category);
        }
    }

    pub(crate) fn journal_service(&mut self, before: &Service, after: &Service, at: Timestamp) {
        let description = self.changes(&before.spec, &after.spec);
        if description.is_empty() {
            return;
        }
        // An automatic rollback is part of the failed update, not a change that a user made.
        let is_rollback = after.was_auto_rolled_back();
        let started_at =
            after.update.as_ref().filter(|_| !is_rollback).and_then(|update| update.started);
        let changed_at = started_at.or(after.updated).filter(|changed_at| *changed_at <= at);
        let description = description.join(", ");
        let is_maintenance = is_move(&before.spec, &after.spec);
        let kind = match (&before.mode, &after.mode) {
            _ if is_rollback || is_maintenance => None,
            (Mode::Replicated(from), Mode::Replicated(0)) if *from > 0 => {
                Some(DisruptionKind::Stopped(*from))
            }
            _ => (before.template != after.template).then_some(DisruptionKind::Updated),
        };
        if matches!((&before.mode, &after.mode), (Mode::Replicated(0), Mode::Replicated(1..))) {
            self.observations.record_resume(&after.id, changed_at.unwrap_or(at));
        }
        if let Some(kind) = kind {
            self.observations.record_disruption(Disruption::new(
                after,
                kind,
                &description,
                changed_at.unwrap_or(at),
            ));
        }
        let (text, level, category) = if is_rollback {
            (
                format!("rolled back by the engine: {description}"),
                EntryLevel::Bad,
                EntryCategory::Other,
            )
        } else if is_maintenance {
            (format!("drain or rebalance: {description}"), EntryLevel::Note, EntryCategory::Other)
        } else {
            (description, EntryLevel::Note, EntryCategory::Change)
        };
        let subject = Subject::Service(after.id.clone());
        self.record_entry(
            changed_at.unwrap_or(at),
            NewEntry {
                kind: "service",
                name: &after.name,
                text,
                subject,
                level,
                category,
                state: None,
                user: None,
            },
        );
    }

    /// Records that a service appeared in or disappeared from the list, unless an event already
    /// reported it. Events alone are not enough, because a proxy may block or drop them.
    pub(crate) fn journal_listing(&mut self, service: &Service, was_added: bool, at: Timestamp) {
        let subject = Subject::Service(service.id.clone());
        if !self.services_known()
            || self.was_recorded(&subject, if was_added { CREATED } else { REMOVED })
        {
            return;
        }
        let (at, text, category) = if was_added {
            (service.created.unwrap_or(at).min(at), CREATED, EntryCategory::Change)
        } else {
            (at, "no longer listed", EntryCategory::Other)
        };
        let name = &*service.name;
        let text = text.into();
        let level = EntryLevel::Note;
        self.record_entry(
            at,
            NewEntry {
                kind: "service",
                name,
                text,
                subject,
                level,
                category,
                state: None,
                user: None,
            },
        );
    }

    fn was_recorded(&self, subject: &Subject, text: &str) -> bool {
        self.journal()
            .iter()
            .rev()
            .take(DEDUP_LOOKBACK)
            .any(|e| e.subject == *subject && *e.text == *text)
    }

    /// Adds the history that the manager has from before skep connected, namely failed tasks and
    /// the last update of each service.
    pub(crate) fn backfill_journal(&mut self) {
        let mut past = Vec::new();
        let mut entry = |at: Timestamp, kind: &str, name: &str, text: String, subject, state| {
            let (level, category) = match state {
                Some(EnteredState::Task(_)) => (EntryLevel::Bad, EntryCategory::Failure),
                Some(EnteredState::Update(_)) => (EntryLevel::Note, EntryCategory::Update),
                None => (EntryLevel::Note, EntryCategory::Change),
            };
            let kind = kind.into();
            let name = name.into();
            let text = text.into();
            past.push(Entry {
                seq: 0,
                kept: false,
                at,
                kind,
                name,
                text,
                subject,
                gravity: level,
                meaning: category,
                who: None,
                state,
            });
        };
        let failed = self.tasks().filter(|t| t.failed());
        let mut failed: Vec<(Timestamp, &Task)> =
            failed.filter_map(|t| Some((t.since?, t))).collect();
        failed.shared_sort_by_key(|(since, _)| std::cmp::Reverse(*since));
        failed.truncate(MAX_BACKFILLED_FAILURES);
        for (since, task) in failed {
            let (text, _) = self.task_text(None, task);
            let subject = Subject::Task(task.id.clone(), task.service.clone());
            let state = Some(EnteredState::Task(task.state.clone()));
            entry(since, "task", &self.task_name(task), text, subject, state);
        }
        let mut disruptions = Vec::new();
        for service in self.services() {
            let subject = Subject::Service(service.id.clone());
            let description = self.last_changes(service);
            if let Some((at, from)) = self.scaled_to_zero(service) {
                let text = description.join(", ");
                let kind = DisruptionKind::Stopped(from);
                disruptions.push(Disruption::new(service, kind, &text, at));
                if service.update.is_none() {
                    entry(at, "service", &service.name, text, subject.clone(), None);
                }
            }
            let Some(update) = &service.update else { continue };
            let is_rollback = update.is_rollback();
            if let Some(started) = update.started
                && !description.is_empty()
                && !is_rollback
            {
                let text = description.join(", ");
                if service.previous_template.is_some_and(|before| before != service.template) {
                    let kind = DisruptionKind::Updated;
                    disruptions.push(Disruption::new(service, kind, &text, started));
                }
                entry(started, "service", &service.name, text, subject.clone(), None);
            }
            if let Some(completed) = update.completed {
                let text = update_text(update.state.as_str());
                let state = Some(EnteredState::Update(update.state.clone()));
                entry(completed, "service", &service.name, text, subject, state);
            }
        }
        disruptions
            .into_iter()
            .for_each(|disruption| self.observations.record_disruption(disruption));
        self.load_history(past);
    }

    /// Returns entries for spec changes that skep missed and that did not start a rolling update.
    /// Without them, an older recorded change would appear to be the latest.
    pub(crate) fn missed_changes(&self) -> Vec<Entry> {
        let missed = |service: &Service| {
            let subject = Subject::Service(service.id.clone());
            let last_recorded = self
                .observations
                .changes(&subject)
                .rfind(|c| c.category == EntryCategory::Change)?;
            let at =
                service.updated.filter(|at| *at > last_recorded.at && service.update.is_none())?;
            let text = self.last_changes(service).join(", ");
            let is_new = !text.is_empty() && *text != *last_recorded.text;
            is_new.then(|| Entry {
                seq: 0,
                kept: false,
                at,
                kind: "service".into(),
                name: service.name.clone(),
                text: text.into(),
                subject: subject.clone(),
                gravity: EntryLevel::Note,
                meaning: EntryCategory::Change,
                who: None,
                state: None,
            })
        };
        self.services().filter_map(missed).collect()
    }

    fn task_text(&self, before: Option<&TaskState>, task: &Task) -> (String, EntryLevel) {
        let location =
            task.node.as_ref().map_or(String::new(), |n| format!(" on {}", self.hostname(n)));
        let from = before.map_or(String::new(), |state| format!("{state} → "));
        let err = if task.err.is_empty() { String::new() } else { format!(": {}", task.err) };
        let text = format!("{from}{}{location}{err}", task.state);
        let level = match &task.state {
            _ if task.failed() => EntryLevel::Bad,
            TaskState::Running | TaskState::Complete => EntryLevel::Good,
            _ if !task.err.is_empty() && !task.was_canceled() => EntryLevel::Bad,
            _ => EntryLevel::Quiet,
        };
        (text, level)
    }

    pub(crate) fn journal_task(&mut self, before: Option<&TaskState>, task: &Task, at: Timestamp) {
        let (text, level) = self.task_text(before, task);
        let name = self.task_name(task);
        let subject = Subject::Task(task.id.clone(), task.service.clone());
        let category = if task.failed() { EntryCategory::Failure } else { EntryCategory::Other };
        let state = Some(EnteredState::Task(task.state.clone()));
        self.record_entry(
            task.since.filter(|since| *since <= at).unwrap_or(at),
            NewEntry {
                kind: "task",
                name: &name,
                text,
                subject,
                level,
                category,
                state,
                user: None,
            },
        );
    }

    pub(crate) fn record_event(&mut self, event: EngineEvent) {
        // Node and service changes are recorded from the lists. Events that repeat the same
        // information are skipped to avoid duplicate entries.
        let subject = event_subject(&event);
        let update_only = &*event.action == "update";
        // Users can't update networks. These events come from a new leader rewriting all of them.
        if matches!(&*event.kind, "node" | "network") && update_only {
            return;
        }
        let text = event_text(&event);
        // Spec changes are recorded from the lists, in full. Events add only the update's progress.
        if &*event.kind == "service" && update_only && text.is_empty() {
            return;
        }
        if (&*event.kind, &*event.action) == ("service", "create")
            && self.was_recorded(&subject, CREATED)
        {
            return;
        }
        let level = event_level(&event);
        let name = event_name(&event);
        let category = match (&*event.kind, update_only) {
            ("service", true) => EntryCategory::Update,
            // A removed object needs no change history.
            ("service", false) if &*event.action != "remove" => EntryCategory::Change,
            _ => EntryCategory::Other,
        };
        let kind = &*event.kind;
        let state = event_state(&event);
        self.record_entry(
            event.at,
            NewEntry { kind, name: &name, text, subject, level, category, state, user: None },
        );
    }
}

/// Returns a node's labels in the JSON shape of a spec.
fn labels(node: &Node) -> Value {
    let pairs = node.labels.iter().map(|(key, value)| (key.to_string(), Value::from(&**value)));
    json!({ "Labels": pairs.collect::<Map<_, _>>() })
}

pub(super) fn event_subject(event: &EngineEvent) -> Subject {
    match &*event.kind {
        "service" => Subject::Service(ServiceId::from(event.id.clone())),
        "node" => Subject::Node(NodeId::from(event.id.clone())),
        _ => Subject::Other,
    }
}

/// Returns the state that an update has entered, if the event reports one.
pub(super) fn event_state(event: &EngineEvent) -> Option<EnteredState> {
    let state = event.attribute("updatestate.new");
    (!state.is_empty()).then(|| EnteredState::Update(UpdateState::from_api(state)))
}

pub(super) fn event_level(event: &EngineEvent) -> EntryLevel {
    // An automatic rollback follows an update state. A manual rollback has no previous state.
    let is_manual = event.attribute("updatestate.old").is_empty();
    match event.attribute("updatestate.new") {
        "rollback_started" if is_manual => EntryLevel::Note,
        "paused" | "rollback_paused" | "rollback_started" => EntryLevel::Bad,
        "completed" | "rollback_completed" => EntryLevel::Good,
        _ => EntryLevel::Note,
    }
}

pub(super) fn event_name(event: &EngineEvent) -> String {
    match event.attribute("name") {
        "" => event.id.chars().take(12).collect(),
        name => name.to_owned(),
    }
}

/// Describes an event, such as `created` or `update completed`. Returns an empty string for a spec
/// change, because the service list has the details.
pub(super) fn event_text(event: &EngineEvent) -> String {
    match (&*event.action, event.attribute("updatestate.new")) {
        ("update", "") if &*event.kind == "service" => String::new(),
        ("update", "") => "updated".into(),
        ("create", _) => CREATED.into(),
        ("remove", _) => REMOVED.into(),
        ("update", state) => update_text(state),
        (action, _) => action.into(),
    }
}

/// Describes the state that an update has entered, such as `update started` or `rollback paused`.
fn update_text(state: &str) -> String {
    match state.strip_prefix("rollback_") {
        Some(state) => format!("rollback {state}"),
        None if state == "updating" => "update started".into(),
        None => format!("update {state}"),
    }
}
