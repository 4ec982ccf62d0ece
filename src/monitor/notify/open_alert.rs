//! Compares what a target knows about one alert with the current state of its problem.
//!
//! A change is reported once it has lasted for a while. Only a change for the better is ever held
//! back for long, so limiting the number of messages can't hide an outage.

use std::{collections::HashSet, time::Duration};

use serde::{Deserialize, Serialize};
use skep_cluster::Timestamp;

use super::{
    alert::{Alert, Notice},
    down_objects::DownObjects,
    policy::Policy,
};

/// How long a resolution or an update counts toward flapping.
pub(super) const RECURRENCE_WINDOW: Duration = Duration::from_secs(30 * 60);
/// The number of recent messages of one kind after which the next one is held back.
const FLAPPING_MESSAGES: usize = 2;
/// How long a flapping problem must be stable before its target is notified.
const FLAPPING_HOLD: Duration = Duration::from_secs(15 * 60);

/// A change that is due to be reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The problem has become worse or better, has a different cause, or has taken
    /// more objects down.
    Updated,
    /// The problem has been gone since the given time.
    Resolved(Timestamp),
}

/// When the problem began to differ from the last notice in each respect.
#[derive(Clone, Debug, Default)]
struct Differences {
    worse: Option<Timestamp>,
    /// A problem that is gone also counts as better.
    better: Option<Timestamp>,
    gone: Option<Timestamp>,
    /// The different diagnosis, and when it was first seen.
    diagnosis: Option<(String, Timestamp)>,
}

/// An alert that a target has been notified of.
/// The field names are part of the state file's format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct OpenAlert {
    /// The last notice that was sent.
    pub notice: Notice,
    pub occurrence: u32,
    #[serde(default)]
    pub is_muted: bool,
    /// When the target was recently notified of an improvement.
    #[serde(default)]
    improvements: Vec<Timestamp>,
    /// When the target was recently notified of a different cause.
    #[serde(default)]
    new_causes: Vec<Timestamp>,
    #[serde(skip)]
    differences: Differences,
    /// `None` until the first observation, also after a restart.
    #[serde(skip)]
    down_objects: Option<DownObjects>,
}

impl OpenAlert {
    /// Opens an alert. `occurrence` counts from 1, and includes the alerts that resolved recently.
    pub fn new(alert: Alert, occurrence: u32, now: Timestamp) -> Self {
        let is_flapping = occurrence as usize > FLAPPING_MESSAGES;
        Self {
            notice: Notice { is_flapping, ..Notice::new(alert, now) },
            occurrence,
            is_muted: false,
            improvements: Vec::new(),
            new_causes: Vec::new(),
            differences: Differences::default(),
            down_objects: None,
        }
    }

    /// Records the objects that are `down`. Those in `reported` have an open alert of their own.
    pub fn observe_down(&mut self, down: &[&str], reported: &HashSet<String>, now: Timestamp) {
        let sent = &self.notice.alert;
        let objects = self.down_objects.get_or_insert_with(|| DownObjects::named_by(sent, now));
        objects.observe(down, reported, now);
    }

    /// Records the current state, which is `None` if the problem is gone or no longer passes the
    /// target's filter. Returns the change to report, if one is due.
    pub fn observe(
        &mut self,
        current: Option<&Alert>,
        policy: &Policy,
        now: Timestamp,
    ) -> Option<Change> {
        let sent = &self.notice.alert;
        let seen = &mut self.differences;
        let track = |since: &mut Option<Timestamp>, differs: bool| {
            *since = differs.then(|| since.unwrap_or(now));
        };
        let level = current.map(Alert::level);
        track(&mut seen.worse, level > Some(sent.level()));
        track(&mut seen.better, level < Some(sent.level()));
        track(&mut seen.gone, level.is_none());
        let diagnosis = current.filter(|_| level == Some(sent.level())).map(Alert::diagnosis);
        seen.diagnosis = diagnosis.filter(|new| *new != sent.diagnosis()).map(|new| {
            let unchanged = seen.diagnosis.take().filter(|(earlier, _)| *earlier == new);
            unchanged.unwrap_or((new, now))
        });

        for times in [&mut self.improvements, &mut self.new_causes] {
            times.retain(|at| at.age(now) < RECURRENCE_WINDOW);
        }
        let has_settled = |since: Timestamp, is_flapping: bool| {
            let hold = if is_flapping { FLAPPING_HOLD } else { Duration::ZERO };
            since.age(now) >= policy.resolve_after.max(hold)
        };
        if let Some(since) = seen.gone {
            return has_settled(since, self.notice.is_flapping).then_some(Change::Resolved(since));
        }
        let down_objects = self.down_objects.as_ref();
        let is_due = seen.worse.is_some_and(|since| since.age(now) >= policy.open_after)
            || down_objects.is_some_and(|objects| objects.is_update_due(policy.open_after, now))
            || seen.better.is_some_and(|since| {
                has_settled(since, self.improvements.len() >= FLAPPING_MESSAGES)
            })
            || seen.diagnosis.as_ref().is_some_and(|(_, since)| {
                since.age(now) >= policy.open_after
                    && has_settled(*since, self.new_causes.len() >= FLAPPING_MESSAGES)
            });
        is_due.then_some(Change::Updated)
    }

    /// Replaces the content of the alert, and returns the notice that reports this.
    pub fn replace(&mut self, mut alert: Alert, now: Timestamp) -> Notice {
        if let Some(objects) = &mut self.down_objects {
            objects.record_update(&mut alert, now);
        }
        let differences = std::mem::take(&mut self.differences);
        self.improvements.extend(differences.better.map(|_| now));
        self.new_causes.extend(differences.diagnosis.map(|_| now));
        let previous = std::mem::replace(&mut self.notice.alert, alert);
        Notice { previous: Some(Box::new(previous)), ..self.notice.clone() }
    }
}
