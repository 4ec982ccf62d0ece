//! Derives journal entries from changes to the store.

use serde_json::{Map, Value, json};

use crate::cluster::{
    Availability, EngineEvent, Gravity, Mode, Node, NodeId, NodeState, Reachability, Role, Service,
    ServiceId, Store, Subject, Task, TaskState, Timestamp, changes, differences,
    journal::{Disruption, DisruptionKind, Entry, Meaning, NewEntry},
};

/// The maximum number of past task failures to add to the journal. The newest are kept.
const REMEMBERED: usize = 4_000;

/// The number of recent entries to search when checking whether a change was already recorded from
/// an event or a list.
const NEAR: usize = 2_000;
const CREATED: &str = "created";
const REMOVED: &str = "removed";

impl Store {
    pub(in crate::cluster) fn journal_node(&mut self, before: &Node, after: &Node, at: Timestamp) {
        let mut say = |text: String, gravity, meaning| {
            let subject = Subject::Node(after.id.clone());
            let name = &*after.hostname;
            self.tell(
                at,
                NewEntry { kind: "node", name, text, subject, gravity, meaning, who: None },
            );
        };
        if before.state != after.state {
            let why = if after.message.is_empty() || after.state == NodeState::Ready {
                String::new()
            } else {
                format!(": {}", after.message)
            };
            let gravity = match after.state {
                NodeState::Ready => Gravity::Good,
                // Every node is `unknown` for a few seconds after a leader change, which is normal.
                NodeState::Unknown => Gravity::Quiet,
                _ => Gravity::Bad,
            };
            let meaning = match after.state {
                NodeState::Down | NodeState::Disconnected => Meaning::NodeLost,
                NodeState::Ready => Meaning::NodeBack,
                _ => Meaning::Other,
            };
            say(format!("{} → {}{why}", before.state, after.state), gravity, meaning);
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
            let is_back = changed.len() == 1
                && before.availability != after.availability
                && after.availability == Availability::Active;
            let meaning = if is_back { Meaning::Other } else { Meaning::Change };
            say(changed.join(", "), Gravity::Note, meaning);
        }
        if before.labels != after.labels {
            let said = differences(&labels(before), &labels(after)).join(", ");
            say(said, Gravity::Note, Meaning::Labels);
        }
        if after.is_leader() && !before.is_leader() {
            say("became the leader".into(), Gravity::Note, Meaning::Leader);
        }
        if let (Some(b), Some(a)) = (&before.manager, &after.manager)
            && b.reachability != a.reachability
            // A demoted manager also becomes unreachable, but that is not a loss.
            && after.role == Role::Manager
        {
            let (gravity, meaning) = match a.reachability {
                Reachability::Reachable => (Gravity::Good, Meaning::Other),
                _ => (Gravity::Bad, Meaning::ManagerLost),
            };
            let text = format!("manager {} → {}", b.reachability, a.reachability);
            say(text, gravity, meaning);
        }
    }

    pub(in crate::cluster) fn journal_service(
        &mut self,
        before: &Service,
        after: &Service,
        at: Timestamp,
    ) {
        let said = changes(&before.spec, &after.spec);
        if said.is_empty() {
            return;
        }
        // An automatic rollback is part of the failed update, not a change that a user made.
        let undone = after.was_undone();
        let began = after.update.as_ref().filter(|_| !undone).and_then(|update| update.started);
        let told = began.or(after.updated).filter(|told| *told <= at);
        let said = said.join(", ");
        let kind = match (&before.mode, &after.mode) {
            _ if undone => None,
            (Mode::Replicated(from), Mode::Replicated(0)) if *from > 0 => {
                Some(DisruptionKind::Stopped(*from))
            }
            _ => (before.template != after.template).then_some(DisruptionKind::Updated),
        };
        if matches!((&before.mode, &after.mode), (Mode::Replicated(0), Mode::Replicated(1..))) {
            self.memory.resume(&after.id, told.unwrap_or(at));
        }
        if let Some(kind) = kind {
            self.memory.disrupt(Disruption::new(after, kind, &said, told.unwrap_or(at)));
        }
        let text = if undone { format!("rolled back by the engine: {said}") } else { said };
        let (gravity, meaning) =
            if undone { (Gravity::Bad, Meaning::Other) } else { (Gravity::Note, Meaning::Change) };
        let subject = Subject::Service(after.id.clone());
        self.tell(
            told.unwrap_or(at),
            NewEntry {
                kind: "service",
                name: &after.name,
                text,
                subject,
                gravity,
                meaning,
                who: None,
            },
        );
    }

