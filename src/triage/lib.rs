//! Problem detection: what is wrong, why, since when, what changed beforehand, and how to fix it.
//!
//! Each folder is one stage of a diagnosis, and imports only from the stages below it.
//!
//! | Stage | Question |
//! |---|---|
//! | `tracker` | Which problems are new, recurring, resolved or silenced? |
//! | `explain` | How is a problem presented? |
//! | `release` | Does a release work? |
//! | `evidence` | What must be read next? |
//! | `cause` | Which problem explains which? |
//! | `rules` | What is wrong with one object? |
//! | `facts` | What do the model and the logs show? |
//! | `checks` | What does a test on demand find? |
//! | `problem` | What are the shared types? |
//!
//! `facts::sites::state` alone decides whether a site fails, with the thresholds beside it. The
//! thresholds that users can set are in `problem`, and the quotas of an investigation are in
//! `evidence/request.rs`.
//!
//! This crate has no clock and does no I/O.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod cause;
pub mod checks;
pub mod evidence;
pub mod explain;
pub mod facts;
mod problem;
pub mod release;
mod rules;
mod tracker;

pub use explain::next_steps::{NextStep, next_steps};
pub use facts::{
    blast_radius::{BlastRadius, ServiceImpact, blast_radius},
    context::{Context, ServiceContext},
};
pub use problem::urgency::rank;
pub use problem::{
    CauseEdge, Caution, Certainty, Evidence, Family, Fix, GRACE, Hop, Lead, Onset, OutsideCause,
    PrecedingChange, Problem, Quiet, RULES, Remedy, Role, Rule, RuleId, ServerFault, Setting,
    Severity, SiteRequests, Statement, Thresholds, Trace, TraceEnd, Urgency, Wording,
    describe_inexact_onset, rule,
};
pub use rules::health::HealthFailure;
pub use tracker::{SuppressedProblem, Triage, problems, silences::ActiveSilences};
