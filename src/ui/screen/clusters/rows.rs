//! Builds the cluster, manager, problem, and event rows of the Clusters screen.

use crate::{
    cluster::{Entry, Gravity, NodeId, Subject, Timestamp},
    config::Slot,
    grant::ClusterNo,
    session::{Reach, Way},
    text::took,
    triage::{Severity, Urgency},
    ui::{
        app::{
            cluster::Cluster,
            link::{ClusterHealth, LinkState},
        },
        screen::problems::words,
        table::Row,
        widget::text,
    },
};

/// Maximum number of events shown across all clusters.
const EVENTS: usize = 500;

#[derive(Clone, Debug)]
pub struct ClusterRow {
    pub no: ClusterNo,
    pub name: String,
    pub health: ClusterHealth,
    pub nodes: Option<(usize, usize)>,
    pub services: Option<(usize, usize)>,
    pub running: Option<u64>,
    pub critical: usize,
    pub warnings: usize,
    /// The age of the data, or `None` if none has been received.
    pub age: Option<std::time::Duration>,
    pub manager: String,
    pub read_only: bool,
    pub production: bool,
    pub current: bool,
    /// The worst problem, or the reason the connection was lost.
    pub worst: String,
}

#[derive(Clone, Debug)]
pub struct ManagerRow {
    pub endpoint: String,
    pub node: String,
    pub state: &'static str,
    pub slot: Slot,
    pub round_trip: String,
    pub way: Option<Way>,
    pub note: String,
}

/// A row in the combined problem list.
#[derive(Clone, Debug)]
pub struct ClusterProblem {
    pub cluster: ClusterNo,
    pub name: String,
    pub severity: Severity,
    pub urgency: Urgency,
    pub rule: &'static str,
    pub object: String,
    pub message: String,
    pub brief: String,
    /// Whether the problem sorts first within its severity, because it is new or blocks all other
    /// data.
    pub in_front: bool,
    pub since: String,
    pub subject: Subject,
}

impl ClusterProblem {
    /// Returns the same sort key as the underlying problem.
    pub(super) fn urgency(&self) -> (Urgency, &str, &'static str) {
        (self.urgency, &self.object, self.rule)
    }
}

/// A row in the combined event list.
#[derive(Clone, Debug)]
pub struct ClusterEvent {
    pub cluster: ClusterNo,
    pub name: String,
    pub seq: u64,
    pub at: Timestamp,
    pub object: String,
    pub text: String,
    pub gravity: Gravity,
    pub subject: Subject,
}

impl Row for ClusterRow {
    type Id = ClusterNo;
    fn id(&self) -> ClusterNo {
        self.no
    }
}

impl Row for ManagerRow {
    type Id = String;
    fn id(&self) -> String {
        self.endpoint.clone()
    }
}

