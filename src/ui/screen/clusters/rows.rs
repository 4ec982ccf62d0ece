//! Builds the cluster, manager, problem, and event rows of the Clusters screen.

use skep_base::{
    sort::SharedSort,
    text::{format_age, format_elapsed},
};
use skep_cluster::{Entry, EntryLevel, NodeId, Subject, Timestamp, grant::ClusterNo};
use skep_config::Slot;
use skep_session::{
    Reachability, Transport,
    observer::{ClusterHealth, ConnectionState},
};
use skep_triage::{RuleId, Severity, Urgency};

use crate::{
    names::order::natural_cmp, screen::problems::format, state::cluster::Cluster, table::Row,
    widget::text,
};

/// Maximum number of events shown across all clusters.
const MAX_EVENTS: usize = 500;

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
    pub transport: Option<Transport>,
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
    /// Whether the problem sorts first within its severity, because it is new or blocks
    /// all other data.
    pub is_prioritized: bool,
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
    pub gravity: EntryLevel,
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
    let store = cluster.model.store();
    let count = |severity| cluster.active_problems().filter(|p| p.severity == severity).count();
    let critical = count(Severity::Critical);
    let warnings = count(Severity::Warning);
    let health = cluster.observer().health();
    let connection_status = match (&cluster.connection().state, health) {
        (ConnectionState::Connecting { endpoint }, _) => {
            Some(format!("connecting to {endpoint} …"))
        }
        (_, ClusterHealth::Stale | ClusterHealth::Unknown) if cluster.is_live() => {
            cluster.model.live().unavailable().summary()
        }
        // Strip the endpoint. The column is narrow, and the Managers pane already shows it.
        (ConnectionState::Lost { endpoint, .. }, _) => {
            cluster.observer().disconnect_reason().map(|reason| {
                reason.strip_prefix(&format!("{endpoint}: ")).unwrap_or(&reason).to_owned()
            })
        }
        _ => None,
    };
    let summary = store.health();
    let worst = || {
        cluster
            .active_problems()
            .next()
            .map_or(String::new(), |p| format::message(p, &cluster.model.names))
    };
    ClusterRow {
        no: cluster.no,
        name: cluster.settings.name.clone(),
        health,
        nodes: store.nodes_known().then(|| (summary.ready, store.nodes().len())),
        services: cluster
            .model
            .healthy_service_count()
            .map(|healthy| (healthy, store.services().len())),
        running: store.running(),
        critical,
        warnings,
        age: cluster.connection().last_update.map(|_| cluster.observer().data_age()),
        manager: cluster.model.names.node(&store.info().manager).to_owned(),
        read_only: cluster.is_read_only(),
        production: cluster.settings.production,
        current,
        worst: connection_status.unwrap_or_else(worst),
    }
}

/// Returns rows for the configured managers, followed by the others that the Swarm reports.
pub(super) fn manager_rows(cluster: &Cluster) -> Vec<ManagerRow> {
    let store = cluster.model.store();
    let mut rows: Vec<ManagerRow> = cluster
        .connection()
        .managers
        .iter()
        .map(|manager| {
            let (state, slot, round_trip, note) = match &manager.reachability {
                Reachability::Untried => ("not tried yet", Slot::Dim, String::new(), String::new()),
                Reachability::InUse { round_trip } => {
                    ("in use", Slot::Ok, format_elapsed(*round_trip), String::new())
                }
                Reachability::Ready { round_trip } => {
                    ("ready", Slot::Text, format_elapsed(*round_trip), String::new())
                }
                Reachability::Locked { reason } => {
                    ("locked", Slot::Critical, String::new(), reason.clone())
                }
                Reachability::Unreachable { reason } | Reachability::Worker { reason } => {
                    ("unavailable", Slot::Critical, String::new(), reason.clone())
                }
            };
            let hostname = |id: &std::sync::Arc<str>| {
                let id = NodeId::from(&**id);
                store.node(&id).map_or_else(String::new, |n| n.hostname.to_string())
            };
            // The reason starts with the endpoint, which already has its own column.
            let endpoint_prefix = format!("{}: ", manager.endpoint);
            ManagerRow {
                endpoint: manager.endpoint.clone(),
                node: manager.node.as_ref().map(hostname).unwrap_or_default(),
                state,
                slot,
                round_trip,
                transport: Some(manager.transport),
                note: note.strip_prefix(&endpoint_prefix).map(str::to_owned).unwrap_or(note),
            }
        })
        .collect();
    let is_configured = |id: &NodeId| {
        cluster.connection().managers.iter().any(|m| m.node.as_deref() == Some(id.as_str()))
    };
    let unconfigured = store.nodes().filter(|n| n.manager.is_some() && !is_configured(&n.id));
    let mut unconfigured = Vec::from_iter(unconfigured);
    unconfigured.shared_sort_by(|a, b| natural_cmp(&a.hostname, &b.hostname));
    rows.extend(unconfigured.into_iter().map(|node| {
        let host = node.manager.as_ref().map_or("", |m| &*m.addr);
        let host = host.rsplit_once(':').map_or(host, |(host, _)| host);
        // An endpoint that has not responded yet may refer to this same manager.
        let possible_match = cluster
            .connection()
            .managers
            .iter()
            .find(|m| m.node.is_none() && m.endpoint.contains(host) && !host.is_empty());
        ManagerRow {
            endpoint: host.to_owned(),
            node: node.hostname.to_string(),
            state: if possible_match.is_some() { "see above" } else { "not configured" },
            slot: Slot::Dim,
            round_trip: String::new(),
            transport: None,
            note: match possible_match {
                Some(_) => String::new(),
                None => "to use this manager, add it with -H or in the config file".into(),
            },
        }
    }));
    rows
}

