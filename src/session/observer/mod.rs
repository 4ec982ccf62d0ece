//! Maintains the state of one cluster without a user interface.
//!
//! A [`Observer`] owns the store, the triage and the connection status. It performs no I/O and
//! reads no clock. Its owner drives it in a loop:
//!
//! 1. Advance the clock with [`Observer::set_now`], before each event and about once per second.
//! 2. Pass each session event to [`Observer::handle_event`].
//! 3. Call [`Observer::update_problems`], and repeat while [`Observer::has_work`] returns true.
//! 4. Send the result of [`Observer::take_commands`] to the session.
//!
//! A one-shot command instead starts from a loaded store and calls [`Observer::evaluate_all`].

mod connection;
mod investigation;

use std::{borrow::Cow, collections::HashMap, sync::Arc, time::Duration};

use skep_base::text::format_duration_exact;
use skep_cluster::{
    Delta, EngineEvent, EntryLevel, Leaderless, MAX_ELECTION_TIME, NodeId, Period, Store,
    TaskScope, Timestamp, hosts::Machine,
};
use skep_triage::{
    ActiveSilences, Problem, Quiet, RuleId, Severity, Thresholds, Triage, evidence::Investigation,
    rank,
};

use self::connection::ConnectionHistory;
pub use self::connection::{Connection, ConnectionState};
use crate::{
    Command, ConnectionStatus, Event, Generation, Record, Reply, access::NodeAccessStatus,
};

/// The time without updates after which the data is stale. Nodes are polled every three seconds.
const STALE_AFTER: Duration = Duration::from_secs(6);

/// How often the period in which skep has been watching is stored.
const STORE_COVERAGE_INTERVAL: Duration = Duration::from_secs(30);

/// How often the observer records the nodes on which services use their local volumes.
const STAYS_INTERVAL: Duration = Duration::from_secs(2);

/// The overall health of a cluster, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterHealth {
    Lost,
    Critical,
    Stale,
    /// The node, service or task list is unavailable.
    Unknown,
    Connecting,
    Warning,
    Ok,
}

/// A result of [`Observer::handle_event`] that the observer's owner may need to act on.
#[derive(Debug)]
pub enum Notification {
    /// A connection was established. Requests sent on an earlier connection will not be answered.
    Connected {
        endpoint: String,
        /// True if the previous connection was to another endpoint.
        is_failover: bool,
    },
    /// The endpoint has started to serve a different Swarm.
    SwarmChanged,
    /// The event does not describe the cluster's state. Examples are log lines and write outcomes.
    Unhandled(Event),
}

/// The latest known state of one cluster, its problems, and how current they are.
pub struct Observer {
    /// The current local time.
    now: Timestamp,
    store: Store,
    thresholds: Thresholds,
    triage: Triage,
    connection: Connection,
    history: ConnectionHistory,
    /// Reachability and host details of the nodes that have been probed.
    node_status: HashMap<NodeId, NodeAccessStatus>,
    node_status_revision: u64,
    investigation: Investigation,
    /// The engine's stored events, until the lists have loaded and show which of them are new.
    past_events: Vec<EngineEvent>,
    /// The end of the last watched period that was stored.
    covered_until: Option<Timestamp>,
    stays_updated_at: Option<Timestamp>,
    /// The read that makes the data current again after skep was suspended.
    catch_up: Option<Reply<Result<(), String>>>,
    commands: Vec<Command>,
}

impl Observer {
    /// Creates an observer that has no data and is connecting to `endpoint`.
    pub fn new(endpoint: String, thresholds: Thresholds, now: Timestamp) -> Self {
        Self {
            now,
            store: Store::default(),
            triage: Triage::new(thresholds.clone()),
            thresholds,
            connection: Connection::new(endpoint),
            history: ConnectionHistory::default(),
            node_status: HashMap::new(),
            node_status_revision: 0,
            investigation: Investigation::continuous(),
            past_events: Vec::new(),
            covered_until: None,
            stays_updated_at: None,
            catch_up: None,
            commands: Vec::new(),
        }
    }

    /// Creates an observer for a store that was loaded from `endpoint` at `loaded_at` on the
    /// manager's clock. `skew` is the manager's clock minus the local clock, in nanoseconds.
    pub fn with_store(
        store: Store,
        endpoint: String,
        thresholds: Thresholds,
        loaded_at: Timestamp,
        skew: i64,
    ) -> Self {
        let now = loaded_at.add_nanos(skew.saturating_neg());
        let mut observer = Self { store, ..Self::new(endpoint.clone(), thresholds, now) };
        observer.handle_connected(endpoint, skew);
        observer.connection.last_update = Some(now);
        observer
    }

