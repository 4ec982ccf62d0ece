//! Tests the store, the decoders (on recorded JSON), lossless writes, plans and triage rules.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "../fixtures/cluster.rs"]
mod cluster_fixture;
#[path = "../fixtures/overlay.rs"]
mod overlay_fixture;

mod alert_sequences;
mod alerts;
mod attribution;
mod blame;
mod canary;
mod causes;
mod cleanup;
mod completed_work;
mod compose_spec;
mod coverage;
mod crash_loops;
mod decoding;
mod deploys;
mod drift;
mod editable;
mod editor_validation;
mod export;
mod false_alarms;
mod follow;
mod form;
mod golden;
mod hosts;
mod impact;
mod lossless;
mod maintenance;
mod malformed_documents;
mod metrics;
mod new_problems;
mod nodes;
mod object_rules;
mod objects;
mod overlay;
mod pending_tasks;
mod placement_changes;
mod plans;
mod predictions;
mod published_ports;
mod quorum;
mod registries;
mod registry_auth;
mod released_state;
mod remedies;
mod removals;
mod reports;
mod reruns;
mod resolved_failures;
mod restart_policy;
mod rollbacks;
mod rotation;
mod rules;
mod shells;
mod silences;
mod spec_equivalence;
mod spec_validation;
mod stack_blockers;
mod stack_rollouts;
mod stacks;
mod store;
mod tasks;
mod transfers;
mod triage;
mod unreadable_services;
mod updates;
mod usage;
mod volume_archives;
mod watcher;
mod wiring;
