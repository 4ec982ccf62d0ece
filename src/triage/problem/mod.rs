//! The types that all stages of a diagnosis share.

mod catalog;
mod cause_edge;
mod chain_text;
pub(super) mod fix;
mod onset;
mod rule;
mod thresholds;
mod trace;
pub(super) mod urgency;
pub(super) mod wording;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use skep_cluster::{NodeId, Silence, Subject, TaskId, Timestamp, logs::StatedError};

pub use self::{
    catalog::{RULES, RuleId, rule},
    cause_edge::{CauseEdge, ServerFault},
    chain_text::{ChainText, Link},
    fix::{Caution, Fix, Setting},
    onset::{Onset, describe_inexact_onset},
    rule::{Family, Role, Rule},
    thresholds::{GRACE, SiteRequests, Thresholds},
    trace::{Certainty, Hop, Lead, OutsideCause, Trace, TraceEnd},
    urgency::Urgency,
    wording::{Statement, Wording},
};

/// The severity of a finding or problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// A recommendation. Never appears on the wall and never affects an exit code.
    Advice,
    /// Needs attention today.
    Warning,
    /// Affects users now, or will soon.
    Critical,
}

impl Severity {
    /// Returns the severity name that monitoring plugins use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Advice => "advice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// A kind of step. The UI maps each variant to a key binding. See [`Fix`] for a complete change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Remedy {
    /// Read the logs from the time of the failure.
    Logs,
    /// Roll the service back.
    Rollback,
    /// Change the number of replicas.
    Scale,
    /// Change the image, or a setting that the service form covers.
    Update,
    /// Change another part of the spec in the YAML editor.
    Edit,
    /// Replace all tasks.
    Force,
    /// Replace one task.
    RestartTask,
    /// Move a node's tasks away.
    Drain,
    /// Make a node available for tasks again.
    Activate,
    /// Demote a manager to a worker.
    Demote,
    /// Remove a node.
    Delete,
    /// Open the object's details page.
    Describe,
    /// Shows what fills a node's disk.
    Disk,
    /// Go to the object's tasks.
    Tasks,
    /// Go to the node list.
    Node,
    /// Go to the event list.
    Events,
    /// Read the log of a node's engine.
    NodeLogs,
    /// Check the overlay networks.
    CheckNetwork,
    /// Remove a node's unused images.
    Prune,
    /// Do something that skep can't do. The description names the host.
    Manual,
}

/// A change that was made shortly before a problem started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrecedingChange {
    pub at: Timestamp,
    /// A summary such as `image api:1.8 → api:1.9`. Names the user if skep made the change.
    pub text: String,
}

/// A primary finding together with the related findings that were grouped under it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The ID of the rule that reported the problem.
    pub rule: RuleId,
    /// The highest severity among the grouped findings.
    pub severity: Severity,
    /// The affected object.
    pub subject: Subject,
    /// The display name of the affected object.
    pub object: String,
    /// The parts from which `message` and `brief` are rendered.
    pub wording: Wording,
    /// A one-line summary that includes the relevant numbers.
    pub message: String,
    /// A short summary to append to the object's name, such as ` is crash-looping: exit 3`.
    /// Empty if the message does not start with that name.
    pub brief: String,
    /// When the problem started.
    pub since: Onset,
    /// The ID of the rule that identified the cause.
    pub cause: Option<RuleId>,
    /// Another object that caused the problem, such as a drained node or a server that is down.
    pub caused_by: Option<CauseEdge>,
    /// The way from the symptom to its cause, once a full investigation has followed it.
    pub trace: Option<Arc<Trace>>,
    pub outside_cause: Option<OutsideCause>,
    /// The possible causes, if the evidence doesn't single one out.
    pub leads: Vec<Lead>,
    /// The nodes on which the fault lies, if neither the subject nor the evidence shows them.
    pub nodes: Vec<NodeId>,
    /// The error from a log that explains the problem. Only this field and the results of a trace
    /// contain log text, so a front end shows such text only by choice.
    pub logged_error: Option<Arc<StatedError>>,
    /// An explanation of the probable cause, in full sentences.
    pub explanation: String,
    /// Supporting facts, such as tasks with their exact errors and exit codes.
    pub evidence: Vec<Evidence>,
    /// The last change made shortly before the problem started.
    pub preceding_change: Option<PrecedingChange>,
    /// Suggested first steps, each with a description.
    pub remedies: Vec<(Remedy, String)>,
    /// The changes that solve the problem. `next_steps` combines them with the remedies.
    pub fixes: Vec<Fix>,
    /// True if [`Remedy::Rollback`] has to go further back than Docker's previous spec.
    pub needs_older_spec: bool,
    /// Other problems that have the same cause.
    pub related: Vec<Arc<Problem>>,
    /// User impact from 0 to 100, including that of the grouped problems.
    pub impact: u8,
    /// The number of logged requests of the busiest site that fails, or 0 if that is unknown.
    pub traffic: usize,
    /// When the problem was resolved, or `None` while it is open.
    pub resolved_at: Option<Timestamp>,
    /// The chain of a resolved problem, which the current state could no longer produce.
    pub record: Option<Arc<ChainText>>,
    /// The number of occurrences, including the current one.
    pub occurrences: u32,
    /// Set if a user has acknowledged or muted the problem.
    pub suppression: Option<Quiet>,
    /// The silence that covers the problem. One-shot commands such as `skep check` never set it.
    pub silence: Option<Arc<Silence>>,
    /// When the problem was detected, if known.
    pub detected_at: Option<Timestamp>,
}