    /// Returns the current local time.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the current time on the manager's clock.
    pub fn manager_now(&self) -> Timestamp {
        self.now.add_nanos(self.connection.skew)
    }

    /// Advances the local clock.
    pub fn set_now(&mut self, now: Timestamp) {
        self.now = now;
        if let Some((at, message)) = self.history.take_stable_reconnect(now) {
            self.record_note(at.add_nanos(self.connection.skew), message, EntryLevel::Good);
        }
    }

    /// Reads the cluster again if its data has become stale while skep was suspended. The first
    /// response after that would otherwise make old tasks look current, and so stuck.
    pub fn catch_up(&mut self) {
        if self.connection.is_connected() && self.is_stale() && self.catch_up.is_none() {
            let (responder, reply) = Reply::channel();
            self.catch_up = Some(reply);
            self.commands.push(Command::Refresh(TaskScope::all(), responder));
        }
    }

    /// Applies a session event. Problems are not updated, so that events can be applied in batches.
    pub fn handle_event(&mut self, event: Event) -> Option<Notification> {
        let manager_now = self.manager_now();
        match event {
            Event::Connection(generation, status) => {
                return self.handle_connection_status(generation, status);
            }
            Event::Update(generation, deltas, at) => {
                return self.apply_deltas(generation, deltas, at);
            }
            Event::Managers(managers) => self.connection.managers = managers,
            Event::Usage(usage) => self.connection.usage = Some(usage),
            Event::History(entries, suppressed) => {
                self.store.load_history(entries);
                self.triage.restore_suppressed(suppressed);
            }
            Event::Onsets(onsets) => self.store.load_onsets(onsets),
            Event::Stays(stays) => self.store.load_stays(stays),
            Event::Coverage(periods) => self.store.add_coverage(&periods),
            Event::PastEvents(events) => self.past_events = events,
            Event::Node(node, status) => self.set_node_status(node, *status),
            Event::Evidence(collected) => self.record_evidence(*collected),
            Event::LogActivity(activities) => self.record_log_activity(activities),
            Event::Samples(batch) => self.store.apply(Delta::Samples(batch), manager_now),
            Event::PastSamples(tasks) => self.store.apply(Delta::PastSamples(tasks), manager_now),
            Event::Drifts(drifts) => self.store.apply(Delta::Drifts(drifts), manager_now),
            Event::Reply(result) => {
                result.deliver();
                self.catch_up.take_if(|reply| reply.take().is_some());
            }
            other => return Some(Notification::Unhandled(other)),
        }
        None
    }

    fn apply_deltas(
        &mut self,
        generation: Generation,
        deltas: Vec<Delta>,
        at: Timestamp,
    ) -> Option<Notification> {
        if generation < self.connection.generation {
            return None;
        }
        self.connection.last_update = Some(self.now);
        let previous_id = self.store.info().id.clone();
        for delta in deltas {
            self.store.apply(delta, at);
        }
        let has_changed = !previous_id.is_empty() && self.store.info().id != previous_id;
        has_changed.then_some(Notification::SwarmChanged)
    }

    fn handle_connection_status(
        &mut self,
        generation: Generation,
        status: ConnectionStatus,
    ) -> Option<Notification> {
        self.connection.generation = generation;
        self.catch_up = None;
        match status {
            // The disconnect and its reason remain the current state while reconnecting.
            ConnectionStatus::Connecting { .. } if self.connection.is_lost() => {}
            ConnectionStatus::Connecting { endpoint } => {
                self.connection.state = ConnectionState::Connecting { endpoint };
            }
            ConnectionStatus::Live { endpoint, skew, .. } => {
                return Some(self.handle_connected(endpoint, skew));
            }
            ConnectionStatus::Lost { endpoint, reason, retry_in, leaderless } => {
                let at = self.manager_now();
                if let Some(status) = leaderless {
                    self.store.apply(Delta::Leaderless(Leaderless { since: at, ..*status }), at);
                }
                if !self.connection.is_lost() && self.history.record_disconnect(&reason) {
                    self.record_note(at, format!("connection lost: {reason}"), EntryLevel::Bad);
                }
                let retry_at = self.now.saturating_add(retry_in);
                self.connection.state = ConnectionState::Lost { endpoint, reason, retry_at };
            }
        }
        None
    }

