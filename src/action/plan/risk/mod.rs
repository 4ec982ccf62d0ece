//! The warnings of all plans.
//!
//! A warning is built where it is detected. Code that acts on it reads its ID and its other fields,
//! so its text can change freely.

mod advice;
mod details;
mod id;
mod loss;
mod notices;
pub(super) mod shortage;

use std::{cmp::Reverse, fmt};

use serde::{Serialize, Serializer};

pub(super) use self::{advice::unpin_advice, notices::notices};
pub use self::{
    advice::{Addition, Advice, Fix, Notation, Suggestion},
    details::{Details, MissingImage, Starts},
    id::WarningId,
    loss::{DataLoss, Loss, LossCause},
};

/// The length of `sha256:` plus the 12 digits that Docker shows of a digest.
const SHORT_DIGEST_LEN: usize = 19;

/// How much attention a warning needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Useful to know, but not harmful.
    Note,
    /// The change may not do what the operator expects.
    Caution,
    /// The change may cause an outage or lose data. The operator must type a name to confirm it.
    Danger,
}

/// The kind of harm that a plan's verdict reports for a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consequence {
    /// Tasks stop. The verdict and the table replace the warning, so a warning that gives the cause
    /// or the extent of a downtime must not have this consequence.
    Downtime,
    DataLoss,
    FailingTasks,
    BrokenRoute,
}

/// A consequence of a change that the operator should know before applying it.
#[derive(Clone, Debug, PartialEq)]
pub struct Warning {
    pub id: WarningId,
    pub severity: Severity,
    /// The message, which starts with the consequence.
    pub text: String,
    /// The object's name. Only set in a plan that changes several services or nodes.
    pub object: Option<String>,
    /// The service whose tasks or data are at risk, if the text names exactly one.
    pub service: Option<String>,
    /// The services that are affected along with the plan's own objects. Each has its own key.
    pub affected: Vec<String>,
    /// Distinguishes the warning from others with the same ID, for example by a Compose key.
    pub subject: Option<String>,
    /// True if the warning counts as new even while the tasks of its service keep restarting.
    pub is_lasting: bool,
    pub consequence: Option<Consequence>,
    /// The message of the [`Loss`], if `--yes` doesn't confirm the warning.
    pub harm: Option<String>,
    /// The ways to avoid the harm, the best first.
    pub advice: Vec<Advice>,
    /// The loss that results if skep doesn't wait for the service.
    pub loss_if_detached: Option<Loss>,
    /// The edit that removes the cause, and the value that it writes.
    pub fix: Option<(Fix, String)>,
    pub suggestion: Option<Suggestion>,
    pub details: Option<Details>,
}

/// Identifies a warning across two versions of a plan. It ignores counts and error texts, which
/// change constantly in a busy Swarm.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WarningKey {
    id: WarningId,
    severity: Severity,
    object: Option<String>,
    service: Option<String>,
    subject: Option<String>,
    /// True if the harm outlasts the tasks that happen to be running.
    is_lasting: bool,
}

impl WarningKey {
    /// Returns the service whose running tasks may be the only reason for the warning. `subject` is
    /// the object of a warning that names none.
    pub(super) fn depends_on_tasks_of<'k>(&'k self, subject: Option<&'k str>) -> Option<&'k str> {
        if self.is_lasting {
            return None;
        }
        self.service.as_deref().or(self.object.as_deref()).or(subject)
    }
}

impl Warning {
    pub fn new(severity: Severity, id: WarningId, text: impl Into<String>) -> Self {
        Self {
            id,
            severity,
            text: text.into(),
            object: None,
            service: None,
            affected: Vec::new(),
            subject: None,
            is_lasting: false,
            consequence: None,
            harm: None,
            advice: Vec::new(),
            loss_if_detached: None,
            fix: None,
            suggestion: None,
            details: None,
        }
    }

    pub fn note(id: WarningId, text: impl Into<String>) -> Self {
        Self::new(Severity::Note, id, text)
    }

    pub fn caution(id: WarningId, text: impl Into<String>) -> Self {
        Self::new(Severity::Caution, id, text)
    }

    pub fn danger(id: WarningId, text: impl Into<String>) -> Self {
        Self::new(Severity::Danger, id, text)
    }

    pub(crate) fn for_service(self, service: &str) -> Self {
        Self { service: Some(service.to_owned()), ..self }
    }

    pub(crate) fn affecting(self, affected: Vec<String>) -> Self {
        Self { affected, ..self }
    }

    pub(crate) fn about(self, subject: &str) -> Self {
        Self { subject: Some(subject.to_owned()), ..self }
    }

    pub(crate) fn lasting(self) -> Self {
        Self { is_lasting: true, ..self }
    }

    pub(crate) fn causing(self, consequence: Consequence) -> Self {
        let outlasts_tasks =
            matches!(consequence, Consequence::DataLoss | Consequence::BrokenRoute);
        let is_lasting = self.is_lasting || outlasts_tasks;
        Self { consequence: Some(consequence), is_lasting, ..self }
    }

    /// Offers `fix`, if there is a value to write.
    pub(crate) fn with_fix(self, fix: Fix, value: Option<String>) -> Self {
        Self { fix: value.map(|value| (fix, value)), ..self }
    }

    pub(crate) fn suggesting(self, suggestion: Suggestion) -> Self {
        Self { suggestion: Some(suggestion), ..self }
    }

    pub(crate) fn with_details(self, details: Details) -> Self {
        Self { details: Some(details), ..self }
    }

    /// Returns a key that sorts the most severe warnings first, and among them those whose harm
    /// can't be undone.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        let is_permanent = self.consequence == Some(Consequence::DataLoss)
            || self.id == WarningId::MajorVersionChanges;
        Reverse((self.severity, is_permanent))
    }

    /// Returns true if the verdict stands in for this warning.
    pub fn is_in_verdict(&self) -> bool {
        self.consequence == Some(Consequence::Downtime)
    }

    /// Returns the keys by which two plans compare this warning. A note has none, because a new
    /// note is no reason to ask again.
    pub fn keys(&self) -> Vec<WarningKey> {
        if self.severity == Severity::Note {
            return Vec::new();
        }

        let key = |service: Option<&String>| WarningKey {
            id: self.id,
            severity: self.severity,
            object: self.object.clone(),
            service: service.cloned(),
            subject: self.subject.clone(),
            is_lasting: self.is_lasting,
        };
        if self.affected.is_empty() {
            return vec![key(self.service.as_ref())];
        }
        self.affected.iter().map(Some).map(key).collect()
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.object {
            Some(object) if self.service != self.object => write!(f, "{object}: {}", self.text),
            _ => f.write_str(&self.text),
        }
    }
}

impl Serialize for Warning {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Returns as much of a digest or an image ID as Docker shows.
pub(super) fn short_digest(digest: &str) -> &str {
    digest.get(..SHORT_DIGEST_LEN).unwrap_or(digest)
}
