//! The content of notifications. The field names are part of the state file's format.

use serde::{Deserialize, Serialize};
use skep_cluster::{Timestamp, spec::PublicText};
use skep_config::AlertSeverity;
use skep_triage::{Role, RuleId, rule};

/// A problem as it is reported to a target. All text is sanitized and of bounded length.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// Identifies the alert within its cluster.
    pub key: String,
    pub rule: String,
    pub severity: AlertSeverity,
    pub object: String,
    pub stack: Option<String>,
    pub message: PublicText,
    /// When the problem began at the latest, on the manager's clock.
    pub since: Option<Timestamp>,
    /// False if the problem might have started before `since`.
    #[serde(default)]
    pub is_since_exact: bool,
    /// True if a service is down although another rule, such as `update-paused`, reports it.
    #[serde(default)]
    pub is_down: bool,
    /// The ID of the rule that identified the cause.
    pub cause: Option<String>,
    pub explanation: PublicText,
    /// The time and description of the last change before the problem began.
    pub preceding_change: Option<(Timestamp, PublicText)>,
    pub next_steps: Vec<PublicText>,
    /// The command for each of `next_steps`, or an empty string for a step that has none.
    #[serde(default)]
    pub commands: Vec<PublicText>,
    /// The messages of the worst problems that are grouped under this one.
    pub related: Vec<PublicText>,
    /// The other services and the sites that are down, starting with the newly reported ones.
    #[serde(default)]
    pub down: Vec<String>,
    /// The last log lines of a failed task.
    pub logs: Vec<PublicText>,
}

/// How bad a problem is. An outage is worse than the other critical problems of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Warning,
    /// Some replicas are missing, which is worse than a warning about a service that is complete.
    Degraded,
    Critical,
    Outage,
}

impl Alert {
    pub(super) fn has_rule(&self, rule: RuleId) -> bool {
        self.rule == rule.as_str()
    }

    pub(super) fn level(&self) -> Level {
        match self.severity {
            AlertSeverity::Warning if self.has_rule(RuleId::ServiceBelow) => Level::Degraded,
            AlertSeverity::Warning => Level::Warning,
            AlertSeverity::Critical if self.is_down || self.has_rule(RuleId::ServiceDown) => {
                Level::Outage
            }
            AlertSeverity::Critical => Level::Critical,
        }
    }

    /// Identifies a service's symptom and its cause. Unlike the message, it contains no numbers
    /// that keep changing. The rules that describe the stages of losing a node all count as one.
    pub(super) fn diagnosis(&self) -> String {
        let symptom = rule(&self.rule).filter(|rule| rule.role == Role::Symptom);
        format!(
            "{} {}",
            symptom.map_or("", |rule| rule.id.as_str()),
            self.cause.as_deref().unwrap_or("")
        )
    }

    /// Returns the description of each next step, and its command if it has one.
    pub(super) fn steps(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.next_steps.iter().enumerate().map(|(index, step)| {
            let command = self.commands.get(index).filter(|command| !command.is_empty());
            (&**step, command.map(|command| &**command))
        })
    }
}

/// The opening, an update or the resolution of an alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    pub alert: Alert,
    pub opened_at: Timestamp,
    /// When the problem was first seen to be gone, or `None` if the alert is open.
    pub resolved_at: Option<Timestamp>,
    /// True if the problem keeps returning, so that its resolution is held back.
    pub is_flapping: bool,
    /// For a resolution, some objects whose alerts remain open, so that it isn't read
    /// as an all-clear.
    #[serde(default)]
    pub still_open: Vec<String>,
    /// For an update, the content that it replaces.
    #[serde(default)]
    pub previous: Option<Box<Alert>>,
    /// For a resolution, the message of the problem if it only no longer passes the filter.
    #[serde(default)]
    pub remaining: Option<String>,
    /// How often the notice was put aside because all attempts to deliver it had failed.
    #[serde(default)]
    pub deferrals: u32,
}

impl Notice {
    /// Creates the notice that opens an alert.
    pub fn new(alert: Alert, opened_at: Timestamp) -> Self {
        Self {
            alert,
            opened_at,
            resolved_at: None,
            is_flapping: false,
            still_open: Vec::new(),
            previous: None,
            remaining: None,
            deferrals: 0,
        }
    }

    /// Creates the notice that `skep monitor --test` sends.
    pub fn sample(now: Timestamp) -> Self {
        let alert = Alert {
            key: "test".into(),
            rule: "test".into(),
            object: "skep".into(),
            message: "This is a test message from skep monitor".into(),
            explanation: "The target works. No action is needed.".into(),
            ..Alert::default()
        };
        Self::new(alert, now)
    }

    pub fn is_open(&self) -> bool {
        self.resolved_at.is_none()
    }
}
