//! Alerts for critical findings, sent by ringing the terminal bell and running a hook command.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    time::Duration,
};

use skep_cluster::{Timestamp, grant::ClusterNo, spec::without_variable_values};
use skep_session::observer::ConnectionState;
use skep_triage::{Problem, RuleId, Severity};

use crate::{
    screen::wall::WallSettings,
    state::{cluster::Cluster, effect::Effect},
    widget::text,
};

/// Minimum interval between alerts, unless the new finding is worse than the previous one.
const MIN_ALERT_INTERVAL: Duration = Duration::from_secs(60);
/// How long a finding must persist before it triggers an alert.
const ALERT_DELAY: Duration = Duration::from_secs(5);
/// How long a connection must be down before it triggers an alert. After losing a leader, another
/// manager usually takes over within this time.
const DISCONNECT_ALERT_DELAY: Duration = Duration::from_secs(15);

/// Identifies a finding by cluster, rule, and object.
type FindingKey = (ClusterNo, &'static str, String);

/// A critical finding that needs an alert.
#[derive(Debug)]
struct Finding {
    cluster: String,
    message: String,
    /// The impact score, on the same scale as that of a [`Problem`].
    impact: u8,
    /// Whether live data confirms the finding, as opposed to data from before a disconnect.
    is_current: bool,
    /// How long the finding must persist before it triggers an alert.
    alert_delay: Duration,
    /// The start of the period during which the finding has been continuously current.
    since: Timestamp,
    is_reported: bool,
}

/// Tracks the critical findings and which of them have triggered an alert.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    /// The clusters that have been checked at least once. Findings from the first check don't cause
    /// a page switch.
    checked_clusters: HashSet<ClusterNo>,
    findings: HashMap<FindingKey, Finding>,
    /// The time and impact score of the last alert.
    last_alert: Option<(Timestamp, u8)>,
}

impl Alarms {
    /// Updates the tracked findings. Returns the cluster to show if it has a new one.
    pub fn update<'b>(
        &mut self,
        clusters: impl Iterator<Item = &'b Cluster>,
        now: Timestamp,
    ) -> Option<ClusterNo> {
        let mut previous = std::mem::take(&mut self.findings);
        let is_first = self.checked_clusters.is_empty();
        let mut disconnected = None;
        let mut troubled = None;
        for cluster in clusters {
            let no = cluster.no;
            // A finding can't be considered new until the initial load has finished.
            let is_loaded = cluster.model.live().is_loaded();
            let is_baseline = !is_loaded || self.checked_clusters.insert(no);
            if let Some(mut disconnect) = disconnect_finding(cluster, now) {
                let key = (no, "link", disconnect.cluster.clone());
                if let Some(existing) = previous.remove(&key) {
                    disconnect.carry_over(&existing);
                } else if !is_first {
                    disconnected = Some(no);
                }
                self.findings.insert(key, disconnect);
            }
            for problem in cluster.active_problems().filter(|p| p.severity == Severity::Critical) {
                // Finding the cause of an outage must not raise its alarm again.
                let symptom = problem.trace.as_ref().map_or(problem, |trace| &trace.symptom);
                let key = (no, symptom.rule.as_str(), symptom.object.clone());
                let mut finding = finding(cluster, problem, now);
                match previous.remove(&key) {
                    Some(existing) => finding.carry_over(&existing),
                    None if is_baseline => {}
                    None => troubled = troubled.or(Some(no)),
                }
                self.findings.insert(key, finding);
            }
        }
        disconnected.or(troubled)
    }

    /// Marks all current findings as reported.
    pub fn dismiss(&mut self) {
        self.findings.values_mut().for_each(|finding| finding.is_reported = true);
    }

    /// Returns the bell and hook effects for the worst unreported finding, subject
    /// to rate limiting.
    pub fn fire_alerts(&mut self, settings: &WallSettings, now: Timestamp) -> Vec<Effect> {
        let is_due =
            |f: &Finding| f.is_current && !f.is_reported && f.since.age(now) >= f.alert_delay;
        let due = || self.findings.iter().filter(|(_, finding)| is_due(finding));
        let worst = due().max_by_key(|(key, f)| (f.impact, Reverse((f.since, *key))));
        let Some(((_, rule, object), worst)) = worst else { return Vec::new() };
        if self
            .last_alert
            .is_some_and(|(at, impact)| at.age(now) < MIN_ALERT_INTERVAL && worst.impact <= impact)
        {
            return Vec::new();
        }
        self.last_alert = Some((now, worst.impact));
        let mut effects = Vec::new();
        if settings.bell {
            effects.push(Effect::Bell);
        }
        if !settings.on_critical.is_empty() {
            effects.push(Effect::Run {
                command: settings.on_critical.clone(),
                env: vec![
                    ("SKEP_COUNT", due().count().to_string()),
                    ("SKEP_CLUSTER", sanitize(&worst.cluster)),
                    ("SKEP_RULE", (*rule).to_owned()),
                    ("SKEP_OBJECT", sanitize(object)),
                    ("SKEP_MESSAGE", sanitize(&worst.message)),
                ],
            });
        }
        for finding in self.findings.values_mut().filter(|finding| is_due(finding)) {
            finding.is_reported = true;
        }
        effects
    }
}

impl Finding {
    fn carry_over(&mut self, previous: &Self) {
        self.is_reported = previous.is_reported;
        if self.is_current && previous.is_current {
            self.since = previous.since;
        }
    }
}

/// Strips control characters so that text from a cluster is safe to pass to the hook.
fn sanitize(value: &str) -> String {
    text::clean(value).into_owned()
}

fn finding(cluster: &Cluster, problem: &Problem, now: Timestamp) -> Finding {
    // Incomplete data can't confirm a finding. Quorum loss is the exception, because no other data
    // arrives while it lasts.
    let is_confirmed = cluster.is_live() && cluster.model.live().is_loaded();
    let is_confirmed = is_confirmed || problem.rule == RuleId::QuorumLost;
    Finding {
        cluster: cluster.settings.name.clone(),
        message: without_variable_values(&problem.message).into_owned(),
        impact: problem.impact,
        is_current: is_confirmed && !cluster.model.is_paused(),
        alert_delay: ALERT_DELAY,
        since: now,
        is_reported: false,
    }
}

/// Returns a finding if the connection is lost.
///
/// The finding triggers no alert while the managers have no leader. If that outlasts an election,
/// the quorum finding reports it.
fn disconnect_finding(cluster: &Cluster, now: Timestamp) -> Option<Finding> {
    let is_lost = matches!(cluster.connection().state, ConnectionState::Lost { .. });
    let is_explained = || {
        cluster.observer().leaderless().is_some()
            || cluster.active_problems().any(|problem| problem.rule == RuleId::QuorumLost)
    };
    is_lost.then(|| Finding {
        cluster: cluster.settings.name.clone(),
        message: format!("lost: {}", cluster.observer().disconnect_reason().unwrap_or_default()),
        // Rank just below quorum loss.
        impact: 99,
        is_current: !is_explained(),
        alert_delay: DISCONNECT_ALERT_DELAY,
        since: now,
        is_reported: false,
    })
}
