//! The `result` field of the audit file.

use std::fmt;

use serde_json::Value;

/// The result of a write or a shell session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditResult {
    /// The request is about to be sent. A later line records the outcome.
    Sent,
    /// The object contains the planned change.
    Applied,
    /// The response was lost, and reading the object back showed no change.
    NotApplied,
    /// Another client changed, created or removed the object.
    Conflict,
    /// The engine or skep rejected the request, so nothing changed.
    Rejected,
    /// A job with several writes failed, and some of its changes remain.
    Partial,
    /// The write may or may not have been applied.
    Unknown,
    /// The shell's command exited.
    Exited,
    /// The connection to the shell was lost.
    Disconnected,
    /// The user left the shell before its command exited.
    Detached,
}

impl AuditResult {
    const ALL: [Self; 10] = [
        Self::Sent,
        Self::Applied,
        Self::NotApplied,
        Self::Conflict,
        Self::Rejected,
        Self::Partial,
        Self::Unknown,
        Self::Exited,
        Self::Disconnected,
        Self::Detached,
    ];

    /// Returns the value that the audit file stores. These values must never change.
    pub fn stored_name(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Applied => "taken",
            Self::NotApplied => "not carried out",
            Self::Conflict => "conflict",
            Self::Rejected => "refused",
            Self::Partial => "partial",
            Self::Unknown => "unknown",
            Self::Exited => "ended",
            Self::Disconnected => "lost",
            Self::Detached => "left",
        }
    }

    /// Reads the result of an audit line. Returns `None` if the field is missing or has a value
    /// that only a newer skep writes.
    pub fn of_line(line: &Value) -> Option<Self> {
        Self::ALL.into_iter().find(|result| line["result"] == result.stored_name())
    }

    /// Returns true if a later audit line may still record the outcome.
    pub fn is_pending(self) -> bool {
        matches!(self, Self::Sent | Self::Unknown)
    }
}

/// The label for the timeline, which can differ from the stored name.
impl fmt::Display for AuditResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Sent => "sent",
            Self::Applied => "applied",
            Self::NotApplied => "not applied",
            Self::Conflict => "conflict",
            Self::Rejected => "rejected",
            Self::Partial => "partial",
            Self::Unknown => "unknown",
            Self::Exited => "exited",
            Self::Disconnected => "disconnected",
            Self::Detached => "detached",
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn stored_names_keep_their_released_spelling() {
        for (result, name) in [
            (AuditResult::Sent, "sent"),
            (AuditResult::Applied, "taken"),
            (AuditResult::NotApplied, "not carried out"),
            (AuditResult::Conflict, "conflict"),
            (AuditResult::Rejected, "refused"),
            (AuditResult::Partial, "partial"),
            (AuditResult::Unknown, "unknown"),
            (AuditResult::Exited, "ended"),
            (AuditResult::Disconnected, "lost"),
            (AuditResult::Detached, "left"),
        ] {
            assert_eq!(result.stored_name(), name);
            assert_eq!(AuditResult::of_line(&json!({ "result": name })), Some(result));
        }
        assert_eq!(AuditResult::of_line(&json!({ "result": "postponed" })), None);
    }
}
