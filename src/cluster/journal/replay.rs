//! Adds the events that the engine has stored from the time when skep was not watching.

use std::time::Duration;

use skep_base::text::truncate_message;

use super::{
    Entry, EntryCategory, EntryLevel, Subject,
    derive::{event_level, event_name, event_state, event_subject, event_text},
};
use crate::{EngineEvent, Store, Timestamp};

/// An entry this close to an event describes the same change. Nodes are polled at this interval.
const SAME_CHANGE_WINDOW: Duration = Duration::from_secs(3);

/// The fields whose old and new values the engine includes in an update event.
const CHANGED_FIELDS: [&str; 7] =
    ["image", "replicas", "name", "state", "availability", "desiredRole", "reachability"];

impl Store {
    /// Adds past events to the journal, unless it already has them. An event lacks the spec, which
    /// would show whether a person made the change, so it is never blamed for a problem. The rules
    /// still count the outages, elections and updates.
    pub fn replay_events(&mut self, events: &[EngineEvent]) {
        let entries =
            events.iter().filter_map(|event| Some((event, self.replayed_entry(event, events)?)));
        let entries: Vec<(&EngineEvent, Entry)> = entries.collect();
        let has_elections = self.nodes().filter(|node| node.manager.is_some()).count() > 1;
        for (event, entry) in &entries {
            self.observations.observe(entry);
            // No event names the leader, but each new leader first marks the nodes as unknown.
            if has_elections && event.attribute("state.new") == "unknown" {
                self.observations.record_election(event.at);
            }
            if let Subject::Service(id) = &entry.subject
                && &*event.action == "update"
                && entry.meaning != EntryCategory::Update
            {
                self.observations.record_update(id, event.at);
            }
        }
        self.dirty.all |= !entries.is_empty();
        self.merge_entries(entries.into_iter().map(|(_, entry)| entry).collect());
    }

    fn replayed_entry(&self, event: &EngineEvent, all: &[EngineEvent]) -> Option<Entry> {
        let subject = event_subject(event);
        let is_near = |at: Timestamp| event.at.age(at).max(at.age(event.at)) <= SAME_CHANGE_WINDOW;
        let is_progress = !event.attribute("updatestate.new").is_empty();
        let is_change = &*event.action == "update" && !is_progress;
        let describes_change = |entry: &Entry| {
            entry.subject == subject
                && !matches!(entry.meaning, EntryCategory::Update | EntryCategory::Action)
                && is_near(entry.at)
        };
        let is_recorded = subject != Subject::Other
            && (is_change || &*event.action == "create")
            && self.journal().iter().any(describes_change);
        if is_recorded
            || self.coverage().into_iter().flatten().any(|p| p.contains(event.at) && is_change)
        {
            return None;
        }
        let text = match (is_change, changed_fields(event)) {
            (false, _) => event_text(event),
            (true, Some(fields)) => fields,
            (true, None) => {
                // The manager itself rewrites nodes, networks, and a service that was just written.
                let is_side_effect = |other: &EngineEvent| {
                    other.id == event.id && other.at < event.at && is_near(other.at)
                };
                let is_internal = matches!(&*event.kind, "node" | "network");
                (!is_internal && !all.iter().any(is_side_effect)).then(|| "updated".to_owned())?
            }
        };
        let is_node_lost = event.attribute("state.new") == "down";
        Some(Entry {
            seq: 0,
            kept: false,
            at: event.at,
            kind: truncate_message(&event.kind).into(),
            name: truncate_message(&event_name(event)).into(),
            text: truncate_message(&text).into(),
            subject,
            gravity: if is_node_lost { EntryLevel::Bad } else { event_level(event) },
            meaning: match (event.attribute("state.old"), event.attribute("state.new")) {
                _ if is_progress => EntryCategory::Update,
                (_, "down") => EntryCategory::NodeLost,
                ("down", "ready") => EntryCategory::NodeBack,
                _ => EntryCategory::Other,
            },
            who: None,
            state: event_state(event),
        })
    }
}

/// Describes the changes that an update event names, such as `replicas 1 → 3`.
fn changed_fields(event: &EngineEvent) -> Option<String> {
    let describe = |field: &str| {
        let [old, new] = ["old", "new"].map(|age| event.attribute(&format!("{field}.{age}")));
        let [old, new] = [old, new].map(|value| value.split('@').next().unwrap_or(value));
        let label = if field == "desiredRole" { "role" } else { field };
        (old != new).then(|| format!("{label} {old} → {new}"))
    };
    let changes: Vec<String> = CHANGED_FIELDS.into_iter().filter_map(describe).collect();
    (!changes.is_empty()).then(|| changes.join(", "))
}
