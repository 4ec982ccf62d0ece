//! Decides when alerts open and resolve, for one cluster and one target.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{
    alert::{Alert, Notice},
    observation::{Condition, Observation},
};
use crate::{
    cluster::Timestamp,
    config::{AlertFilter, MonitorConfig, NotifyConfig, TargetKind},
};

/// How long the problems that were grouped under an alert get to recover after it ends.
const RECOVERY_TIME: Duration = Duration::from_secs(2 * 60);
/// An alert that opens again within this time of its resolution counts as a recurrence.
const RECURRENCE_WINDOW: Duration = Duration::from_secs(30 * 60);
/// The occurrence from which an alert counts as flapping.
const FLAPPING_OCCURRENCE: u32 = 3;
/// How long a flapping problem must be gone before it resolves. Holding the alert open limits the
/// number of messages without ever hiding an outage.
const FLAPPING_RESOLVE_AFTER: Duration = Duration::from_secs(15 * 60);
/// The number of open alerts that a resolution names.
const MAX_NAMED_OPEN_ALERTS: usize = 5;
const ALERTMANAGER_RESEND_INTERVAL: Duration = Duration::from_secs(60);

/// The settings that determine what one target receives.
#[derive(Clone, Debug)]
pub struct Policy {
    pub kind: TargetKind,
    pub filter: AlertFilter,
    pub includes_logs: bool,
    pub open_after: Duration,
    pub resolve_after: Duration,
}

impl Policy {
    pub fn new(target: &NotifyConfig, monitor: &MonitorConfig) -> Self {
        Self {
            kind: target.kind,
            filter: target.filter.clone(),
            includes_logs: target.logs,
            open_after: monitor.open_after,
            resolve_after: monitor.resolve_after,
        }
    }

    fn alert(&self, condition: &Condition) -> Alert {
        let mut alert = condition.alert.clone();
        if !self.includes_logs {
            alert.logs.clear();
        }
        alert
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct OpenAlert {
    notice: Notice,
    occurrence: u32,
    #[serde(skip)]
    absent_since: Option<Timestamp>,
}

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
    /// When each problem was last grouped under another problem that is open or muted.
    #[serde(skip)]
    grouped_at: HashMap<String, Timestamp>,
    #[serde(skip)]
    resent_at: Option<Timestamp>,
}

impl AlertTracker {
    /// Applies an observation and returns the notices to send.
    pub fn update(&mut self, seen: &Observation, policy: &Policy, now: Timestamp) -> Vec<Notice> {
        self.resolved.retain(|_, resolved| resolved.at.age(now) < RECURRENCE_WINDOW);
        let present: HashSet<&str> = seen.conditions.iter().flat_map(Condition::keys).collect();
        self.grouped_at.retain(|key, at| {
            // Once a problem has recovered, its return is a new outage and must not wait.
            let has_recovered = seen.is_complete
                && !present.contains(key.as_str())
                && at.age(now) >= policy.resolve_after;
            !has_recovered && at.age(now) < RECOVERY_TIME
        });
        let mut notices = self.resolve_absent(&present, seen.is_complete, policy, now);
        let previous = std::mem::take(&mut self.pending);
        for condition in seen.conditions.iter().filter(|c| c.matches(&policy.filter)) {
            let key = &condition.alert.key;
            if self.open.contains_key(key) {
                notices.extend(self.escalate(condition, policy, now).into_iter().flatten());
            } else if !condition.is_muted {
                let since = previous.get(key).copied().unwrap_or(now);
                let is_due = since.age(now)
                    >= policy.open_after.saturating_add(condition.extra_delay)
                    && !self.grouped_at.contains_key(key)
                    && !(policy.includes_logs && condition.awaits_logs);
                if !is_due {
                    self.pending.insert(key.clone(), since);
                    continue;
                }
                notices.push(self.open(policy.alert(condition), now));
            }
            let grouped = condition.keys().filter(|other| *other != key.as_str());
            self.grouped_at.extend(grouped.map(|other| (other.to_owned(), now)));
        }
        // A manager that is often slow must not keep restarting the delay of other problems.
        if !seen.is_complete {
            self.pending
                .extend(previous.into_iter().filter(|(key, _)| !self.open.contains_key(key)));
        }
        notices
    }

    /// Returns all open alerts once a minute if the target is an Alertmanager, which would
    /// otherwise expire them.
    pub fn take_resends(&mut self, policy: &Policy, now: Timestamp) -> Vec<Notice> {
        let is_recent = |at: Timestamp| at <= now && at.age(now) < ALERTMANAGER_RESEND_INTERVAL;
        if policy.kind != TargetKind::Alertmanager || self.resent_at.is_some_and(is_recent) {
            return Vec::new();
        }
        self.resent_at = Some(now);
        self.open.values().map(|open| open.notice.clone()).collect()
    }

    fn open(&mut self, alert: Alert, now: Timestamp) -> Notice {
        let key = alert.key.clone();
        let previous = self.resolved.remove(&key).map_or(0, |resolved| resolved.occurrence);
        let occurrence = previous.saturating_add(1);
        let is_flapping = occurrence >= FLAPPING_OCCURRENCE;
        let notice = Notice {
            alert,
            opened_at: now,
            resolved_at: None,
            is_flapping,
            still_open: Vec::new(),
        };
        self.open.insert(key, OpenAlert { notice: notice.clone(), occurrence, absent_since: None });
        notice
    }

    /// Replaces an Alertmanager alert whose severity has risen. Alertmanager routes by severity,
    /// and the labels of an alert can't change.
    fn escalate(
        &mut self,
        condition: &Condition,
        policy: &Policy,
        now: Timestamp,
    ) -> Option<[Notice; 2]> {
        let notice = &mut self.open.get_mut(&condition.alert.key)?.notice;
        let has_risen = condition.alert.severity > notice.alert.severity;
        if policy.kind != TargetKind::Alertmanager || !has_risen || condition.is_muted {
            return None;
        }
        let replaced = Notice { resolved_at: Some(now), ..notice.clone() };
        notice.alert = policy.alert(condition);
        Some([replaced, notice.clone()])
    }

    fn resolve_absent(
        &mut self,
        present: &HashSet<&str>,
        is_complete: bool,
        policy: &Policy,
        now: Timestamp,
    ) -> Vec<Notice> {
        let mut notices = Vec::new();
        self.open.retain(|key, open| {
            if present.contains(key.as_str()) {
                open.absent_since = None;
                return true;
            }
            if !is_complete {
                return true;
            }
            let absent_since = *open.absent_since.get_or_insert(now);
            let hold =
                if open.notice.is_flapping { FLAPPING_RESOLVE_AFTER } else { Duration::ZERO };
            if absent_since.age(now) < policy.resolve_after.max(hold) {
                return true;
            }
            notices.push(Notice { resolved_at: Some(absent_since), ..open.notice.clone() });
            self.resolved
                .insert(key.clone(), ResolvedAlert { at: now, occurrence: open.occurrence });
            false
        });
        for notice in &mut notices {
            let others = self.open.values().take(MAX_NAMED_OPEN_ALERTS);
            notice.still_open = others.map(|open| open.notice.alert.object.clone()).collect();
        }
        notices
    }
}