    /// Records that a service appeared in or disappeared from the list, unless an event already
    /// reported it. Events alone are not enough, because a proxy may block or drop them.
    pub(in crate::cluster) fn journal_listing(
        &mut self,
        service: &Service,
        has_come: bool,
        at: Timestamp,
    ) {
        let subject = Subject::Service(service.id.clone());
        if !self.services_known()
            || self.was_told(&subject, if has_come { CREATED } else { REMOVED })
        {
            return;
        }
        let (at, text, meaning) = match has_come {
            true => (service.created.unwrap_or(at).min(at), CREATED, Meaning::Change),
            false => (at, "no longer listed", Meaning::Other),
        };
        let (name, text, gravity) = (&*service.name, text.into(), Gravity::Note);
        self.tell(
            at,
            NewEntry { kind: "service", name, text, subject, gravity, meaning, who: None },
        );
    }

    fn was_told(&self, subject: &Subject, text: &str) -> bool {
        self.journal().iter().rev().take(NEAR).any(|e| e.subject == *subject && *e.text == *text)
    }

    /// Adds the history that the manager has from before skep connected, namely failed tasks and
    /// the last update of each service.
    pub(in crate::cluster) fn remember(&mut self) {
        let mut past = Vec::new();
        let mut entry = |at: Timestamp, kind: &str, name: &str, text: String, subject, meaning| {
            let gravity = if meaning == Meaning::Failure { Gravity::Bad } else { Gravity::Note };
            let (kind, name, text) = (kind.into(), name.into(), text.into());
            past.push(Entry {
                seq: 0,
                kept: false,
                at,
                kind,
                name,
                text,
                subject,
                gravity,
                meaning,
                who: None,
            });
        };
        let failed = self.tasks().filter(|t| t.failed());
        let mut failed: Vec<(Timestamp, &Task)> =
            failed.filter_map(|t| Some((t.since?, t))).collect();
        failed.sort_by_key(|(since, _)| std::cmp::Reverse(*since));
        failed.truncate(REMEMBERED);
        for (since, task) in failed {
            let (text, _) = self.task_text(None, task);
            let subject = Subject::Task(task.id.clone(), task.service.clone());
            entry(since, "task", &self.task_name(task), text, subject, Meaning::Failure);
        }
        let mut disruptions = Vec::new();
        for service in self.services() {
            let subject = Subject::Service(service.id.clone());
            let said = service.last_changes();
            if let Some((at, from)) = self.stopped(service) {
                let (text, kind) = (said.join(", "), DisruptionKind::Stopped(from));
                disruptions.push(Disruption::new(service, kind, &text, at));
                if service.update.is_none() {
                    entry(at, "service", &service.name, text, subject.clone(), Meaning::Change);
                }
            }
            let Some(update) = &service.update else { continue };
            let undone = update.is_rollback();
            if let Some(started) = update.started
                && !said.is_empty()
                && !undone
            {
                let text = said.join(", ");
                if service.previous_template.is_some_and(|before| before != service.template) {
                    let kind = DisruptionKind::Updated;
                    disruptions.push(Disruption::new(service, kind, &text, started));
                }
                entry(started, "service", &service.name, text, subject.clone(), Meaning::Change);
            }
            if let Some(completed) = update.completed {
                let text = format!("update {}", update.state);
                entry(completed, "service", &service.name, text, subject, Meaning::Update);
            }
        }
        disruptions.into_iter().for_each(|one| self.memory.disrupt(one));
        self.recall(past);
    }

