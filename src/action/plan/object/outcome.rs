//! The result of sending one step of a plan.

use super::Document;

/// Outcome of a step's write.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The write was applied, as confirmed by reading the object back.
    Applied {
        /// The version after the write.
        version: u64,
        /// Warnings from the engine.
        warnings: Vec<String>,
    },
    /// The object has changed since it was read, so the plan is out of date.
    Conflict(Box<Document>),
    /// The object to create already exists, or the object to change was removed. The plan is out
    /// of date and nothing was changed.
    Outdated(String),
    /// The write was rejected with this message. Nothing was changed.
    Rejected(String),
    /// The response was lost, was inconclusive, or contradicts the object's current state.
    Unknown(String),
}