impl Row for ClusterProblem {
    type Id = (ClusterNo, &'static str, String);
    fn id(&self) -> Self::Id {
        (self.cluster, self.rule, self.object.clone())
    }
}

impl Row for ClusterEvent {
    type Id = (ClusterNo, u64);
    fn id(&self) -> Self::Id {
        (self.cluster, self.seq)
    }
}

pub(super) fn cluster_row(cluster: &Cluster, current: bool) -> ClusterRow {
    let store = &cluster.model.store;
    let count = |severity| cluster.loud().filter(|p| p.severity == severity).count();
    let (critical, warnings) = (count(Severity::Critical), count(Severity::Warning));
    let health = cluster.health();
    let lost = match (&cluster.link.state, health) {
        (LinkState::Connecting { endpoint }, _) => Some(format!("connecting to {endpoint} …")),
        (_, ClusterHealth::Silent | ClusterHealth::Unknown) if cluster.is_live() => {
            cluster.model.live().unread().sentence()
        }
        // Strip the endpoint. The column is narrow, and the Managers pane already shows it.
        (LinkState::Lost { endpoint, .. }, _) => cluster
            .why_lost()
            .map(|why| why.strip_prefix(&format!("{endpoint}: ")).unwrap_or(&why).to_owned()),
        _ => None,
    };
    let all = store.health();
    let worst = || cluster.loud().next().map_or(String::new(), |p| p.message.clone());
    ClusterRow {
        no: cluster.no,
        name: cluster.settings.name.clone(),
        health,
        nodes: store.nodes_known().then(|| (all.ready, store.nodes().len())),
        services: store.services_known().then(|| (all.converged, store.services().len())),
        running: store.running(),
        critical,
        warnings,
        age: cluster.link.last_heard.map(|_| cluster.data_age()),
        manager: store.info().manager.to_string(),
        read_only: cluster.is_read_only(),
        production: cluster.settings.production,
        current,
        worst: lost.unwrap_or_else(worst),
    }
}

/// Returns rows for the configured managers, followed by the others that the Swarm reports.
pub(super) fn manager_rows(cluster: &Cluster) -> Vec<ManagerRow> {
    let store = &cluster.model.store;
    let mut rows: Vec<ManagerRow> = cluster
        .link
        .managers
        .iter()
        .map(|line| {
            let (state, slot, round_trip, note) = match &line.reach {
                Reach::Untried => ("not tried yet", Slot::Dim, String::new(), String::new()),
                Reach::InUse { round_trip } => {
                    ("in use", Slot::Ok, took(*round_trip), String::new())
                }
                Reach::Ready { round_trip } => {
                    ("ready", Slot::Text, took(*round_trip), String::new())
                }
                Reach::Out { why } | Reach::Worker { why } => {
                    ("unavailable", Slot::Critical, String::new(), why.clone())
                }
            };
            let hostname = |id: &std::sync::Arc<str>| {
                let id = NodeId::from(&**id);
                store.node(&id).map_or_else(String::new, |n| n.hostname.to_string())
            };
            // The reason starts with the endpoint, which already has its own column.
            let own = format!("{}: ", line.endpoint);
            ManagerRow {
                endpoint: line.endpoint.clone(),
                node: line.node.as_ref().map(hostname).unwrap_or_default(),
                state,
                slot,
                round_trip,
                way: Some(line.way),
                note: note.strip_prefix(&own).map(str::to_owned).unwrap_or(note),
            }
        })
        .collect();
    let known =
        |id: &NodeId| cluster.link.managers.iter().any(|m| m.node.as_deref() == Some(id.as_str()));
    let unconfigured = store.nodes().filter(|n| n.manager.is_some() && !known(&n.id));
    rows.extend(unconfigured.map(|node| {
        let host = node.manager.as_ref().map_or("", |m| &*m.addr);
        let host = host.rsplit_once(':').map_or(host, |(host, _)| host);
        // An endpoint that has not responded yet may refer to this same manager.
        let maybe = cluster
            .link
            .managers
            .iter()
            .find(|m| m.node.is_none() && m.endpoint.contains(host) && !host.is_empty());
        ManagerRow {
            endpoint: host.to_owned(),
            node: node.hostname.to_string(),
            state: if maybe.is_some() { "see above" } else { "not configured" },
            slot: Slot::Dim,
            round_trip: String::new(),
            way: None,
            note: match maybe {
                Some(_) => String::new(),
                None => "to use this manager, add it with -H or in the config file".into(),
            },
        }
    }));
    rows
}

pub(super) fn problem_rows(cluster: &Cluster) -> Vec<ClusterProblem> {
    let row = |p: &crate::triage::Problem| ClusterProblem {
        cluster: cluster.no,
        name: cluster.settings.name.clone(),
        severity: p.severity,
        urgency: p.urgency().0,
        rule: p.rule,
        object: p.object.clone(),
        message: p.message.clone(),
        brief: p.brief.clone(),
        in_front: p.is_new(cluster.model.now) || p.rule == "quorum-lost",
        since: words::since(p, cluster.model.now),
        subject: p.subject.clone(),
    };
    // Quorum loss is already listed as a problem, so don't add a row for the lost connection.
    let told = cluster.leaderless().is_some() && cluster.loud().any(|p| p.rule == "quorum-lost");
    let lost = match &cluster.link.state {
        LinkState::Lost { why, .. } if !told => Some(ClusterProblem {
            cluster: cluster.no,
            name: cluster.settings.name.clone(),
            severity: Severity::Critical,
            urgency: Urgency::MOST,
            rule: "link",
            object: String::new(),
            message: format!("unreachable: {why}"),
            brief: String::new(),
            in_front: true,
            since: cluster.link.last_heard.map_or(String::new(), |_| text::age(cluster.data_age())),
            subject: Subject::Other,
        }),
        _ => None,
    };
    lost.into_iter().chain(cluster.loud().map(row)).collect()
}

/// Returns rows for the most recent events across all clusters, oldest first.
pub(super) fn newest_events<'c>(clusters: impl Iterator<Item = &'c Cluster>) -> Vec<ClusterEvent> {
    let mut events: Vec<(Timestamp, &Cluster, &Entry)> = Vec::new();
    for cluster in clusters {
        let journal = cluster.model.store.journal().iter();
        let skip = journal.len().saturating_sub(EVENTS);
        // Convert to the local clock so that events from clusters with clock skew sort correctly.
        let at = |e: &Entry| e.at.shifted(-cluster.link.skew);
        events.extend(journal.skip(skip).map(|e| (at(e), cluster, e)));
    }
    events.sort_by_key(|(at, ..)| *at);
    let newest = events.iter().skip(events.len().saturating_sub(EVENTS));
    let row = |(at, cluster, e): &(Timestamp, &Cluster, &Entry)| ClusterEvent {
        cluster: cluster.no,
        name: cluster.settings.name.clone(),
        seq: e.seq,
        at: *at,
        object: e.name.to_string(),
        text: e.said().into_owned(),
        gravity: e.gravity,
        subject: e.subject.clone(),
    };
    newest.map(row).collect()
}

/// Formats an age for a table cell. `None` becomes an empty string.
pub(in crate::ui) fn age(age: Option<std::time::Duration>) -> String {
    age.map_or(String::new(), text::age)
}
