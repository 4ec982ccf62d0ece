//! Rules, causes and problems.

pub mod attribution;
pub mod blame;
pub mod causes;
pub mod crash_loops;
pub mod crash_reasons;
pub mod false_alarms;
pub mod hosts;
pub mod logged_errors;
pub mod new_problems;
pub mod node_evidence;
pub mod object_rules;
pub mod overlay;
pub mod pending_tasks;
pub mod published_ports;
pub mod quorum;
pub mod remedies;
pub mod resolved_failures;
pub mod restart_policy;
pub mod rollbacks;
pub mod rules;
pub mod triage;
pub mod updates;
pub mod usage;
pub mod wall;
pub mod why;
pub mod wiring;