    fn handle_connected(&mut self, endpoint: String, skew: i64) -> Notification {
        let previous = self.connection.last_endpoint.replace(endpoint.clone());
        let is_failover = previous.is_some_and(|previous| previous != endpoint);
        if is_failover {
            self.history.record_reconnect(self.now, format!("now connected via {endpoint}"));
        } else if self.connection.is_lost() {
            self.history.record_reconnect(self.now, "reconnected".into());
        }
        self.connection.skew = skew;
        self.connection.state = ConnectionState::Live { endpoint: endpoint.clone() };
        Notification::Connected { endpoint, is_failover }
    }

    fn set_node_status(&mut self, node: NodeId, status: NodeAccessStatus) {
        if let Some(machine) = status.machine.clone() {
            self.store.apply(Delta::Machine(node.clone(), machine), self.manager_now());
        }
        self.investigation.reconsider();
        if self.node_status.get(&node) != Some(&status) {
            self.node_status.insert(node, status);
            self.node_status_revision += 1;
        }
    }

    /// Runs one time slice of problem detection. Returns true if the problems changed.
    pub fn update_problems(&mut self) -> bool {
        let now = self.manager_now();
        // Skip most rules while the data is stale, or its growing age would produce false findings.
        // Two things can still be diagnosed without updates: a missing leader, which the manager
        // reports, and lost quorum, if the last node list had too few managers.
        if !self.is_live() {
            let lacks_quorum = self.leaderless().is_some() || self.is_connected_without_quorum();
            let changed = lacks_quorum && self.triage.evaluate_swarm(&self.store, now);
            if changed {
                self.investigation.reconsider();
            }
            return changed;
        }
        self.record_stays(now);
        self.record_coverage(now);
        let changed = self.triage.update(&mut self.store, now);
        if changed {
            self.investigation.reconsider();
        }
        self.request_evidence();
        if !self.store.info().id.is_empty() {
            let onsets = self.triage.take_onsets(&self.store, now);
            self.commands.extend(onsets.map(Record::Onsets).map(Command::Store));
        }
        changed
    }

    /// Stores where the services use their local volumes, because Swarm prunes the tasks
    /// that show it.
    fn record_stays(&mut self, now: Timestamp) {
        if self.stays_updated_at.is_none_or(|at| now < at || at.age(now) >= STAYS_INTERVAL) {
            self.stays_updated_at = Some(now);
            self.commands.extend(self.store.update_stays().map(Record::Stays).map(Command::Store));
        }
    }

    /// Records that the data is current at `now`, once the earlier periods have been loaded.
    fn record_coverage(&mut self, now: Timestamp) {
        let Some(coverage) = self.store.coverage().filter(|_| self.store.is_loaded()) else {
            return;
        };
        if coverage.last().is_none_or(|last| last.to.age(now).max(now.age(last.to)).as_secs() > 0) {
            self.store.add_coverage(&[Period { from: now, to: now }]);
        }
        if !self.past_events.is_empty() {
            self.store.replay_events(&std::mem::take(&mut self.past_events));
        }
        let is_due = self.covered_until.is_none_or(|at| at.age(now) >= STORE_COVERAGE_INTERVAL);
        if is_due {
            let mut periods = self.store.coverage().into_iter().flatten();
            let start =
                periods.rfind(|period| period.from <= now).map_or(now, |period| period.from);
            let from = self.covered_until.replace(now).unwrap_or(now).max(start);
            self.commands.push(Command::Store(Record::Coverage(Period { from, to: now })));
        }
    }

    /// Returns true if [`Self::update_problems`] has deferred some of its work.
    pub fn has_work(&self) -> bool {
        self.is_live() && self.triage.has_work()
    }

    /// Evaluates all rules at once, and forgets the problems that earlier evaluations found.
    pub fn evaluate_all(&mut self) {
        self.triage = Triage::new(self.thresholds.clone());
        self.triage.evaluate_all(&self.store, self.manager_now());
    }

    fn is_connected_without_quorum(&self) -> bool {
        self.connection.is_connected()
            && self.store.is_loaded()
            && self.store.quorum().total() > 0
            && self.store.quorum().fault_tolerance().is_none()
    }

    /// Acknowledges or mutes a problem, and has the session store that. `None` clears either state.
    pub fn suppress(&mut self, problem: &Problem, suppression: Option<Quiet>) {
        self.triage.suppress(problem, suppression, self.manager_now());
        self.commands.push(Command::Store(Record::Muted(self.triage.suppressed())));
    }

    /// Adds a message from skep itself to the journal.
    pub fn record_note(&mut self, at: Timestamp, text: String, level: EntryLevel) {
        self.store.record_note(at, "skep", text, level);
    }