pub(super) fn problem_rows(cluster: &Cluster) -> Vec<ClusterProblem> {
    let row = |p: &skep_triage::Problem| ClusterProblem {
        cluster: cluster.no,
        name: cluster.settings.name.clone(),
        severity: p.severity,
        urgency: p.urgency().0,
        rule: p.rule.as_str(),
        object: p.object.clone(),
        message: format::message(p, &cluster.model.names),
        brief: p.brief.clone(),
        is_prioritized: p.is_new(cluster.model.now) || p.rule == RuleId::QuorumLost,
        since: format::since(p, cluster.model.now),
        subject: p.subject.clone(),
    };
    // Quorum loss is already listed as a problem, so don't add a row for the lost connection.
    let has_quorum_problem = cluster.observer().leaderless().is_some()
        && cluster.active_problems().any(|p| p.rule == RuleId::QuorumLost);
    let connection_row = match &cluster.connection().state {
        ConnectionState::Lost { reason, .. } if !has_quorum_problem => Some(ClusterProblem {
            cluster: cluster.no,
            name: cluster.settings.name.clone(),
            severity: Severity::Critical,
            urgency: Urgency::HIGHEST,
            rule: "link",
            object: String::new(),
            message: format!("unreachable: {reason}"),
            brief: String::new(),
            is_prioritized: true,
            since: cluster
                .connection()
                .last_update
                .map_or(String::new(), |_| format_age(cluster.observer().data_age())),
            subject: Subject::Other,
        }),
        _ => None,
    };
    connection_row.into_iter().chain(cluster.active_problems().map(row)).collect()
}

/// Returns rows for the most recent events across all clusters, oldest first.
pub(super) fn newest_events<'c>(clusters: impl Iterator<Item = &'c Cluster>) -> Vec<ClusterEvent> {
    let mut events: Vec<(Timestamp, &Cluster, &Entry)> = Vec::new();
    for cluster in clusters {
        let journal = cluster.model.store().journal().iter();
        let skip = journal.len().saturating_sub(MAX_EVENTS);
        // Convert to the local clock so that events from clusters with clock skew sort correctly.
        let at = |e: &Entry| e.at.add_nanos(-cluster.connection().skew);
        events.extend(journal.skip(skip).map(|e| (at(e), cluster, e)));
    }
    events.shared_sort_by_key(|(at, ..)| *at);
    let newest = events.iter().skip(events.len().saturating_sub(MAX_EVENTS));
    let row = |(at, cluster, e): &(Timestamp, &Cluster, &Entry)| ClusterEvent {
        cluster: cluster.no,
        name: cluster.settings.name.clone(),
        seq: e.seq,
        at: *at,
        object: cluster.model.names.in_message(&text::clean(&e.name)),
        text: cluster.model.names.in_message(&text::clean(&e.description())),
        gravity: e.gravity,
        subject: e.subject.clone(),
    };
    newest.map(row).collect()
}

/// Formats an age for a table cell. `None` becomes an empty string.
pub(crate) fn age(age: Option<std::time::Duration>) -> String {
    age.map_or(String::new(), format_age)
}
