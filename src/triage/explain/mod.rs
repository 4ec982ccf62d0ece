//! Presents problems: as chains, as next steps, as a list of what happened and as a report.

pub mod differences;
pub mod incident;
pub(super) mod next_steps;
pub mod why;
