//! Applies deltas, which are the only way for cluster state to enter the store.

use super::{Kind, OpenList, Store};
use crate::{
    cluster::{
        Beginning, ClusterInfo, Delta, ELECTION, Entry, Gravity, Leaderless, ListId, Meaning, Node,
        Part, Subject, Timestamp, Unread, journal::NewEntry,
    },
    text::span,
};

impl Store {
    /// Applies `delta`. `at` is the current time by the manager's clock, used for journal entries.
    pub fn apply(&mut self, delta: Delta, at: Timestamp) {
        match delta {
            Delta::Cluster(info) => self.cluster(info, at),
            Delta::Nodes(nodes) => {
                self.hear_of_leader(&nodes, at);
                self.replace_nodes(nodes, at);
            }
            Delta::Leaderless(told) => self.set_leaderless(Some(told)),
            Delta::Services(services) => self.replace_services(services, at),
            Delta::Networks(networks) => self.replace_networks(networks),
            Delta::UnlistedNetwork(network) => self.add_unlisted_network(network),
            Delta::Secrets(secrets) => self.replace_secrets(secrets),
            Delta::Configs(configs) => self.replace_configs(configs),
            Delta::Absent(part, id) => self.is_absent(part, id, at),
            Delta::Unread(part, why) => {
                if part == Part::Events {
                    let text = format!("events may be missing from now on: {why}");
                    self.note(at, "events", text, Gravity::Note);
                }
                self.cannot_read(part, why);
            }
            Delta::Silent(part, why, since) => self.falls_silent(part, why, since),
            Delta::Gaps(part, why) => self.has_gaps(part, why, true),
            Delta::Read(part) => self.is_read(part),
            Delta::TasksBegin(list, scope) => {
                self.lists.insert(list, OpenList { scope, has_gaps: false });
            }
            Delta::Tasks(list, tasks) => {
                if self.lists.contains_key(&list) {
                    for task in tasks {
                        self.upsert_task(list, task, at);
                    }
                }
                self.bound_tasks();
            }
            Delta::TasksGaps(list, why) => self.list_has_gaps(list, why),
            Delta::TasksEnd(list) => self.end_list(list, at),
            Delta::TasksAbort(list) => {
                self.lists.remove(&list);
            }
            Delta::Ended(task, end) => self.task_ended(task, end),
            Delta::Drifts(drifts) => self.replace_drifts(drifts),
            Delta::Event(event) => self.note_event(event),
        }
        self.journal.order();
        self.reckon();
    }

    /// Updates the leader state from a node list. A current list always includes the leader, so a
    /// list without one is stale data from a manager that has lost its leader.
    fn hear_of_leader(&mut self, nodes: &[Node], at: Timestamp) {
        let is_led = nodes.iter().any(Node::is_leader) || nodes.iter().all(|n| n.manager.is_none());
        let known = self.leaderless.as_ref().map(|told| told.since);
        if let Some(leader) = nodes.iter().find(|node| node.is_leader()) {
            self.memory.leads(&leader.id, at);
        }
        let told = Leaderless { since: at, answering: Vec::new(), silent: 0 };
        self.set_leaderless((!is_led).then_some(told));
        if let Some(since) = known.filter(|since| is_led && since.age(at) >= ELECTION) {
            // The outage may be longer. A manager waits up to 30 s for the old leader before it
            // reports that there is none.
            let text = format!("leader elected after at least {} without one", span(since.age(at)));
            self.note(at, "cluster", text, Gravity::Bad);
        }
    }

    fn set_leaderless(&mut self, mut told: Option<Leaderless>) {
        if let (Some(new), Some(old)) = (&mut told, &self.leaderless) {
            new.since = new.since.min(old.since);
        }
        if self.leaderless != told {
            self.leaderless = told;
            self.moved(Kind::Swarm);
            self.touched.swarm = true;
        }
    }

    /// Adds a journal entry about skep itself, such as a change in the connection.
    pub fn note(&mut self, at: Timestamp, name: &str, text: String, gravity: Gravity) {
        let (subject, meaning) = (Subject::Other, Meaning::Other);
        self.tell(at, NewEntry { kind: "skep", name, text, subject, gravity, meaning, who: None });
        self.journal.order();
    }

    /// Adds a journal entry for an action that the user `who` performed through skep.
    pub fn note_action(
        &mut self,
        at: Timestamp,
        (subject, name): (Subject, &str),
        text: String,
        who: &str,
    ) {
        let (gravity, meaning, who) = (Gravity::Note, Meaning::Action, Some(who));
        self.tell(at, NewEntry { kind: "action", name, text, subject, gravity, meaning, who });
        self.journal.order();
    }

    pub(in crate::cluster) fn tell(&mut self, at: Timestamp, line: NewEntry<'_>) {
        self.moved(Kind::Journal);
        self.journal.push(at, line);
        if let Some(entry) = self.journal.iter().next_back() {
            self.memory.read(entry);
        }
    }

    /// Loads the problem start times that an earlier skep session recorded.
    pub fn recall_beginnings(&mut self, past: Vec<Beginning>) {
        self.memory.recall_beginnings(past);
        self.touched.all = true;
    }

    /// Adds journal entries from before this store was created.
    pub fn recall(&mut self, mut past: Vec<Entry>) {
        for entry in &past {
            self.memory.read(entry);
        }
        for entry in self.missed_changes() {
            self.memory.read(&entry);
            past.push(entry);
        }
        if self.journal.recall(past) {
            self.moved(Kind::Journal);
            self.touched.all = true;
        }
    }

    fn cluster(&mut self, mut info: ClusterInfo, at: Timestamp) {
        self.unread = Unread::default();
        if info.id.is_empty() {
            // This connection does not report the cluster ID, so assume that it is the same Swarm.
            info.id = self.info.id.clone();
        }
        if !self.info.id.is_empty() && self.info.id != info.id {
            let journal = std::mem::take(&mut self.journal);
            let mut tasks = std::mem::take(&mut self.tasks);
            tasks.clear();
            let (revision, roll) = (self.revision, self.roll + 1);
            *self = Self { journal, tasks, revision, roll, ..Self::default() };
            self.moved_all();
            self.touched.all = true;
            self.note(
                at,
                "cluster",
                format!("connected to a different Swarm: {}", info.id),
                Gravity::Bad,
            );
        }
        // List IDs restart with each connection, so reset all IDs from the previous one.
        self.lists.clear();
        for group in self.by_service.values_mut() {
            group.listed = ListId(0);
        }
        for row in self.tasks.rows_mut() {
            row.seen = ListId(0);
        }
        self.moved(Kind::Swarm);
        self.info = info;
    }
}