impl Problem {
    /// Returns this problem, followed by those that are grouped under it.
    pub fn with_related(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.related.iter().map(|related| &**related))
    }

    /// Returns the message, followed by the log line that explains the problem.
    pub fn message_with_log_line(&self) -> String {
        match &self.logged_error {
            Some(error) => format!("{}: \"{}\"", self.message, error.line),
            None => self.message.clone(),
        }
    }

    pub fn family(&self) -> Family {
        self.rule.rule().family
    }

    /// Returns true if the problem is an open warning or critical problem that has not been
    /// acknowledged, muted or silenced.
    pub fn needs_attention(&self) -> bool {
        self.resolved_at.is_none() && !self.is_suppressed() && self.severity > Severity::Advice
    }

    /// Returns true if the problem is acknowledged, muted or silenced.
    pub fn is_suppressed(&self) -> bool {
        self.suppression.is_some() || self.silence.is_some()
    }

    /// Returns true if the affected service is down, even if another symptom leads the problem.
    pub fn is_service_down(&self) -> bool {
        self.own_findings().any(|own| own.rule == RuleId::ServiceDown)
    }

    /// Returns true if the problem has started from failing or slow requests.
    pub fn is_about_requests(&self) -> bool {
        matches!(self.rule, RuleId::SiteFailing | RuleId::RequestsFailing | RuleId::SiteSlow)
    }

    /// Returns true if the problem is of a kind that reports the outage of its service's sites.
    pub fn can_take_sites_down(&self) -> bool {
        self.is_about_requests() || self.is_service_down() || self.rule == RuleId::RouteBroken
    }

    /// Returns this problem, followed by the grouped problems of the same object.
    pub(super) fn own_findings(&self) -> impl Iterator<Item = &Self> {
        self.with_related().filter(|other| other.subject == self.subject)
    }

    pub fn is_caused_by(&self, subject: &Subject) -> bool {
        self.caused_by.as_ref().is_some_and(|edge| edge.subject() == *subject)
    }

    /// Returns a key that identifies the problem over time.
    ///
    /// All symptoms of a service share a key, so the problem keeps its identity when the worst
    /// symptom changes. The same applies when quorum goes from at risk to lost.
    pub fn key(&self) -> String {
        // New evidence can move the cause, but the incident stays the same.
        if let Some(trace) = &self.trace {
            return if trace.symptom.is_about_requests() {
                Self::key_of(RuleId::SiteFailing.as_str(), &trace.symptom.subject)
            } else {
                trace.symptom.key()
            };
        }
        let kind = match (self.rule, self.rule.rule().role) {
            (RuleId::QuorumRisk | RuleId::QuorumLost, _) => "quorum",
            (RuleId::NodeDisconnected | RuleId::NodeDown, _) => "lost",
            (_, Role::Symptom) => "trouble",

            (rule, _) => rule.as_str(),
        };
        Self::key_of(kind, &self.subject)
    }

    /// Returns the key under which the problem's history is tracked. Unlike [`Self::key`], which
    /// alerts and mutes store, it is the same for all rules that report an outage, and differs for
    /// a slowdown.
    pub fn incident_key(&self) -> String {
        let symptom = self.trace.as_ref().map_or(self, |trace| &trace.symptom);
        match symptom.rule {
            RuleId::SiteFailing | RuleId::RequestsFailing => {
                Self::key_of(RuleId::SiteFailing.as_str(), &symptom.subject)
            }
            _ => symptom.key(),
        }
    }

    /// Returns the key of a problem with `subject`. For most standalone rules, `kind` is their ID.
    pub fn key_of(kind: &str, subject: &Subject) -> String {
        match subject {
            Subject::Node(id) => format!("{kind} {id}"),
            Subject::Service(id) | Subject::Task(_, id) => format!("{kind} {id}"),
            Subject::Network(id) => format!("{kind} {id}"),
            Subject::Secret(id) => format!("{kind} {id}"),
            Subject::Config(id) => format!("{kind} {id}"),
            Subject::Container(_, id) => format!("{kind} {id}"),
            Subject::Volume(name) | Subject::Stack(name) => format!("{kind} {name}"),
            Subject::Other => kind.to_owned(),
        }
    }
}

/// How a user has suppressed a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quiet {
    /// Suppressed until the problem changes.
    #[serde(rename = "Acknowledged")]
    Acknowledged,
    /// Suppressed until the given time.
    #[serde(rename = "Muted")]
    Muted(Timestamp),
}

/// A fact that supports a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// When it happened, if known.
    pub at: Option<Timestamp>,
    /// A description that quotes the engine verbatim.
    pub text: String,
    /// The task whose logs may have more information.
    pub task: Option<TaskId>,
}
