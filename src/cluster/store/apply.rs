//! Applies deltas, which are the only way for cluster state to enter the store.

use skep_base::text::format_duration;

use super::{DataKind, OpenList, Store};
use crate::{
    ClusterInfo, Delta, Entry, EntryCategory, EntryLevel, Leaderless, ListId, MAX_ELECTION_TIME,
    Node, ProblemOnset, StatePart, Subject, Timestamp, UnavailableParts, journal::NewEntry,
};

impl Store {
    /// Applies `delta`. `at` is the current time by the manager's clock, used for journal entries.
    pub fn apply(&mut self, delta: Delta, at: Timestamp) {
        self.on_demand.iter_mut().for_each(|on_demand| on_demand.is_applying = true);
        match delta {
            Delta::Cluster(info) => self.set_cluster_info(info, at),
            Delta::Nodes(nodes) => {
                self.update_leader(&nodes, at);
                self.replace_nodes(nodes, at);
            }
            Delta::Leaderless(state) => self.set_leaderless(Some(state)),
            Delta::Services(services) => self.replace_services(services, at),
            Delta::SomeServices(filter, services) => {
                let others = self.services.values().filter(|service| !filter.matches(service));
                let services = others.cloned().chain(services).collect();
                self.replace_services(services, at);
            }
            Delta::Networks(networks) => self.replace_networks(networks),
            Delta::UnlistedNetwork(network) => self.add_unlisted_network(network),
            Delta::Peers(network, peers) => self.record_peers(network, &peers, at),
            Delta::NodeResponded(node) => self.confirm_absences(&node),
            Delta::Secrets(secrets) => self.replace_secrets(secrets),
            Delta::Configs(configs) => self.replace_configs(configs),
            Delta::Absent(part, id) => self.mark_absent(part, id, at),
            Delta::Unavailable(part, reason) => {
                if part == StatePart::Events {
                    let text = format!("events may be missing from now on: {reason}");
                    self.record_note(at, "events", text, EntryLevel::Note);
                }
                self.mark_unavailable(part, reason);
            }
            Delta::Unresponsive(part, reason, since) => self.mark_unresponsive(part, reason, since),
            Delta::Incomplete(part, reason) => self.mark_incomplete(part, reason, true),
            Delta::Available(part) => self.mark_available(part),
            Delta::TasksBegin(list, scope) => {
                self.lists.insert(list, OpenList { scope, is_incomplete: false });
            }
            Delta::Tasks(list, tasks) => {
                if self.lists.contains_key(&list) {
                    for task in tasks {
                        self.upsert_task(list, task, at);
                    }
                }
                self.enforce_task_limit();
            }
            Delta::TasksIncomplete(list, reason) => self.mark_list_incomplete(list, reason),
            Delta::TasksEnd(list) => self.end_list(list, at),
            Delta::TasksAbort(list) => {
                self.lists.remove(&list);
            }
            Delta::Evidence(reading) => self.record_reading(reading, at),
            Delta::Samples(batch) => self.record_samples(batch, at),
            Delta::PastSamples(tasks) => self.record_past_samples(tasks, at),
            Delta::Machine(node, machine) => self.record_machine(node, machine, at),
            Delta::Drifts(drifts) => self.replace_drifts(drifts),
            Delta::NodeFacts(facts) => {
                for (node, survey) in &facts.surveys {
                    if let Ok(survey) = survey
                        && !survey.is_for_image
                    {
                        self.record_volumes(node.clone(), survey.volumes.clone(), at);
                    }
                }
                self.node_facts = facts;
            }
            Delta::Event(event) => self.record_event(event),
        }
        self.journal.sort_if_needed();
        self.recount_pending();
        self.on_demand.iter_mut().for_each(|on_demand| on_demand.is_applying = false);
    }

    /// Updates the leader state from a node list. A current list always includes the leader, so a
    /// list without one is stale data from a manager that has lost its leader.
    fn update_leader(&mut self, nodes: &[Node], at: Timestamp) {
        let has_leader =
            nodes.iter().any(Node::is_leader) || nodes.iter().all(|n| n.manager.is_none());
        let leaderless_since = self.leaderless.as_ref().map(|state| state.since);
        if let Some(leader) = nodes.iter().find(|node| node.is_leader()) {
            self.observations.record_leader(&leader.id, at);
        }
        let state = Leaderless { since: at, responding: Vec::new(), unresponsive: 0 };
        self.set_leaderless((!has_leader).then_some(state));
        if let Some(since) =
            leaderless_since.filter(|since| has_leader && since.age(at) >= MAX_ELECTION_TIME)
        {
            // The outage may be longer. A manager waits up to 30 s for the old leader before it
            // reports that there is none.
            let text = format!(
                "leader elected after at least {} without one",
                format_duration(since.age(at))
            );
            self.record_note(at, "cluster", text, EntryLevel::Bad);
        }
    }

