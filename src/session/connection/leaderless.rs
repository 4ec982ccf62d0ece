//! Summarizes the state of the managers while the Swarm has no leader.

use std::collections::HashSet;

use skep_cluster::{Leaderless, ManagerReport, Timestamp};
use skep_engine::EngineError;

/// Summarizes which managers still respond, given the error from each one. Returns `None` unless at
/// least one manager reports that the Swarm has no leader.
pub fn leaderless<'e>(
    errors: impl IntoIterator<Item = &'e EngineError>,
    since: Timestamp,
) -> Option<Leaderless> {
    let mut summary = Leaderless { since, responding: Vec::new(), unresponsive: 0 };
    let mut seen = HashSet::new();
    for error in errors {
        let manager = match error {
            EngineError::NoQuorum { managers: Some(manager), .. } => ManagerReport::clone(manager),
            error if error.is_leaderless() => ManagerReport::default(),
            _ => {
                summary.unresponsive += 1;
                continue;
            }
        };
        // Count a manager once, even if several endpoints lead to it.
        if manager.id.is_empty() || seen.insert(manager.id.clone()) {
            summary.responding.push(manager);
        }
    }
    (!summary.responding.is_empty()).then_some(summary)
}
