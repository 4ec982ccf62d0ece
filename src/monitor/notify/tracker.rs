//! Notifies one target whenever the state that it subscribed to changes in one cluster.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use skep_cluster::Timestamp;
use skep_config::TargetKind;

use super::{
    alert::{Level, Notice},
    observation::{Condition, Observation},
    open_alert::{Change, OpenAlert, RECURRENCE_WINDOW},
    policy::Policy,
};

/// How long the problems that were grouped under an alert get to recover after it ends.
const RECOVERY_TIME: Duration = Duration::from_secs(2 * 60);
/// The number of open alerts that a resolution names.
const MAX_NAMED_OPEN_ALERTS: usize = 5;
const ALERTMANAGER_RESEND_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct ResolvedAlert {
    at: Timestamp,
    occurrence: u32,
}

/// The alerts that a target has been notified of. Serializing the tracker preserves them across a
/// restart. All maps use alert keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AlertTracker {
    open: BTreeMap<String, OpenAlert>,
    resolved: BTreeMap<String, ResolvedAlert>,
    /// When each condition that is not open yet was first seen.
    #[serde(skip)]
    pending: HashMap<String, Timestamp>,
    /// When each problem was last grouped under another problem that is open or muted, and the key
    /// of that problem.
    #[serde(skip)]
    grouped_at: HashMap<String, (Timestamp, String)>,
    #[serde(skip)]
    resent_at: Option<Timestamp>,
    #[serde(skip)]
    is_unsaved: bool,
}

impl AlertTracker {
    /// Applies an observation and returns the notices to send.
    pub fn update(&mut self, seen: &Observation, policy: &Policy, now: Timestamp) -> Vec<Notice> {
        self.resolved.retain(|_, resolved| resolved.at.age(now) < RECURRENCE_WINDOW);
        let present = seen.by_key();
        self.grouped_at.retain(|key, (at, _)| {
            // Once a problem has recovered, its return is a new outage and must not wait.
            let has_recovered = seen.is_complete
                && !present.contains_key(key.as_str())
                && at.age(now) >= policy.resolve_after;
            !has_recovered && at.age(now) < RECOVERY_TIME
        });
        let mut notices = self.update_open(seen, &present, policy, now);
        notices.extend(self.open_new(seen, policy, now));
        for notice in notices.iter_mut().filter(|notice| !notice.is_open()) {
            let others = self.open.values().take(MAX_NAMED_OPEN_ALERTS);
            notice.still_open = others.map(|open| open.notice.alert.object.clone()).collect();
        }
        self.is_unsaved |= !notices.is_empty();
        notices
    }

    /// Returns true if the state that survives a restart has changed since the last call.
    pub fn take_unsaved(&mut self) -> bool {
        std::mem::take(&mut self.is_unsaved)
    }

    /// Returns the open alerts once a minute if the target is an Alertmanager, which would
    /// otherwise expire them. Muted and silenced alerts are left to expire.
    pub fn take_resends(&mut self, policy: &Policy, now: Timestamp) -> Vec<Notice> {
        let is_recent = |at: Timestamp| at <= now && at.age(now) < ALERTMANAGER_RESEND_INTERVAL;
        if policy.kind != TargetKind::Alertmanager || self.resent_at.is_some_and(is_recent) {
            return Vec::new();
        }
        self.resent_at = Some(now);
        self.open.values().filter(|open| !open.is_muted).map(|open| open.notice.clone()).collect()
    }

    /// Updates and resolves the open alerts.
    fn update_open(
        &mut self,
        seen: &Observation,
        present: &HashMap<&str, &Condition>,
        policy: &Policy,
        now: Timestamp,
    ) -> Vec<Notice> {
        let mut notices = Vec::new();
        // Until its services have recovered or have alerts of their own, an alert stands for them.
        let is_unreported = |condition: &&Condition| {
            condition.matches(&policy.filter)
                && !condition.is_muted_for(policy)
                && !self.open.contains_key(&condition.alert.key)
        };
        let unreported = seen.conditions.iter().filter(is_unreported);
        let recovering: HashSet<&String> =
            unreported.filter_map(|c| Some(&self.grouped_at.get(&c.alert.key)?.1)).collect();
        let alerts = self.open.values().map(|open| &open.notice.alert);
        let outages = alerts.filter(|alert| alert.level() == Level::Outage);
        let reported: HashSet<String> = outages.map(|alert| alert.object.clone()).collect();
        self.open.retain(|key, open| {
            let condition = present.get(key.as_str()).copied();
            if let Some(is_muted) = condition.map(|condition| condition.is_muted_for(policy)) {
                self.is_unsaved |= std::mem::replace(&mut open.is_muted, is_muted) != is_muted;
            }
            let subscribed = condition.filter(|condition| condition.matches(&policy.filter));
            let current = subscribed.map(|condition| &condition.alert);
            // Missing data can make a problem look better than it is, but not worse.
            let looks_better = current.is_none_or(|new| new.level() < open.notice.alert.level());
            if looks_better && !seen.has_checked(key) {
                return true;
            }
            let down = subscribed.map(|condition| condition.down_for(policy)).unwrap_or_default();
            open.observe_down(&down, &reported, now);
            match (open.observe(current, policy, now), subscribed) {
                (Some(Change::Resolved(_)), _) if recovering.contains(key) => {}
                (Some(Change::Resolved(at)), _) => {
                    let remaining = condition.map(|condition| condition.alert.message.to_string());
                    notices.push(Notice {
                        resolved_at: Some(at),
                        remaining,
                        ..open.notice.clone()
                    });
                    let resolved = ResolvedAlert { at: now, occurrence: open.occurrence };
                    self.resolved.insert(key.clone(), resolved);
                    return false;
                }
                (Some(Change::Updated), Some(condition)) if !open.is_muted => {
                    notices.extend(condition.alert_for(policy).map(|new| open.replace(new, now)));
                }
                _ => {}
            }
            true
        });
        notices
    }

    /// Opens an alert for each new condition that has lasted long enough.
    fn open_new(&mut self, seen: &Observation, policy: &Policy, now: Timestamp) -> Vec<Notice> {
        let mut notices = Vec::new();
        let previous = std::mem::take(&mut self.pending);
        for condition in seen.conditions.iter().filter(|c| c.matches(&policy.filter)) {
            let key = &condition.alert.key;
            if !self.open.contains_key(key) && !condition.is_muted_for(policy) {
                let since = previous.get(key).copied().unwrap_or(now);
                let is_due = since.age(now)
                    >= policy.open_after.saturating_add(condition.extra_delay)
                    && !condition.is_routine
                    && !self.grouped_at.contains_key(key);
                let Some(alert) = is_due.then(|| condition.alert_for(policy)).flatten() else {
                    self.pending.insert(key.clone(), since);
                    continue;
                };
                let earlier = self.resolved.remove(key).map_or(0, |resolved| resolved.occurrence);
                let open = OpenAlert::new(alert, earlier.saturating_add(1), now);
                notices.push(open.notice.clone());
                self.open.insert(key.clone(), open);
            }
            let grouped = condition.grouped.iter().map(|grouped| grouped.alert.key.clone());
            self.grouped_at.extend(grouped.map(|member| (member, (now, key.clone()))));
        }
        // A manager that is often slow must not keep restarting the delay of other problems.
        if !seen.is_complete {
            self.pending
                .extend(previous.into_iter().filter(|(key, _)| !self.open.contains_key(key)));
        }
        notices
    }
}
