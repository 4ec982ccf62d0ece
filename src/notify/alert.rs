//! The content of notifications. The field names are part of the state file's format.

use serde::{Deserialize, Serialize};

use crate::{cluster::Timestamp, config::AlertSeverity};

/// A problem as it is reported to a target. All text is sanitized and of bounded length.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// Identifies the alert within its cluster.
    pub key: String,
    pub rule: String,
    pub severity: AlertSeverity,
    pub object: String,
    pub stack: Option<String>,
    pub message: String,
    /// When the problem began at the latest, on the manager's clock.
    pub since: Option<Timestamp>,
    /// The ID of the rule that identified the cause.
    pub cause: Option<String>,
    pub explanation: String,
    /// The time and description of the last change before the problem began.
    pub preceding_change: Option<(Timestamp, String)>,
    pub next_steps: Vec<String>,
    /// The messages of the worst problems that are grouped under this one.
    pub related: Vec<String>,
    /// The last log lines of a failed task.
    pub logs: Vec<String>,
}

/// The opening or the resolution of an alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    pub alert: Alert,
    pub opened_at: Timestamp,
    /// When the problem was first seen to be gone, or `None` if the alert is open.
    pub resolved_at: Option<Timestamp>,
    /// True if the problem keeps returning, so that its resolution is held back.
    pub is_flapping: bool,
    /// For a resolution, some objects whose alerts remain open, so that it isn't read as an all-clear.
    #[serde(default)]
    pub still_open: Vec<String>,
}

impl Notice {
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
        Self {
            alert,
            opened_at: now,
            resolved_at: None,
            is_flapping: false,
            still_open: Vec::new(),
        }
    }

    pub fn is_open(&self) -> bool {
        self.resolved_at.is_none()
    }
}