    /// Returns entries for spec changes that skep missed and that did not start a rolling update.
    /// Without them, an older recorded change would appear to be the latest.
    pub(in crate::cluster) fn missed_changes(&self) -> Vec<Entry> {
        let missed = |service: &Service| {
            let subject = Subject::Service(service.id.clone());
            let seen = self.memory.changes(&subject).rfind(|c| c.meaning == Meaning::Change)?;
            let at = service.updated.filter(|at| *at > seen.at && service.update.is_none())?;
            let text = service.last_changes().join(", ");
            (!text.is_empty() && *text != *seen.text).then(|| Entry {
                seq: 0,
                kept: false,
                at,
                kind: "service".into(),
                name: service.name.clone(),
                text: text.into(),
                subject: subject.clone(),
                gravity: Gravity::Note,
                meaning: Meaning::Change,
                who: None,
            })
        };
        self.services().filter_map(missed).collect()
    }

    fn task_text(&self, before: Option<&TaskState>, task: &Task) -> (String, Gravity) {
        let place =
            task.node.as_ref().map_or(String::new(), |n| format!(" on {}", self.hostname(n)));
        let from = before.map_or("", |s| s.word());
        let err = if task.err.is_empty() { String::new() } else { format!(": {}", task.err) };
        let text =
            format!("{from}{}→ {}{place}{err}", if from.is_empty() { "" } else { " " }, task.state);
        let gravity = match &task.state {
            _ if task.failed() => Gravity::Bad,
            TaskState::Running | TaskState::Complete => Gravity::Good,
            _ if !task.err.is_empty() && !task.was_called_off() => Gravity::Bad,
            _ => Gravity::Quiet,
        };
        (text, gravity)
    }

    pub(in crate::cluster) fn journal_task(
        &mut self,
        before: Option<&TaskState>,
        task: &Task,
        at: Timestamp,
    ) {
        let (text, gravity) = self.task_text(before, task);
        let name = self.task_name(task);
        let subject = Subject::Task(task.id.clone(), task.service.clone());
        let meaning = if task.failed() { Meaning::Failure } else { Meaning::Other };
        self.tell(
            task.since.filter(|since| *since <= at).unwrap_or(at),
            NewEntry { kind: "task", name: &name, text, subject, gravity, meaning, who: None },
        );
    }

    pub(in crate::cluster) fn note_event(&mut self, event: EngineEvent) {
        // Node and service changes are recorded from the lists. Events that repeat the same
        // information are skipped to avoid duplicate entries.
        let subject = match &*event.kind {
            "service" => Subject::Service(ServiceId::from(event.id.clone())),
            "node" => Subject::Node(NodeId::from(event.id.clone())),
            _ => Subject::Other,
        };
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
            && self.was_told(&subject, CREATED)
        {
            return;
        }
        // An automatic rollback follows an update state. A manual rollback has no previous state.
        let is_asked_for = event.attribute("updatestate.old").is_empty();
        let gravity = match event.attribute("updatestate.new") {
            "rollback_started" if is_asked_for => Gravity::Note,
            "paused" | "rollback_paused" | "rollback_started" => Gravity::Bad,
            "completed" | "rollback_completed" => Gravity::Good,
            _ => Gravity::Note,
        };
        let name = match event.attribute("name") {
            "" => event.id.chars().take(12).collect(),
            name => name.to_owned(),
        };
        let meaning = match (&*event.kind, update_only) {
            ("service", true) => Meaning::Update,
            // A removed object needs no change history.
            ("service", false) if &*event.action != "remove" => Meaning::Change,
            _ => Meaning::Other,
        };
        let kind = &*event.kind;
        self.tell(
            event.at,
            NewEntry { kind, name: &name, text, subject, gravity, meaning, who: None },
        );
    }
}

/// Returns a node's labels in the JSON shape of a spec.
fn labels(node: &Node) -> Value {
    let all = node.labels.iter().map(|(key, value)| (key.to_string(), Value::from(&**value)));
    json!({ "Labels": all.collect::<Map<_, _>>() })
}

/// Describes an event, such as `created` or `update completed`. Returns an empty string for a spec
/// change, because the service list has the details.
fn event_text(event: &EngineEvent) -> String {
    match (&*event.action, event.attribute("updatestate.new")) {
        ("update", "") if &*event.kind == "service" => String::new(),
        ("update", "") => "updated".into(),
        ("create", _) => CREATED.into(),
        ("remove", _) => REMOVED.into(),
        ("update", state) => match event.attribute("updatestate.old") {
            "" => format!("update {state}"),
            old => format!("update {old} → {state}"),
        },
        (action, _) => action.into(),
    }
}