    /// Returns the commands to send to the session. They request missing details and persist new
    /// journal entries, problem start times and muted problems.
    pub fn take_commands(&mut self) -> Vec<Command> {
        // State is stored under the Swarm's ID, so entries wait until the ID is known.
        if !self.store.info().id.is_empty() {
            let entries = self.store.take_unpersisted();
            if !entries.is_empty() {
                let hidden = self.store.hidden_values().clone();
                self.commands.push(Command::Store(Record::Entries(entries, hidden)));
            }
        }
        std::mem::take(&mut self.commands)
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the store for changes that do not come from the session, such as recording a write.
    pub fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    /// Returns the store and the problems, ranked without favoring new ones.
    pub fn into_parts(self) -> (Store, Vec<Arc<Problem>>) {
        let mut problems = self.triage.into_problems();
        rank(&mut problems);
        (self.store, problems)
    }

    pub fn thresholds(&self) -> &Thresholds {
        &self.thresholds
    }

    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Returns a node's reachability and host details, if the node has been probed.
    pub fn node_status(&self, node: &NodeId) -> Option<&NodeAccessStatus> {
        self.node_status.get(node)
    }

    /// Returns the host details of the nodes that have been read.
    pub fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.node_status.values().filter_map(|status| status.machine.as_deref())
    }

    /// Returns a counter that increases whenever the status of a node changes.
    pub fn node_status_revision(&self) -> u64 {
        self.node_status_revision
    }

    /// Returns all problems, most severe first.
    pub fn problems(&self) -> &[Arc<Problem>] {
        self.triage.problems()
    }

    /// Returns the silences as of the last update of the problems.
    pub fn silences(&self) -> &ActiveSilences {
        self.triage.silences()
    }

    /// Returns the problems that need attention, most severe first.
    pub fn active_problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems().iter().map(|p| &**p).filter(|p| p.needs_attention())
    }

    /// Returns the time since the last update from the cluster, or zero if there has been none.
    pub fn data_age(&self) -> Duration {
        self.connection.last_update.map_or(Duration::ZERO, |at| at.age(self.now))
    }

    /// Returns true if the cluster is connected and has sent an update recently.
    pub fn is_live(&self) -> bool {
        self.connection.is_connected() && self.data_age() < STALE_AFTER && self.catch_up.is_none()
    }

    /// Returns true if there is data, but it is out of date.
    pub fn is_stale(&self) -> bool {
        !self.is_live() && self.connection.last_update.is_some()
    }

    /// Summarizes the connection state and the problems.
    pub fn health(&self) -> ClusterHealth {
        match (&self.connection.state, self.active_problems().map(|p| p.severity).max()) {
            (ConnectionState::Lost { .. }, _) => ClusterHealth::Lost,
            (ConnectionState::Connecting { .. }, _) => ClusterHealth::Connecting,
            _ if !self.is_live() => ClusterHealth::Stale,
            (_, Some(Severity::Critical)) => ClusterHealth::Critical,
            (_, Some(_)) => ClusterHealth::Warning,
            _ if self.unresponsive_list().is_some() => ClusterHealth::Stale,
            _ if self.store.unavailable().essential_names().is_some() => ClusterHealth::Unknown,
            _ => ClusterHealth::Ok,
        }
    }

    /// Returns the state of the managers if the connection was lost because there is no leader.
    pub fn leaderless(&self) -> Option<&Leaderless> {
        self.store.leaderless().filter(|_| self.connection.is_lost())
    }

    /// Returns the reason for a lost connection, preferring lost quorum over the connection error.
    pub fn disconnect_reason(&self) -> Option<Cow<'_, str>> {
        let ConnectionState::Lost { reason, .. } = &self.connection.state else { return None };
        let Some(leaderless) = self.leaderless() else { return Some(reason.into()) };
        if let Some(quorum) = self.active_problems().find(|p| p.rule == RuleId::QuorumLost) {
            return Some((&quorum.message).into());
        }
        if leaderless.since.age(self.manager_now()) < MAX_ELECTION_TIME {
            let timeout = format_duration_exact(MAX_ELECTION_TIME);
            return Some(format!("{reason}; leader election can take up to {timeout}").into());
        }
        Some(reason.into())
    }

    /// Returns the name of a list that the manager is not responding to, and for how long.
    pub fn unresponsive_list(&self) -> Option<(&'static str, Duration)> {
        let (part, since) = self.store.unavailable().unresponsive()?;
        Some((part.as_str(), since.age(self.manager_now())))
    }
}
