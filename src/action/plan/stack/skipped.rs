//! The objects that a rollback or a removal leaves as they are.

use crate::{
    plan::risk::{Warning, WarningId},
    spec::StackObject,
};

/// The reason why a rollback or removal leaves an object as it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SkipReason {
    /// The object changed after the deploy that is being undone.
    #[error("it has changed since the deploy")]
    Changed,
    /// Other services wait for this one to complete.
    #[error("it would run its previous version again")]
    Migration,
    /// The write could interrupt this migration.
    #[error("the migration {0} has not finished")]
    MigrationRunning(String),
    /// Reading the object failed.
    #[error("it can't be read ({0})")]
    Unreadable(String),
    /// The service was removed, but exists again.
    #[error("it has already been recreated")]
    Recreated,
    /// The service no longer exists.
    #[error("it has been removed")]
    Removed,
    /// The service is newer than the deploy.
    #[error("it was created after that deploy")]
    CreatedLater,
    /// The history has no spec of the service from that time.
    #[error("its spec at that time is unknown")]
    NotRecorded,
    /// A service still uses the object.
    #[error("{0} uses it")]
    UsedBy(String),
    /// The service was removed, and so were objects that it needs.
    #[error("it was removed and can't be recreated ({})", .0.join(", "))]
    MissingReferences(Vec<String>),
}

impl SkipReason {
    /// Warns that the object called `name` is skipped for this reason.
    pub fn warning(&self, kind: StackObject, name: &str) -> Warning {
        let text = format!("Skips {} {name}, because {self}.", kind.as_str());
        Warning::caution(WarningId::ObjectSkipped, text).about(&format!("{}/{name}", kind.path()))
    }
}
