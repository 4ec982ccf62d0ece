//! The phases that a tracked action passes through.

use std::time::Duration;

use super::Readings;

/// The state of a tracked action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The write is in flight.
    Sending,
    /// The write was applied, and the Swarm is working toward the desired state.
    Converging,
    /// All tasks are running and will be monitored for this much longer.
    Verifying(Duration),
    /// The object converged and stayed stable.
    Done,
    /// The action failed with this message.
    Failed(String),
    /// The write was not applied, because someone else had changed or removed the object.
    Conflicting(String),
    /// A later write replaced the change before it could succeed or fail.
    Superseded(String),
    /// The write may or may not have been applied.
    Unknown { reason: String, readings: Readings },
}

impl Phase {
    /// Returns an unknown outcome for an object that has not been read back yet.
    pub fn unknown(reason: impl Into<String>) -> Self {
        Self::Unknown { reason: reason.into(), readings: Readings::default() }
    }

    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown { .. })
    }

    /// Returns the reason why the action ended without success, if it did.
    pub fn failure(&self) -> Option<&str> {
        match self {
            Self::Failed(reason) | Self::Conflicting(reason) | Self::Superseded(reason) => {
                Some(reason)
            }
            _ => None,
        }
    }

    /// Returns true if the action has ended, successfully or not.
    pub fn is_finished(&self) -> bool {
        *self == Self::Done || self.failure().is_some()
    }
}

/// Describes a later write. The engine does not record its author, who may well be the same user.
pub(super) fn later_write_message(difference: &str) -> String {
    format!("changed again by a later write: {difference}")
}
