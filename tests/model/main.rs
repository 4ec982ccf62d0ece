//! Tests the store, the decoders (on recorded JSON), lossless writes, plans and triage rules.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "../fixtures/cluster.rs"]
mod cluster_fixture;

mod blame;
mod calm;
mod causes;
mod decoding;
mod deploys;
mod drift;
mod editor_validation;
mod ended;
mod follow;
mod golden;
mod lossless;
mod news;
mod nodes;
mod notation;
mod object_rules;
mod objects;
mod odd_documents;
mod old_failures;
mod placement_changes;
mod plans;
mod predictions;
mod quorum;
mod refusals;
mod registry_auth;
mod released_state;
mod remedies;
mod removals;
mod reports;
mod reruns;
mod restart_policy;
mod rollbacks;
mod rollouts;
mod rules;
mod shells;
mod spec_validation;
mod stack_rollouts;
mod stacks;
mod standstill;
mod store;
mod triage;
mod unread;
mod updates;
