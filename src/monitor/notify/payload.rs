//! Formats a message for each kind of receiver.

use std::time::Duration;

use serde_json::{Value, json};
use skep_base::text::{clean, pluralize, truncate_end};
use skep_cluster::Timestamp;
use skep_config::AlertSeverity;

use super::{
    alert::{Alert, Notice},
    description::{describe, summarize},
};

const MAX_TITLE_CHARS: usize = 200;
/// ntfy turns more than 4,096 bytes into a file.
const MAX_BODY_BYTES: usize = 2_800;
/// Discord's Slack-compatible webhook rejects more than 2,000 characters.
const MAX_SLACK_BYTES: usize = 2_000;
/// How long Alertmanager keeps an open alert that is not sent again.
const ALERTMANAGER_EXPIRY: Duration = Duration::from_secs(5 * 60);

/// One message to a target. Its notices are all open or all resolved.
#[derive(Clone, Debug)]
pub struct Message {
    pub cluster: String,
    pub notices: Vec<Notice>,
    pub sent_at: Timestamp,
}

impl Message {
    fn is_open(&self) -> bool {
        self.notices.iter().any(Notice::is_open)
    }

    fn status(&self) -> &'static str {
        if self.is_open() { "open" } else { "resolved" }
    }

    /// Returns the first of the most severe notices.
    fn worst(&self) -> Option<&Notice> {
        self.notices.iter().rev().max_by_key(|notice| notice.alert.severity)
    }

    fn severity(&self) -> AlertSeverity {
        self.worst().map(|notice| notice.alert.severity).unwrap_or_default()
    }

    fn label(&self) -> &'static str {
        match (self.is_open(), self.severity()) {
            (false, _) => "Resolved",
            (true, AlertSeverity::Warning) => "Warning",
            (true, AlertSeverity::Critical) => "Critical",
        }
    }

    fn subject(&self) -> String {
        let worst = self.worst().map_or("", |notice| &notice.alert.message);
        let summary = match self.notices.len() {
            1 => worst.to_owned(),
            count => format!("{}, including: {worst}", pluralize(count, "problem", "problems")),
        };
        truncate_end(&format!("[{}] {summary}", clean(&self.cluster)), MAX_TITLE_CHARS)
    }

    /// Returns a one-line summary, such as `Critical: [prod] node w1 is down`.
    pub fn title(&self) -> String {
        format!("{}: {}", self.label(), self.subject())
    }

    /// Returns the details as plain text.
    pub fn body(&self) -> String {
        summarize(&self.notices, MAX_BODY_BYTES, str::to_owned)
    }

    /// Returns the document that a generic webhook or a command receives.
    pub fn webhook_json(&self) -> Value {
        let alerts: Vec<Value> = self.notices.iter().map(notice_json).collect();
        json!({
            "status": self.status(),
            "cluster": self.cluster,
            "severity": self.severity().as_str(),
            "title": self.title(),
            "alerts": alerts,
        })
    }

    /// Returns the document for a Slack-compatible webhook. Text from the cluster appears only
    /// inside code spans, where no receiver interprets markup.
    pub fn slack_json(&self) -> Value {
        let head = format!("*{}* `{}`\n```\n", self.label(), escape_slack(&self.subject()));
        let tail = "\n```";
        let room = MAX_SLACK_BYTES.saturating_sub(head.len() + tail.len());
        let body = summarize(&self.notices, room, escape_slack);
        json!({
            "text": format!("{head}{body}{tail}"),
            "link_names": false,
            "unfurl_links": false,
            "unfurl_media": false,
        })
    }

    /// Returns the query parameters of an ntfy message.
    pub fn ntfy_parameters(&self) -> [(&'static str, String); 3] {
        let (priority, tag) = match (self.is_open(), self.severity()) {
            (false, _) => ("low", "white_check_mark"),
            (true, AlertSeverity::Warning) => ("default", "warning"),
            (true, AlertSeverity::Critical) => ("high", "rotating_light"),
        };
        [("title", self.title()), ("priority", priority.into()), ("tags", tag.into())]
    }

    /// Returns the document for Alertmanager's `POST /api/v2/alerts`.
    pub fn alertmanager_json(&self) -> Value {
        let mut alerts = Vec::new();
        for notice in &self.notices {
            let to_alert = |alert: &Alert, ends_at: Timestamp| {
                json!({
                    "labels": self.alertmanager_labels(alert),
                    "annotations": { "summary": alert.message, "description": describe(notice) },
                    "startsAt": notice.opened_at.to_string(),
                    "endsAt": ends_at.max(notice.opened_at).to_string(),
                })
            };
            // Labels identify an alert, so an update that changes them has to end the old alert.
            let replaced = notice.previous.as_deref().filter(|previous| {
                self.alertmanager_labels(previous) != self.alertmanager_labels(&notice.alert)
            });
            alerts.extend(replaced.map(|previous| to_alert(previous, self.sent_at)));
            let expires_at = self.sent_at.saturating_add(ALERTMANAGER_EXPIRY);
            alerts.push(to_alert(&notice.alert, notice.resolved_at.unwrap_or(expires_at)));
        }
        alerts.into()
    }

    fn alertmanager_labels(&self, alert: &Alert) -> Value {
        json!({
            "alertname": alert.rule,
            "severity": alert.severity.as_str(),
            "cluster": self.cluster,
            "object": alert.object,
            "stack": alert.stack.as_deref().unwrap_or_default(),
            "key": alert.key,
        })
    }

    /// Returns the environment of a command. It extends the variables of the wall's hook.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let Some(Notice { alert, .. }) = self.worst() else { return Vec::new() };
        vec![
            ("SKEP_STATUS", self.status().to_owned()),
            ("SKEP_SEVERITY", alert.severity.as_str().to_owned()),
            ("SKEP_COUNT", self.notices.len().to_string()),
            ("SKEP_CLUSTER", clean(&self.cluster).into_owned()),
            ("SKEP_RULE", alert.rule.clone()),
            ("SKEP_OBJECT", alert.object.clone()),
            ("SKEP_MESSAGE", alert.message.to_string()),
        ]
    }
}

fn notice_json(notice: &Notice) -> Value {
    let alert = &notice.alert;
    let before = alert.preceding_change.as_ref();
    let steps = alert.steps().map(|(step, command)| match command {
        Some(command) => format!("{step}: {command}"),
        None => step.to_owned(),
    });
    json!({
        "key": alert.key,
        "rule": alert.rule,
        "severity": alert.severity.as_str(),
        "object": alert.object,
        "stack": alert.stack,
        "message": alert.message,
        "cause": alert.cause,
        "why": alert.explanation,
        "before": before.map(|(at, change)| json!({ "at": at.to_string(), "change": change })),
        "next_steps": steps.collect::<Vec<_>>(),
        "commands": alert.steps().filter_map(|(_, command)| command).collect::<Vec<_>>(),
        "related": alert.related,
        "down": alert.down,
        "logs": alert.logs,
        "previous_severity": notice.previous.as_ref().map(|previous| previous.severity.as_str()),
        "remaining": notice.remaining,
        "flapping": notice.is_flapping,
        "since_at_latest": alert.since.map(|at| at.to_string()),
        "opened_at": notice.opened_at.to_string(),
        "resolved_at": notice.resolved_at.map(|at| at.to_string()),
    })
}

/// Prevents text from closing its code span, forming a link or mentioning anyone. The zero-width
/// space is for receivers that look for mentions even inside code.
fn escape_slack(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('`', "'")
        .replace('@', "@\u{200b}")
}
