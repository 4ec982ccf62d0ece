//! A point-in-time snapshot of a Swarm and its problems.

use std::{sync::Arc, time::Duration};

use skep_cluster::{Since, StatePart, Store, Timestamp};
use skep_monitor::notify::CommandTarget;
use skep_session::observer::Observer;
use skep_triage::{Problem, RuleId, Thresholds, explain::incident::Incident, rank};

use super::disclosure;

/// The state of a Swarm at one point in time.
pub struct ClusterSnapshot {
    /// The cluster's objects.
    pub store: Store,
    /// When the snapshot was taken, according to the manager's clock.
    pub at: Timestamp,
    /// The manager's clock minus the local clock, in nanoseconds.
    pub skew: i64,
    /// The cluster's configured name.
    pub name: String,
    /// The report title: the cluster's name, or its endpoint if it has no name.
    pub title: String,
    /// The endpoint that the snapshot was read from, for display.
    pub endpoint: String,
    /// How long reading took, which is also the age of the oldest data.
    pub age: Duration,
    /// The problems found by triage.
    pub problems: Vec<Arc<Problem>>,
    pub thresholds: Thresholds,
    /// The options that direct a suggested command to this Swarm.
    pub command_target: CommandTarget,
}

impl ClusterSnapshot {
    /// Creates a snapshot from a loaded store and runs triage on it.
    pub fn new(
        store: Store,
        at: Timestamp,
        name: String,
        endpoint: String,
        age: Duration,
        thresholds: &Thresholds,
    ) -> Self {
        let mut observer = Observer::with_store(store, endpoint, thresholds.clone(), at, 0);
        observer.evaluate_all();
        Self::from_observer(observer, Some(&name), age)
    }

    /// Creates a snapshot of the observer's current state. `name` is the cluster's configured name.
    pub fn from_observer(observer: Observer, name: Option<&str>, age: Duration) -> Self {
        let at = observer.manager_now();
        let connection = observer.connection();
        let skew = connection.skew;
        let endpoint = connection.last_endpoint.clone().unwrap_or_default();
        let thresholds = observer.thresholds().clone();
        let (store, problems) = observer.into_parts();
        let mut snapshot = Self {
            store,
            at,
            skew,
            name: name.unwrap_or("default").to_owned(),
            title: String::new(),
            endpoint,
            age,
            problems,
            thresholds,
            command_target: CommandTarget::default(),
        };
        snapshot.set_title(name);
        snapshot
    }

    /// Sets the report title to `name`, or to the endpoint if there is no name.
    pub fn set_title(&mut self, name: Option<&str>) {
        name.unwrap_or(&self.endpoint).clone_into(&mut self.title);
    }

    /// If the Swarm has no leader, returns a message explaining why nothing could be listed.
    pub fn leaderless_reason(&self) -> Option<String> {
        self.store.leaderless()?;
        let quorum_lost = self.problems.iter().find(|p| p.rule == RuleId::QuorumLost);
        Some(quorum_lost.map_or("the Swarm has no leader".into(), |p| p.message.clone()))
    }

    /// If any list is missing or only partly readable, returns a message explaining why.
    pub fn incomplete_reason(&self) -> Option<String> {
        let unavailable = self.store.unavailable();
        let is_list = |part| !matches!(part, StatePart::Info | StatePart::Events);
        let has_missing_list = unavailable.iter().any(|(part, _)| is_list(part));
        let message = || Some(format!("{}: {}", self.name, unavailable.summary()?));
        self.leaderless_reason().or_else(|| has_missing_list.then(message).flatten())
    }

    /// Keeps only the problems found by `rules`, including those grouped under another problem.
    pub fn retain_rules(&mut self, rules: &[String]) {
        let is_selected = |p: &Arc<Problem>| {
            p.cause.iter().chain([&p.rule]).any(|id| rules.iter().any(|rule| rule == id.as_str()))
        };
        let all = std::mem::take(&mut self.problems);
        self.problems = all
            .into_iter()
            .flat_map(|p| if is_selected(&p) { vec![p] } else { p.related.clone() })
            .filter(is_selected)
            .collect();
        rank(&mut self.problems);
    }

    /// Returns the data for an incident report. A relative `since` uses the manager's clock.
    pub fn incident(&self, since: Since) -> Incident<'_> {
        Incident {
            disclosure: disclosure::for_documents(),
            name: &self.title,
            endpoint: &self.endpoint,
            store: &self.store,
            problems: &self.problems,
            now: self.at,
            skew: self.skew,
            since: since.resolve(self.at),
            connection_status: None,
            thresholds: &self.thresholds,
        }
    }
}