    fn set_leaderless(&mut self, mut state: Option<Leaderless>) {
        if let (Some(new), Some(old)) = (&mut state, &self.leaderless) {
            new.since = new.since.min(old.since);
        }
        if self.leaderless != state {
            self.leaderless = state;
            self.bump_revision(DataKind::Swarm);
            self.dirty.swarm = true;
        }
    }

    /// Adds a journal entry about skep itself, such as a change in the connection.
    pub fn record_note(&mut self, at: Timestamp, name: &str, text: String, level: EntryLevel) {
        let subject = Subject::Other;
        let category = EntryCategory::Other;
        self.record_entry(
            at,
            NewEntry {
                kind: "skep",
                name,
                text,
                subject,
                level,
                category,
                state: None,
                user: None,
            },
        );
        self.journal.sort_if_needed();
    }

    /// Adds a journal entry for an action that the user `user` performed through skep.
    pub fn record_action(
        &mut self,
        at: Timestamp,
        (subject, name): (Subject, &str),
        text: String,
        user: &str,
    ) {
        let level = EntryLevel::Note;
        let category = EntryCategory::Action;
        let user = Some(user);
        self.record_entry(
            at,
            NewEntry { kind: "action", name, text, subject, level, category, state: None, user },
        );
        self.journal.sort_if_needed();
    }

    pub(crate) fn record_entry(&mut self, at: Timestamp, new_entry: NewEntry<'_>) {
        self.bump_revision(DataKind::Journal);
        self.journal.push(at, new_entry);
        if let Some(entry) = self.journal.iter().next_back() {
            self.observations.observe(entry);
        }
    }

    /// Loads the problem start times that an earlier skep session recorded.
    pub fn load_onsets(&mut self, past: Vec<ProblemOnset>) {
        self.observations.load_onsets(past);
        self.dirty.all = true;
    }

    /// Adds journal entries from before this store was created.
    pub fn load_history(&mut self, mut past: Vec<Entry>) {
        for entry in &past {
            self.observations.observe(entry);
        }
        for entry in self.missed_changes() {
            self.observations.observe(&entry);
            past.push(entry);
        }
        if self.journal.merge_history(past) {
            self.bump_revision(DataKind::Journal);
            self.dirty.all = true;
        }
    }

    /// Adds past entries that are only shown, and are not evidence for any rule.
    pub(crate) fn merge_entries(&mut self, past: Vec<Entry>) {
        if !past.is_empty() && self.journal.merge_history(past) {
            self.bump_revision(DataKind::Journal);
        }
    }

    fn set_cluster_info(&mut self, mut info: ClusterInfo, at: Timestamp) {
        self.unavailable = UnavailableParts::default();
        self.forget_peers();
        if info.id.is_empty() {
            // This connection does not report the cluster ID, so assume that it is the same Swarm.
            info.id = self.info.id.clone();
        }
        if !self.info.id.is_empty() && self.info.id != info.id {
            let journal = std::mem::take(&mut self.journal);
            let mut tasks = std::mem::take(&mut self.tasks);
            tasks.clear();
            let revision = self.revision;
            let names_revision = self.names_revision + 1;
            *self = Self { journal, tasks, revision, names_revision, ..Self::default() };
            self.bump_all_revisions();
            self.dirty.all = true;
            self.record_note(
                at,
                "cluster",
                format!("connected to a different Swarm: {}", info.id),
                EntryLevel::Bad,
            );
        }
        // List IDs restart with each connection, so reset all IDs from the previous one.
        self.lists.clear();
        for group in self.by_service.values_mut() {
            group.latest_list = ListId(0);
        }
        for row in self.tasks.rows_mut() {
            row.last_seen = ListId(0);
        }
        self.bump_revision(DataKind::Swarm);
        self.info = info;
    }
}
