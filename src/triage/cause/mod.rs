//! Decides which problem explains which.
//!
//! `grouping` merges the findings of one object into a problem, and `edges` groups the problems
//! under the causes that their rules name. `trace` follows the remaining symptoms to their causes.

pub(super) mod edges;
pub(super) mod grouping;
pub(super) mod trace;
