//! A point-in-time snapshot of a Swarm and its problems.

use std::{sync::Arc, time::Duration};

use crate::{
    cluster::{Part, Since, Store, Timestamp},
    connect::Endpoint,
    triage::{
        Problem, Thresholds,
        incident::{Incident, LogEnds},
        rank,
    },
};

/// The state of a Swarm at one point in time.
pub struct Taken {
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
    /// A manager that can be used for further requests, if any responded.
    pub reached: Option<Endpoint>,
    /// The last log lines of the tasks whose logs were fetched.
    pub logs: LogEnds,
}

impl Taken {
    /// Creates a snapshot from a loaded store and runs triage on it.
    pub fn new(
        store: Store,
        at: Timestamp,
        name: String,
        endpoint: String,
        age: Duration,
        thresholds: &Thresholds,
    ) -> Self {
        let problems = crate::triage::problems(&store, at, thresholds);
        let logs = LogEnds::new();
        let title = name.clone();
        Self { store, at, skew: 0, name, title, endpoint, age, problems, reached: None, logs }
    }
}

impl Taken {
    /// Sets the report title to `name`, or to the endpoint if there is no name.
    pub fn titled(&mut self, name: Option<&str>) {
        name.unwrap_or(&self.endpoint).clone_into(&mut self.title);
    }

    /// If the Swarm has no leader, returns a message explaining why nothing could be listed.
    pub fn unlisted(&self) -> Option<String> {
        self.store.leaderless()?;
        let lost = self.problems.iter().find(|p| p.rule == "quorum-lost");
        Some(lost.map_or("the Swarm has no leader".into(), |p| p.message.clone()))
    }

    /// If any list is missing or only partly readable, returns a message explaining why.
    pub fn incomplete(&self) -> Option<String> {
        let unread = self.store.unread();
        let is_listed = |part| !matches!(part, Part::Info | Part::Events);
        let lacks = unread.iter().any(|(part, _)| is_listed(part));
        let said = || Some(format!("{}: {}", self.name, unread.sentence()?));
        self.unlisted().or_else(|| lacks.then(said).flatten())
    }

    /// Keeps only the problems found by `rules`, including those grouped under another problem.
    pub fn keep_only(&mut self, rules: &[String]) {
        let wanted =
            |p: &Arc<Problem>| rules.iter().any(|r| r == p.rule || Some(r.as_str()) == p.cause);
        let all = std::mem::take(&mut self.problems);
        self.problems = all
            .into_iter()
            .flat_map(|p| if wanted(&p) { vec![p] } else { p.folded.clone() })
            .filter(wanted)
            .collect();
        rank(&mut self.problems);
    }

    /// Returns the data for an incident report. A relative `since` uses the manager's clock.
    pub fn incident(&self, since: Since) -> Incident<'_> {
        Incident {
            name: &self.title,
            endpoint: &self.endpoint,
            store: &self.store,
            problems: &self.problems,
            now: self.at,
            skew: self.skew,
            since: since.before(self.at),
            link: None,
            logs: &self.logs,
        }
    }
}
