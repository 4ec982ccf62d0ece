//! Alerts for critical findings, sent by ringing the terminal bell and running a hook command.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    time::Duration,
};

use crate::{
    cluster::Timestamp,
    grant::ClusterNo,
    triage::{Problem, Severity},
    ui::{
        app::{Effect, cluster::Cluster, link::LinkState},
        screen::wall::{WallPage, WallSettings},
        widget::text,
    },
};

/// Minimum interval between alerts, unless the new finding is worse than the previous one.
const QUIET: Duration = Duration::from_secs(60);
/// How long a finding must persist before it triggers an alert.
const LASTS: Duration = Duration::from_secs(5);
/// How long a connection must be down before it triggers an alert. After losing a leader, another
/// manager usually takes over within this time.
const LINK_LASTS: Duration = Duration::from_secs(15);

/// Identifies a finding by cluster, rule, and object.
type FindingKey = (ClusterNo, &'static str, String);

/// A critical finding that needs an alert.
#[derive(Debug)]
struct Finding {
    cluster: String,
    message: String,
    /// The impact score, on the same scale as that of a [`Problem`].
    harm: u8,
    /// Whether live data confirms the finding, as opposed to data from before a disconnect.
    is_current: bool,
    /// How long the finding must persist before it triggers an alert.
    lasts: Duration,
    /// The start of the period during which the finding has been continuously current.
    since: Timestamp,
    is_told: bool,
}

/// Tracks the critical findings and which of them have triggered an alert.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    /// The clusters that have been checked at least once. Findings from the first check don't cause
    /// a page switch.
    known: HashSet<ClusterNo>,
    findings: HashMap<FindingKey, Finding>,
    /// The time and impact score of the last alert.
    told: Option<(Timestamp, u8)>,
}

impl Alarms {
    /// Updates the tracked findings. Returns the page to show if there is a new one.
    pub fn look<'b>(
        &mut self,
        clusters: impl Iterator<Item = &'b Cluster>,
        now: Timestamp,
    ) -> Option<WallPage> {
        let mut before = std::mem::take(&mut self.findings);
        let is_first = self.known.is_empty();
        let (mut lost, mut fresh) = (None, None);
        for cluster in clusters {
            let no = cluster.no;
            // A finding can't be considered new until the initial load has finished.
            let is_loaded = cluster.model.live().is_loaded();
            let is_known = !is_loaded || self.known.insert(no);
            if let Some(mut link) = link(cluster, now) {
                let key = (no, "link", link.cluster.clone());
                match before.remove(&key) {
                    Some(known) => link.goes_on(&known),
                    None => lost = Some(WallPage::Lost(no)).filter(|_| !is_first).or(lost),
                }
                self.findings.insert(key, link);
            }
            for problem in cluster.loud().filter(|p| p.severity == Severity::Critical) {
                let key = (no, problem.rule, problem.object.clone());
                let mut finding = finding(cluster, problem, now);
                match before.remove(&key) {
                    Some(known) => finding.goes_on(&known),
                    None if is_known => {}
                    None => fresh = fresh.or(Some(WallPage::Problems(no))),
                }
                self.findings.insert(key, finding);
            }
        }
        lost.or(fresh)
    }

    /// Marks all current findings as reported.
    pub fn dismiss(&mut self) {
        self.findings.values_mut().for_each(|finding| finding.is_told = true);
    }

    /// Returns the bell and hook effects for the worst unreported finding, subject to rate
    /// limiting.
    pub fn tell(&mut self, settings: &WallSettings, now: Timestamp) -> Vec<Effect> {
        let is_due = |f: &Finding| f.is_current && !f.is_told && f.since.age(now) >= f.lasts;
        let due = || self.findings.iter().filter(|(_, finding)| is_due(finding));
        let worst = due().max_by_key(|(key, f)| (f.harm, Reverse((f.since, *key))));
        let Some(((_, rule, object), worst)) = worst else { return Vec::new() };
        if self.told.is_some_and(|(at, harm)| at.age(now) < QUIET && worst.harm <= harm) {
            return Vec::new();
        }
        self.told = Some((now, worst.harm));
        let mut effects = Vec::new();
        if settings.bell {
            effects.push(Effect::Bell);
        }
        if !settings.on_critical.is_empty() {
            effects.push(Effect::Run {
                command: settings.on_critical.clone(),
                env: vec![
                    ("SKEP_COUNT", due().count().to_string()),
                    ("SKEP_CLUSTER", plain(&worst.cluster)),
                    ("SKEP_RULE", (*rule).to_owned()),
                    ("SKEP_OBJECT", plain(object)),
                    ("SKEP_MESSAGE", plain(&worst.message)),
                ],
            });
        }
        for finding in self.findings.values_mut().filter(|finding| is_due(finding)) {
            finding.is_told = true;
        }
        effects
    }
}

impl Finding {
    fn goes_on(&mut self, before: &Self) {
        self.is_told = before.is_told;
        if self.is_current && before.is_current {
            self.since = before.since;
        }
    }
}

/// Strips control characters so that text from a cluster is safe to pass to the hook.
fn plain(said: &str) -> String {
    text::clean(said).into_owned()
}

fn finding(cluster: &Cluster, problem: &Problem, now: Timestamp) -> Finding {
    // Incomplete data can't confirm a finding. Quorum loss is the exception, because no other data
    // arrives while it lasts.
    let is_heard = cluster.is_live() && cluster.model.live().is_loaded();
    let is_heard = is_heard || problem.rule == "quorum-lost";
    Finding {
        cluster: cluster.settings.name.clone(),
        message: problem.message.clone(),
        harm: problem.harm,
        is_current: is_heard && !cluster.model.is_paused(),
        lasts: LASTS,
        since: now,
        is_told: false,
    }
}

/// Returns a finding if the connection is lost.
///
/// The finding triggers no alert while the managers have no leader. If that outlasts an election,
/// the quorum finding reports it.
fn link(cluster: &Cluster, now: Timestamp) -> Option<Finding> {
    let is_lost = matches!(cluster.link.state, LinkState::Lost { .. });
    let is_explained = || {
        cluster.leaderless().is_some()
            || cluster.loud().any(|problem| problem.rule == "quorum-lost")
    };
    is_lost.then(|| Finding {
        cluster: cluster.settings.name.clone(),
        message: format!("lost: {}", cluster.why_lost().unwrap_or_default()),
        // Rank just below quorum loss.
        harm: 99,
        is_current: !is_explained(),
        lasts: LINK_LASTS,
        since: now,
        is_told: false,
    })
}
