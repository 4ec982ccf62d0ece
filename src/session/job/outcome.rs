//! How a job ends. The outcome alone decides the exit code, the audit result and the UI's status.

use skep_action::{
    audit::Audited,
    follow::{MaintenanceStatus, MaintenanceTracker},
};
use skep_cluster::AuditResult;

/// How a job ended. Each text is a complete message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobOutcome {
    /// The job's result was observed.
    Done(String),
    /// The command exited with this code. For several commands, this is the highest code.
    Exited(u8),
    /// Nothing ran and nothing was changed.
    NotStarted(String),
    /// The job failed, and reverted its changes.
    Undone(String),
    /// The job failed, and some of its changes remain.
    Partial(String),
    /// The job may or may not have completed.
    Unknown(String),
    /// The user interrupted the job. A warning has reported what remains.
    Canceled,
}

impl JobOutcome {
    /// Returns the outcome of a drain or rebalance that has ended. The text follows its title.
    pub fn of_maintenance(job: &MaintenanceTracker) -> Option<Self> {
        Some(match (&job.status, &job.failure) {
            (MaintenanceStatus::InProgress, _) => return None,
            (MaintenanceStatus::Done, _) => Self::Done(String::new()),
            (MaintenanceStatus::Undone(cause), _) => Self::Undone(format!("was undone: {cause}")),
            (MaintenanceStatus::Degraded(rest), Some(cause)) => {
                Self::Partial(format!("was undone ({cause}), but {rest}"))
            }
            (MaintenanceStatus::Degraded(rest), None) => {
                Self::Partial(format!("is finished, but {rest}"))
            }
            (MaintenanceStatus::Interrupted(cause), _) => {
                Self::Unknown(format!("is unfinished: {cause}"))
            }
        })
    }

    pub fn audit_result(&self) -> AuditResult {
        match self {
            Self::Done(_) => AuditResult::Applied,
            Self::Exited(_) => AuditResult::Exited,
            Self::NotStarted(_) | Self::Undone(_) => AuditResult::Rejected,
            Self::Partial(_) => AuditResult::Partial,
            Self::Unknown(_) => AuditResult::Unknown,
            Self::Canceled => AuditResult::Detached,
        }
    }

    /// Returns the outcome in a word or two.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Done(_) => "done",
            Self::Exited(_) => "exited",
            Self::NotStarted(_) => "not started",
            Self::Undone(_) => "undone",
            Self::Partial(_) => "partly applied",
            Self::Unknown(_) => "outcome unknown",
            Self::Canceled => "canceled",
        }
    }
}

impl Audited for JobOutcome {
    fn audit_entry(&self) -> (AuditResult, String) {
        (self.audit_result(), self.to_string())
    }
}

impl std::fmt::Display for JobOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Done(text)
            | Self::NotStarted(text)
            | Self::Undone(text)
            | Self::Partial(text)
            | Self::Unknown(text) => f.write_str(text),
            Self::Exited(code) => write!(f, "the command exited with code {code}"),
            Self::Canceled => f.write_str("interrupted"),
        }
    }
}
